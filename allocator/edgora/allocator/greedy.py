"""Policies for live rounds that need no paper. All are deterministic and fast enough to ignore the deadline.

A table has n servers (index i) and m tasks (index j). A task's weight is what it takes of a server's room.
`table.rejected()` is the empty plan, and `table.fill` adds tasks to a plan in order of decreasing value.
"""

from collections.abc import Callable

import numpy as np

from edgora.allocator.formats.arrays import Bools, Floats, Ints
from edgora.allocator.solvers import Found, Search, SolverOptions
from edgora.allocator.table import Plan, Table


class GreedyGlobal(SolverOptions, frozen=True):
    """Assigns (task, server) pairs in order of decreasing value, skipping pairs that no longer fit."""

    def on_table(self, table: Table, search: Search) -> Found:  # noqa: ARG002  # ends at once and draws nothing
        return Found(table.fill(table.rejected()))


class Associated(SolverOptions, frozen=True):
    """Assigns each task, in order of arrival, to the server that its UE uploaded it to.

    Tasks that do not fit there are assigned as by `GreedyGlobal`. A fleet that follows a plan uploads each task to the
    planned server, so this policy carries out that plan. In a paper's instance no task has been uploaded, so the result
    equals that of `GreedyGlobal`.
    """

    def on_table(self, table: Table, search: Search) -> Found:  # noqa: ARG002  # ends at once and draws nothing
        if table.home is None:  # `home` has each task's source, the server that it was uploaded to
            return Found(table.fill(table.rejected()))
        is_source = np.arange(table.n)[:, None] == table.home
        return Found(table.fill(assign_in_order(table, table.feasible & is_source, lambda _task, servers: servers[0])))


class Deadline(SolverOptions, frozen=True):
    """The most urgent task chooses first, and takes the server that ends it soonest, unless it can afford a cheaper one.

    It can afford one that leaves it half of its time, and that keeps room for another such task.
    """

    def on_round(self, table: Table, time: Floats, deadline: Floats) -> Found:
        plan, room, weights = table.rejected(), table.room.copy(), table.weights()
        for j in np.argsort(deadline, kind="stable").tolist():
            candidates = np.flatnonzero(table.feasible[:, j] & (weights[:, j] <= room))
            if len(candidates):
                can_afford = (2 * time[:, j] <= deadline[j]) & (2 * weights[:, j] <= room)
                merit = np.where(can_afford, table.value[:, j], -time[:, j])  # no feasible value is negative
                plan[j] = i = candidates[merit[candidates].argmax()]
                room[i] -= weights[i, j]
        return Found(plan)


def assign_in_order(table: Table, allowed: Bools, choose: Callable[[int, Ints], int]) -> Plan:
    """Assign tasks in order of arrival. `choose(task, servers)` picks among the allowed servers that have room."""
    plan = table.rejected()
    room = table.room.copy()
    # Both arrays are transposed to (m,n), so that row j belongs to task j.
    allowed = np.ascontiguousarray(allowed.T)
    weights = table.weights().T
    for j in range(table.m):
        candidates = np.flatnonzero(allowed[j] & (weights[j] <= room))
        if len(candidates):
            plan[j] = i = choose(j, candidates)
            room[i] -= weights[j, i]
    return plan
