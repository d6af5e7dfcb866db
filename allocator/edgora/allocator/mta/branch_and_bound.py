"""Branch and bound over the plans whose value is close to the Lagrangian bound (mta.md 4).

A plan gives each server a set of tasks. At task multipliers u, its value is the Lagrangian bound L(u) minus its losses
(see `lagrange`). Each server loses the profit by which its set falls short of its optimal knapsack, and each unassigned
task j loses u_j. Few sets have a small loss, so their combinations can be searched exhaustively. The search either
finds an improvement that the ruin-and-recreate heuristic missed, or proves a tighter upper bound.

The search is depth first. It branches on the server whose best available set has the largest loss; a set is available
if none of its tasks is assigned yet. A branch is pruned once the loss so far, plus the minimum loss of the remaining
servers, reaches `best_loss`.

Array shapes count n servers, c tasks, and k task sets.
"""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.compiled import compiled
from edgora.allocator.formats.arrays import Bools, Floats, Ints
from edgora.allocator.table import REJECTED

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
    """The stack of the depth-first search. All arrays except `has_set` are indexed by depth."""

    server: Ints
    """The server to branch on."""
    set_index: Ints
    """Index of the set that is being tried for that server."""
    assigned: Ints
    """Bit mask of the tasks assigned at smaller depths."""
    loss_so_far: Floats
    """Total loss of the sets chosen at smaller depths."""
    loss_ahead: Floats
    """Lower bound on the loss still to come, not counting the branching server."""
    first_available: Ints
    """Index of each server's first set that is disjoint from `assigned` (depths,n)."""
    has_set: Bools
    """Whether each server has been given a set (n,)."""


class BranchAndBound:
    """A branch-and-bound search that can be paused and resumed."""

    def __init__(self, sets: Sequence[tuple[Ints, Floats]], u: Floats, max_loss: float) -> None:
        """Prepare a search for plans whose total loss is below `max_loss`.

        `sets` holds, for each server, its candidate task sets (at least one) as bit masks, and their losses.
        """
        n = len(sets)
        orders = [np.argsort(loss, kind="stable") for _, loss in sets]
        self._sets = _Sets(
            np.concatenate([tasks[order] for (tasks, _), order in zip(sets, orders, strict=True)]),
            np.concatenate([loss[order] for (_, loss), order in zip(sets, orders, strict=True)]),
            np.cumsum([0, *map(len, orders)]),
            np.array([np.bitwise_or.reduce(tasks) for tasks, _ in sets]),
        )
        server, set_index, assigned = np.zeros((3, n + 1), dtype=np.int64)
        loss_so_far, loss_ahead = np.zeros((2, n + 1))
        first_available = np.zeros((n + 1, n), dtype=np.int64)
        first_available[0] = self._sets.start[:n]
        has_set = np.zeros(n, dtype=np.bool_)
        self._path = _Path(server, set_index, assigned, loss_so_far, loss_ahead, first_available, has_set)
        self._u = u
        self._depth = -1
        """The depth at which to resume; -1 before the search starts and after it ends."""
        self._best_sets = np.full(n, -1)
        """Each server's set in the best plan, as an index into `_sets`; -1 until a plan is found."""
        self.best_loss = max_loss
        """The loss of the best plan found, or else `max_loss`. After a complete search, no plan loses less."""
        self.is_complete = False

    def run(self, rounds: int) -> bool:
        """Search for about as long as `rounds` ruin-and-recreate iterations take. Return whether the search is done."""
        self._depth, self.best_loss = _search(
            self._sets, self._u, self._path, self._depth, self.best_loss, self._best_sets, _NODES_PER_ITERATION * rounds
        )
        self.is_complete = bool(self._depth < 0)
        return self.is_complete

    def best_plan(self) -> Ints | None:
        """Return the best plan found, as each task's server or REJECTED (c,), or None."""
        if self._best_sets[0] < 0:
            return None
        plan = np.full(len(self._u), REJECTED)
        for server, tasks in enumerate(self._sets.tasks[self._best_sets]):
            plan[(tasks >> np.arange(len(plan)) & 1) > 0] = server
        return plan


@compiled
def _search(sets: _Sets, u: Floats, path: _Path, depth: int, best_loss: float, best_sets: Ints, nodes: int) -> Any:
    """Visit up to `nodes` nodes. Return the depth to resume at (-1 if the search is done) and the lowest loss found."""
    tasks, loss, start, union = sets
    server, set_index, assigned, loss_so_far, loss_ahead, first_available, has_set = path
    n = len(union)
    if depth < 0:
        depth = 0
        _choose_branch(sets, u, path, 0)
    for _ in range(nodes):
        i = server[depth]
        k = set_index[depth] + 1
        while k < start[i + 1] and tasks[k] & assigned[depth]:
            k += 1
        set_index[depth] = k
        has_set[i] = k < start[i + 1] and loss_so_far[depth] + loss[k] + loss_ahead[depth] < best_loss
        if has_set[i]:
            depth += 1
            assigned[depth] = assigned[depth - 1] | tasks[k]
            loss_so_far[depth] = loss_so_far[depth - 1] + loss[k]
            first_available[depth] = first_available[depth - 1]
            _choose_branch(sets, u, path, depth)
            if depth < n:
                continue
            # Every server has a set: this is a complete plan.
            if loss_so_far[n] + loss_ahead[n] < best_loss:
                best_loss = loss_so_far[n] + loss_ahead[n]
                for d in range(n):
                    best_sets[server[d]] = set_index[d]
        depth -= 1
        if depth < 0:
            break
    return depth, best_loss


@compiled
def _choose_branch(sets: _Sets, u: Floats, path: _Path, depth: int) -> None:
    """Choose the server to branch on at this depth, and compute a lower bound on the loss of the other open servers.

    The lower bound includes u_j for every task that no open server can take. An open server has no set yet.
    """
    tasks, loss, start, union = sets
    assigned, first_available = path.assigned[depth], path.first_available[depth]
    branch = 0
    branch_loss = 0.0
    total = 0.0
    coverable = assigned
    for i in range(len(union)):
        if path.has_set[i]:
            continue
        while first_available[i] < start[i + 1] and tasks[first_available[i]] & assigned:
            first_available[i] += 1
        if first_available[i] == start[i + 1]:  # no set of this server is available: a dead end
            branch, branch_loss, total = i, 0.0, np.inf
            break
        min_loss = loss[first_available[i]]
        total += min_loss
        coverable |= union[i]
        if min_loss >= branch_loss:
            branch, branch_loss = i, min_loss
    for j in range(len(u)):
        if not coverable >> j & 1:
            total += u[j]
    path.server[depth] = branch
    path.set_index[depth] = first_available[branch] - 1  # `_search` advances the index before it tries a set
    path.loss_ahead[depth] = total - branch_loss
