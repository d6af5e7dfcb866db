"""Learned BaaS policies with their input features, and the table of all solvers by name.

A solver is an immutable record of options that creates a `Policy`. A policy observes one slot in any number of copies
of the environment and decides for all of them. Solving an instance, evaluation and the paper's figures all use the same
policy objects. Learned policies are loaded from a policy.npz. Weights for `pair-q`, `struct-ddqn` and `qlearning` ship
with the package, and those of `ddqn` for the default size. `*-1x4` and `selection/*` are for live rounds.

Array shapes use B for copies, U for UEs and M for servers. A pair is one UE and one server.

Symbols: a task has data size d, work per Mbit xi (so its work, or demand, is d xi) and desired time tau. A server has
speed f, block size b and reputation Y. H is the total hash power, and `LEVELS` are the discrete hash power requests.
`cap` is the most hash power that a server's reputation allows. Only the profile `hetero` has an uplink rate per pair.
"""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Annotated, Any, ClassVar, Protocol

import msgspec
import numpy as np
from numpy.typing import NDArray

from edgora.allocator.baas.model import IDLE, LEVELS, P_MAX, P_MEAN, P_MIN, Choice, Params, Slots, split
from edgora.allocator.baas.shared_weights import join_heads, row_size, server_rows
from edgora.allocator.baas.solvers import (
    Constant,
    Exact,
    Genetic,
    Greedy,
    Random,
    match_pairs,
    random_matching,
    split_power,
)
from edgora.allocator.baas.view import View
from edgora.allocator.formats.arrays import CountOrZero, Floats, Floats32, Ints, NotNegative, Share
from edgora.allocator.learn.network import Arrays, Perceptron, read
from edgora.allocator.solvers import SolverOptions
from edgora.foundation.decoding import prepared
from edgora.wire.errors import Refused

PAIR_FEATURES = 7
"""Number of features in `pair_features`."""
BLOCK_FEATURES = 2
"""Number of features in `block_features`."""


def pair_features(slots: Slots) -> Floats32:
    """Return the features of every pair (B,U,M,7).

    The features are the UE's work, data size and desired time, the server's speed and reputation, the computing time
    and the upload time. The divisors bring typical values near 1. Each feature is contiguous in memory, which halves
    the networks' run time for many pairs.
    """
    work = slots.d * slots.xi
    rate = np.inf if slots.rate is None else slots.rate
    per_ue = (values[:, :, None] for values in (work / 25.0, slots.d / 25.0, slots.tau / 10.0))
    per_server = (values[:, None] for values in (slots.f / 5.0, slots.Y))
    times = (work / 5.0)[:, :, None] / slots.f[:, None], (slots.d / 5.0)[:, :, None] / rate
    planes = np.empty((PAIR_FEATURES, *slots.d.shape, slots.params.M), dtype=np.float32)
    for plane, values in zip(planes, (*per_ue, *per_server, *times), strict=True):
        plane[...] = values
    return np.moveaxis(planes, 0, -1)


def block_features(slots: Slots) -> Floats32:
    """Return the features of every server: its block size and its reputation (B,M,2)."""
    return np.stack((slots.b / 10.0, slots.Y), axis=-1, dtype=np.float32)


def flat_input_size(params: Params) -> int:
    """Length of `flat_features`. In full: d, xi and tau per UE, Y, b and f per server, and a rate per pair."""
    if params.obs == "paper":
        return params.U + params.M
    return 3 * params.U + 3 * params.M + (params.U * params.M if params.profile == "hetero" else 0)


def flat_features(slots: Slots) -> Floats32:
    """Return the observation as one vector for `FlatPolicy`, scaled to about -1..1 (B, flat_input_size)."""
    params = slots.params

    def centred(name: str) -> Floats:
        """Map the named array from the range in which it is drawn to -1..1."""
        low = getattr(params, f"{name}_lo")
        high = getattr(params, f"{name}_hi")
        scaled: Floats = (2.0 * getattr(slots, name) - low - high) / max(high - low, 1e-9)
        return scaled

    parts = [centred("xi"), slots.Y - 1.0]
    if params.obs == "full":  # 5 Gcycle/s and 50 Mbit/s stand for a typical speed and rate
        parts += [centred("d"), centred("tau"), centred("b"), slots.f / 5.0 - 1.0]
        if slots.rate is not None:
            parts.append(np.log(slots.rate / 50.0).reshape(slots.copies, -1) / 2.0)
    return np.concatenate(parts, axis=1, dtype=np.float32)


