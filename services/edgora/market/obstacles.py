"""Finds the one cause for which a server did not get a task (market.md 7).

The ledger has a single code for all that excludes a server, and states slots, memory and cores as fuel. A node works out
the cause from its state at the round's close, and keeps it as the reason's subject (`wire.reasons.CAUSE_SENTENCES`).
No rule depends on it.
"""

from msgspec.structs import replace

from edgora.market.model import rules
from edgora.market.model.execution import Execution
from edgora.market.model.records import Task
from edgora.market.tasks import soonest
from edgora.market.tasks.absence import is_unreached
from edgora.market.tasks.bans import banned
from edgora.market.tasks.standing import excused_ms, most_excused_ms, why_last
from edgora.wire.market.events import Choice, RoundClosed
from edgora.wire.market.short_calls import NEAR_DESIRED_MS
from edgora.wire.market.transactions import LiveServer, OfferFlag, OpenTask, Reason, RoundInstance


def with_causes(execution: Execution, instance: RoundInstance, closed: RoundClosed) -> RoundClosed:
    """Return the event with a cause in each reason that the ledger leaves vague."""
    round_ = _Round(execution, instance, closed)
    choices = {choice.offer_id: choice for choice in closed.choices}
    for task in instance.tasks:  # in the order in which the round has placed them
        if task.offer_id in choices:
            choices[task.offer_id] = round_.explain(choices[task.offer_id])
    return replace(closed, choices=tuple(choices.values()))


class _Round:
    def __init__(self, execution: Execution, instance: RoundInstance, closed: RoundClosed) -> None:
        self._execution, self._instance = execution, instance
        self._tasks = {task.offer_id: task for task in instance.tasks}
        self._sellers = {seller.id: seller for seller in instance.servers}
        self._measured = soonest.measured_sellers(execution, instance.servers)
        self._left = {seller.id: rules.room_of(seller) for seller in instance.servers}
        """Each server's room after the winning plan."""
        has_asked = any(task.desired_ms == NEAR_DESIRED_MS for task in instance.tasks)
        needs_loads = execution.state.open or (has_asked and execution.rules.prefers_source)
        self._loads = soonest.Loads(execution, instance.servers, self._measured) if needs_loads else None
        """The servers' runs before the task that is explained next. None if every soonest server stayed open to it."""
        for choice in closed.choices:
            if choice.server is not None:
                task, seller = self._tasks[choice.offer_id], self._sellers[choice.server]
                self._left[seller.id] -= rules.pair_weight(task, seller)
                if self._loads is not None and not self._is_pack(task):
                    self._loads.remove(task, seller)

    def explain(self, choice: Choice) -> Choice:
        alternatives = tuple(replace(a, reason=self._precise(choice, a.server, a.reason)) for a in choice.alternatives)
        if self._loads is not None and choice.server is not None:
            task = self._tasks[choice.offer_id]
            self._loads.add(task, self._sellers[choice.server], is_pack=self._is_pack(task))
        return replace(choice, alternatives=alternatives)

    def _is_pack(self, seen: OpenTask) -> bool:
        task = self._execution.state.tasks.get(seen.offer_id)
        return task is None or task.offer.is_channel

    def _precise(self, choice: Choice, server: int, reason: Reason) -> Reason:
        seen, seller = self._tasks[choice.offer_id], self._sellers[server]
        if reason.code in {"NO_ROOM", "ROOM_TAKEN"}:
            is_by_plan = reason.code == "ROOM_TAKEN"
            room = self._left[server] if is_by_plan else rules.room_of(seller)
            cause, *more = _shortage(seen, seller, room, "_TAKEN" if is_by_plan else "")
        elif reason.code == "EXCLUDED" and (task := self._execution.state.tasks.get(choice.offer_id)) is not None:
            cause, more = self._why_barred(task, seller) or self._why_passed_over(task, seller, choice.server), []
        else:
            return reason
        return Reason(reason.code, str(cause), (*reason.numbers, *map(int, more)))

    def _why_barred(self, task: Task, seller: LiveServer) -> str:
        """Why the server could not have had the task even if no other existed; "" if it could."""
        execution, offer = self._execution, task.offer
        server = execution.state.servers[seller.id]
        if offer.flags & OfferFlag.AT_SOURCE and seller.id != offer.source:
            return "BOUND"
        if seller.id in task.excluded:
            return "FAILED_IT"
        is_repeatable = execution.kind_of(offer).is_repeatable
        if not execution.counts(seller.id) and (
            offer.flags & (OfferFlag.MEMBERS | OfferFlag.VERIFY) or not is_repeatable
        ):
            return "UNTRUSTED"
        engine = execution.engines().get(offer.runtime)
        if server.advert is not None and execution.is_long(offer) and not execution.can_run(server, offer, engine):
            return "LACKS_RUNTIME" if execution.holds(server, offer) else "TOO_LARGE"
        is_banned = not execution.rules.contained_failures and (offer.source, seller.id) in execution.state.bans
        return "BANNED" if is_banned else ""

    def _why_passed_over(self, task: Task, seller: LiveServer, chosen: int | None) -> str:
        """Why other servers came first. The order is that of `soonest.Loads.soonest`."""
        execution, offer, seen = self._execution, task.offer, self._tasks[task.offer_id]
        last = why_last(execution, seller.id)
        if last is not None and (chosen is None or why_last(execution, chosen) is None):
            return last.code
        if execution.rules.standings and not execution.counts(seller.id):
            trusted = (other for other in self._instance.servers if execution.counts(other.id))
            if task.reopened:
                return "LAST_ATTEMPT"
            if excused_ms(seen, seller) > most_excused_ms(seen, trusted):
                return "SLOW_ADVERT"
        if offer.is_channel:
            return "NOT_NEAREST"
        if cause := banned(execution, offer).get(seller.id):
            return "BANNED" if cause == "FAILED" else f"BANNED_{cause}"
        if seller.id != offer.source and is_unreached(execution, seller.id):
            return "UNREACHED"
        weight = rules.pair_weight(seen, seller)
        if weight > rules.room_of(seller):
            return "FULL"
        if weight > self._left[seller.id]:
            return "CLAIMED"
        if self._loads and chosen is not None and seller in self._loads.soonest(seen, [seller, self._sellers[chosen]]):
            if self._loads.is_preferred(offer, self._sellers[chosen]):
                return "NOT_SOURCE"
            if execution.state.open:  # the first task that still waits may have reserved it
                return "RESERVED"
        return "ENDS_LATER" if self._measured else "CLAIMED"


def _shortage(task: OpenTask, seller: LiveServer, room: int, ending: str) -> tuple[str] | tuple[str, int]:
    """Name what gives the task its weight on this server, with the task's own figure, unless no task at all would fit."""
    weight = rules.pair_weight(task, seller)
    if room < rules.slot_weight(seller):
        return (f"FULL{ending}",)
    if weight == task.fuel_limit:
        return (f"FUEL{ending}",)
    if seller.memory_mib and weight == rules.memory_weight(task.memory_mib, seller):
        return f"MEMORY{ending}", task.memory_mib
    return (f"CORE{ending}",)
