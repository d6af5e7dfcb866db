"""Lagrangian relaxation of the constraints "at most one server per task", with probing and a diving heuristic.

For task multipliers u >= 0, the problem splits into one knapsack per server:

    L(u) = sum_j u_j + sum_i max { sum_j (W_ij - u_j) x_ij : sum_j w_ij x_ij <= room_i, x binary }

Task j has value W_ij and weight w_ij on server i, whose capacity is room_i. Array shapes count n servers and c tasks.
These tasks form the core problem: those of the whole instance that a good plan may contain. A pair is a task and a
server. If all servers have the same weights, `weight` has one row, so server i reads row i % len(weight).
The incumbent is the best plan so far, and the gap is the bound minus its value (`worth`).

L(u) is an upper bound on the value of every plan. Its minimum equals the bound of column generation over the servers'
task sets (Dantzig and Wolfe 1960), but needs no LP solver. If servers hold few tasks, it is far below the bound of the
LP relaxation. The bundle method (`bundle`) minimises L, starting from the multipliers that the servers' dual prices
imply. A knapsack that was not solved to optimality contributes its upper bound, so L(u) is always valid.

Probing forces task j onto server i and computes how much L(u) falls. If it falls by more than the gap, the pair cannot
be in a plan better than the incumbent and is eliminated.

Near the minimum of L, the bundle method gives each server a convex combination of task sets, and for most servers that
is a single set. `dive` rounds this fractional solution. It fixes the sets with the largest coefficients, removes their
servers and tasks, updates the multipliers with a few bundle steps, and repeats.
"""

import copy
import math
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np

from edgora.allocator.compiled import compiled
from edgora.allocator.formats.arrays import Bools, Floats, Ints
from edgora.allocator.mta.bundle import Bundle, BundleModels, propose_multipliers, update_models
from edgora.allocator.mta.core_problem import CoreProblem
from edgora.allocator.mta.knapsack import Workspace, solve_knapsack, workspace
from edgora.allocator.table import REJECTED

MAX_SET_TASKS = 62
"""Maximum number of tasks for which task sets can be enumerated: a set is a bit mask in a signed 64-bit integer."""
_ROUNDING = 1e-12
"""Relative margin added to L(u), and to capacities if weights are real. It exceeds the rounding error of the sums."""
_INITIAL_STEP = 0.05
"""Initial step size of the bundle method, as a fraction of the mean best task value."""
_MIN_EVALUATIONS_TO_PROBE = 25
"""Minimum number of evaluations of L before probing, which itself costs as much as several evaluations."""
_GAP_MARGIN = 1e-9
"""The gap is widened by this fraction of the incumbent's value, so that rounding errors eliminate no pair."""


