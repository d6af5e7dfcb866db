"""Evaluates a policy: exactly for one miner with one stream, and by simulation otherwise (privacy.md 6).

A simulation runs `copies` systems in parallel. It plays `settling` warm-up slots that are not counted, then `slots`
slots that are. The warm-up matters because buffers take tens of slots to fill: starting from empty buffers would favour
policies that let data accumulate. With the same seed, all policies see the same random numbers.

D1 is a stream's new data, D0 its buffered data, g the channel state, and level the server's background load (0..2).
A system has N miners with M streams each, and x = 1 offloads a stream. D1 is one of K sizes, from D1_lo on in steps of
`grid`.
"""

import zipfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import numpy as np

from edgora.allocator.fleet.mining import guessed_share
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.formats.files import write_trace_arrays
from edgora.allocator.learn.network import Arrays
from edgora.allocator.privacy.exact import Averages, MinerTables, miner_tables
from edgora.allocator.privacy.model import LOAD_TRANSITIONS, Instance, SlotResult
from edgora.allocator.privacy.observer import guessed_from_decision, guessed_from_history
from edgora.allocator.privacy.policies import Chances, Policy, Uniform, lookahead
from edgora.allocator.privacy.slot import Bits, State
from edgora.wire.errors import Refused

Seed = int | Sequence[int]
"""A seed for `default_rng`. Learners train on the pair (seed, 2), so that they never see an evaluation's numbers."""

_UP_TO_LEVEL_0, _UP_TO_LEVEL_1 = np.cumsum(LOAD_TRANSITIONS, axis=1)[:, :2].T.copy()
"""Cumulative transition probabilities, indexed by the current load level.

The next level is the number of these two thresholds that a uniform random number reaches.
"""


def _next_channel_and_level(rng: np.random.Generator, sigma: float, g: Ints, level: Ints) -> tuple[Ints, Ints]:
    """Draw the channel states and load levels of the next slot. `sigma` is the probability that a channel stays."""
    g = g ^ (rng.random(g.shape) >= sigma)
    sample = rng.random(level.shape)
    return g, (sample >= _UP_TO_LEVEL_0.take(level)).astype(np.int64) + (sample >= _UP_TO_LEVEL_1.take(level))


class Simulation:
    """Simulates `batch` independent systems in parallel."""

    def __init__(self, instance: Instance, batch: int, seed: Seed) -> None:
        self.instance, self.batch = instance, batch
        self._shape = (batch, instance.N, instance.M)
        self.state = self.reset(seed)

    def reset(self, seed: Seed) -> State:
        """Restart with empty buffers, no background work, and random channel states and new data."""
        self.rng = np.random.default_rng(seed)
        g = self.rng.integers(0, 2, self._shape[:2])
        level = np.zeros(self.batch, dtype=np.int64)
        self.state = State(self._new_data(), np.zeros(self._shape), g, level, np.zeros(self.batch))
        return self.state

    def step(self, x: Bits | Ints) -> SlotResult:
        """Play one slot, offloading the streams where x is 1. Return the result and advance `state`."""
        result = self.instance.model.slot(self.state, x)
        D1 = self._new_data()
        g, level = _next_channel_and_level(self.rng, self.instance.constants.sigma, self.state.g, self.state.level)
        self.state = State(D1, result.D0, g, level, result.backlog)
        return result

    def _new_data(self) -> Floats:
        c = self.instance.constants
        return c.D1_lo + c.grid * self.rng.integers(0, c.K, self._shape).astype(np.float64)

    def arrays(self) -> Arrays:
        """Return the state for a checkpoint. The state of `rng` is saved separately."""
        return {name: getattr(self.state, name) for name in State.__slots__}


