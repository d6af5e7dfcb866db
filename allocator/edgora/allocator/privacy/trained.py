"""Learned policies and their file format, policy.npz.

A system has N miners with M streams each; in array shapes, B is the number of systems in a batch. D1 is a stream's new
data, D0 its buffered data, g the channel state (0 bad, 1 good), and level the server's background load. D1 has K
possible sizes. D0 has `fill_count` possible sizes, up to the buffer's capacity `constants.B`.

A file holds arrays and a header. The header has `problem`, `kind`, the system that the policy was trained for, and its
`grid` of data sizes. A tabular policy works only on instances with the same grid. There are five kinds:

    network     A multi-layer perceptron over `features`. It outputs a Q-value for each of a miner's 2^M actions or,
                for M > MAX_JOINT (4), two Q-values per stream.
    residual    The same for M <= 4, but `scale` times the action's immediate reward (`known_rewards`) is added
                to each output.
    stream-network
                A multi-layer perceptron over `stream_features`, with a Q-value for keeping the stream and one for
                offloading it. It fits any N and M.
    streams     A Q-table (K, fill_count, 2, 1 or 3, 2), indexed by a stream's D1, D0, g, level and action (keep or
                offload). The level axis has size 1 if the policy ignores the level.
    afterstate  A table W (fill_count, 2, 3) with the discounted value of a stream's remaining buffer, by g and level.
                The policy adds W to the slot's exact rewards.

A network's observation of a miner is `features`. Data sizes in it are divided by the mean size of new data. It has, in
order: the scaled D1 of each stream minus 1, the scaled D0 of each stream, 2 g - 1, and the level as a one-hot vector.
With several miners it ends with the fraction of good channels and the scaled mean of all buffers. For one stream of
50..150 kb the features are D1/100 - 1, D0/100, 2 g - 1 and the one-hot level.
"""

from base64 import b64encode
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from edgora.allocator.formats.arrays import Floats, Floats32, Ints
from edgora.allocator.learn import network
from edgora.allocator.learn.network import Arrays, Perceptron, read
from edgora.allocator.privacy.model import Instance, make
from edgora.allocator.privacy.policies import MAX_JOINT, Policy, RewardTerms, best_response, own_rewards, reward_terms
from edgora.allocator.privacy.slot import Bits, State, actions_to_bits
from edgora.wire.errors import Refused


def feature_count(instance: Instance) -> int:
    """Return the number of features per miner."""
    return 2 * instance.M + 4 + (2 if instance.N > 1 else 0)  # D1 and D0; g and three levels; the two means


def features(state: State, instance: Instance) -> Floats32:
    """Return the observation of every miner (B,N,width)."""
    B, N = state.g.shape
    mean_kb = np.float32(instance.constants.mean_kb)
    parts = [
        (state.D1 / mean_kb).astype(np.float32) - np.float32(1.0),
        state.D0 / mean_kb,
        2 * state.g[:, :, None] - 1,
        np.broadcast_to((state.level[:, None] == np.arange(3))[:, None], (B, N, 3)),
    ]
    if N > 1:
        shared = np.stack([state.g.mean(axis=1), state.D0.mean(axis=(1, 2)) / mean_kb], axis=1)
        parts.append(np.broadcast_to(shared[:, None], (B, N, 2)))
    return np.concatenate(parts, axis=2, dtype=np.float32, casting="same_kind")


STREAM_FEATURES = 3


def stream_features(state: State, instance: Instance) -> Floats32:
    """Return the paper's state of every stream (B,N,M,3): D1, D0 and g, scaled as in `features`."""
    mean_kb = instance.constants.mean_kb
    observation = np.empty((*state.D1.shape, STREAM_FEATURES), np.float32)
    observation[..., 0] = state.D1 / mean_kb - 1.0
    observation[..., 1] = state.D0 / mean_kb
    observation[..., 2] = 2 * state.g[:, :, None] - 1
    return observation


