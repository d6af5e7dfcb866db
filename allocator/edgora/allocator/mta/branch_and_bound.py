"""Branch and bound over the plans whose value is close to the Lagrangian bound (mta.md 4).

At multipliers u, the value of a plan is L(u) minus its losses (see `lagrange`). Each server loses the profit difference
between its optimal knapsack and its task set in the plan, and each unassigned task loses u_j. Few sets have a small
loss, so their combinations can be searched exhaustively. The search either finds an improvement that ruin and recreate
missed, or proves a tighter upper bound.

The search is depth first. It branches on the server whose best available set has the largest loss; a set is available
if none of its tasks is assigned yet. A branch is pruned once the loss so far, plus the minimum loss of the remaining
servers, reaches the limit.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.arrays import Bools, Floats, Ints
from edgora.allocator.compiled import compiled
from edgora.allocator.table import REJECTED

__all__ = ["Selection"]

_NODES_PER_ITERATION = 25
"""Number of search nodes that take about as long as one ruin-and-recreate iteration."""


class _Sets(NamedTuple):
    """The candidate task sets of all servers, concatenated. A named tuple, so that numba functions accept it."""

    tasks: Ints
    """Each set as a bit mask (k,)."""
    loss: Floats
    """The loss of each set, ascending within each server (k,)."""
    start: Ints
    """The sets of server i are those at start[i] : start[i + 1]."""
    union: Ints
    """The union of each server's sets, as a bit mask (n,)."""


class _Path(NamedTuple):
    """The stack of the depth-first search. All arrays except `given` are indexed by depth."""

    server: Ints
    """The server to branch on."""
    row: Ints
    """Index of the set that is being tried for that server."""
    held: Ints
    """Bit mask of the tasks assigned at smaller depths."""
    lost: Floats
    """Total loss of the sets chosen at smaller depths."""
    others: Floats
    """Lower bound on the loss still to come, not counting the branching server."""
    free: Ints
    """Index of each server's first set that is disjoint from `held` (depths,n)."""
    given: Bools
    """Whether each server has been given a set (n,)."""


class Selection:
    """A branch-and-bound search that can be paused and resumed."""

    def __init__(self, sets: Sequence[tuple[Ints, Floats]], u: Floats, max_loss: float) -> None:
        """Prepare a search for plans whose total loss is below `max_loss`.

        `sets` holds, for each server, its candidate task sets (at least one) and their losses.
        """
        n = len(sets)
        orders = [np.argsort(loss, kind="stable") for _, loss in sets]
        self._sets = _Sets(
            np.concatenate([tasks[order] for (tasks, _), order in zip(sets, orders, strict=True)]),
            np.concatenate([loss[order] for (_, loss), order in zip(sets, orders, strict=True)]),
            np.cumsum([0, *map(len, orders)]),
            np.array([np.bitwise_or.reduce(tasks) for tasks, _ in sets]),
        )
        server, row, held = np.zeros((3, n + 1), dtype=np.int64)
        free = np.zeros((n + 1, n), dtype=np.int64)
        given = np.zeros(n, dtype=np.bool_)
        self._path = _Path(server, row, held, np.zeros(n + 1), np.zeros(n + 1), free, given)
        self._path.free[0] = self._sets.start[:n]
        self._u = u
        self._depth = -1
        """The depth at which to resume; -1 before the search starts and after it ends."""
        self._rows = np.full(n, -1)
        """Each server's set in the best plan, as an index into `_sets`; -1 until a plan is found."""
        self.best_loss = max_loss
        """The loss of the best plan found, or else `max_loss`. After a complete search, no plan loses less."""
        self.ended = False

    def run(self, rounds: int) -> bool:
        """Search for about as long as `rounds` ruin-and-recreate iterations take. Return whether the search is done."""
        self._depth, self.best_loss = _search(
            self._sets, self._u, self._path, self._depth, self.best_loss, self._rows, _NODES_PER_ITERATION * rounds
        )
        self.ended = self._depth < 0
        return self.ended

    def plan(self) -> Ints | None:
        """Return the best plan found (c,), or None."""
        if self._rows[0] < 0:
            return None
        plan = np.full(len(self._u), REJECTED)
        for server, tasks in enumerate(self._sets.tasks[self._rows]):
            plan[(tasks >> np.arange(len(plan)) & 1) > 0] = server
        return plan


@compiled
def _search(sets: _Sets, u: Floats, path: _Path, depth: int, best_loss: float, best: Ints, nodes: int) -> Any:
    """Visit up to `nodes` nodes. Return the depth to resume at (-1 if the search is done) and the lowest loss found."""
    tasks, loss, start, union = sets
    server, row, held, lost, others, free, given = path
    n = len(union)
    if depth < 0:
        depth = 0
        _choose_branch(sets, u, path, 0)
    for _ in range(nodes):
        i = server[depth]
        k = row[depth] + 1
        while k < start[i + 1] and tasks[k] & held[depth]:
            k += 1
        row[depth] = k
        given[i] = k < start[i + 1] and lost[depth] + loss[k] + others[depth] < best_loss
        if given[i]:
            depth += 1
            held[depth] = held[depth - 1] | tasks[k]
            lost[depth] = lost[depth - 1] + loss[k]
            free[depth] = free[depth - 1]
            _choose_branch(sets, u, path, depth)
            if depth < n:
                continue
            if lost[n] + others[n] < best_loss:
                best_loss = lost[n] + others[n]
                for d in range(n):
                    best[server[d]] = row[d]
        depth -= 1
        if depth < 0:
            break
    return depth, best_loss


@compiled
def _choose_branch(sets: _Sets, u: Floats, path: _Path, depth: int) -> None:
    """Choose the server to branch on at this depth, and compute a lower bound on the loss of the other open servers.

    The lower bound includes u_j for every task that no open server can take.
    """
    tasks, loss, start, union = sets
    held, free = path.held[depth], path.free[depth]
    branch = 0
    branch_loss = 0.0
    total = 0.0
    coverable = held
    for i in range(len(union)):
        if path.given[i]:
            continue
        while free[i] < start[i + 1] and tasks[free[i]] & held:
            free[i] += 1
        if free[i] == start[i + 1]:  # no set of this server is available: a dead end
            branch, branch_loss, total = i, 0.0, np.inf
            break
        min_loss = loss[free[i]]
        total += min_loss
        coverable |= union[i]
        if min_loss >= branch_loss:
            branch, branch_loss = i, min_loss
    for j in range(len(u)):
        if not coverable >> j & 1:
            total += u[j]
    path.server[depth] = branch
    path.row[depth] = free[branch] - 1  # `_search` advances the row before it tries a set
    path.others[depth] = total - branch_loss
