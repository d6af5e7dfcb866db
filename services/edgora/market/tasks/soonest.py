"""Leaves each task of a round open only to the servers on which it would end about soonest (market.md 4).

A user pays its own price on any server, so time is all that it can gain. Among the servers that remain, plans compete by
their value as before. Paced servers and preferred policies belong to studies, and keep value as their only objective.
"""

from collections import Counter
from collections.abc import Sequence

from msgspec.structs import replace

from edgora.market.model import rules
from edgora.market.model.execution import Execution
from edgora.market.tasks.absence import is_unreached
from edgora.wire.market import times
from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.market.transactions import LiveServer, OpenTask

__all__ = ["narrowed"]

_SPREAD_PERCENT, _SPREAD_MS = 150, 20
"""So much later still counts as equally soon. Alike hosts measure speeds that differ by a quarter."""


def narrowed(execution: Execution, tasks: Sequence[OpenTask], sellers: Sequence[LiveServer]) -> list[OpenTask]:
    """Return the tasks with the later servers excluded. A task that some server could take keeps at least one."""
    if not execution.rules.soonest_servers or execution.params.prefer or not all(seller.cores for seller in sellers):
        return list(tasks)
    loads = _Loads(execution, sellers)
    return [task if execution.state.tasks[task.offer_id].offer.is_channel else loads.place(task) for task in tasks]


class _Loads:
    """The runs and the room of each server, with the round's earlier tasks where greedy would put them."""

    def __init__(self, execution: Execution, sellers: Sequence[LiveServer]) -> None:
        self._sellers = {seller.id: seller for seller in sellers}
        self._believed = _believed(execution, sellers)
        self._unreached = {seller.id for seller in sellers if is_unreached(execution, seller.id)}
        self._rooms = {seller.id: rules.room_of(seller) for seller in sellers}
        self._runs = _runs_under_way(execution)
        self._closes_ms, self._slack_ms = execution.now_ms + execution.params.proposal_ms, execution.params.slack_ms

    def place(self, task: OpenTask) -> OpenTask:
        source = self._sellers.get(task.source)
        values = {
            server: value
            for server, seller in self._sellers.items()
            if self._may_take(task, seller) and (value := rules.pair_value(task, seller, source)) >= 0
        }
        if not values:
            return task
        reached = [server for server in values if server == task.source or server not in self._unreached]
        ends_ms = {server: self._end_ms(task, server) for server in reached or values}
        latest_ms = min(ends_ms.values()) * _SPREAD_PERCENT // 100 + _SPREAD_MS
        soon = [server for server, end_ms in ends_ms.items() if end_ms <= latest_ms]
        chosen = max(soon, key=values.__getitem__)
        self._rooms[chosen] -= rules.pair_weight(task, self._sellers[chosen])
        self._runs[chosen] += 1
        return replace(task, excluded=tuple(sorted({*task.excluded, *values}.difference(soon))))

    def _may_take(self, task: OpenTask, seller: LiveServer) -> bool:
        source, room = self._sellers.get(task.source), self._rooms[seller.id]
        return rules.pair_ok(task, seller, source, now_ms=self._closes_ms, slack_ms=self._slack_ms, room=room)

    def _end_ms(self, task: OpenTask, server: int) -> int:
        """The time of the pair, if the run shares the server's cores with the others."""
        seller = self._believed[server]
        alone_ms = times.promised_ms(task.fuel_limit, task.run_ms, seller.speed, seller.cores)
        shared_ms = alone_ms * (self._runs[server] + 1) * WHOLE_CORE // seller.cores
        return rules.pair_ms(task, seller, self._believed.get(task.source)) + max(0, shared_ms - alone_ms)


def _believed(execution: Execution, sellers: Sequence[LiveServer]) -> dict[int, LiveServer]:
    """The sellers with no more speed and uplink than f + 1 of those that count advertise, so that boasting wins no work."""
    counted = [seller for seller in sellers if execution.counts(seller.id)] or sellers
    place = min(execution.f + 1, len(counted))
    speed, uplink = sorted(s.speed for s in counted)[-place], sorted(s.uplink for s in counted)[-place]
    believed = {s.id: replace(s, speed=min(s.speed, speed), uplink=min(s.uplink, uplink)) for s in sellers}
    if (cores := sorted(s.cores for s in counted)[-place]) < WHOLE_CORE:  # a larger part of a core is more speed, too
        return {server: replace(s, cores=min(s.cores, cores)) for server, s in believed.items()}
    return believed


def _runs_under_way(execution: Execution) -> Counter[int | None]:
    """The tasks that each server runs. The ledger does not know whether a pack computes, so packs do not count."""
    tasks = (execution.state.tasks[offer_id] for offer_id in execution.state.assigned)
    return Counter(task.executor for task in tasks if not task.offer.is_channel)
