"""The policy interface, the policies that need no training, and the solvers that create them.

A policy observes the state at the start of a slot and decides for a batch of B systems at once. Each system has N
miners with M streams of data each, and one server. x = 1 means that a stream is offloaded to the server. The same
policy object is used in evaluations, in exact tables (with all states as one batch), in the environments and on a
device.

The reward of a slot is a sum over streams, except for the waiting at the server and on the devices (privacy.md 1). If n
streams with W cycles in total share the server, their waits add up to W (n - 1) / 2 cycles. The same holds on a device
for the streams that it processes itself. So `RewardTerms` computes the value of a decision as the sum of

    gain_j                              for each offloaded stream j: its gain from offloading, ignoring waits
    - wait_price W (n - 1) / 2          for the waiting at the server
    - device_price V_i (l_i - 1) / 2    for the waiting at each miner i, which keeps l_i streams with V_i bits in total

A policy can add the value of future slots, either per stream in `gain`, or in `joint` with one value for each of a
miner's 2^M actions.

In a state, D1 is a stream's new data, D0 its buffered data, g the channel (0 bad, 1 good), and level the server's load
(0 to 2). Sizes are in kb. Tables index D1 by its K possible sizes, and D0 by its `fill_count` possible fills.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Protocol, runtime_checkable

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.learn.network import Arrays
from edgora.allocator.privacy.exact import miner_tables
from edgora.allocator.privacy.model import Instance, Model
from edgora.allocator.privacy.slot import Bits, State, actions_to_bits
from edgora.allocator.solvers import Found, Search, SolverOptions, Status
from edgora.wire.errors import Refused

MAX_JOINT = 4
"""The largest number of streams whose 2^M joint actions are enumerated (privacy.md 2)."""
MAX_PASSES = 3
"""Maximum number of best-response passes over the miners in one slot (privacy.md 4)."""
_MIN_GAIN = 1e-9
"""Minimum gain for which a decision is changed. Without it, rounding errors could flip a decision forever.

For values below 1 it is relative, because rewards may be tiny in their unit.
"""


@dataclass(frozen=True, slots=True)
class RewardTerms:
    """The terms from which the value of any decision in one slot is computed."""

    stay: Floats
    """Reward of each stream if it stays on the device, ignoring waits for other streams (B,N,M)."""
    gain: Floats
    """Additional reward of each stream if it is offloaded, ignoring waits for other streams (B,N,M)."""
    work: Floats
    """Cycles that each stream would need at the server (B,N,M)."""
    bits: Floats
    """Size of each stream's data, bit (B,N,M)."""
    wait_price: float
    """Reward that a stream loses by waiting for one cycle at the server."""
    device_price: float
    """Reward that a stream loses by waiting for one bit on the device."""
    joint: Floats | None = None
    """Additional value of each of a miner's actions (B,N,2^M)."""

    def for_miner(self, i: int) -> "RewardTerms":
        """Return the terms of miner i only."""
        arrays = {name: getattr(self, name) for name in ("stay", "gain", "work", "bits", "joint")}
        return replace(self, **{name: array[:, i : i + 1] for name, array in arrays.items() if array is not None})

    def value(self, x: Bits, other_streams: Ints | int = 0, other_work: Floats | float = 0.0) -> Floats:
        """Return each miner's value of offloading the streams where x is 1, not counting `stay` (B,N).

        The other miners have `other_streams` streams of `other_work` cycles in total at the server. Their waits count.
        """
        local = ~x
        server_wait = (other_work + np.vecdot(self.work, x)) * np.maximum(other_streams + x.sum(axis=2) - 1, 0)
        device_wait = np.vecdot(self.bits, local) * np.maximum(local.sum(axis=2) - 1, 0)
        wait_cost = 0.5 * (self.wait_price * server_wait + self.device_price * device_wait)
        value: Floats = np.vecdot(self.gain, x) - wait_cost
        if self.joint is not None:
            actions = x @ (1 << np.arange(x.shape[2]))  # the inverse of `actions_to_bits`
            value += self.joint[np.arange(len(x))[:, None], np.arange(x.shape[1]), actions]
        return value


def reward_terms(model: Model, state: State) -> RewardTerms:
    """Compute the exact reward terms of this slot. They do not include the value of future slots."""
    kb = state.D0 + state.D1
    _, N, M = state.D1.shape
    # Treat each stream as a separate system, so that it waits for no other. Evaluate it twice: local, then offloaded.
    g = state.g.repeat(M)
    level = state.level.repeat(N * M)
    backlog = state.backlog.repeat(N * M)
    streams: Any = (state.D1.reshape(-1, 1, 1), state.D0.reshape(-1, 1, 1), g[:, None], level, backlog)
    offloaded = np.arange(2).repeat(kb.size)[:, None, None]
    result = model.slot(State(*(np.concatenate((values, values)) for values in streams)), offloaded)
    stay, offload = result.reward.reshape(2, *state.D1.shape)
    device_price = model.latency_price * model.constants.t_l  # t_l is the device's seconds per bit
    return RewardTerms(stay, offload - stay, model.work(kb), 1000.0 * kb, model.wait_price, device_price)