def bounds(instance: Instance) -> tuple[float, float]:
    """Return a lower and an upper bound for all features."""
    c = instance.constants
    return -1.0, max(c.D1_hi, c.B, c.mean_kb) / c.mean_kb + 1e-6  # a quotient may round past its bound


class Network:
    """The greedy policy of a Q-network.

    If `scale` is not 0, the known rewards times `scale` are added to the network's outputs.
    """

    def __init__(self, instance: Instance, perceptron: Perceptron, scale: float = 0.0) -> None:
        M = instance.M
        inputs = feature_count(instance)
        outputs = 2**M if M <= MAX_JOINT or scale else 2 * M
        if (perceptron.inputs, perceptron.outputs) != (inputs, outputs):
            detail = (
                f"policy: maps {perceptron.inputs} features to {perceptron.outputs} values, {instance.N} miners of"
                f" {M} streams need {inputs} to {outputs}"
            )
            raise Refused(detail, field="policy")
        self._instance = instance
        self._perceptron = perceptron
        self._scale = np.float32(scale)

    def act(self, state: State) -> Bits:
        M = self._instance.M
        values = self._perceptron(features(state, self._instance))
        if self._scale:
            values = values + self._scale * known_rewards(state, self._instance)
        elif M > MAX_JOINT:
            heads = values.reshape(*state.D1.shape, 2)
            return heads[..., 1] > heads[..., 0]
        return actions_to_bits(values.argmax(axis=2), M)


class StreamNetwork:
    """The greedy policy of one Q-network that all streams share."""

    def __init__(self, instance: Instance, perceptron: Perceptron) -> None:
        if (perceptron.inputs, perceptron.outputs) != (STREAM_FEATURES, 2):
            shape = f"{perceptron.inputs} features to {perceptron.outputs} values"
            raise Refused(f"policy: maps {shape}, a stream needs {STREAM_FEATURES} to 2", field="policy")
        self._instance = instance
        self._perceptron = perceptron

    def act(self, state: State) -> Bits:
        values = self._perceptron(stream_features(state, self._instance))
        return values[..., 1] > values[..., 0]


def known_rewards(state: State, instance: Instance) -> Floats32:
    """Return the reward of each miner's actions, ignoring the other miners (B,N,2^M). It is known before acting."""
    return own_rewards(reward_terms(instance.model, state)).astype(np.float32)


class QTablePolicy:
    """The greedy policy of one Q-table that all streams share."""

    def __init__(self, instance: Instance, Q: Floats | None) -> None:
        self._constants = c = instance.constants
        self.Q = _checked_table(instance, Q, *((c.K, c.fill_count, 2, levels, 2) for levels in (1, 3)))

    def indices(self, state: State) -> tuple[Ints, Ints, Ints, Ints]:
        """Return each stream's index into the Q-table."""
        c = self._constants
        level = state.level if self.Q.shape[3] == 3 else np.zeros_like(state.level)  # the table may ignore the level
        return c.grid_steps(state.D1 - c.D1_lo), c.grid_steps(state.D0), state.g[:, :, None], level[:, None, None]

    def act(self, state: State) -> Bits:
        values = self.Q[self.indices(state)]
        return values[..., 1] > values[..., 0]


class AfterstatePolicy:
    """Maximises the exact reward of the slot plus the learned value of each stream's remaining buffer."""

    def __init__(self, instance: Instance, W: Floats | None) -> None:
        self._instance = instance
        self.W = _checked_table(instance, W, (instance.constants.fill_count, 2, 3))

    def act(self, state: State) -> Bits:
        return best_response(self.terms(state))

    def terms(self, state: State) -> RewardTerms:
        """Return the slot's reward terms, with the learned values in their gain."""
        model = self._instance.model
        next_fill = self._instance.constants.grid_steps(model.buffer_after(state.D0 + state.D1))
        g, level = state.g[:, :, None], state.level[:, None, None]
        terms = reward_terms(model, state)
        # Offloading leaves an empty buffer instead of `next_fill`.
        return replace(terms, gain=terms.gain + self.W[0, g, level] - self.W[next_fill, g, level])


