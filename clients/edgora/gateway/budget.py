"""The spending limit. It is the client's journal, which is told of every signed task before that task is sent.

So the limit holds for whatever the SDK does: tiles, attempts with higher limits, and repeats of lost tasks.
"""

import asyncio
import time
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

from edgora.client import AsyncClient, MemoryJournal
from edgora.client.amounts import format_money
from edgora.client.tasks.ticket import ticket_of
from edgora.gateway.problems import OverLimit
from edgora.wire.errors import EdgoraError, NotFound, TooMany
from edgora.wire.market.gas import max_settlement_fee
from edgora.wire.market.transactions import Offer

__all__ = ["Bill", "Budget"]

_UNDECIDED_STATES = frozenset(("OPEN", "ASSIGNED", "DONE"))
_POLL_S = 2
_KEPT_ENTRIES = 512
"""Of ended jobs. The SDK learns from them what a program needs, and reads them all for each request."""
_CLOCK_SLACK_MS = 60_000


@dataclass(slots=True, eq=False)
class Bill:
    """The money of one job."""

    promised: int = 0
    """Set aside for tasks that are still to be signed."""
    costs: dict[bytes, int] = field(default_factory=dict)
    """What each of its tasks has cost so far."""


@dataclass(slots=True)
class _Hold:
    offer: Offer
    bill: Bill
    fee: int
    most: int
    """The most that the task can still cost, with `fee`."""
    least: int = 0
    """What a quorum has certified. No node can talk the cost below it."""


_bill = ContextVar[Bill]("bill")


class Budget(MemoryJournal):
    """Always `spent + held <= limit`. All of it runs in one event loop, and no change waits for anything."""

    client: AsyncClient
    """The client whose journal this is."""

    def __init__(self, limit: int) -> None:
        super().__init__()
        self.limit = limit
        self.spent = 0
        self._holds: dict[bytes, _Hold] = {}
        self._open_bills: set[Bill] = set()

    @property
    def held(self) -> int:
        """The most that unfinished work can cost."""
        return sum(hold.most for hold in self._holds.values()) + sum(bill.promised for bill in self._open_bills)

    @contextmanager
    def charged_to(self, bill: Bill) -> Iterator[None]:
        """Put what this asyncio task and its children sign on `bill`."""
        _bill.set(bill)
        self._open_bills.add(bill)
        try:
            yield
        finally:
            self._open_bills.remove(bill)
            in_use = {task for other in self._open_bills for task in other.costs}
            for task in [task for task in self._tasks if task not in in_use][:-_KEPT_ENTRIES]:
                del self._tasks[task]

    def promise(self, wei: int) -> None:
        """Set money aside for the current job, so that it is not stopped half way, with half of it paid."""
        self._require(wei)
        _bill.get().promised += wei

    def over_limit(self, needed: int | None = None) -> OverLimit:
        left, limit = format_money(self.limit - self.spent), format_money(self.limit)
        need = "needs more" if needed is None else f"can cost {format_money(needed)}"
        detail = f"{left} are left of the gateway's limit of {limit}, and this request {need}"
        return OverLimit(detail, field="limit", fix="start the gateway again, with a higher --limit")

    def _require(self, wei: int) -> None:
        if self.spent + wei > self.limit:
            raise self.over_limit(wei)
        if self.spent + self.held + wei > self.limit:
            detail = f"other requests hold {format_money(self.held)}, and too little of the limit is left beside them"
            raise TooMany(detail, retry_after_s=_POLL_S, field="limit", fix="send it again when they have ended")

    def note(self, task: bytes, stage: str, fields: Mapping[str, Any]) -> None:
        """Raises OverLimit or TooMany for a signed task that does not fit. The client then never sends it."""
        bill = _bill.get(Bill())  # a client that closes writes outside any job
        if stage == "signed" and task not in self._holds:  # an offer that is signed again is still executed once
            self._hold(task, ticket_of(task, dict(fields)).offer, bill)
        bill.costs.setdefault(task, 0)
        if "most_wei" in fields and (hold := self._holds.get(task)) is not None:
            bill.costs[task] = int(fields["cost_wei"])
            hold.most = min(hold.most, int(fields["most_wei"]) + hold.fee)
            hold.least = hold.offer.cost(fields["fuel_used"])
            if hold.least + hold.fee >= hold.most:
                self._settle(task, hold.least)
        super().note(task, stage, fields)

    def _hold(self, task: bytes, offer: Offer, bill: Bill) -> None:
        genesis = self.client.trust.genesis
        fee = max_settlement_fee(genesis.market, len(genesis.validators), offer.flags)
        most = offer.max_cost + fee
        covered = min(most, bill.promised)
        self._require(most - covered)
        bill.promised -= covered
        self._holds[task] = _Hold(offer, bill, fee, most)

    def _settle(self, task: bytes, amount: int) -> None:
        if (hold := self._holds.pop(task, None)) is not None:
            cost = hold.bill.costs[task] = min(max(amount, hold.least), hold.most - hold.fee)
            self.spent += cost + hold.fee if cost else 0

    async def settle_ended(self) -> None:
        """Ask the ledger about the tasks whose cost no result has told: cancelled, lost or slow ones."""
        for task, hold in list(self._holds.items()):
            if hold.least or hold.bill not in self._open_bills:
                with suppress(EdgoraError):  # the money stays held until a node answers
                    await self._look_up(task, hold)

    async def _look_up(self, task: bytes, hold: _Hold) -> None:
        try:
            state = await self.client.task(task)
        except NotFound:
            if time.time() * 1000 > hold.offer.deadline_ms + _CLOCK_SLACK_MS:  # it can no longer be ordered
                self._settle(task, hold.most if hold.least else 0)
        else:
            if state.state not in _UNDECIDED_STATES:
                self._settle(task, int(state.amount))

    async def keep_settling(self) -> None:
        while True:
            await asyncio.sleep(_POLL_S)
            await self.settle_ended()
