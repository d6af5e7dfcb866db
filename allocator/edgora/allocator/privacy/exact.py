"""Exact dynamic programming for a single miner: value iteration, and the long-run averages of any policy.

A miner is a device with M streams of data. In each time slot it decides for each stream whether to offload it.

The reward of a slot is known before the decision; only the next state is random. So it is enough to compute values for
afterstates (D0', g, level). D0' is the data left in the buffer after the decision, g is this slot's channel state, and
level is the server's background load. By default one stream has 31 buffer sizes x 2 channel states x 3 load levels =
186 afterstates, but 11 times as many states, one for each size of new data. With V the value of a state s, U the value
of an afterstate u, and r the reward of action a:

    V(s) = max_a r(s,a) + discount U(after(s,a)),    U(u) = E[V(next state) | u]

The expectation is a mean over the new data D1, followed by the 2x2 transition matrix of the channel and the 3x3 matrix
of the level. A policy's long-run averages follow from its stationary distribution, starting from empty buffers and
level 0.

The tables are exact only if every buffer fill is a multiple of the step `grid` (`Instance.tabular`) and the server
finishes each slot's work, so that it never has a backlog. `MinerTables` checks both conditions.

Array shapes use S for states, A for actions and U for afterstates. M is the number of streams. Of the constants, K is
the number of sizes of new data, `fill_count` that of buffer fills, B a buffer's capacity in kb, X the server's cycles
per bit, F its cycles per second, and sigma the probability that the channel keeps its state.
"""

from dataclasses import dataclass, replace
from functools import cached_property, lru_cache

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.privacy.model import LOAD_TRANSITIONS, Instance
from edgora.allocator.privacy.slot import Bits, State, actions_to_bits
from edgora.wire.errors import Refused

MAX_STATES = 4_000_000
"""Upper limit on the number of state-action pairs in a table."""

_PRECISION = 1e-11
"""Convergence tolerance of value iteration for one stream, relative to the largest absolute reward.

With discounting, the largest change of a value must be within it. Without, the span of the changes must.
"""
_MOST_LOSS = 100.0
"""A loss counts in that tolerance only up to this multiple of the best actions' rewards. A huge one is just avoided."""


@dataclass(frozen=True, slots=True)
class Averages:
    """Long-run averages per slot and miner."""

    reward: float
    privacy: float
    cost: float
    energy: float
    """Total energy of a miner's streams, in joules."""
    latency: float
    """Mean latency of a stream, in seconds."""

    def metrics(self) -> dict[str, float]:
        """Return the averages with the names and units used in solutions and evaluations."""
        return {
            "reward": self.reward,
            "privacy": self.privacy,
            "cost": self.cost,
            "energy_mj": 1e3 * self.energy,
            "latency_ms": 1e3 * self.latency,
        }