class TableSimulation:
    """A fast `Simulation` for one miner with one stream, with the same random numbers and the same results.

    The state of a system is an index into `exact.MinerTables`. A slot then costs a few lookups instead of about sixty
    array operations. An afterstate is (buffer, g, level) after the decision; its index is 6 buffer + 3 g + level, for
    2 channel states and 3 levels. A state's index adds the new data's size index times the number of afterstates.
    """

    def __init__(self, tables: MinerTables, batch: int, seed: int) -> None:
        self.batch = batch
        self._constants = tables.instance.constants
        self._data_stride = tables.afterstates
        self._buffer_offset = tables.after // 6 * 6  # the buffer's part of each afterstate index
        self.index = self.reset(seed)

    def reset(self, seed: int) -> Ints:
        """Restart all systems and return their state indices."""
        self._rng = np.random.default_rng(seed)
        self._g = self._rng.integers(0, 2, self.batch)
        self._level = np.zeros(self.batch, dtype=np.int64)
        index: Ints = self._rng.integers(0, self._constants.K, self.batch) * self._data_stride + 3 * self._g
        self.index = index
        return index

    def step(self, actions: Ints | Bits) -> Ints:
        """Play one slot and advance `index`. Return the table cells that were played: 2 * state + action."""
        cell = 2 * self.index + actions
        data_offset = self._rng.integers(0, self._constants.K, self.batch) * self._data_stride
        self._g, self._level = _next_channel_and_level(self._rng, self._constants.sigma, self._g, self._level)
        self.index = data_offset + self._buffer_offset.take(cell) + 3 * self._g + self._level
        return cell


COPIES = 128
"""Default number of systems simulated in parallel."""
SETTLING = 100
"""Default number of warm-up slots, which are not counted."""
SLOTS = 250
"""Default number of counted slots."""


@dataclass(frozen=True, slots=True)
class SimulationResult:
    """The results of a simulation."""

    averages: Averages
    power: float
    """Power of the whole system, W: its energy per slot over L_0, a device's time for the reference load (47.5 ms)."""
    late: int
    """Number of missed deadlines, summed over all streams, copies and counted slots."""
    copies: Floats
    """Mean reward of each copy (copies,). The copies are independent samples."""
    backlogged: float
    """Fraction of slots that left unfinished work at the server."""
    table_cost: float = np.nan
    """beta * power in W + (1 - beta) * latency in ms, where beta is the weight of energy.

    This is the cost in the paper's table for beta 0.8. Its table for beta 0.5 weights power by 1 (privacy.md 5).
    """
    guessed: float = np.nan
    """The share of a stream's decisions from which an observer guesses the channel."""

    def metrics(self) -> dict[str, float]:
        """Return the metrics that an evaluation reports in addition to the averages."""
        return {
            "power_w": self.power,
            "table_cost": self.table_cost,
            "late": float(self.late),
            "backlogged": self.backlogged,
        }

    def standard_error(self) -> float:
        """Standard error of the mean reward."""
        return float(self.copies.std(ddof=1) / len(self.copies) ** 0.5)


def is_exact(instance: Instance) -> bool:
    """Whether policies are evaluated without sampling."""
    if instance.N * instance.M == 1:
        with suppress(Refused):
            return bool(miner_tables(instance))  # true unless the tables cannot be built
    return False


def offload_probabilities(policy: Policy, instance: Instance) -> Floats:
    """Return the probability of offloading in every state (D1, D0, g, level), for one miner with one stream."""
    tables = miner_tables(instance)
    states = tables.states
    table = policy.chances(states) if isinstance(policy, Chances) else checked_action(policy, states).astype(np.float64)
    return table[:, 0, 0].reshape(tables.shape)


def exact_averages(table: Floats, instance: Instance) -> Averages:
    """Return the exact long-run averages for a table of offloading probabilities."""
    tables = miner_tables(instance)
    return tables.averages(tables.table(table))


def exact_guesses(policy: Policy, instance: Instance) -> dict[str, float]:
    """Return the metrics of the best observer, for one miner with one stream."""
    known = miner_tables(instance), offload_probabilities(policy, instance)
    return {"guessed": guessed_from_decision(*known), "guessed_from_history": guessed_from_history(*known)}


def checked_action(policy: Policy, state: State) -> Bits:
    """Return the policy's action. Raises Refused if the policy raises an exception or returns an invalid action."""
    try:
        x = np.asarray(policy.act(state))
    except Exception as error:  # a user's code may raise anything
        policy_class = type(policy)
        detail = f"policy {policy_class.__module__}:{policy_class.__qualname__} raised {type(error).__name__}: {error}"
        raise Refused(detail, field="policy") from error
    if x.shape != state.D1.shape or x.dtype.kind not in "biuf" or not np.isin(x, (0, 1)).all():
        detail = f"must decide 0 or 1 for {state.D1.shape} streams, decided {x.dtype} of shape {x.shape}"
        raise Refused(detail, field="x")
    return x.astype(np.bool_)


