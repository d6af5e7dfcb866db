"""The Gymnasium environment `edgora/MTA-v0`.

Tasks come in order of decreasing value. Each step assigns one task to a server with enough capacity, or rejects it.
The MTA paper's instances and the platform's live rounds both become a `Table` of n servers by m tasks, in which room is
capacity and weight is demand. Observations are dimensionless, so an agent trained on one kind can run on the other.
"""

from typing import Any

import numpy as np

from edgora.allocator.envs.allocation import AllocationEnv, Episode
from edgora.allocator.formats.arrays import Bools, Floats
from edgora.allocator.mta.instance import draw
from edgora.allocator.mta.problem import MTA
from edgora.allocator.mta.recorded import RecordedRound
from edgora.allocator.recorded_rounds import read_rounds
from edgora.allocator.solvers import table_of
from edgora.allocator.table import Plan, Table


class _TaskEpisode(Episode):
    def __init__(self, table: Table) -> None:
        self._table = table
        self.servers = table.n
        self._value = np.where(table.feasible & (table.value > 0.0), table.value, 0.0)
        self._weight = table.weights()
        self._room_left = table.room.copy()
        self._plan = table.rejected()
        best = self._value.max(axis=0, initial=0.0)
        self._order = np.argsort(-best, kind="stable")
        self._value_scale = best.max(initial=0.0) or 1.0
        self._step = 0

    @property
    def is_over(self) -> bool:
        return self._step >= self._table.m

    @property
    def _task(self) -> int:
        return int(self._order[self._step])

    def features(self) -> tuple[Floats, Floats]:
        """Return the observation for the current task: features per server, and global features.

        A server's features are the task's relative value, the fraction of capacity that the task needs, the fraction
        that is free, and whether the task is allowed there. The global features are the fraction of tasks still to
        come, and their demand relative to the free capacity, mapped into 0..1.
        """
        task = self._task
        fits = self.allowed_servers()
        room = np.maximum(self._table.room, 1e-9)
        value = self._value[:, task] / self._value_scale
        weight = self._weight[:, task] / room
        per_server = np.stack((value * fits, weight * fits, self._room_left / room, fits), axis=1)
        remaining = self._order[self._step :]
        demand = self._weight[:, remaining].mean(axis=0).sum() / max(float(self._room_left.sum()), 1e-9)
        return per_server, np.array((len(remaining) / self._table.m, demand / (1.0 + demand)))

    def allowed_servers(self) -> Bools:
        return (self._value[:, self._task] > 0.0) & (self._weight[:, self._task] <= self._room_left)

    def assign_task(self, server: int | None) -> float:
        task = self._task
        self._step += 1
        if server is None:
            return 0.0
        self._plan[task] = server
        self._room_left[server] -= self._weight[server, task]
        return float(self._value[server, task])

    def plan(self) -> Plan:
        return self._plan


class MtaEnv(AllocationEnv):
    """The reward for assigning a task is its value, so the rewards of an episode add up to the plan's objective."""

    can_reject = True

    draw = staticmethod(draw)

    def load(self, data: bytes) -> list[Any]:
        rounds = read_rounds(data)
        return [MTA.load_instance(data)] if rounds is None else [*map(RecordedRound.of, rounds)]

    def new_episode(self, instance: Any) -> _TaskEpisode:
        return _TaskEpisode(table_of(instance))
