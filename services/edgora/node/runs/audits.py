"""Drawing auditors and auditing: how results are checked by computing them again (market.md 5).

Each result has a witness: the server whose DRAW transaction decides whether the result is audited, and by whom. The
DRAW reveals the next value of the witness's audit chain, a hash chain whose tip is on the ledger.

As an auditor, this server fetches input, files and module, runs the task again and files its own result, whatever the
executor filed. If they do not arrive, or so late that the run cannot end in time, it files NO_KEY.

The result codes WALL (out of wall-clock time) and UNAVAILABLE only mean that this machine could not run the task. So
WALL is filed only if the run went beyond its budget of processor time, and UNAVAILABLE only in the last draw, where
silence costs the price of the run. After any other missed audit this server only has to file a new advert. It runs no
task whose engine it does not have, because a wrong result would cost its stake.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import AsyncExitStack
from typing import NamedTuple

from edgora.market.duties import AuditDuty, audits_owed, draw_due
from edgora.node.data.bulk import Bulk
from edgora.node.data.file_reader import HeldFiles
from edgora.node.data.records import InputRecord
from edgora.node.duties.audit_chain import AuditChains
from edgora.node.duties.workers import TaskWorkers
from edgora.node.runs.control import AuditControl
from edgora.node.runs.repeats import filing_of, what_it_needs
from edgora.node.runs.task_run import NO_DIGEST, RunOutcome, TaskRunner
from edgora.node.view.engines import has_engine
from edgora.node.view.member import Member
from edgora.ports.tracing import Stage
from edgora.wire.errors import NoSpace, Unavailable
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import (
    AdvertFiled,
    AuditDrawn,
    AuditDropped,
    AuditMissed,
    Event,
    LedgerResumed,
    ResultFiled,
    TaskEnded,
    Verdict,
)
from edgora.wire.market.transactions import DETERMINISTIC_CODES, Code, Draw, ResultCode, code_name

_log = logging.getLogger("edgora.duty.audits")
RETRY_S = 0.5
"""The pause before a failed fetch or a failed audit is tried again."""
MAX_RETRY_S = 8.0
"""That pause doubles up to this while a fetch keeps failing."""
KEY_LEAD_MS = 1_000
"""An auditor that cannot finish says so this long before its deadline."""
_LATE_SHARE = 4
"""What arrives after this fraction of an auditor's time is late: if the run then does not end, the executor is at fault."""
MAX_DRAW_DELAY_MS = 250
"""The maximum delay of a DRAW, so that one DRAW can cover several results."""
_AUDIT_ENDS = (AuditDropped, AuditMissed, Verdict, TaskEnded)


class _Fetched(NamedTuple):
    record: InputRecord
    files: HeldFiles
    wasm: bytes | None
    """None if the module is compiled already."""


class Draws:
    """Files a DRAW for the results of which this server is the witness."""

    name = "draws"

    def __init__(self, member: Member, audit_chains: AuditChains) -> None:
        self._member, self._audit_chains = member, audit_chains
        self.says = "no result waits for our draw"  # the status line that /v1/status shows
        self._alarm = member.follower.wakeup_on(ResultFiled, AdvertFiled, concerns=self._is_relevant)
        """An asyncio event that each relevant ledger event sets, to wake `run`."""

    async def run(self) -> None:
        """File one DRAW for all waiting results. First wait for more, up to an eighth of the time limit `draw_ms`."""
        member = self._member
        while True:
            if draw_due(member.market, member.index):
                await asyncio.sleep(min(MAX_DRAW_DELAY_MS, member.genesis.market.draw_ms / 8) / 1_000)
            self._alarm.clear()
            server = member.own_record
            waiting = draw_due(member.market, member.index)
            if server is None or server.tip is None or not waiting:
                await self._alarm.wait()
                continue
            preimage = self._audit_chains.preimage(server.tip)
            if preimage is None:
                self.says = "our audit chain is used up or its seed is lost; a new advert will renew it"
                await self._alarm.wait()
                continue
            receipt = await member.submit_tx(Kind.DRAW, Draw(preimage, member.follower.height))
            self.says = f"drew for {len(waiting)} results: {code_name(receipt.code)}"

    def _is_relevant(self, event: Event) -> bool:
        """Whether the event is a result that needs our DRAW, or our own advert, which may commit a new audit chain."""
        if isinstance(event, ResultFiled):
            return event.witness == self._member.index
        return isinstance(event, AdvertFiled) and event.server == self._member.index