def own_rewards(slot: RewardTerms) -> Floats:
    """Return the reward of each miner's 2^M actions, ignoring the other miners (B,N,2^M)."""
    M = slot.gain.shape[2]
    values = [slot.value(np.broadcast_to(x, slot.gain.shape)) for x in actions_to_bits(np.arange(2**M), M)]
    rewards: Floats = slot.stay.sum(axis=2)[:, :, None] + np.stack(values, axis=2)
    return rewards


def best_response(slot: RewardTerms) -> Bits:
    """Find a joint decision by iterated best response: starting from x = 0, the miners optimise in turn.

    A miner optimises its streams four at a time. So the result is optimal for a single miner with up to four streams.
    """
    _, N, M = slot.gain.shape
    x = np.zeros(slot.gain.shape, dtype=np.bool_)
    for _ in range(MAX_PASSES):
        before = x.copy()
        for i in range(N):
            own_terms = slot.for_miner(i)
            own_x = x[:, i : i + 1].copy()
            x[:, i] = False  # so that the sums count only the other miners
            other_streams = x.sum(axis=(1, 2))[:, None]
            other_work = (slot.work * x).sum(axis=(1, 2))[:, None]
            for first in range(0, M, MAX_JOINT):
                group = range(first, min(first + MAX_JOINT, M))
                best_value = np.full((len(x), 1), -np.inf)
                for bits in actions_to_bits(np.arange(2 ** len(group)), len(group)):
                    candidate = own_x.copy()
                    candidate[:, :, group] = bits
                    value = own_terms.value(candidate, other_streams, other_work)
                    better = value > best_value + _MIN_GAIN * np.minimum(np.abs(value), 1.0)
                    own_x[better] = candidate[better]
                    best_value = np.where(better, value, best_value)
            x[:, i] = own_x[:, 0]
        if N == 1 or (x == before).all():
            break
    return x


@runtime_checkable
class Policy(Protocol):
    def act(self, state: State) -> Bits:
        """Return which streams are offloaded (B,N,M)."""
        ...


@runtime_checkable
class Chances(Protocol):
    """A stochastic policy. Exact evaluation uses its probabilities instead of sampling its actions."""

    def chances(self, state: State) -> Floats:
        """Return the probability that each stream is offloaded (B,N,M)."""
        ...


@dataclass(frozen=True, slots=True)
class Plan:
    """The result of a solver for this problem."""

    policy: Policy
    arrays: Arrays | None = None
    """The arrays of the policy file, if the policy was learned."""
    header: Mapping[str, object] = field(default_factory=dict)  # of that policy file


class Constant:
    """The baselines NO (offload nothing) and EO (offload everything)."""

    def __init__(self, *, offload: bool) -> None:
        self._offload = offload

    def act(self, state: State) -> Bits:
        return np.full(state.D1.shape, self._offload)


class Uniform:
    """Offloads each stream with probability 1/2. Its random generator is independent of the environment's."""

    def __init__(self, seed: int) -> None:
        self._rng = np.random.default_rng([seed, 1])  # the 1 sets it apart from a generator of `seed` alone

    def act(self, state: State) -> Bits:
        return self._rng.random(state.D1.shape) < self.chances(state)

    def chances(self, state: State) -> Floats:
        return np.full(state.D1.shape, 0.5)


class Inverse:
    """Offloads only when the channel is bad. The paper's measure rewards that, but each decision tells the channel."""

    def act(self, state: State) -> Bits:
        return np.broadcast_to((state.g == 0)[:, :, None], state.D1.shape)


class Myopic:
    """Maximises the reward of the current slot and ignores future slots."""

    def __init__(self, instance: Instance) -> None:
        self._model = instance.model

    def act(self, state: State) -> Bits:
        return best_response(reward_terms(self._model, state))


class ValuePolicy:
    """Maximises the exact reward of the slot plus the value of the afterstate.

    The afterstate is the buffers that the action leaves, with the current channel and load level.
    The solvers VI (value iteration), RVI (relative value iteration) and lookahead return this policy.
    """

    def __init__(self, instance: Instance, U: Floats) -> None:
        """`U` is the value of each afterstate, already discounted, in the order of `exact.MinerTables`."""
        self._instance = instance
        self._U = U.reshape((instance.constants.fill_count,) * instance.M + (2, 3))  # each D0, then g and level

    def act(self, state: State) -> Bits:
        M = self._instance.M
        model = self._instance.model
        next_fill = self._instance.constants.grid_steps(model.buffer_after(state.D0 + state.D1))
        joint = [  # for each action, U at the buffer fills that it leaves: an offloaded stream leaves 0
            self._U[(*np.moveaxis(np.where(x, 0, next_fill), 2, 0), state.g, state.level[:, None])]
            for x in actions_to_bits(np.arange(2**M), M)
        ]
        return best_response(replace(self._terms(state), joint=np.stack(joint, axis=2)))

    def _terms(self, state: State) -> RewardTerms:
        return reward_terms(self._instance.model, state)


