"""Cyclic exchanges of tasks of equal weight, found as negative cycles (Thompson and Psaraftis 1993).

Tasks of equal weight can trade places without any capacity check: one moves from server t to u, another from u to v,
and so on, until the last one moves to t or to a server with spare capacity. This helps when servers hold many tasks. A
plan constructed from dual prices then fills each server well, but leaves many tasks on a server that is not their best.
The ruin-and-recreate search empties only a few servers at a time, so it would find such exchanges only by chance.

Each weight has its own graph, with one node per server and a dummy node that holds the unassigned tasks. The cost of
the edge from t to u is the smallest loss of value from moving one task from t to u. The edge to the dummy node costs
nothing if the server can fit one more task, because no task then has to leave. A negative cycle is an exchange that
improves the plan by the magnitude of its cost.

Bellman-Ford starts with the dual prices as node potentials. Near the optimum, few edges violate these potentials, so it
quickly finds a cycle or shows that there is none.

In the code, nodes 0..n-1 are the servers and node n is the dummy. `nu` holds each server's dual price per unit of
weight. `value[t, j]` is the value of task j on server t, and `plan[j]` is the server of task j, or -1.
"""

from collections.abc import Callable
from typing import Any

import numpy as np

from edgora.allocator.compiled import compiled
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.mta.core_problem import CoreProblem

_MIN_GAIN = 1e-9
"""Smallest improvement that Bellman-Ford accepts, as a fraction of the mean best task value; well above rounding."""


def exchanges_help(core: CoreProblem) -> bool:
    """Whether exchanges are likely to improve a plan.

    Weights must be integers and the same on every server. On average, each distinct weight must have at least as many
    tasks as there are servers.
    """
    if not core.integer_weights or len(core.weight) != 1:  # `weight` has one row if all servers share it
        return False
    return len(core.tasks) >= len(core.room) * len(np.unique(core.weight))


def apply_exchanges(core: CoreProblem, nu: Floats, plan: Ints, over: Callable[[], bool] = lambda: False) -> Ints:
    """Return a copy of the plan with all improving cycles applied, one weight after another. Capacities are respected.

    `over` is checked before each weight and stops the work early.
    """
    improved = plan.copy()
    weight = core.weight[0]
    assigned = improved >= 0
    room_left = core.room - np.bincount(improved[assigned], weights=weight[assigned], minlength=len(core.room))
    min_gain = _MIN_GAIN * float(core.value.max(axis=0, initial=0.0).mean())
    for size in np.unique(weight).tolist():
        if over():
            break
        _cancel_cycles(core.value, np.flatnonzero(weight == size), size, nu, min_gain, improved, room_left)
    return improved


@compiled
def _update_edges(
    value: Floats, tasks: Ints, size: float, plan: Ints, room_left: Floats, t: int, cost: Floats, moved_task: Ints
) -> None:
    """Compute the cost of each edge out of node t, and the task that moves along it (-1 for none)."""
    n = len(room_left)
    cost[t, :], moved_task[t, :] = np.inf, -1
    if t == n:
        cost[t, :n] = 0.0  # no task enters: the chain starts at a server that only gives up a task
    elif room_left[t] >= size:
        cost[t, n] = 0.0
    holder = t if t < n else -1  # node n is the dummy node, whose tasks are unassigned
    for k in range(len(tasks)):
        j = tasks[k]
        if plan[j] != holder:
            continue
        current = value[t, j] if t < n else 0.0
        if t < n and current < cost[t, n]:
            cost[t, n], moved_task[t, n] = current, j
        for u in range(n):
            if u != t and current - value[u, j] < cost[t, u]:
                cost[t, u], moved_task[t, u] = current - value[u, j], j


@compiled
def _find_cycle(cost: Floats, potential: Floats, parent: Ints, min_gain: float) -> Any:
    """Run Bellman-Ford from the node potentials. Return a node on a negative cycle in `parent`, or -1.

    Each pass relaxes only the edges out of nodes that changed in the previous pass.
    """
    nodes = len(potential)
    parent[:] = -1
    active, next_active = np.ones(nodes, np.bool_), np.zeros(nodes, np.bool_)
    visited_from = np.empty(nodes, np.int64)
    for _ in range(nodes + 1):
        next_active[:] = False
        changed = False
        for t in range(nodes):
            if active[t]:
                for u in range(nodes):
                    if potential[t] + cost[t, u] < potential[u] - min_gain:
                        potential[u] = potential[t] + cost[t, u]
                        parent[u] = t
                        next_active[u] = True
                        changed = True
        if not changed:
            return -1
        active[:] = next_active
        # Follow the parents from each node. A walk that meets itself has found a cycle.
        visited_from[:] = -1
        for first in range(nodes):
            u = first
            while u >= 0 and visited_from[u] < 0:
                visited_from[u] = first
                u = parent[u]
            if u >= 0 and visited_from[u] == first:
                return u
    return -1


@compiled
def _cancel_cycles(
    value: Floats, tasks: Ints, size: float, nu: Floats, min_gain: float, plan: Ints, room_left: Floats
) -> None:
    """Apply negative cycles among `tasks`, which all weigh `size`, until none is left. Edits `plan` and `room_left`."""
    n = len(room_left)
    cost = np.empty((n + 1, n + 1))
    moved_task = np.empty((n + 1, n + 1), np.int64)
    for t in range(n + 1):
        _update_edges(value, tasks, size, plan, room_left, t, cost, moved_task)
    potential = np.empty(n + 1)
    parent = np.empty(n + 1, np.int64)
    cycle = np.empty(n + 1, np.int64)
    while True:
        potential[:n] = -size * nu
        potential[n] = 0.0
        start = _find_cycle(cost, potential, parent, min_gain)
        if start < 0:
            return
        count = 0
        cycle_cost = 0.0
        u = start
        while count == 0 or u != start:
            cycle_cost += cost[parent[u], u]
            cycle[count] = u
            count += 1
            u = parent[u]
        if cycle_cost >= 0.0:  # the cycle was only a rounding error
            return
        for k in range(count):
            u = cycle[k]
            t = parent[u]
            j = moved_task[t, u]
            if j >= 0:
                plan[j] = u if u < n else -1
                if t < n:
                    room_left[t] += size
                if u < n:
                    room_left[u] -= size
        for k in range(count):
            _update_edges(value, tasks, size, plan, room_left, cycle[k], cost, moved_task)
