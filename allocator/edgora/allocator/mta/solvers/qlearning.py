"""The paper's Q-learning, both as printed and in a repaired version (mta.md 3).

The state is the task j (of m, in arrival order), and the action is a server i (of n). The table Q (m,n) starts at 0.

    Q[j,i] += rate * (R_ij + discount * max Q[j+1,.] - Q[j,i])

The maximum covers only the *rewarded* servers of a task: those whose reward R is not 0.

The printed version may exceed a capacity, or leave a task on the server that submitted it although that server cannot
run it. If Table I's epsilon of 0.9 is the chance to exploit, as in the text, neither version learns:
all rewards are positive and Q starts at 0, so the first action
tried in a state wins every later argmax, and a rate of 0.01 never lets another action overtake it. In Algorithm 3 it is the
chance to explore, and `QLearningExplore` follows that.

The two versions differ in which servers a task may choose and in how episodes are ranked. Random numbers are drawn as
mta.md 3 specifies: each choice exploits if `random() < epsilon`, and otherwise takes `c[integers(len(c))]` of the
candidates c. A task without candidates draws nothing.

The inner loops accept both arrays and nested lists. They get arrays under numba, and lists without it, because plain
Python reads a list element three times as fast as an array element.
"""

import math
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import cache
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from edgora.allocator.compiled import COMPILED, compiled
from edgora.allocator.formats.arrays import Bools, Count, Floats, Share
from edgora.allocator.mta.model import Model
from edgora.allocator.solvers import Found, Search, SolverOptions
from edgora.allocator.table import REJECTED, Plan, Table, fill_greedily


@dataclass(frozen=True)
class Parameters:
    rate: float
    discount: float
    epsilon: float
    """Probability to exploit."""


class _State(NamedTuple):
    """The state that the inner loops work on. In the matrices, rows are tasks and columns are servers."""

    rate: float
    discount: float
    epsilon: float
    reward: Any
    rewarded: Any
    """Whether the pair's reward is not 0."""
    q: Any
    max_q: Any
    """The highest Q among each task's rewarded servers (m+1,); 0 if it has none, and after the last task."""
    best: Any
    """The plan of the best episode."""
    best_worth: Any
    """The score of the best episode, in a container of length 1 so that the loops can update it."""
    plan: Any
    """The plan of the current episode."""
    choosable: Any
    """Scratch space: the servers that a task may choose."""


class Learner:
    """One training run: the Q table, the best episode's plan, and the score of every episode so far (`curve`)."""

    def __init__(
        self, reward: Floats, worth: Floats, parameters: Parameters, seed: int, first_q: Floats | None = None
    ) -> None:
        """`reward` (n,m) is the reward R. `worth` (n,m) holds the values by which `run_repaired` scores episodes.

        The table starts at `first_q` (n,m), or else at 0.
        """
        n, m = reward.shape
        self._rng = np.random.default_rng(seed)
        self._worth = _by_task(worth)
        self._state = _State(
            parameters.rate,
            parameters.discount,
            parameters.epsilon,
            reward=_by_task(reward),
            rewarded=_by_task(reward != 0.0),
            q=_container(np.zeros((m, n)) if first_q is None else np.array(first_q.T, np.float64)),
            max_q=_container(np.zeros(m + 1)),
            best=_container(np.full(m, REJECTED, dtype=np.int64)),
            best_worth=_container(np.full(1, -np.inf)),
            plan=_container(np.full(m, REJECTED, dtype=np.int64)),
            choosable=_container(np.zeros(n, dtype=np.bool_)),
        )
        self.curve: list[float] = []

    @property
    def best(self) -> Plan:
        return np.array(self._state.best, dtype=np.int64)

    @property
    def best_worth(self) -> float:
        """The score of the best episode; -inf before the first episode."""
        return float(self._state.best_worth[0])

    def run_repaired(self, episodes: int, candidates: Bools, weight: Floats, room: Floats) -> None:
        """Run episodes of `qlearning`: a task may choose any of its `candidates` (n,m) on which it still fits.

        A task takes its `weight` (n,m) out of the server's capacity, `room` (n,).
        """
        self._run(_repaired_episodes, episodes, self._worth, _by_task(candidates), _by_task(weight), _container(room))

    def run_printed(self, episodes: int, cycles: Floats, capacity: Floats, freq: Floats, deadline: Floats) -> None:
        """Run episodes of `qlearning-paper`, the algorithm as printed."""
        self._run(
            _printed_episodes, episodes, _by_task(cycles), _container(capacity), _container(freq), _container(deadline)
        )

    def _run(self, loop: Callable[..., None], episodes: int, *arrays: Any) -> None:
        curve = _container(np.empty(episodes))
        loop(self._rng, self._state, curve, *arrays)
        self.curve += [float(total) for total in curve]


