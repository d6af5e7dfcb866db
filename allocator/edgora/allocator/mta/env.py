"""The Gymnasium environment `edgora/MTA-v0`.

Tasks come in order of decreasing value. Each step assigns one task to a server with enough capacity, or rejects it.
Paper instances and live rounds have the same table form, and observations are dimensionless, so an agent trained on
one can run on the other.
"""

from typing import Any

import numpy as np

from edgora.allocator.arrays import Bools, Floats
from edgora.allocator.envs.allocation import AllocationEnv, Episode
from edgora.allocator.mta.instance import Instance, draw
from edgora.allocator.solvers import table_of
from edgora.allocator.table import Plan, Table

__all__ = ["MtaEnv"]


class _Tasks(Episode):
    def __init__(self, table: Table) -> None:
        self._table, self.servers = table, table.n
        self._value = np.where(table.feasible & (table.value > 0.0), table.value, 0.0)
        self._weight, self._left, self._plan = table.weights(), table.room.copy(), table.rejected()
        best = self._value.max(axis=0, initial=0.0)
        self._order = np.argsort(-best, kind="stable")
        self._best = best[self._order]
        self._at = 0

    @property
    def over(self) -> bool:
        return self._at >= self._table.m

    @property
    def _task(self) -> int:
        return int(self._order[self._at])

    def figures(self) -> tuple[Floats, Floats]:
        """Return the observation for the current task: features per server, and global features.

        A server's features are the task's relative value, the fraction of capacity that the task needs, the fraction
        that is free, and whether the task is allowed there. The global features are the fraction of tasks still to
        come, and their demand relative to the free capacity, mapped into 0..1.
        """
        task, fits, room = self._task, self.allowed(), np.maximum(self._table.room, 1e-9)
        value, weight = self._value[:, task] / (self._best[0] or 1.0), self._weight[:, task] / room
        each = np.stack((value * fits, weight * fits, self._left / room, fits), axis=1)
        to_come = self._order[self._at :]
        demand = self._weight[:, to_come].mean(axis=0).sum() / max(float(self._left.sum()), 1e-9)
        return each, np.array((len(to_come) / self._table.m, demand / (1.0 + demand)))

    def allowed(self) -> Bools:
        return (self._value[:, self._task] > 0.0) & (self._weight[:, self._task] <= self._left)

    def give(self, server: int | None) -> float:
        task = self._task
        self._at += 1
        if server is None:
            return 0.0
        self._plan[task] = server
        self._left[server] -= self._weight[server, task]
        return float(self._value[server, task])

    def plan(self) -> Plan:
        return self._plan


class MtaEnv(AllocationEnv):
    """The reward for assigning a task is its value, so the rewards of an episode add up to the settled utility."""

    optional = True

    def draw(self, seed: int, settings: dict[str, object]) -> Instance:
        return draw(seed, settings)

    def begin(self, instance: Any) -> _Tasks:
        return _Tasks(table_of(instance))
