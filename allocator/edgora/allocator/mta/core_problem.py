"""The core problem: an assignment table restricted to the tasks that a good plan may contain. It keeps all servers.

The term comes from knapsack problems (Balas and Zemel 1980): most items are clearly in or clearly out, so a solver
only needs to consider the rest. Array shapes count n servers and c tasks of the core.
"""

from typing import NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.table import Table

_MAX_TASKS_FITTING = 8.0
"""A server that fits more tasks of mean weight than this is not tightened: it can nearly always be filled exactly."""
_MAX_SUBSET_SUM = 1 << 14
"""Nor is a capacity above this many weight units, because tightening needs one bit per unit."""


class CoreProblem(NamedTuple):
    """A subset of a table's tasks, with all its servers. A named tuple, so that numba functions accept it."""

    tasks: Ints
    """Index of each task in the table, ascending (c,)."""
    value: Floats
    """Value of each task on each server (n,c); -inf where the pair is infeasible or its value is not positive."""
    weight: Floats
    """Capacity that each task takes: (1,c) if the same on all servers, else (n,c). Row i % len(weight) fits both."""
    room: Floats
    """Capacity of each server (n,), possibly from `tightened_capacities`."""
    integer_weights: bool

    @property
    def max_integer_room(self) -> float:
        """The largest capacity if weights are integers, else 0. It sizes a `knapsack.workspace`."""
        return float(self.room.max(initial=0.0)) if self.integer_weights else 0.0


def core_of(table: Table, tasks: Ints, room: Floats | None = None) -> CoreProblem:
    """Build the core problem of `tasks`. If given, `room` replaces the table's capacities."""
    value = table.value[:, tasks]
    value[~table.feasible[:, tasks] | (value <= 0.0)] = -np.inf
    weight = np.ascontiguousarray(table.weight[None, tasks] if table.shared_weight else table.weight[:, tasks])
    room = table.room.astype(np.float64) if room is None else room
    integer_weights = table.weight.dtype.kind == "i"
    return CoreProblem(tasks, np.ascontiguousarray(value), weight.astype(np.float64), room, integer_weights)


def tightened_capacities(table: Table) -> Floats:
    """Return the capacities (n,), each tightened to the largest subset sum of feasible task weights that fits.

    For example, a server of capacity 27 whose feasible tasks weigh 10 and 11 can hold at most 22. Tightening excludes
    no plan, but it lowers the Lagrangian bound, which would put a price on the 5 unusable units. It is only done for
    small integer weights that are the same on all servers, and only on servers that fit few tasks.
    """
    room = table.room.astype(np.float64)
    if table.weight.dtype.kind != "i" or not table.shared_weight or not table.m:
        return room
    order = np.argsort(table.weight, kind="stable")
    distinct_weights, starts, counts = np.unique(table.weight[order], return_index=True, return_counts=True)
    tight_servers = np.flatnonzero(room <= min(_MAX_TASKS_FITTING * float(table.weight.mean()), _MAX_SUBSET_SUM))
    for i in tight_servers.tolist():
        capacity = int(table.room[i])
        sums = 1  # bit s of `sums` is set if some subset weighs s
        mask = (1 << (capacity + 1)) - 1
        has_feasible_task = np.logical_or.reduceat(table.feasible[i].take(order), starts)  # for each distinct weight
        for k in np.flatnonzero(has_feasible_task).tolist():
            weight = int(distinct_weights[k])
            batch = 1
            left = min(int(counts[k]), capacity // weight)
            while left:  # add up to `left` tasks of this weight, by binary splitting
                batch = min(batch, left)
                sums |= (sums << (batch * weight)) & mask
                left -= batch
                batch *= 2
        room[i] = sums.bit_length() - 1
    return room
