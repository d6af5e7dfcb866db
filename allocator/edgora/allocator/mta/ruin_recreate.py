"""Construction of a plan from dual prices, and its improvement by ruin and recreate (Schrimpf et al. 2000).

Construction fills the servers in order of decreasing price. Each server solves a knapsack over the unassigned tasks.
A task's profit is its value on this server minus its opportunity cost: its best reduced profit on a later server.

Each iteration of ruin and recreate empties a few servers that compete for tasks and refills them in the same way, with
slightly perturbed prices, in price order or in random order. Simulated annealing decides whether to accept a worse
plan. The search only uses candidate pairs, which are those with the lowest reduced costs.

`nu` holds the servers' dual prices. The reduced profit of task j on server i is its value minus nu_i times its weight,
and its reduced cost is the distance to the task's best reduced profit. Array shapes count n servers and c tasks.

`core` is the problem restricted to the tasks that a good plan may contain. Its `weight` has one row per server, or a
single row that all servers share; `weight[i % len(weight)]` reads both forms.
"""

from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.compiled import compiled
from edgora.allocator.formats.arrays import Bools, Floats, Ints
from edgora.allocator.mta.core_problem import CoreProblem
from edgora.allocator.mta.knapsack import Workspace, solve_knapsack, workspace
from edgora.allocator.table import REJECTED

_ROUNDING = 1e-12
"""Relative margin taken off capacities if weights are real, so that a load still fits when summed in another order."""
_MAX_FREED = 8
"""Maximum number of servers that one iteration empties and refills."""
_CANDIDATES_PER_TASK = 3
"""Extra candidates that a server keeps for each task that it holds."""
_CURRENT, _BEST = 0, 1
"""Indices into the array that holds the values of the current plan and of the best plan."""


class Candidates(NamedTuple):
    """The pairs that ruin and recreate may use. The candidate tasks of server i are tasks[start[i] : start[i + 1]]."""

    start: Ints
    tasks: Ints

    @classmethod
    def from_mask(cls, pairs: Bools, plan: Ints) -> "Candidates":
        """Build the candidates from the mask `pairs` (n,c), plus the pairs of `plan`."""
        pairs = pairs.copy()
        tasks = np.flatnonzero(plan != REJECTED)
        pairs[plan[tasks], tasks] = True
        start = np.concatenate(([0], np.cumsum(pairs.sum(axis=1))))
        return cls(start.astype(np.int64), np.nonzero(pairs)[1].astype(np.int64))


def candidates(core: CoreProblem, nu: Floats, plan: Ints, most_regret: float, cap: int) -> Candidates:
    """Select the pairs whose reduced cost is at most `most_regret`, plus the pairs of `plan`.

    "Regret" is another word for the reduced cost. Each server keeps only its best candidates: `cap` of them, plus a few
    for each task that it holds in `plan`.
    """
    reduced_profit = core.value - nu[:, None] * core.weight
    reduced_cost = np.where(core.value > 0.0, reduced_profit.max(axis=0, initial=0.0) - reduced_profit, np.inf)
    selected = reduced_cost <= most_regret
    limits = cap + _CANDIDATES_PER_TASK * np.bincount(plan[plan != REJECTED], minlength=len(nu))
    for i in np.flatnonzero(selected.sum(axis=1) > limits).tolist():
        limit = limits[i]
        selected[i, np.argpartition(reduced_cost[i], limit)[limit:]] = False
    return Candidates.from_mask(selected, plan)


def _safe_room(core: CoreProblem) -> Floats:
    """Return the capacities, less a margin for rounding errors if weights are real."""
    return core.room if core.integer_weights else core.room * (1.0 - _ROUNDING)


