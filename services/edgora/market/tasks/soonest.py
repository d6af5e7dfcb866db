"""Leaves each task of a round open only to the servers on which it would end about soonest (market.md 4).

A user pays its own price on any server, so time is all that it can gain. Among the servers that remain, plans compete by
their value as before. Paced servers and preferred policies belong to studies, and keep value as their only objective.
In every case, a server that is last (`standing`) stays open only to tasks for which the others have no room.
So does a stranger whose advert would excuse a far longer silence than any member's.

The ledger knows no distances, but a task's source is near its user. So a short call that asks for it stays there
if that is among the soonest. It must ask, because it is lost if its source dies: no other server has its input.
"""

from collections import Counter
from collections.abc import Sequence

from msgspec.structs import replace

from edgora.market.model import rules
from edgora.market.model.execution import Execution
from edgora.market.tasks.absence import is_unreached
from edgora.market.tasks.bans import banned
from edgora.market.tasks.standing import excused_ms, is_last, most_excused_ms
from edgora.wire.market import times
from edgora.wire.market.short_calls import NEAR_DESIRED_MS, is_short_call
from edgora.wire.market.terms import WHOLE_CORE
from edgora.wire.market.transactions import LiveServer, Offer, OpenTask

_SPREAD_PERCENT, _SPREAD_MS = 150, 20
"""So much later still counts as equally soon, because alike hosts do not measure exactly the same speed."""
_TROUBLE_FACTOR, _TROUBLE_MS = 2, 5_000
"""What is assumed of a server that is not reached, or has a ban for this user at this source."""


def narrowed(execution: Execution, tasks: Sequence[OpenTask], sellers: Sequence[LiveServer]) -> list[OpenTask]:
    """Return the tasks with the later servers excluded. A task that some server could take keeps at least one."""
    if not execution.rules.soonest_servers:
        return list(tasks)
    with_cores = measured_sellers(execution, sellers)
    has_doubts = execution.rules.standings and any(
        is_last(execution, seller.id) or is_unreached(execution, seller.id) or not execution.counts(seller.id)
        for seller in sellers
    )
    if not (with_cores or len(execution.state.bans) or has_doubts or any(banned(execution, task) for task in tasks)):
        return list(tasks)
    loads = Loads(execution, sellers, with_cores)
    offers = (execution.state.tasks[task.offer_id].offer for task in tasks)
    return [task if offer.is_channel else loads.place(task, offer) for task, offer in zip(tasks, offers, strict=True)]


def measured_sellers(execution: Execution, sellers: Sequence[LiveServer]) -> list[LiveServer]:
    """The members by whose adverts a task's end is estimated. A preferred policy has its own objective, and so none."""
    return [] if execution.params.prefer else core_sellers(execution, sellers)


def core_sellers(execution: Execution, sellers: Sequence[LiveServer]) -> list[LiveServer]:
    """The members that sell their cores. A study has none."""
    with_cores = [seller for seller in sellers if seller.cores and execution.counts(seller.id)]
    return [] if len(with_cores) <= execution.f else with_cores


def only_on(task: OpenTask, kept: Sequence[LiveServer], *, among: Sequence[LiveServer]) -> OpenTask:
    excluded = {*task.excluded, *(seller.id for seller in among)}.difference(seller.id for seller in kept)
    return replace(task, excluded=tuple(sorted(excluded)))


