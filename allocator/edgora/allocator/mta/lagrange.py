"""The Lagrangian bound over tasks, and plans from what it ends with.

It is as strong as column generation over the servers' sets of tasks (Dantzig and Wolfe 1960), and needs no LP.

For multipliers u >= 0 of the tasks,

    L(u) = sum_j u_j + sum_i max { sum_j (W_ij - u_j) x_ij : sum_j w_ij x_ij <= room_i, x binary }

is at least what any plan is worth. Where servers hold few tasks, its least value is far below the bound of the LP. The
descent starts from the multipliers that server prices imply (`bundle`). A knapsack that was not solved to the end
counts with its proven bound, so L(u) always holds.

At any u a pair (i,j) can be probed: if server i must serve task j, its knapsack loses a known amount. Pairs that lose
more than the gap to the best plan are in no better plan, and leave the problem.

Near the least L(u) each server holds shares of its sets, and most servers have one set alone. So `dive` makes a plan:
these keep it, and so do some of the others, those with the largest share first. Their tasks then leave the problem. A
few steps of the descent say what the remaining tasks are worth to the other servers, and the next ones keep their sets.
"""

import copy
import math
from collections.abc import Callable, Iterator
from typing import Any

import numpy as np

from edgora.allocator.arrays import Bools, Floats, Ints
from edgora.allocator.compiled import compiled
from edgora.allocator.mta.bundle import Bundle, Models, learn, propose
from edgora.allocator.mta.core_problem import CoreProblem
from edgora.allocator.mta.knapsack import Workspace, pack, workspace
from edgora.allocator.table import REJECTED

__all__ = ["MOST_TASKS", "Lagrangian", "dive", "evaluate"]

MOST_TASKS = 62
"""Of a problem whose sets of tasks are listed: a set is the bits of one number, whose sign stays free."""
_ROUNDING = 1e-12
"""Rooms of real weights are taken larger by this share, and L(u) widened by it: more than the rounding of the sums."""
_REACH = 0.05
"""First reach of a step, as a share of the mean of tasks' best values."""
_PROBING = 25
"""Least number of evaluations before a probe, which costs as much as several of them."""