def _plain_control(duty: AuditDuty) -> AuditControl:
    if duty.offer.is_channel:  # run like a plain task, it would give a false result, which costs a fine
        raise TypeError("to audit a channel, Audits needs control_for")
    return AuditControl(duty)


class Audits:
    """Runs the audits for which this server was drawn, and files their results."""

    name = "audits"

    def __init__(
        self,
        member: Member,
        bulk: Bulk,
        runner: TaskRunner,
        control_for: Callable[[AuditDuty], AuditControl] = _plain_control,
    ) -> None:
        self._member, self._bulk, self._runner, self._control_for = member, bulk, runner, control_for
        self.says = "no audit to run"
        self._alarm = member.follower.wakeup_on(AuditDrawn, LedgerResumed, *_AUDIT_ENDS, concerns=self._is_relevant)
        self._workers = TaskWorkers(_log, "audit failed", self._alarm.set)
        self._finished: set[tuple[bytes, int]] = set()
        """The audits that we have run and that the ledger still lists, as (offer id, deadline). They are not started again."""
        self._graces: dict[bytes, int] = {}
        """The end of each audit's grace, as its worker knows it."""

    async def run(self) -> None:
        """Start the audits for which this server was drawn, and cancel those that are no longer needed."""
        member = self._member
        try:
            while True:
                self._alarm.clear()
                owed = {duty.offer_id: duty for duty in audits_owed(member.market, member.index)}
                self._finished.intersection_update((duty.offer_id, duty.by_ms) for duty in owed.values())
                # A run goes on through a second draw. In the last one it has another budget, and complaints count.
                self._workers.keep_only({i for i, duty in owed.items() if self._graces.get(i) == duty.grace_ends_ms})
                self._graces = {offer_id: duty.grace_ends_ms for offer_id, duty in owed.items()}
                for offer_id, duty in owed.items():
                    if offer_id not in self._workers and (offer_id, duty.by_ms) not in self._finished:
                        self._workers.start(offer_id, self._audit_and_file(duty))
                self.says = f"{len(self._workers)} audits in progress" if self._workers else "no audit to run"
                await self._alarm.wait()
        finally:
            await self._workers.stop()

    def _is_relevant(self, event: Event) -> bool:
        """Whether the event draws this server as an auditor, or concerns a task that this server is auditing."""
        if isinstance(event, AuditDrawn):
            return any(auditor.server == self._member.index for auditor in event.auditors)
        return isinstance(event, LedgerResumed) or (isinstance(event, _AUDIT_ENDS) and event.offer_id in self._workers)

    async def _audit_and_file(self, duty: AuditDuty) -> None:
        began_ms = self._member.clock.now_ms()
        offer_id = duty.offer_id
        try:
            control = self._control_for(duty)
            result = await self._run_again(duty, control)
        except Exception:
            await asyncio.sleep(RETRY_S)  # delay the retry: `run` restarts the audit as soon as this worker ends
            raise
        index = self._member.index
        code = result.code.name
        self._member.record_span(
            offer_id, Stage.AUDIT, began_ms, index, code=code, fuel_used=result.fuel_used, executor=duty.executor
        )
        self._finished.add((offer_id, duty.by_ms))
        judges = result.sealed_output is not None or result.code in DETERMINISTIC_CODES
        if not (judges or result.code is ResultCode.NO_KEY or control.out_of_budget):
            _log.warning("audit not filed", extra={"task": offer_id, "detail": result.detail})
            if not duty.grace_ends_ms:
                return
            result = RunOutcome(ResultCode.UNAVAILABLE)
        filing = filing_of(self._member, duty, result)
        receipt = await self._member.submit_tx(Kind.RESULT_HASH, filing, offer_id=offer_id)
        owed = {(each.offer_id, each.by_ms) for each in audits_owed(self._member.market, index)}
        if not receipt.code and (offer_id, duty.by_ms) in owed:  # a checker's first filing can only confirm
            receipt = await self._member.submit_tx(Kind.RESULT_HASH, filing, offer_id=offer_id)
        while receipt.code == Code.GRACE_RUNS:  # our clock is ahead of the ledger's
            await asyncio.sleep(RETRY_S)
            receipt = await self._member.submit_tx(Kind.RESULT_HASH, filing, offer_id=offer_id)
        extra = {"task": offer_id, "result": code, "rule": code_name(receipt.code)}
        _log.info("audit filed", extra=extra | ({"detail": result.detail} if result.code is ResultCode.NO_KEY else {}))

    async def _run_again(self, duty: AuditDuty, control: AuditControl) -> RunOutcome:
        """Fetch what the run needs, and run the task."""
        member = self._member
        if not has_engine(member, duty.offer.runtime, duty.engine):
            return RunOutcome(ResultCode.UNAVAILABLE, detail=f"this server does not have the engine {duty.engine}")
        began_ms, last_ms = member.ledger_ms(), duty.by_ms - KEY_LEAD_MS
        ask_until_ms = last_ms
        if duty.patience_ms:
            ask_until_ms = min(last_ms, max(began_ms + duty.patience_ms, duty.grace_ends_ms))
        # An auditor that was away itself, and has too little time left, accuses nobody.
        slow_code = ResultCode.NO_KEY if began_ms + duty.fetch_ms <= last_ms else ResultCode.UNAVAILABLE
        async with AsyncExitStack() as pins:  # keeps the task's files on disk
            try:
                fetched = await self._fetch_until(duty, control, pins, ask_until_ms)
            except NoSpace as error:  # our own disk is the cause
                return RunOutcome(ResultCode.UNAVAILABLE, detail=error.detail)
            except Unavailable as error:
                return RunOutcome(slow_code if duty.grace_ends_ms else ResultCode.NO_KEY, detail=error.detail)
            except TimeoutError:
                return RunOutcome(slow_code, detail="input, files or module did not arrive in time")
            now_ms = member.ledger_ms()
            came_late = _LATE_SHARE * (now_ms - began_ms) > last_ms - began_ms
            try:
                async with asyncio.timeout((last_ms - now_ms) / 1000 if came_late or duty.grace_ends_ms else None):
                    result = await self._runner.run(
                        fetched.record, fetched.wasm, duty.by_ms - now_ms, files=fetched.files, control=control
                    )
            except TimeoutError:
                detail = f"the run did not end in time; what it needs took {now_ms - began_ms} ms to arrive"
                # The executor may use up the grace. After that, a run that mostly waited here says nothing against it.
                enough_ms = min(duty.budget_ms // _LATE_SHARE, (last_ms - now_ms) // 2)
                has_waited = duty.grace_ends_ms and control.progress.cpu_ms <= enough_ms
                return RunOutcome(slow_code if came_late and not has_waited else ResultCode.UNAVAILABLE, detail=detail)
        if result.code is ResultCode.UNAVAILABLE and result.digest == NO_DIGEST:  # the input did not open
            return RunOutcome(ResultCode.NO_KEY, detail=result.detail)
        return result

    async def _fetch_until(
        self, duty: AuditDuty, control: AuditControl, pins: AsyncExitStack, until_ms: int
    ) -> _Fetched:
        """Try again and again. Raises the last failure, or TimeoutError if the first attempt has not ended."""
        failure: Unavailable | None = None
        pause_s = RETRY_S
        try:
            async with asyncio.timeout(max(RETRY_S, (until_ms - self._member.ledger_ms()) / 1000)):
                while True:
                    try:
                        return await self._fetch(duty, control, pins)
                    except Unavailable as error:
                        if isinstance(error, NoSpace) and not duty.grace_ends_ms:
                            raise
                        failure = error
                    left_s = (until_ms - self._member.ledger_ms()) / 1000
                    await asyncio.sleep(min(pause_s, max(RETRY_S, left_s / 2)))
                    pause_s = min(2 * pause_s, MAX_RETRY_S)
        except TimeoutError as timeout:
            raise failure or timeout from None

    def _earlier_auditors(self, duty: AuditDuty) -> list[int]:
        """Those who have run the task. Their copies are checked against the offer, like anybody's."""
        task = self._member.market.task(duty.offer_id)
        if task is None:
            return []
        checkers = self._member.market.execution.state.checkers_of(duty.offer_id)
        filed = (each for each in task.auditors if each.filing is not None and each.filing.code != ResultCode.NO_KEY)
        return [*(each.server for each in filed), *(each.server for each in checkers if each.confirmation)]

    async def _fetch(self, duty: AuditDuty, control: AuditControl, pins: AsyncExitStack) -> _Fetched:
        offer = duty.offer
        holders = list(dict.fromkeys((duty.executor, offer.source, *self._earlier_auditors(duty))))
        record = await self._bulk.sealed_input(duty.offer_id, offer, holders)
        await control.prepare(record)
        needs = what_it_needs(self._member, self._bulk, self._runner, offer, holders)
        return _Fetched(record, *await pins.enter_async_context(needs))