class MinerTables:
    """The reward and transition tables of one miner with M streams.

    States are indexed by the axes D1 (one per stream), D0 (one per stream), g and level. Afterstates lack the axes D1.
    The last two axes have 6 combinations, numbered 3 g + level.
    """

    def __init__(self, instance: Instance) -> None:
        c = instance.constants
        if not instance.tabular:
            detail = f"grid is {c.grid:g}: the exact solver needs D1_lo ({c.D1_lo:g}), C ({c.C:g}) and B ({c.B:g}) to be multiples of it"
            raise Refused(detail, field="grid")
        self.instance = instance
        self.M = M = instance.M
        self.shape = (c.K,) * M + (c.fill_count,) * M + (2, 3)
        per_stream = c.K * c.fill_count
        max_states = MAX_STATES * 0.5**M
        if 6 * per_stream**M > max_states:  # in integers, because a float would overflow with many streams
            detail = f"M is {M}: exact tables would have 6 x {per_stream}^{M} states; the limit is {max_states:.3g}"
            raise Refused(detail, field="M")
        if M * 1000.0 * (c.D1_hi + c.B) * c.X > c.F:  # the most cycles that one slot can bring; 1000 bits per kb
            detail = f"F is {c.F:g}: the exact solver needs a server that finishes the work of every slot"
            raise Refused(detail, field="F")
        self.buffers = c.fill_count
        self.actions = 2**M
        self.afterstates = 6 * c.fill_count**M
        self.bits = actions_to_bits(np.arange(self.actions), M)

        # Enumerate all states as one batch of single-miner systems.
        axes = np.indices(self.shape).reshape(len(self.shape), -1)
        # Both have the shape (S, 1, M). D1 is counted from its minimum, D1_lo.
        D1, D0 = c.grid * axes[:-2].astype(np.float64).reshape(2, M, -1).transpose(0, 2, 1)[:, :, None]
        g, level = axes[-2:]
        self.states = State(c.D1_lo + D1, D0, g[:, None], level, np.zeros(len(level)))  # zeros: no backlog
        metrics, after = [], []
        for x in self.bits:
            result = instance.model.slot(self.states, np.broadcast_to(x, D1.shape))
            metrics.append(result.means())
            # The streams' buffer fills, read as the digits of one number.
            buffer_index = c.grid_steps(result.D0[:, 0]) @ c.fill_count ** np.arange(M)[::-1]
            after.append(6 * buffer_index + 3 * g + level)
        self.metrics = {name: np.stack([means[name] for means in metrics], axis=1) for name in metrics[0]}
        """The reward, privacy, cost, energy and latency of every state and action, each (S,A)."""
        self.reward = self.metrics["reward"]
        self.after = np.stack(after, axis=1)
        """Index of the afterstate of every state and action (S,A)."""
        self.moves = np.kron([[c.sigma, 1.0 - c.sigma], [1.0 - c.sigma, c.sigma]], LOAD_TRANSITIONS)
        """Transition matrix of the pair (g, level), with shape (6,6)."""

    def expect(self, values: Floats) -> Floats:
        """Given a value for each state, return the expected value of the next state for each afterstate (U,)."""
        mean_over_data = values.reshape(self.shape).mean(axis=tuple(range(self.M))).reshape(-1, 6)
        expected: Floats = (mean_over_data @ self.moves.T).ravel()
        return expected

    def greedy(self, U: Floats, discount: float, reward: Floats | None = None) -> Ints:
        """Return the best action in every state, given the afterstate values `U`."""
        best: Ints = np.argmax((self.reward if reward is None else reward) + discount * U[self.after], axis=1)
        return best

    def discounted(self, discount: float, reward: Floats | None = None) -> tuple[Floats, Floats]:
        """Run discounted value iteration. Return V for every state and U for every afterstate.

        The convergence tolerance, relative to the largest reward, is `_PRECISION` for one stream and 1e-7 for more.
        """
        reward = self.reward if reward is None else reward
        _, U = self.relative(reward, discount=discount)
        return (reward + discount * U[self.after]).max(axis=1), U

    @cached_property
    def optimum(self) -> tuple[float, Floats]:
        """The best average reward and the afterstate values. They take a second or two for M = 2 (700,000 states)."""
        return self.relative()

    def relative(self, reward: Floats | None = None, precision: float = 0, discount: float = 1) -> tuple[float, Floats]:
        """Run relative value iteration. Return the best long-run average reward and the afterstate values U.

        The average exceeds the optimum by at most the tolerance. U is relative to the first afterstate.
        With a discount below 1, U is the expected discounted return instead; ignore the average then. `precision` is
        the tolerance relative to the largest reward; 0 selects the default that `discounted` describes.
        """
        sigma = self.instance.constants.sigma
        if sigma == discount == 1.0:
            detail = "sigma is 1: the channel never changes, so the best average depends on the start"
            raise Refused(detail, field="sigma")
        damping = 1.0 if sigma > 0.0 else 0.5  # a channel that always changes makes the chain periodic
        U = np.zeros(self.afterstates)
        reward = self.reward if reward is None else reward
        largest = min(float(np.abs(reward).max()), _MOST_LOSS * float(np.abs(reward.max(axis=1)).max()))
        tolerance = (precision or (_PRECISION if self.M == 1 else 1e-7)) * largest
        for _ in range(100_000):
            change = self.expect((reward + discount * U[self.after]).max(axis=1)) - U
            low, high = float(change.min()), float(change.max())
            U += damping * change
            if discount == 1.0:
                U -= U[0]
                residual = high - low
            else:
                residual = max(high, -low)
            if residual <= tolerance:
                return high, U
        raise Refused("value iteration does not converge: the chain may have several recurrent classes", field="sigma")

    def table(self, policy: Ints | Floats | Bits) -> Floats:
        """Convert a policy to action probabilities (S,A).

        `policy` has an action for each state or, for M = 1, a probability of offloading as a float.
        """
        flat = policy.ravel()
        if flat.dtype.kind == "f":
            return np.stack([1.0 - flat, flat], axis=1)
        return np.eye(self.actions)[flat.astype(np.int64)]

    def occupancy(self, table: Floats) -> Floats:
        """Return the long-run fraction of slots spent in each state (S,), for action probabilities `table` (S,A)."""
        K = self.instance.constants.K**self.M  # combinations of new data, all equally likely
        after = self.after.ravel()
        initial = np.zeros(self.afterstates)
        initial[[0, 3]] = 0.5  # start: empty buffers, level 0, either channel state equally likely
        states = np.tile(initial / K, K)
        for _ in range(100_000):
            afterstates = np.bincount(after, (states[:, None] * table).ravel(), self.afterstates)
            next_states = np.tile((afterstates.reshape(-1, 6) @ self.moves).ravel() / K, K)
            # Damping by a half makes a periodic chain converge too, to its time average.
            change = 0.5 * (next_states - states)
            states += change
            if np.abs(change).sum() < 1e-14:
                break
        return states

    def averages(self, table: Floats) -> Averages:
        """Return the long-run averages for action probabilities `table` (S,A)."""
        weights = self.occupancy(table)[:, None] * table
        return Averages(**{name: float((weights * values).sum()) for name, values in self.metrics.items()})


_cached_miner = lru_cache(maxsize=8)(MinerTables)


def miner_tables(instance: Instance) -> MinerTables:
    """Return the tables for one miner of the instance, ignoring the other miners. The result is cached."""
    return _cached_miner(replace(instance, seed=None, N=1, slots=1, params={}))


def best_average(instance: Instance) -> float:
    """Return the best long-run average reward of a single miner.

    With several miners this is an upper bound, because it ignores the time that they wait for each other.
    """
    return miner_tables(instance).optimum[0]