def network_sizes(params: Params, *, shared: bool) -> tuple[int, int]:
    """Return the numbers of inputs and outputs of the paper's Q-network, flat or with shared weights."""
    heads = params.U + len(LEVELS)
    return (row_size(params), 1 + heads) if shared else (flat_input_size(params), 1 + params.M * heads)


def network_inputs(slots: Slots, *, shared: bool) -> Floats32:
    """Return what that network reads: a row for each copy, or with shared weights for each copy and server."""
    return server_rows(flat_features(slots), slots.params) if shared else flat_features(slots)


def network_heads(network: Perceptron, inputs: Floats32) -> Floats32:
    """Return the heads for `network_inputs`, as `greedy_heads` takes them."""
    return join_heads(network(inputs)) if inputs.ndim == 3 else network(inputs)


class LearnedPolicy(Protocol):
    """A policy that was trained."""

    name: str
    """The name of the algorithm that trained the policy."""

    def decide(self, slots: Slots) -> Choice:
        """Choose an action for each copy. Raises Refused if the policy does not support the params."""
        ...


def load_policy(path: Path, seed: int = 0) -> LearnedPolicy:
    """Load a policy from a file. `seed` matters only for stochastic policies. Raises Refused."""
    arrays, header = read(path, "policy")
    if header.get("problem") != "baas":
        raise Refused(f"policy {path} is one of {header.get('problem')}, not of baas", field="policy")
    try:
        return _POLICY_CLASSES[header["form"]](arrays, header, seed)
    except (KeyError, TypeError, ValueError, AttributeError) as error:
        detail = f"policy {path} does not hold what its form needs: {type(error).__name__}: {error}"
        raise Refused(detail[:400], field="policy") from None


def require_full_obs(algo: str, params: Params) -> None:
    """Raise Refused for `obs=paper`. Only `FlatPolicy` can work with that observation, which has just xi and Y."""
    if params.obs != "full":
        raise Refused(f"{algo} needs obs=full: it looks at demands", field="obs")


def _trained_params(header: Mapping[str, Any]) -> Params | None:
    """Return the params of the training that wrote a policy file, or None if the header records no training."""
    return msgspec.convert(split(header["run"]["settings"])[0], prepared(Params)) if "run" in header else None


# ---- pair ------------------------------------------------------------------------------------------------------------


class PairPolicy:
    """Scores pairs and blocks with two networks, then solves a matching and a knapsack like the solver `exact`.

    For pair-q the pair network predicts worth (revenue minus latency penalty) and latency. As in the solver `priced`, a
    bonus of theta is added for each second that a task finishes early. For struct-ddqn the network predicts the pair's
    contribution to the return, including its effect on reputation.
    """

    def __init__(self, arrays: Arrays, header: Mapping[str, Any], _seed: int = 0) -> None:
        self.name = str(header["algo"])
        self.theta = float(header["theta"])
        if "pair.ue" in arrays:
            arrays = from_first_format(arrays, "pair") | from_first_format(arrays, "block")
        self.pairs, self.blocks = (Perceptron.of(arrays, name) for name in ("pair", "block"))
        sizes = (self.pairs.inputs, self.blocks.inputs, self.blocks.outputs)
        if sizes != (PAIR_FEATURES, BLOCK_FEATURES, 1) or self.pairs.outputs > 2:
            raise ValueError("its networks read or answer something else")

    def scores(self, slots: Slots) -> NDArray[np.floating[Any]]:
        """Return what serving each pair is worth (B,U,M)."""
        outputs = self.pairs(pair_features(slots))
        worth = outputs[..., 0]
        if outputs.shape[-1] == 2 and self.theta:  # the second output is the latency
            worth = worth + self.theta * (slots.tau[:, :, None] - outputs[..., 1])
        return worth

    def decide(self, slots: Slots) -> Choice:
        require_full_obs(self.name, slots.params)
        worth = self.scores(slots)
        value = self.blocks(block_features(slots))[..., 0]  # per unit of each server's hash power
        assign = match_pairs(worth, idle=slots.params.idle)
        return Choice(assign, split_power(value.astype(np.float64), slots.cap, slots.params.H))