def _container(array: NDArray[Any]) -> Any:
    """Return the container that is faster in the inner loops: a contiguous array under numba, else a list."""
    return np.ascontiguousarray(array) if COMPILED else array.tolist()


def _by_task(array: NDArray[Any]) -> Any:
    """Transpose an (n,m) array to one row per task, in the faster container."""
    return _container(array.T)


@cache
def precompile() -> None:
    """Compile the numba functions, or load them from the cache, before a solver's clock starts."""
    if COMPILED:
        one = np.ones((1, 1))
        read_only = np.ones(1)
        read_only.flags.writeable = False  # like an instance's arrays, so that numba compiles the same signature
        learner = Learner(one, one, Parameters(0.5, 0.5, 0.5), 0)
        learner.run_repaired(1, one > 0.0, one, np.ones(1))
        learner.run_printed(1, one, read_only, read_only, read_only)


@compiled
def _choose(rng: np.random.Generator, state: _State, j: int) -> int:
    """Choose among the servers in `state.choosable`, of which there must be at least one.

    With probability epsilon, take the one with the highest Q (lowest index on ties). Otherwise take a random one.
    """
    choosable, q = state.choosable, state.q[j]
    if rng.random() < state.epsilon:
        best, best_q = -1, -math.inf
        for i in range(len(q)):
            if choosable[i] and q[i] > best_q:
                best, best_q = i, q[i]
        return best
    count = 0
    for i in range(len(q)):
        if choosable[i]:
            count += 1
    skip = rng.integers(0, count)
    for i in range(len(q)):
        if choosable[i]:
            if skip == 0:
                return i
            skip -= 1
    return -1  # not reached: skip < count


@compiled
def _learn(state: _State, j: int, i: int) -> None:
    """Update Q after task j has chosen server i, and keep `max_q[j]` up to date."""
    rewarded, q, max_q = state.rewarded[j], state.q[j], state.max_q
    old = q[i]
    new = old + state.rate * (state.reward[j][i] + state.discount * max_q[j + 1] - old)
    q[i] = new
    if rewarded[i]:
        best_q = max_q[j]
        if new >= best_q:
            max_q[j] = new
        elif old == best_q:  # the maximum itself has decreased, so search for the new one
            best_q = -math.inf
            for k in range(len(q)):
                if rewarded[k] and q[k] > best_q:
                    best_q = q[k]
            max_q[j] = best_q


@compiled
def _end_episode(state: _State, total: float) -> None:
    """Keep the finished episode's plan if its score `total` is the best so far."""
    if total > state.best_worth[0]:
        state.best_worth[0] = total
        state.best[:] = state.plan


@compiled
def _repaired_episodes(
    rng: np.random.Generator, state: _State, curve: Any, worth: Any, candidates: Any, weight: Any, room: Any
) -> None:
    plan, choosable = state.plan, state.choosable
    for k in range(len(curve)):
        room_left = room.copy()
        total = 0.0
        for j in range(len(plan)):
            load, allowed = weight[j], candidates[j]
            has_choice = False
            for i in range(len(room)):
                fits = allowed[i] and load[i] <= room_left[i]
                choosable[i] = fits
                if fits:
                    has_choice = True
            if not has_choice:
                plan[j] = REJECTED
                continue
            i = _choose(rng, state, j)
            _learn(state, j, i)
            room_left[i] -= load[i]
            plan[j] = i
            total += worth[j][i]
        curve[k] = total
        _end_episode(state, total)


@compiled
def _printed_episodes(
    rng: np.random.Generator, state: _State, curve: Any, cycles: Any, capacity: Any, freq: Any, deadline: Any
) -> None:
    plan, choosable, rewarded = state.plan, state.choosable, state.rewarded
    for k in range(len(curve)):
        total = 0.0
        # The cycles assigned to each server. Copying `freq` gives a container of the right length and kind.
        used = freq.copy()
        for i in range(len(freq)):
            used[i] = 0.0
        for j in range(len(plan)):
            plan[j] = REJECTED
            count = 0
            for i in range(len(freq)):
                choosable[i] = rewarded[j][i]
                if choosable[i]:
                    count += 1
            if count == 0:
                continue
            i = _choose(rng, state, j)
            # As printed: choose again if the server is already in use, and is over capacity or has less time left than
            # the task's deadline. The second choice is not checked.
            time_left = (capacity[i] - used[i]) / freq[i]
            if used[i] > 0.0 and (used[i] > capacity[i] or time_left < deadline[j]):
                choosable[i] = False
                if count == 1:
                    continue
                i = _choose(rng, state, j)
            _learn(state, j, i)
            used[i] += cycles[j][i]
            plan[j] = i
            total += state.reward[j][i]
        curve[k] = total
        _end_episode(state, total)