class Blind(ValuePolicy):
    """The best policy that ignores the channel, so that no decision tells it. It plans for the mean of both states."""

    def __init__(self, instance: Instance) -> None:
        tables = miner_tables(instance)
        by_channel = tables.reward.reshape(-1, 2, 3, tables.actions)
        reward = by_channel.mean(axis=1, keepdims=True).repeat(2, axis=1).reshape(tables.reward.shape)
        super().__init__(instance, tables.relative(reward)[1])

    def act(self, state: State) -> Bits:
        return super().act(replace(state, g=np.zeros_like(state.g)))

    def _terms(self, state: State) -> RewardTerms:
        bad, good = (reward_terms(self._instance.model, replace(state, g=np.full_like(state.g, g))) for g in (0, 1))
        return replace(bad, stay=(bad.stay + good.stay) / 2, gain=(bad.gain + good.gain) / 2)


def lookahead(instance: Instance) -> ValuePolicy:
    """Return the policy that values afterstates by relative value iteration for a single miner."""
    _, U = miner_tables(instance).optimum
    return ValuePolicy(instance, U)


class Table(Uniform):
    """A policy that looks up each stream's probability of offloading in one table, for any number of streams.

    The table is indexed by new data D1, buffered data D0, channel state g and the server's load level.
    """

    def __init__(self, instance: Instance, table: Floats, seed: int = 0) -> None:
        """`table` holds probabilities of offloading. Entries of 0 and 1 are deterministic."""
        super().__init__(seed)
        self._constants = instance.constants
        self._table = table

    @classmethod
    def of(cls, table: object, instance: Instance) -> "Table":
        """Validate a table from a file or a user, and return its policy. Raises Refused."""
        shape = (instance.constants.K, instance.constants.fill_count, 2, 3)
        try:
            array = np.asarray(table, dtype=np.float64)
        except TypeError, ValueError, OverflowError:  # not numbers, ragged rows, or a huge integer
            array = np.empty(0)
        if not instance.tabular or array.shape != shape or not ((array >= 0.0) & (array <= 1.0)).all():
            raise Refused(f"policy must be chances within 0..1 of shape {shape}", field="policy")
        return cls(instance, array)

    def chances(self, state: State) -> Floats:
        data_index = self._constants.grid_steps(state.D1 - self._constants.D1_lo)
        buffer_index = self._constants.grid_steps(state.D0)
        return self._table[data_index, buffer_index, state.g[:, :, None], state.level[:, None, None]]


class Rule(SolverOptions, frozen=True):
    """A solver that has no options and needs no time limit."""

    def solve(self, instance: Instance, search: Search) -> Found:
        raise NotImplementedError


def _make_rule(policy: Callable[[Instance, int], Policy], status: Status = "done") -> type[Rule]:
    """Create a solver class that returns `policy(instance, seed)`."""

    class Made(Rule, frozen=True):
        def solve(self, instance: Instance, search: Search) -> Found:
            return Found(Plan(policy(instance, search.seed)), status=status)

    return Made


def _best_average(instance: Instance, _seed: int) -> Policy:
    """Return the policy with the best average reward for a single miner, by relative value iteration."""
    return lookahead(_expect_one_miner(instance, "RVI"))


def _best_discounted(instance: Instance, _seed: int) -> Policy:
    """Return the policy with the best discounted return for a single miner, by value iteration with `gamma`."""
    gamma = _expect_one_miner(instance, "VI").constants.gamma
    _, U = miner_tables(instance).discounted(gamma)
    return ValuePolicy(instance, gamma * U)


def _expect_one_miner(instance: Instance, name: str) -> Instance:
    if instance.N > 1:
        raise Refused(f"{name} is exact for one miner, the instance has {instance.N}: use lookahead", field="N")
    return instance


NothingOut = _make_rule(lambda _instance, _seed: Constant(offload=False))
EverythingOut = _make_rule(lambda _instance, _seed: Constant(offload=True))
Random = _make_rule(lambda _instance, seed: Uniform(seed))
InverseOnly = _make_rule(lambda _instance, _seed: Inverse())
MyopicBest = _make_rule(lambda instance, _seed: Myopic(instance))
Lookahead = _make_rule(lambda instance, _seed: lookahead(instance))
RVI = _make_rule(_best_average, "optimal")
VI = _make_rule(_best_discounted)  # not optimal for a solution's objective, which is the average reward

RULES: Mapping[str, type[Rule]] = {
    "NO": NothingOut,
    "EO": EverythingOut,
    "random": Random,
    "inverse": InverseOnly,
    "myopic": MyopicBest,
    "VI": VI,
    "RVI": RVI,
    "lookahead": Lookahead,
    "blind": _make_rule(lambda instance, _seed: Blind(instance)),
}
"""The solvers that need no training, by name. They compute their policy from the instance."""