def from_first_format(arrays: Arrays, name: str) -> dict[str, NDArray[Any]]:
    """Convert the network `pair` or `block` as the first release saved it.

    There, the last rows of the first matrix are the skip connection.
    """
    parts = ("ue", "server", "pair") if name == "pair" else ("in",)
    stacked = np.concatenate([arrays[f"{name}.{part}"] for part in parts], axis=1)
    bias = arrays[f"{name}.bias"]
    weight1 = arrays[f"{name}.out"]
    (weight0, skip), (bias0, bias1) = (np.split(array, [weight1.shape[1]]) for array in (stacked, bias))
    layers = {"0.weight": weight0, "0.bias": bias0, "1.weight": weight1, "1.bias": bias1, "skip": skip}
    return {f"{name}.{key}": array for key, array in layers.items()}


# ---- flat ------------------------------------------------------------------------------------------------------------


class FlatPolicy:
    """The paper's Q-network. Q is a sum of output heads, so the greedy action can be computed exactly."""

    def __init__(self, arrays: Arrays, header: Mapping[str, Any], seed: int = 0) -> None:
        """`seed` seeds the random matching of the `no-select` ablation."""
        self.name = str(header["algo"])
        self._ablation = str(header["ablation"])
        self._trained_for = (int(header["U"]), int(header["M"]), str(header["profile"]), str(header["obs"]))
        self._view = View.of(header)
        self._may_idle = bool(header.get("idle", True))
        """Whether idling was an action in its training. If not, the sign of a head means nothing."""
        self.trained_params = _trained_params(header)
        self.training_settings: Mapping[str, object] = header["run"]["settings"] if "run" in header else {}
        self.network = Perceptron.of(arrays, "net")
        U, M = self._trained_for[:2]
        self.takes_one_ue = (U, self._trained_for[2]) == (1, "paper")
        """Whether it has the shape of a work round: one UE, and no radio links."""
        self.servers = M
        self._is_shared = {"flat": False, "shared": True}[header.get("weights", "flat")]
        if self.network.outputs != 1 + (1 if self._is_shared else M) * (U + len(LEVELS)):
            raise ValueError(f"{self.network.outputs} outputs do not fit U={U} M={M}")
        self._rng = np.random.default_rng(seed)

    def decide(self, slots: Slots) -> Choice:
        seen = self._view.see(slots)
        assign, level = greedy_heads(self._heads(seen.slots), slots, self._ablation, self._rng, idle=self._may_idle)
        return seen.from_places(Choice(assign, np.asarray(LEVELS)[level]))

    def scores(self, slots: Slots) -> Floats32:
        """Return the head of each pair of UE and server (B,U,M)."""
        U, M = slots.params.U, slots.params.M
        seen = self._view.see(slots)
        heads = self._heads(seen.slots)[:, 1 : 1 + U * M].reshape(-1, U, M)
        scores = np.empty_like(heads)
        scores[np.arange(slots.copies)[:, None, None], seen.users[:, :, None], seen.servers[:, None]] = heads
        return scores

    def _heads(self, slots: Slots) -> Floats32:
        params = slots.params
        if (params.U, params.M, params.profile, params.obs) != self._trained_for:
            trained = "U={} M={} profile={} obs={}".format(*self._trained_for)
            detail = f"{self.name} was trained for {trained}: a flat network fits no other"
            raise Refused(detail, field="policy", fix="train it with the instance's settings, and set `file`")
        return network_heads(self.network, network_inputs(slots, shared=self._is_shared))


