"""Finishes or hands over what a server owes before its node stops, and says what is left (operating.md).

A server owes its runs, its audits, and the input of each result that may still be audited. It withdraws its advert,
or it would get tasks until that expires. If it owes something, it goes on for a limited time. No task is assigned whose
source has withdrawn, so it first passes on the inputs that it has just accepted.
"""

import asyncio
import logging
from typing import NamedTuple

from edgora.market.duties import audits_owed, runs_owed
from edgora.node.data.uploads import Uploads
from edgora.node.duties.adverts import Adverts
from edgora.node.runs.task_run import NO_DIGEST
from edgora.node.view.member import Member, wait_at_most
from edgora.ports.consensus import Consensus
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.times import grace_ms
from edgora.wire.market.transactions import ResultCode, ResultHash, TaskState

_log = logging.getLogger("edgora.node")
_PASS_ON_S, FINISH_S, HAND_OVER_S = 3.0, 15.0, 3.0
"""With the time for open requests, they fit into the 30 s after which container engines are told to kill a node."""
_POLL_INTERVAL_S, _WITHDRAW_S = 0.5, 2.0


class Owed(NamedTuple):
    """Offer ids."""

    runs: list[bytes]
    audits: list[bytes]
    results: list[bytes]
    """This server's own, which auditors may still ask about."""


class Drain:
    def __init__(self, member: Member, consensus: Consensus, adverts: Adverts, uploads: Uploads) -> None:
        self._member, self._consensus, self._adverts, self._uploads = member, consensus, adverts, uploads

    def _owed(self) -> Owed:
        market, index = self._member.market, self._member.index
        return Owed(
            [duty.offer_id for duty in runs_owed(market, index)],
            [duty.offer_id for duty in audits_owed(market, index)],
            [task.offer_id for task in market.tasks(TaskState.DONE) if task.executor == index],
        )

    async def run(self) -> Owed:
        """Return what the server still owes when its time is over."""
        self._uploads.is_stopping = True
        if not self._member.follower.has_working_rules:  # no duty runs that could finish anything
            return self._owed()
        await wait_at_most(_PASS_ON_S, self._pass_on_inputs())
        if not any(self._owed()):
            await wait_at_most(_WITHDRAW_S, self._withdraw())
        owed = self._owed()
        if not any(owed):
            return owed
        counts = {name: len(tasks) for name, tasks in owed._asdict().items()}
        _log.warning("stopping: takes no more work, and finishes what it owes", extra={**counts, "most_s": FINISH_S})
        await wait_at_most(FINISH_S, self._finish())
        await wait_at_most(HAND_OVER_S, self._hand_over())
        owed = self._owed()
        self._report(owed)
        return owed

    async def _pass_on_inputs(self) -> None:
        latest = self._uploads.accepted_since(self._member.clock.now_ms() - int(1000 * _PASS_ON_S))
        while any(map(self._needs_its_source, latest)) and await self._ledger_goes_on():
            await self._member.wait_for_block(_POLL_INTERVAL_S)

    def _needs_its_source(self, offer_id: bytes) -> bool:
        """Whether a task is still on its way to the ledger, or another server may yet fetch its input."""
        task = self._member.market.task(offer_id)
        if task is None or task.state == TaskState.OPEN:
            return True
        return task.state == TaskState.ASSIGNED and task.executor != self._member.index

    async def _withdraw(self) -> None:
        while self._may_get_tasks() and await self._ledger_goes_on():
            self._adverts.withdraw()
            await self._member.wait_for_block(_POLL_INTERVAL_S)

    def _may_get_tasks(self) -> bool:
        """A round that opened before the withdrawal still counts on this server, and so may an advert on its way."""
        member, round_ = self._member, self._member.market.execution.state.round
        is_in_round = round_ is not None and any(server.id == member.index for server in round_.instance.servers)
        is_live = member.own_record is not None and member.own_record.is_live(member.ledger_ms())
        return is_live or is_in_round or self._adverts.sent_ms is not None

    async def _finish(self) -> None:
        while (any(self._owed()) or self._may_get_tasks()) and await self._ledger_goes_on():
            self._adverts.withdraw()
            await self._member.wait_for_block(_POLL_INTERVAL_S)

    async def _ledger_goes_on(self) -> bool:
        try:
            return (await self._consensus.status()).waiting != "NO_QUORUM"
        except Unavailable:
            return False

    async def _hand_over(self) -> None:
        """Give back the unfinished runs. Before the withdrawal, that would count as a complaint about their sources."""
        member, runs = self._member, self._owed().runs
        has_withdrawn = member.own_record is not None and member.own_record.has_withdrawn
        if not (runs and has_withdrawn and await self._ledger_goes_on()):
            return
        filings = (ResultHash(task, ResultCode.UNAVAILABLE, NO_DIGEST, fuel_used=0) for task in runs)
        receipts = await asyncio.gather(*(member.submit_tx(Kind.RESULT_HASH, f, offer_id=f.offer_id) for f in filings))
        _log.warning("stopping: runs handed over", extra={"count": sum(not receipt.code for receipt in receipts)})

    def _report(self, owed: Owed) -> None:
        if not any(owed):
            _log.warning("stopping: owes nothing more")
        if owed.runs or owed.audits:
            extra = {"runs": len(owed.runs), "audits": len(owed.audits)}
            _log.warning("stopping: leaves work to other servers, or to its next start", extra=extra)
        detail = f"start this node again within {grace_ms(self._member.market.params) // 1000} s, or it may be fined"
        for task in owed.results:
            _log.warning("stopping: auditors may still need a task", extra={"task": task, "detail": detail})