_BATCH_EPISODES = 10
"""Number of episodes between two checks of the solver's time limit."""


class Learning(SolverOptions, frozen=True):
    """Options of Q-learning. The defaults are those of the paper's Table I."""

    rate: Share = 0.01
    discount: Share = 0.9
    epsilon: Share = 0.9
    """Probability to exploit rather than explore. The paper's pseudocode has it the other way round (mta.md 5)."""
    episodes: Count = 500

    def __post_init__(self) -> None:
        precompile()

    def new_learner(self, reward: Floats, worth: Floats, search: Search) -> Learner:
        return Learner(reward, worth, Parameters(self.rate, self.discount, self.epsilon), search.seed)


class QLearningPaper(Learning, frozen=True):
    """Q-learning exactly as printed in the paper. Its plan may exceed capacities."""

    def on_paper(self, model: Model, search: Search) -> Found:
        inst = model.instance
        learner = self.new_learner(model.reward, model.reward, search)

        def run_episodes(episodes: int) -> None:
            learner.run_printed(episodes, model.cycles, inst.capacity, inst.freq, inst.deadline)

        return train(learner, self.episodes, search, run_episodes, model.reward_sum)


class _BestEpisode:
    """Runs episodes among the servers that can still take a task at a profit, and keeps the best plan."""

    __slots__ = ()
    episodes: int

    def new_learner(self, reward: Floats, worth: Floats, search: Search) -> Learner:
        raise NotImplementedError

    def on_paper(self, model: Model, search: Search) -> Found:
        return self._search(model.table, model.reward, search)

    def on_table(self, table: Table, search: Search) -> Found:
        found = self._search(table, table.value, search)
        # A task that bids exactly the ask has no reward to learn from, and would wait until its deadline. No other fits.
        filled = fill_greedily(found.plan, table.value, table.weights(), table.left(found.plan), table.feasible)
        return replace(found, plan=filled)

    def _search(self, table: Table, reward: Floats, search: Search) -> Found:
        learner = self.new_learner(reward, table.value, search)
        candidates = table.feasible & (table.value > 0.0)
        weight, room = table.weights().astype(np.float64), table.room.astype(np.float64)

        def run_episodes(episodes: int) -> None:
            learner.run_repaired(episodes, candidates, weight, room)

        return train(learner, self.episodes, search, run_episodes, table.worth)


class QLearning(Learning, _BestEpisode, frozen=True):
    """The repaired Q-learning: a task may only choose servers that can still take it at a profit.

    Every plan is feasible, and the best episode is the one with the largest settled utility, the servers' total
    earnings. On a paper instance (`on_paper`), the reward is the paper's R. A live round (`on_table`) has no R, so the
    reward there is what the task earns on that server.
    """


class QLearningExplore(QLearning, frozen=True):
    """Q-learning with epsilon as Algorithm 3 has it: nine choices in ten explore.

    That is close to a random search, which suits rounds of few tasks (mta.md 5).
    """

    epsilon: Share = 0.1
    """Probability to exploit rather than explore."""


class GreedyNoisy(SolverOptions, _BestEpisode, frozen=True):
    """The untrained rule with the same help as `qlearning`: greedy passes with some random choices, of which it keeps the best.

    A task takes the server with the largest reward, where `qlearning` takes that with the largest Q. So the difference
    between the two is what learning gains.
    """

    epsilon: Share = 0.9
    """Probability to choose greedily rather than at random."""
    episodes: Count = 500

    def __post_init__(self) -> None:
        precompile()

    def new_learner(self, reward: Floats, worth: Floats, search: Search) -> Learner:
        return Learner(reward, worth, Parameters(0.0, 0.0, self.epsilon), search.seed, first_q=reward)


def train(
    learner: Learner, episodes: int, search: Search, work: Callable[[int], None], worth: Callable[[Plan], float]
) -> Found:
    """Run episodes in batches until all are done or the search is over. Return the best plan and the learning curve.

    `work(k)` runs k episodes of `learner`. `worth(plan)` is the score under which an improved plan is reported.
    """
    while len(learner.curve) < episodes:
        previous_best = learner.best_worth
        work(min(_BATCH_EPISODES, episodes - len(learner.curve)))
        if learner.best_worth > previous_best:
            search.keep(Found(learner.best.copy(), status="interrupted"), worth(learner.best))
        if search.should_stop():
            break
    return Found(learner.best, status=search.status(), info={"episodes": len(learner.curve), "curve": learner.curve})