def greedy_heads(
    heads: Floats32, slots: Slots, ablation: str, rng: np.random.Generator, *, idle: bool = True
) -> tuple[Ints, Ints]:
    """Return the UE and the hash power level of each server, each (B,M), for the legal action with the highest Q.

    Q = V + sum q + sum h. `heads` holds the state value V, then q for each pair, then h for each server and level. The
    ablation `no-alloc` always requests 60 MHash/s. `no-select` draws a random matching from `rng`. A server idles only
    if both `idle` and the slot's params allow it.
    """
    U, M = slots.params.U, slots.params.M
    if ablation == "no-select":
        assign = random_matching(rng, slots.copies, U, M)
    else:
        assign = match_pairs(heads[:, 1 : 1 + U * M].reshape(-1, U, M), idle=idle and slots.params.idle)
    if ablation == "no-alloc":
        return assign, np.full_like(assign, LEVELS.index(P_MEAN))
    return assign, heads[:, 1 + U * M :].reshape(-1, M, len(LEVELS)).argmax(axis=2)


# ---- table -----------------------------------------------------------------------------------------------------------

DEMAND_GROUPS = 5
"""Number of groups into which the free UEs are divided by demand."""
ACTIONS = DEMAND_GROUPS * len(LEVELS)
"""Number of actions in the Q-table: one for each combination of a group of UEs and a hash power level."""
STATES = 3 * 4 * 3
"""Number of states in the Q-table: 3 reputation bins x 4 block size bins x 3 speed bins."""


def table_states(slots: Slots) -> Ints:
    """Return each server's state as a row index of the Q-table (B,M)."""
    params = slots.params

    def binned(values: Floats, low: float, high: float, bins: int) -> Ints:
        share = (values - low) / (high - low) if high > low else np.zeros_like(values)
        return np.clip(share * bins, 0, bins - 1).astype(np.int64)

    block = binned(slots.b, params.b_lo, params.b_hi, 4)
    speed = binned(slots.f, params.f_lo, params.f_hi, 3)
    reputation = np.digitize(slots.Y, (0.9, 1.3))
    return (reputation * 4 + block) * 3 + speed  # 4 block size bins, 3 speed bins


def table_choice(slots: Slots, actions: Ints, *, by_demand: bool = True, even: bool = False) -> Choice:
    """Convert Q-table actions (B,M) to a choice.

    The servers choose in index order. An action selects one fifth of the free UEs, sorted by demand, and the server
    takes the UE with the highest demand in that fifth. Without `by_demand`, a UE's index stands in for its demand. With `even`,
    an action selects one of five evenly spaced UEs instead, from the first to the last.
    """
    fifth, level = np.divmod(actions, len(LEVELS))
    demand = slots.d * slots.xi if by_demand else np.indices(slots.d.shape, dtype=np.float64)[1]
    assign = np.full(actions.shape, IDLE)
    rows = np.arange(slots.copies)
    for m in range(min(slots.params.M, slots.params.U)):  # every server takes one, so U - m are free in every copy
        lightest_first = np.argsort(demand, axis=1, kind="stable")
        free_count = slots.params.U - m
        if even:
            rank = np.rint((free_count - 1) * fifth[:, m] / (DEMAND_GROUPS - 1)).astype(np.int64)
        else:
            rank = np.ceil(free_count * (fifth[:, m] + 1) / DEMAND_GROUPS).astype(np.int64) - 1
        assign[:, m] = lightest_first[rows, rank]
        demand[rows, assign[:, m]] = np.inf  # a taken UE sorts after all free ones
    return Choice(assign, np.asarray(LEVELS)[level])


class TablePolicy:
    """Each server takes the greedy action from a Q-table that all servers share."""

    def __init__(self, arrays: Arrays, header: Mapping[str, Any], _seed: int = 0) -> None:
        self.name = str(header["algo"])
        self._view = View.of(header, users="sorted")
        self.trained_params = _trained_params(header)
        self._is_even = {"even": True, "fifths": False}[header.get("picks", "fifths")]
        self._table = arrays["table"]
        if self._table.shape != (STATES, ACTIONS) or not np.isfinite(self._table).all():
            raise ValueError(f"table must be {STATES} x {ACTIONS} finite numbers")

    def decide(self, slots: Slots) -> Choice:
        require_full_obs(self.name, slots.params)
        seen = self._view.see(slots)
        actions = self._table[table_states(seen.slots)].argmax(axis=2)
        return seen.from_places(table_choice(seen.slots, actions, by_demand=False, even=self._is_even))