def _checked_table(instance: Instance, table: Floats | None, *shapes: tuple[int, ...]) -> Floats:
    """Return `table` as float64. Raises Refused unless it is finite and fits `shapes` and the instance's grid."""
    fits = instance.tabular and table is not None and table.shape in shapes and table.dtype.kind == "f"
    if table is None or not fits or not np.isfinite(table).all():
        raise Refused(f"policy: has no finite table of a shape that the instance needs: {shapes}", field="policy")
    return table.astype(np.float64, copy=False)


def header(kind: str, instance: Instance, **extra: object) -> dict[str, object]:
    """Return the header of a policy file. `learn.training` adds a description of the run."""
    c = instance.constants
    return {
        "problem": "privacy",
        "version": 1,
        "kind": kind,
        "N": instance.N,
        "M": instance.M,
        "beta": instance.beta,
        "grid": [c.D1_lo, c.D1_hi, c.B, c.grid],  # the sizes that table indices stand for, kb
        **extra,
    }


def build_policy(arrays: Arrays, head: Mapping[str, object], instance: Instance) -> Policy:
    """Build the policy from a file's arrays and header. Raises Refused if it does not fit the instance."""
    if head.get("problem") != "privacy":
        raise Refused(f"policy: is of problem {head.get('problem')!r}, not of privacy", field="policy")
    kind = head.get("kind")
    grid = header("", instance)["grid"]
    if kind in {"streams", "afterstate"}:
        if head.get("grid") != grid:
            detail = f"policy: is a table for {head.get('grid')} kb (D1_lo, D1_hi, B, grid), the instance has {grid}"
            raise Refused(detail, field="policy")
        return (
            QTablePolicy(instance, arrays.get("Q"))
            if kind == "streams"
            else AfterstatePolicy(instance, arrays.get("W"))
        )
    if kind == "stream-network":
        return StreamNetwork(instance, Perceptron.of(arrays, "q"))
    scale = head.get("scale") if kind == "residual" else 0.0
    if kind not in {"network", "residual"} or not isinstance(scale, float) or not 0.0 <= scale < 1e6:
        raise Refused(f"policy: kind {kind!r} with scale {scale!r} is not known", field="policy")
    return Network(instance, Perceptron.of(arrays, "q"), scale)


SHIPPED = Path(__file__).parent / "weights"
"""The folder of the policies that ship with the package. Each has a model card (`learn.card`)."""


def shipped_file(algo: str, instance: Instance) -> Path | None:
    """Return the packaged policy that this algorithm learned on this very system, or None if there is none."""
    default = make(N=instance.N, M=instance.M)
    if (instance.beta, instance.w_P, instance.constants) != (default.beta, default.w_P, default.constants):
        return None
    path = SHIPPED / f"{algo}-{instance.N}x{instance.M}.npz"
    return path if path.is_file() else None


def load_shipped(algo: str, instance: Instance) -> Policy | None:
    """Load the packaged policy of this algorithm for the instance's N and M. Return None if there is none.

    The paper's own learners were trained with the default settings. For other settings they must learn anew. ddqn-vec
    need not, because it computes each slot's reward from the instance.
    """
    path = shipped_file(algo, make(N=instance.N, M=instance.M) if algo == "ddqn-vec" else instance)
    return None if path is None else load(path, instance)[0]


def load(path: Path, instance: Instance) -> tuple[Policy, dict[str, Any]]:
    """Load a policy file. Return the policy and the header. Raises Refused."""
    arrays, head = read(path, "policy")
    return build_policy(arrays, head, instance), head


def encode_policy(arrays: Arrays, head: Mapping[str, object]) -> str:
    """Encode a policy file as base64, for embedding in a solution."""
    return b64encode(network.encode_npz(arrays, head)).decode()


def decode_policy(text: str, instance: Instance) -> Policy:
    """Decode the output of `encode_policy` into a policy. Raises Refused."""
    return build_policy(*network.decode_npz(text, "info.weights"), instance)