class Lagrangian:
    """Minimises L(u). It keeps its own copy of the core problem, in which eliminated pairs have the value -inf."""

    def __init__(self, core: CoreProblem, nu: Floats, least_worth: float, lp_bound: float) -> None:
        """Start from the capacities' dual prices `nu`, and eliminate every pair whose reduced cost exceeds the gap.

        `lp_bound` must be the dual bound of exactly these prices. `least_worth` is the value of the incumbent.
        """
        reduced_profit = core.value - nu[:, None] * core.weight
        u = reduced_profit.max(axis=0, initial=0.0)
        value = np.where(u - reduced_profit > lp_bound - least_worth * (1.0 - _GAP_MARGIN), -np.inf, core.value)
        room = core.room if core.integer_weights else core.room * (1.0 + _ROUNDING)
        self.core = core._replace(value=value, room=room)
        n, count = value.shape
        self.work = workspace(count, core.max_integer_room)
        mean_best = float(core.value.max(axis=0, initial=0.0).mean()) if count else 0.0
        self.bundle = Bundle(n, _max_set_size(self.core), u, _INITIAL_STEP * mean_best)
        # The outputs of `evaluate`: each server's knapsack value, and its chosen tasks.
        self._knapsacks = np.zeros(n)
        self._taken = np.zeros((n, count), dtype=np.bool_)
        self._nu = nu

    @property
    def best_u(self) -> Floats:
        """The multipliers with the lowest L(u) so far."""
        return self.bundle.models.centre

    @property
    def bound(self) -> float:
        """The lowest L(u) so far. It does not cover plans with eliminated pairs, which cannot beat the incumbent."""
        return self.bundle.bound

    @property
    def evaluations(self) -> int:
        return self.bundle.evaluations

    @property
    def probe_after(self) -> int:
        """The number of evaluations after which the bound should be tight enough for probing to pay off."""
        # By then the evaluations have solved a quarter as many knapsacks as probing may: one per pair.
        return max(_MIN_EVALUATIONS_TO_PROBE, int((self.core.value > 0.0).sum()) // (4 * max(1, len(self._nu))))

    def run(self, evaluations: int, target: float = -math.inf) -> bool:
        """Run up to `evaluations` bundle steps, stopping early if the bound reaches `target`.

        Return whether the method has converged.
        """
        return bool(
            _descend(evaluations, target, self.core, self._knapsacks, self._taken, self.work, self.bundle.models)
        )

    def leave_out(self, pairs: Bools) -> None:
        """Eliminate the pairs in this mask (n,c). The bound then only covers plans that use none of them."""
        self.core.value[pairs] = -np.inf
        self.bundle.forget(pairs)
        if self.evaluations:
            self.bundle.bound = min(self.bound, self.at(self.best_u)[0])

    def copy(self) -> "Lagrangian":
        """Return a copy that can continue independently. The two share only read-only data and scratch space."""
        other = copy.copy(self)
        other.core = self.core._replace(value=self.core.value.copy())
        other.bundle = self.bundle.copy()
        return other

    def fix_assignments(self, plan: Ints) -> None:
        """Remove the tasks assigned in this partial plan (c,), and their servers, from the problem. Reset the bound."""
        assigned = plan != REJECTED
        self.core.value[plan[assigned]] = -np.inf
        self.core.value[:, assigned] = -np.inf
        self.best_u[assigned] = 0.0
        self.bundle.forget(self.core.value == -np.inf)
        self.bundle.bound = math.inf

    def at(self, u: Floats) -> tuple[float, Floats]:
        """Evaluate L(u). Also return each server's knapsack value (n,), in a buffer that the next evaluation reuses."""
        return evaluate(self.core, u, self._knapsacks, self._taken, self.work), self._knapsacks

    def probe(self, worth: float, over: Callable[[], bool]) -> None:
        """Probe all pairs at the best multipliers, and eliminate those that cannot be in a plan better than `worth`.

        Nothing is eliminated if `over` interrupts the probing.
        """
        u = self.best_u
        gap = self.at(u)[0] - worth * (1.0 - _GAP_MARGIN)
        loss = np.empty(self.core.value.shape)
        removal_loss = np.zeros(len(u))
        for i in range(len(loss)):
            if over():
                return
            _probe_server(
                i, gap, self.core, u, self._nu[i], self._knapsacks[i], self._taken[i], loss[i], removal_loss, self.work
            )
        self.leave_out(loss + removal_loss > gap)

    def sets(self, max_loss: float, max_sets: int) -> Iterator[tuple[Ints, Floats]]:
        """Yield, server by server, the task sets (bit masks) whose loss is at most `max_loss`, and their losses.

        The loss of a set is how far its profit at the best multipliers is below the server's optimal knapsack. A plan's
        value is at most L(u) minus the losses of its sets, so a set that loses more than the gap is in no better plan.
        A server with more than `max_sets` such sets yields empty arrays.
        """
        u = self.best_u
        _, knapsacks = self.at(u)
        for i, optimum in enumerate(knapsacks.tolist()):
            weight = self.core.weight[i % len(self.core.weight)]
            sets, profits = _enumerate_sets(
                self.core.value[i] - u, weight, self.core.room[i], optimum - max_loss, max_sets
            )
            yield sets, optimum - profits


def _max_set_size(core: CoreProblem) -> int:
    """Return the largest number of tasks that fit on any one server."""
    max_tasks = 0
    for i, row in enumerate(core.value):
        loads = np.cumsum(np.sort(core.weight[i % len(core.weight)][row > 0.0]))
        max_tasks = max(max_tasks, int(np.searchsorted(loads, core.room[i] * (1.0 + _ROUNDING), side="right")))
    return max_tasks


@compiled
def _enumerate_sets(profit: Floats, weight: Floats, room: float, min_profit: float, max_sets: int) -> Any:
    """Enumerate the item sets that fit and have a profit of at least `min_profit`. Return their bit masks and profits.

    Items are added in order of decreasing profit per weight. After each item, partial sets whose Dantzig bound is below
    `min_profit` are pruned. If more than `max_sets` sets remain at any point, the result is empty.
    """
    sets = np.zeros(2 * max_sets, np.int64)
    profits = np.zeros(2 * max_sets)
    left = np.full(2 * max_sets, room)
    count = 1  # the empty set
    items = np.flatnonzero(profit > -np.inf)
    items = items[np.argsort(-profit[items] / np.maximum(weight[items], 1e-300), kind="mergesort")]
    for at in range(len(items)):
        item = items[at]
        before = count
        kept = 0
        for k in range(before):
            if weight[item] <= left[k]:
                sets[count], profits[count] = sets[k] | 1 << item, profits[k] + profit[item]
                left[count] = left[k] - weight[item]
                count += 1
        for k in range(count):
            bound, free = profits[k], left[k]
            for later in items[at + 1 :]:
                if profit[later] <= 0.0:
                    break
                if weight[later] > free:
                    bound += profit[later] * free / weight[later]
                    break
                bound += profit[later]
                free -= weight[later]
            if bound >= min_profit:
                sets[kept], profits[kept], left[kept] = sets[k], profits[k], left[k]
                kept += 1
        count = kept
        if count > max_sets:
            return sets[:0], profits[:0]
    return sets[:count], profits[:count]


@compiled
def _load_items(core: CoreProblem, i: int, u: Floats, work: Workspace) -> Any:
    """Write the knapsack items of server i into `work`: the tasks that fit and have W_ij > u_j. Return their number."""
    value = core.value[i]
    weight = core.weight[i % len(core.weight)]
    count = 0
    for j in range(len(u)):
        if value[j] > u[j] and weight[j] <= core.room[i]:
            work.item[count], work.profit[count], work.weight[count] = j, value[j] - u[j], weight[j]
            count += 1
    return count


@compiled
def evaluate(core: CoreProblem, u: Floats, knapsacks: Floats, taken: Bools, work: Workspace) -> Any:
    """Return L(u). Write each server's knapsack bound into `knapsacks` (n,) and its chosen tasks into `taken` (n,c)."""
    total = 0.0
    taken[:] = False
    for i in range(len(knapsacks)):
        count = _load_items(core, i, u, work)
        # False turns `quick` off, because L(u) needs a tight bound.
        _, knapsacks[i] = solve_knapsack(count, core.room[i], core.integer_weights, False, work)
        total += knapsacks[i]
        for t in range(count):
            if work.take[t]:
                taken[i, work.item[t]] = True
    for j in range(len(u)):
        total += u[j]
    return total * (1.0 + _ROUNDING)


@compiled
def _descend(
    evaluations: int,
    target: float,
    core: CoreProblem,
    knapsacks: Floats,
    taken: Bools,
    work: Workspace,
    models: BundleModels,
) -> Any:
    """The loop of `Lagrangian.run`. `knapsacks` and `taken` receive the outputs of `evaluate`."""
    u = np.empty(taken.shape[1])
    set_values = np.empty(len(knapsacks))
    for _ in range(evaluations):
        propose_multipliers(models, u)
        dual_value = evaluate(core, u, knapsacks, taken, work)
        for i in range(len(knapsacks)):
            set_values[i] = 0.0
            for j in range(len(u)):
                if taken[i, j]:
                    set_values[i] += core.value[i, j]
        if update_models(models, dual_value, taken, set_values, u):  # converged
            return True
        if dual_value <= target:
            break
    return False


@compiled
def _probe_server(
    i: int,
    gap: float,
    core: CoreProblem,
    u: Floats,
    price: float,
    optimum: float,
    taken: Bools,
    loss: Floats,
    removal_loss: Floats,
    work: Workspace,
) -> None:
    """Probe server i, whose knapsack has the value `optimum`, and write the result for each task into `loss` (c,).

    For a task outside the knapsack, loss[j] is the profit lost by forcing the task in. The exact computation is skipped
    if a cheap estimate from the dual price `price` already exceeds `gap`.

    For a task in the knapsack, the profit lost by forcing the task out is added to removal_loss[j], and loss[j] is
    its negative. Once all servers are probed, assigning task j to server i lowers L(u) by loss[j] + removal_loss[j].
    """
    value = core.value[i]
    weight = core.weight[i % len(core.weight)]
    room = core.room[i]
    count = _load_items(core, i, u, work)
    item_profit = work.profit
    item_weight = work.weight
    price_bound = price * room  # becomes the knapsack's dual bound at this price
    for t in range(count):
        price_bound += max(0.0, item_profit[t] - price * item_weight[t])
    next_item = 0  # items are in task order, so this is the index in `work` of task j, if it is an item
    for j in range(len(u)):
        loss[j] = math.inf
        if value[j] == -math.inf or weight[j] > room:
            continue
        profit = value[j] - u[j]
        is_item = profit > 0.0
        k = next_item
        next_item += is_item
        if not taken[j]:
            loss[j] = optimum - price_bound + price * weight[j] - profit
            if loss[j] > gap:
                continue
        if is_item:  # temporarily remove task j: overwrite it with the last item, and pack one item fewer
            item_profit[k], item_weight[k] = item_profit[count - 1], item_weight[count - 1]
        _, without_task = solve_knapsack(
            count - is_item, room if taken[j] else room - weight[j], core.integer_weights, False, work
        )
        if is_item:
            item_profit[k], item_weight[k] = profit, weight[j]
        if taken[j]:
            loss[j] = min(0.0, without_task - optimum)
            removal_loss[j] -= loss[j]
        else:
            loss[j] = max(0.0, optimum - profit - without_task)


_FIX_THRESHOLD = 0.98
"""`dive` fixes a server's task set if the set's coefficient in the fractional solution is at least this."""
_MIN_FIXED_FRACTION = 0.25
"""Each pass of `dive` tries to fix at least this fraction of the remaining servers, even below _FIX_THRESHOLD."""
_DIVE_EVALUATIONS = 3
"""Bundle steps between two passes of `dive`, to adapt the multipliers to the remaining problem."""


def dive(lagrangian: Lagrangian, over: Callable[[], bool]) -> Ints:
    """Round the bundle method's fractional solution to a plan of the core problem (c,).

    Once `over` returns True, one last pass gives each remaining server its set with the largest coefficient, unless a
    task in that set is already taken.
    """
    remaining = lagrangian.copy()
    plan = np.full(remaining.core.value.shape[1], REJECTED, dtype=np.int64)
    open_servers = np.arange(len(remaining.core.value))
    last_pass = False
    while len(open_servers) and not last_pass:
        last_pass = over()
        models = remaining.bundle.models
        top_share = models.share[open_servers].max(axis=1)  # a set's share is its coefficient
        order = np.argsort(-top_share, kind="stable")
        wanted = len(open_servers)
        if not last_pass:
            wanted = max(int((top_share >= _FIX_THRESHOLD).sum()), math.ceil(_MIN_FIXED_FRACTION * wanted))
        fixed = np.full_like(plan, REJECTED)
        fixed_servers: list[int] = []
        for server in open_servers[order].tolist():
            if len(fixed_servers) >= wanted:
                break
            top_set = int(models.share[server].argmax())
            tasks = models.sets[server, top_set, : models.size[server, top_set]]
            if (fixed[tasks] == REJECTED).all():
                fixed[tasks] = server
                fixed_servers.append(server)
        plan = np.where(fixed == REJECTED, plan, fixed)
        open_servers = np.setdiff1d(open_servers, fixed_servers)
        if not last_pass:
            remaining.fix_assignments(fixed)
            remaining.run(_DIVE_EVALUATIONS)
    return plan