_POLICY_CLASSES: Mapping[str, Callable[[Arrays, Mapping[str, Any], int], LearnedPolicy]] = {
    "pair": PairPolicy,
    "flat": FlatPolicy,
    "table": TablePolicy,
}
"""The policy class for each `form` that the header of a policy file can name."""


WEIGHTS = Path(__file__).parent / "weights"
"""The folder of the policies that ship with the package. Each has a model card (`learn.card`)."""


class Policy(Protocol):
    """Chooses an action for each copy of the environment."""

    def decide(self, slots: Slots) -> Choice: ...


class Solver(SolverOptions, frozen=True):
    def policy(self, seed: int) -> Policy:
        """Create a new policy with this seed."""
        raise NotImplementedError


class RandomSolver(Solver, frozen=True):
    def policy(self, seed: int) -> Policy:
        return Random(seed)


class ConstantSolver(Solver, frozen=True):
    request: Annotated[float, msgspec.Meta(ge=P_MIN, le=P_MAX)] = P_MEAN
    """The hash power that every server asks for, MHash/s."""

    def policy(self, seed: int) -> Policy:  # noqa: ARG002  # it draws nothing
        return Constant(self.request)


class GreedySolver(Solver, frozen=True):
    def policy(self, seed: int) -> Policy:  # noqa: ARG002  # it draws nothing
        return Greedy()


class GaSolver(Solver, frozen=True):
    population: Annotated[int, msgspec.Meta(ge=2, le=10_000)] = 50
    generations: CountOrZero = 60
    mutation: Share = 0.05
    """Mutation probability per gene."""

    def policy(self, seed: int) -> Policy:
        return Genetic(seed, self.population, self.generations, self.mutation)


class ExactSolver(Solver, frozen=True):
    libraries = ("numpy", "scipy")

    def policy(self, seed: int) -> Policy:  # noqa: ARG002  # it draws nothing
        return Exact(theta=0.0)


class PricedSolver(Solver, frozen=True):
    libraries = ("numpy", "scipy")

    theta: NotNegative | None = None
    """Bonus for each second that a task finishes before its desired time, token/s. Null uses the instance's theta."""

    def policy(self, seed: int) -> Policy:  # noqa: ARG002  # it draws nothing
        return Exact(self.theta)


class LearnedSolver(Solver, frozen=True):
    """A solver that loads a trained policy."""

    libraries = ("numpy", "scipy")
    algo: ClassVar[str]

    file: str | None = None
    """A policy.npz written by `edgora train`. Null uses the weights that ship with the package, if there are any."""

    def policy(self, seed: int) -> LearnedPolicy:
        shipped_path = WEIGHTS / f"{self.algo}.npz"
        if self.file is None and not shipped_path.exists():
            raise Refused(
                f"{self.algo} ships no weights for instances: train it, and name its policy.npz",
                field="file",
                fix=f"edgora train baas --algo {self.algo} --out DIR, then --set file=DIR/policy.npz; or as a job, then file=job:ID",
            )
        loaded = load_policy(shipped_path if self.file is None else Path(self.file), seed)
        if loaded.name != self.algo:
            raise Refused(f"file {self.file} holds a policy of {loaded.name}, not of {self.algo}", field="file")
        return loaded


LEARNERS = {
    "pair-q": "pair_q",
    "struct-ddqn": "struct_ddqn",
    "qlearning": "qlearning",
    **dict.fromkeys(("dqn", "ddqn", "dqn-no-alloc", "dqn-no-select", "ddqn-no-alloc", "ddqn-no-select"), "ddqn"),
}
"""Maps each learning algorithm to the module in this package that trains it."""


def _learned_solver(algo: str) -> type[Solver]:
    """Create the subclass of `LearnedSolver` for this algorithm."""
    solver_class: type[Any] = msgspec.defstruct(algo, [], bases=(LearnedSolver,), namespace={"algo": algo}, frozen=True)
    return solver_class


SOLVERS: dict[str, type[Solver]] = {
    "random": RandomSolver,
    "constant": ConstantSolver,
    "greedy": GreedySolver,
    "ga": GaSolver,
    "exact": ExactSolver,
    "priced": PricedSolver,
    **{algo: _learned_solver(algo) for algo in LEARNERS},
}
"""All solvers by name."""