class Lagrangian:
    """The descent of L(u). Pairs that are excluded have the value -inf in its own copy of the core problem."""

    def __init__(self, core: CoreProblem, nu: Floats, least_worth: float, lp_bound: float) -> None:
        """lp_bound: L(nu) of these very prices. A pair that loses more at them than the gap is left out at once."""
        earns = core.value - nu[:, None] * core.weight
        u = earns.max(axis=0, initial=0.0)
        value = np.where(u - earns > lp_bound - least_worth * (1.0 - 1e-9), -np.inf, core.value)
        self.core = core._replace(value=value, room=core.room if core.whole else core.room * (1.0 + _ROUNDING))
        n, count = value.shape
        self.work = workspace(count, float(core.room.max(initial=0.0)) if core.whole else 0.0)
        usual = float(core.value.max(axis=0, initial=0.0).mean()) if count else 0.0
        self.bundle = Bundle(n, _most_held(self.core), u, _REACH * usual)
        self._servers, self._taken = np.zeros(n), np.zeros((n, count), dtype=np.bool_)
        self._nu = nu

    @property
    def best_u(self) -> Floats:
        """Multipliers of the least L(u) so far."""
        return self.bundle.models.centre

    @property
    def bound(self) -> float:
        """Least L(u) so far. Plans that use excluded pairs may be worth up to `least_worth` more."""
        return self.bundle.bound

    @property
    def evaluations(self) -> int:
        return self.bundle.evaluations

    @property
    def probing(self) -> int:
        """After how many evaluations a probe is worth its cost: the bound is low enough then."""
        return max(_PROBING, int((self.core.value > 0.0).sum()) // (4 * max(1, len(self._nu))))

    def run(self, evaluations: int, target: float = -math.inf) -> bool:
        """Make so many steps, or fewer if the bound comes down to `target`.

        Returns whether the bound can hardly fall any more.
        """
        return bool(_descend(evaluations, target, self.core, self._servers, self._taken, self.work, self.bundle.models))

    def leave_out(self, pairs: Bools) -> None:
        """Go on without these pairs (n,c): the bound holds for the plans that have none of them."""
        self.core.value[pairs] = -np.inf
        self.bundle.forget(pairs)
        if self.evaluations:
            self.bundle.bound = min(self.bound, self.at(self.best_u)[0])

    def copy(self) -> "Lagrangian":
        """Another descent from here; the two share nothing but what neither changes, and scratch space."""
        other = copy.copy(self)
        other.core, other.bundle = self.core._replace(value=self.core.value.copy()), self.bundle.copy()
        return other

    def give(self, plan: Ints) -> None:
        """Take the tasks of this plan (c,), and the servers that have them, out of the problem and its bound."""
        given = plan != REJECTED
        self.core.value[plan[given]], self.core.value[:, given] = -np.inf, -np.inf
        self.best_u[given] = 0.0
        self.bundle.forget(self.core.value == -np.inf)
        self.bundle.bound = math.inf

    def at(self, u: Floats) -> tuple[float, Floats]:
        """L(u) at other multipliers, and each server's part of it (n,)."""
        return evaluate(self.core, u, self._servers, self._taken, self.work), self._servers

    def probe(self, worth: float, over: Callable[[], bool]) -> None:
        """Exclude the pairs that no plan better than `worth` holds, seen from the best multipliers; none if cut off."""
        u = self.best_u
        most = self.at(u)[0] - worth * (1.0 - 1e-9)
        loss, out = np.empty(self.core.value.shape), np.zeros(len(u))
        for i in range(len(loss)):
            if over():
                return
            _losses(i, most, self.core, u, self._nu[i], self._servers[i], self._taken[i], loss[i], out, self.work)
        self.leave_out(loss + out > most)

    def sets(self, loss: float, most: int) -> Iterator[tuple[Ints, Floats]]:
        """For each server the sets of tasks, as bits, that lose at most `loss` at the best multipliers, and what they lose.

        A plan is worth L(u) less what the sets of all servers lose, so a set that loses more than a better plan may is
        in none. A server that has more than `most` sets gets none.
        """
        u, parts = self.best_u, self.at(self.best_u)[1].tolist()
        for i, part in enumerate(parts):
            weight = self.core.weight[i % len(self.core.weight)]
            sets, brought = _sets(self.core.value[i] - u, weight, self.core.room[i], part - loss, most)
            yield sets, part - brought


def _most_held(core: CoreProblem) -> int:
    """Most tasks that some server can hold."""
    most = 0
    for i, row in enumerate(core.value):
        load = np.sort(core.weight[i % len(core.weight)][row > 0.0])
        most = max(most, int(np.searchsorted(np.cumsum(load), core.room[i] * (1.0 + _ROUNDING), side="right")))
    return most


@compiled
def _sets(profit: Floats, weight: Floats, room: float, need: float, most: int) -> Any:
    """All sets of items that fit and bring `need`, as bits, and what they bring; none if these are more than `most`.

    Items come by falling efficiency. After each one those sets go that the items still to come cannot lift to `need`.
    """
    sets, brought, left, count = np.zeros(2 * most, np.int64), np.zeros(2 * most), np.full(2 * most, room), 1
    items = np.flatnonzero(profit > -np.inf)
    items = items[np.argsort(-profit[items] / np.maximum(weight[items], 1e-300), kind="mergesort")]
    for at in range(len(items)):
        item, before, kept = items[at], count, 0
        for k in range(before):
            if weight[item] <= left[k]:
                sets[count], brought[count] = sets[k] | 1 << item, brought[k] + profit[item]
                left[count] = left[k] - weight[item]
                count += 1
        for k in range(count):
            reach, free = brought[k], left[k]
            for later in items[at + 1 :]:
                if profit[later] <= 0.0:
                    break
                if weight[later] > free:
                    reach += profit[later] * free / weight[later]
                    break
                reach += profit[later]
                free -= weight[later]
            if reach >= need:
                sets[kept], brought[kept], left[kept] = sets[k], brought[k], left[k]
                kept += 1
        count = kept
        if count > most:
            return sets[:0], brought[:0]
    return sets[:count], brought[:count]


@compiled
def _items(core: CoreProblem, i: int, u: Floats, work: Workspace) -> Any:
    """List what server i would gain by at u as the items of a knapsack. How many there are."""
    value, weight, found = core.value[i], core.weight[i % len(core.weight)], 0
    for j in range(len(u)):
        if value[j] > u[j] and weight[j] <= core.room[i]:
            work.item[found], work.profit[found], work.weight[found] = j, value[j] - u[j], weight[j]
            found += 1
    return found


@compiled
def evaluate(core: CoreProblem, u: Floats, servers: Floats, taken: Bools, work: Workspace) -> Any:
    """L(u); fills each server's part of it and the pairs that attain it."""
    total = 0.0
    taken[:] = False
    for i in range(len(servers)):
        found = _items(core, i, u, work)
        _, servers[i] = pack(found, core.room[i], core.whole, False, work)
        total += servers[i]
        for t in range(found):
            if work.take[t]:
                taken[i, work.item[t]] = True
    for j in range(len(u)):
        total += u[j]
    return total * (1.0 + _ROUNDING)


@compiled
def _descend(
    evaluations: int, target: float, core: CoreProblem, servers: Floats, taken: Bools, work: Workspace, models: Models
) -> Any:
    u, worth = np.empty(taken.shape[1]), np.empty(len(servers))
    for _ in range(evaluations):
        propose(models, u)
        total = evaluate(core, u, servers, taken, work)
        for i in range(len(servers)):
            worth[i] = 0.0
            for j in range(len(u)):
                if taken[i, j]:
                    worth[i] += core.value[i, j]
        if learn(models, total, taken, worth, u):
            return True
        if total <= target:
            break
    return False


@compiled
def _losses(
    i: int,
    most: float,
    core: CoreProblem,
    u: Floats,
    price: float,
    best: float,
    taken: Bools,
    loss: Floats,
    spare: Floats,
    work: Workspace,
) -> None:
    """What server i, whose knapsack brings `best`, loses if it must serve a task, or may not serve one it takes (c,).

    In the second case the loss is negative, and is added to `spare`. Where the loss by the server's price is above
    `most` already, it is enough.
    """
    value, weight, room = core.value[i], core.weight[i % len(core.weight)], core.room[i]
    found = _items(core, i, u, work)
    p, w, by_price = work.profit, work.weight, price * room
    for t in range(found):
        by_price += max(0.0, p[t] - price * w[t])
    at, last_p, last_w = 0, 0.0, 0.0
    for j in range(len(u)):
        loss[j] = math.inf
        if value[j] == -math.inf or weight[j] > room:
            continue
        profit = value[j] - u[j]
        inside, k = profit > 0.0, at
        at += inside
        if not taken[j]:
            loss[j] = best - by_price + price * weight[j] - profit
            if loss[j] > most:
                continue
        if inside:  # leave it out of the knapsack
            last_p, last_w = p[found - 1], w[found - 1]
            p[k], w[k] = last_p, last_w
        _, others = pack(found - inside, room if taken[j] else room - weight[j], core.whole, False, work)
        if inside:
            p[k], w[k] = profit, weight[j]
            p[found - 1], w[found - 1] = last_p, last_w
        if taken[j]:
            loss[j] = min(0.0, others - best)
            spare[j] -= loss[j]
        else:
            loss[j] = max(0.0, best - profit - others)


_SURE = 0.98
"""A server that holds at least this share of one of its sets keeps the set in the next round."""
_PART = 0.25
"""Least part of the remaining servers that keep a set in a round, sure or not."""
_EVALUATIONS = 3
"""Evaluations of L between two rounds."""


def dive(lagrangian: Lagrangian, over: Callable[[], bool]) -> Ints:
    """A plan of the core (c,), made from the shares that the descent ends with.

    When the time is over, all servers that are left keep their sets, as far as these are free.
    """
    path = lagrangian.copy()
    plan = np.full(path.core.value.shape[1], REJECTED, dtype=np.int64)
    left = np.arange(len(path.core.value))
    last = False
    while len(left) and not last:
        last, models = over(), path.bundle.models
        greatest = models.share[left].max(axis=1)
        order = np.argsort(-greatest, kind="stable")
        wanted = len(left) if last else max(int((greatest >= _SURE).sum()), math.ceil(_PART * len(left)))
        given = np.full_like(plan, REJECTED)
        done: list[int] = []
        for server in left[order].tolist():
            if len(done) >= wanted:
                break
            row = int(models.share[server].argmax())
            tasks = models.sets[server, row, : models.size[server, row]]
            if (given[tasks] == REJECTED).all():
                given[tasks] = server
                done.append(server)
        plan = np.where(given == REJECTED, plan, given)
        left = np.setdiff1d(left, done)
        if not last:
            path.give(given)
            path.run(_EVALUATIONS)
    return plan