def play(
    policy: Policy, instance: Instance, seed: int, copies: int = COPIES, slots: int = SLOTS, settling: int = SETTLING
) -> SimulationResult:
    """Simulate a policy with the random numbers of `seed`."""
    simulation = Simulation(instance, copies, seed)
    for _ in range(settling):
        simulation.step(checked_action(policy, simulation.state))
    late = 0
    backlogged_slots = 0.0
    rows, sent, good = [], [], []
    for _ in range(slots):
        sent.append(checked_action(policy, simulation.state))
        good.append(np.broadcast_to(simulation.state.g[:, :, None] == 1, sent[-1].shape))
        result = simulation.step(sent[-1])
        rows.append(result.means())
        late += int(result.late.sum())
        backlogged_slots += float((result.backlog > 0.0).mean())
    averages = Averages(**{name: float(np.mean([row[name] for row in rows])) for name in rows[0]})
    power = averages.energy * instance.N / instance.constants.L_0
    table_cost = instance.beta * power + (1.0 - instance.beta) * 1e3 * averages.latency
    copy_rewards = np.mean([row["reward"] for row in rows], axis=0)
    return SimulationResult(
        averages, power, late, copy_rewards, backlogged_slots / slots, table_cost, guessed_share(sent, good)
    )


def reference_rewards(instance: Instance, seed: int, **size: int) -> tuple[float, float]:
    """Return the average rewards that count as score 0 (random policy) and score 1 (lookahead), for the same seed.

    Lookahead decides by the exact afterstate values of a single miner. `size` holds `copies`, `slots` or `settling`.
    Raises Refused if lookahead cannot be computed for the instance.
    """
    references = Uniform(seed), lookahead(instance)
    low, high = (evaluate_policy(policy, instance, seed, **size)[0].reward for policy in references)
    return low, high


def evaluate_policy(
    policy: Policy, instance: Instance, seed: int, **size: int
) -> tuple[Averages, SimulationResult | None]:
    """Return a policy's averages and the simulation that produced them, or None for it if the averages are exact."""
    if is_exact(instance):
        return exact_averages(offload_probabilities(policy, instance), instance), None
    simulated = play(policy, instance, seed, **size)
    return simulated.averages, simulated


def trace(policy: Policy, instance: Instance, seed: int, slots: int, path: Path) -> None:
    """Play `slots` slots of one system and write them to `path` in the trace format of privacy.md 2."""
    arrays = _trace_columns(lambda state: checked_action(policy, state), instance, seed, slots)
    system = {"N": float(instance.N), "M": float(instance.M), "beta": instance.beta, "wP": instance.w_P}
    write_trace_arrays(path, **system, **arrays)


def verify_trace(path: Path, instance: Instance) -> float:
    """Replay a trace's actions with the instance's seed. Return the largest difference from the recorded values."""
    try:
        with np.load(path, allow_pickle=False) as file:
            actions = iter(file["x"][:, None] > 0.5)  # a trace stores bits as floats
            replayed = _trace_columns(lambda _: next(actions), instance, instance.seed or 0, len(file["x"]))
            return float(max(np.abs(file[name] - array).max() for name, array in replayed.items()))
    except (OSError, ValueError, IndexError, KeyError, zipfile.BadZipFile) as error:
        raise Refused(f"trace {path} cannot be read: {error}", field="trace") from None


def _trace_columns(decide: Callable[[State], Bits], instance: Instance, seed: int, count: int) -> dict[str, Floats]:
    """Play `count` slots of one system and return the columns of the trace. Column "q" is the load level."""
    simulation = Simulation(instance, 1, seed)
    rows = []
    for _ in range(count):
        state = simulation.state
        x = decide(state)
        rows.append((state.D1, state.D0, x, state.g, simulation.step(x).reward, state.level))
    columns = zip(("D1", "D0", "x", "g", "reward", "q"), zip(*rows, strict=True), strict=True)
    return {name: np.concatenate(values).astype(np.float64) for name, values in columns}