def construct_plan(core: CoreProblem, nu: Floats, order: Ints, over: Callable[[], bool] = lambda: False) -> Ints:
    """Construct a plan of the core problem (c,), filling the servers in the given order.

    `over` is checked before each server. Once it returns True, the remaining servers stay empty.
    """
    count = len(core.tasks)
    plan = np.full(count, REJECTED, dtype=np.int64)
    if count:
        core = core._replace(room=_safe_room(core))
        work = workspace(count, core.max_integer_room)
        opportunity = np.zeros((len(order), count))
        _opportunity_costs(core, nu, order, opportunity)
        for k, i in enumerate(order.tolist()):
            if over():
                break
            _fill_server(i, core, opportunity[k], plan, work)
    return plan


@compiled
def _opportunity_costs(core: CoreProblem, nu: Floats, order: Ints, opportunity: Floats) -> None:
    """Set opportunity[k, j] to the best reduced profit of task j on any server after order[k], but at least 0."""
    for k in range(len(order) - 2, -1, -1):
        i = order[k + 1]
        value, weight = core.value[i], core.weight[i % len(core.weight)]
        for j in range(len(value)):
            opportunity[k, j] = max(opportunity[k + 1, j], value[j] - nu[i] * weight[j])


@compiled
def _fill_server(i: int, core: CoreProblem, opportunity: Floats, plan: Ints, work: Workspace) -> None:
    """Fill server i with unassigned tasks, by a knapsack whose profits are the values minus `opportunity`."""
    value = core.value[i]
    weight = core.weight[i % len(core.weight)]
    count = 0
    for j in range(len(value)):
        if plan[j] == REJECTED and value[j] > opportunity[j]:
            work.item[count], work.profit[count], work.weight[count] = j, value[j] - opportunity[j], weight[j]
            count += 1
    solve_knapsack(count, core.room[i], core.integer_weights, True, work)  # True: speed over proof
    for t in range(count):
        if work.take[t]:
            plan[work.item[t]] = i


class RuinRecreate:
    """The state of one local search: its current plan and its best plan so far."""

    def __init__(self, core: CoreProblem, nu: Floats, plan: Ints, pairs: Candidates, seed: int) -> None:
        self._core = core._replace(room=_safe_room(core))
        self._nu = nu
        self.plan, self.best = plan.copy(), plan.copy()
        self._worth = np.zeros(2)  # indexed by _CURRENT and _BEST
        self._rng = np.random.default_rng(seed)
        self.restrict(pairs)
        self.restart(plan)

    def restrict(self, pairs: Candidates) -> None:
        """Use only these pairs from now on. They must include every pair of the current plan."""
        max_candidates = int(np.diff(pairs.start).max(initial=0))
        self._pairs = pairs
        self._work = workspace(max_candidates, self._core.max_integer_room)

    def restart(self, plan: Ints) -> None:
        """Make `plan` the current plan, and also the best plan if it is better."""
        tasks = np.flatnonzero(plan != REJECTED)
        worth = float(self._core.value[plan[tasks], tasks].sum())
        self.plan[:] = plan
        self._worth[_CURRENT] = worth
        if worth > self._worth[_BEST]:
            self.best[:] = plan
            self._worth[_BEST] = worth

    @property
    def best_worth(self) -> float:
        return float(self._worth[_BEST])

    def run(self, rounds: int, temperature: float, shake: float) -> None:
        """Run `rounds` iterations at one temperature. `shake` is the maximum relative perturbation of a price."""
        _iterate(
            rounds,
            temperature,
            shake,
            self._core,
            self._nu,
            self._pairs,
            self.plan,
            self.best,
            self._worth,
            self._rng,
            self._work,
        )