class Loads:
    """The runs and the room of each server, with the round's earlier tasks where greedy would put them."""

    def __init__(self, execution: Execution, sellers: Sequence[LiveServer], measure: Sequence[LiveServer]) -> None:
        """The others' adverts are believed as far as those of `measure` go. Without any, only faults count."""
        self._execution, self._rules = execution, execution.rules
        self._sellers = {seller.id: seller for seller in sellers}
        self._believed = _believed(execution, sellers, measure) if measure else {}
        self._prefers_source = execution.rules.prefers_source and bool(measure)
        watched = sellers if measure or execution.rules.standings else ()
        self._unreached = {seller.id for seller in watched if is_unreached(execution, seller.id)}
        self._last = {seller.id: seller for seller in sellers if is_last(execution, seller.id)}
        self._strangers = {s.id for s in sellers if execution.rules.standings and not execution.counts(s.id)}
        self.rooms = {seller.id: rules.room_of(seller) for seller in sellers}
        self._runs = _runs_under_way(execution)
        self._closes_ms, self._slack_ms = execution.now_ms + execution.params.proposal_ms, execution.params.slack_ms

    def place(self, task: OpenTask, offer: Offer | None = None) -> OpenTask:
        source = self._sellers.get(task.source)
        takers = [
            s for s in self._sellers.values() if self._may_take(task, s) and rules.pair_value(task, s, source) >= 0
        ]
        if not takers:
            return task
        soon = self.soonest(task, takers, offer)
        self.add(task, soon[0])
        return only_on(task, soon, among=self.with_last(takers))

    def with_last(self, sellers: Sequence[LiveServer]) -> list[LiveServer]:
        """These and all that are last. No plan may give those a task in the place of one that has overflowed."""
        return [*sellers, *self._last.values()]

    def soonest(self, task: OpenTask, takers: Sequence[LiveServer], offer: Offer | None = None) -> list[LiveServer]:
        """Those on which the task would end about soonest, with greedy's choice first. `offer` may keep only its source."""
        takers = [seller for seller in takers if seller.id not in self._last] or takers
        takers = self._without_slow_strangers(task, takers) or takers
        values = {seller.id: rules.pair_value(task, seller, self._sellers.get(task.source)) for seller in takers}
        ends_ms = {server: self._end_ms(task, server) if self._believed else 0 for server in values}
        bans = banned(self._execution, task)
        for server in values:
            if server in bans or (server in self._unreached and server != task.source):
                ends_ms[server] = _TROUBLE_FACTOR * ends_ms[server] + _TROUBLE_MS
        latest_ms = min(ends_ms.values()) * _SPREAD_PERCENT // 100 + _SPREAD_MS
        soon = sorted((s for s in takers if ends_ms[s.id] <= latest_ms), key=lambda seller: -values[seller.id])
        return [seller for seller in soon if offer is not None and self.is_preferred(offer, seller)] or soon

    def is_preferred(self, offer: Offer, seller: LiveServer) -> bool:
        """Whether the seller gets the task if it is among the soonest."""
        is_source = self._prefers_source and seller.id == offer.source and seller.cores > 0
        return is_source and offer.desired_ms == NEAR_DESIRED_MS and is_short_call(offer, seller.speed, self._rules)

    def _without_slow_strangers(self, task: OpenTask, takers: Sequence[LiveServer]) -> Sequence[LiveServer]:
        if not self._strangers:
            return takers
        members = (seller for seller in self._sellers.values() if seller.id not in self._strangers)
        most_ms = most_excused_ms(task, members)
        return [seller for seller in takers if excused_ms(task, seller) <= most_ms]

    def add(self, task: OpenTask, seller: LiveServer, *, is_pack: bool = False) -> None:
        self.rooms[seller.id] -= rules.pair_weight(task, seller)
        self._runs[seller.id] += 0 if is_pack else task.cores

    def remove(self, task: OpenTask, seller: LiveServer) -> None:
        """Leave out the run of a task that the state has as assigned."""
        self._runs[seller.id] -= task.cores

    def _may_take(self, task: OpenTask, seller: LiveServer) -> bool:
        source, room = self._sellers.get(task.source), self.rooms[seller.id]
        return rules.pair_ok(task, seller, source, now_ms=self._closes_ms, slack_ms=self._slack_ms, room=room)

    def _end_ms(self, task: OpenTask, server: int) -> int:
        """The time of the pair, if the run shares the server's cores with the others."""
        seller = self._believed[server]
        alone_ms = times.promised_ms(task.fuel_limit, task.run_ms, seller.speed, seller.cores)
        shared_ms = alone_ms * (self._runs[server] + task.cores) * WHOLE_CORE // (seller.cores or WHOLE_CORE)
        return rules.pair_ms(task, seller, self._believed.get(task.source)) + max(0, shared_ms - alone_ms)


def _believed(
    execution: Execution, sellers: Sequence[LiveServer], measure: Sequence[LiveServer]
) -> dict[int, LiveServer]:
    """The sellers with no more than f + 1 of `measure` advertise, so that one's boasting wins no work from idle ones.

    A member's whole cores are believed, or one large host would stay idle beside small busy ones.
    """
    columns = zip(*((seller.speed, seller.uplink, seller.cores) for seller in measure), strict=True)
    speed, uplink, cores = (sorted(column)[-execution.f - 1] for column in columns)
    return {
        seller.id: replace(
            seller,
            speed=min(seller.speed, speed),
            uplink=min(seller.uplink, uplink),
            cores=seller.cores if cores >= WHOLE_CORE and execution.counts(seller.id) else min(seller.cores, cores),
        )
        for seller in sellers
    }


def _runs_under_way(execution: Execution) -> Counter[int | None]:
    """The cores that each server's tasks use. The ledger does not know whether a pack computes, so none counts."""
    tasks = (execution.state.tasks[offer_id] for offer_id in execution.state.assigned)
    return Counter(task.executor for task in tasks if not task.offer.is_channel for _ in range(task.offer.cores))