@compiled
def _choose_servers(freed: Ints, pairs: Candidates, plan: Ints, rng: np.random.Generator) -> Any:
    """Choose the servers to empty, write them into `freed`, and return their number.

    The first server is random. The others hold tasks that are candidates of the first; where the drawn task is
    unassigned, a random server is used instead.
    """
    n = len(pairs.start) - 1
    wanted = min(n, 2 + int(rng.random() * (_MAX_FREED - 1)))  # uniform in 2.._MAX_FREED
    freed[0] = int(rng.random() * n)
    low, high = pairs.start[freed[0]], pairs.start[freed[0] + 1]
    count = 1
    for _ in range(4 * _MAX_FREED):  # limited attempts, because a draw can repeat a server
        if count == wanted:
            break
        i = REJECTED
        if high > low:
            i = plan[pairs.tasks[low + int(rng.random() * (high - low))]]
        if i == REJECTED:
            i = int(rng.random() * n)
        if i not in freed[:count]:
            freed[count] = i
            count += 1
    return count


@compiled
def _iterate(
    rounds: int,
    temperature: float,
    shake: float,
    core: CoreProblem,
    nu: Floats,
    pairs: Candidates,
    plan: Ints,
    best: Ints,
    worth: Floats,
    rng: np.random.Generator,
    work: Workspace,
) -> None:
    """The loop of `RuinRecreate.run`. `worth` holds the values of `plan` and `best`."""
    value = core.value
    weights = core.weight
    start = pairs.start
    tasks = pairs.tasks
    freed = np.empty(_MAX_FREED, np.int64)
    price = np.empty(_MAX_FREED)
    removed = np.empty(_MAX_FREED * len(work.item), np.int64)
    offsets = np.zeros(_MAX_FREED + 1, np.int64)
    for _ in range(rounds):
        count = _choose_servers(freed, pairs, plan, rng)
        for k in range(count):
            price[k] = nu[freed[k]] * (1.0 + shake * (2.0 * rng.random() - 1.0))
        if rng.random() < 0.5:  # half of the time, refill in order of decreasing price
            for k in range(1, count):
                at = k
                while at > 0 and price[at - 1] < price[at]:
                    price[at - 1], price[at] = price[at], price[at - 1]
                    freed[at - 1], freed[at] = freed[at], freed[at - 1]
                    at -= 1
        # Ruin. The tasks of server freed[k] are saved in removed[offsets[k] : offsets[k + 1]], for undoing.
        removed_count = 0
        value_before = 0.0
        for k in range(count):
            i = freed[k]
            for at in range(start[i], start[i + 1]):
                j = tasks[at]
                if plan[j] == i:
                    removed[removed_count] = j
                    value_before += value[i, j]
                    removed_count += 1
            offsets[k + 1] = removed_count
        plan[removed[:removed_count]] = REJECTED
        # Recreate.
        value_after = 0.0
        for k in range(count):
            i = freed[k]
            weight = weights[i % len(weights)]
            item_count = 0
            for at in range(start[i], start[i + 1]):
                j = tasks[at]
                if plan[j] != REJECTED:
                    continue
                profit = value[i, j]
                for later in range(k + 1, count):
                    other = freed[later]
                    opportunity = value[other, j] - price[later] * weights[other % len(weights), j]
                    profit = min(profit, value[i, j] - opportunity)
                if profit > 0.0:
                    work.item[item_count], work.profit[item_count], work.weight[item_count] = j, profit, weight[j]
                    item_count += 1
            solve_knapsack(item_count, core.room[i], core.integer_weights, True, work)  # True: speed over proof
            for t in range(item_count):
                if work.take[t]:
                    plan[work.item[t]] = i
                    value_after += value[i, work.item[t]]
        gain = value_after - value_before
        if gain >= 0.0 or (temperature > 0.0 and rng.random() < np.exp(gain / temperature)):
            worth[_CURRENT] += gain
            if worth[_CURRENT] > worth[_BEST] * (1.0 + 1e-13):  # more than a rounding error
                worth[_BEST] = worth[_CURRENT]
                best[:] = plan
            continue
        # The move is rejected: undo it.
        for k in range(count):
            i = freed[k]
            for at in range(start[i], start[i + 1]):
                if plan[tasks[at]] == i:
                    plan[tasks[at]] = REJECTED
        for k in range(count):
            plan[removed[offsets[k] : offsets[k + 1]]] = freed[k]
