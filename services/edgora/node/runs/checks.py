"""Runs the verified tasks that this server checks, at the same time as their executors (market.md 5).

A checker files only a confirmation: a result that every server must get. If anything goes wrong here it stays silent,
which costs nothing, and the ledger draws auditors.

A native run's fuel is its time, which differs from server to server. Clients of all releases count only equal filings,
so its checker waits for the executor's and files that fuel. Its own time travels beside it, and bounds the charge.

Among distant servers, the source of a short call sends the input before the ledger has ordered the task. The checker
then works ahead within the same bounds as a source (`ahead`).
"""

import asyncio
import logging
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass, field, replace
from math import inf

from edgora.market.duties import AuditDuty, checks_owed, likely_check, may_confirm
from edgora.node.data.bulk import Bulk
from edgora.node.data.peers import Peers
from edgora.node.data.records import InputRecord
from edgora.node.duties.workers import TaskWorkers
from edgora.node.runs.ahead import MAX_GUESS_S, GuessLimits, may_run_ahead
from edgora.node.runs.control import RunControl
from edgora.node.runs.repeats import filing_of, what_it_needs
from edgora.node.runs.task_run import RunOutcome, TaskRunner
from edgora.node.view.engines import has_engine
from edgora.node.view.member import Member, wait_at_most
from edgora.ports.tracing import Stage
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import Unavailable
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import (
    AuditDrawn,
    CancelAsked,
    ResultFiled,
    TaskAssigned,
    TaskEnded,
    TaskFinal,
    TaskReopened,
)
from edgora.wire.market.transactions import PAID_CODES, LongOffer, TaskState, code_name
from edgora.wire.tasks import peer

_log = logging.getLogger("edgora.duty.checks")
_TICK_S = 0.01


@dataclass(slots=True, eq=False)
class _Guess:
    """A check that began before the ledger named this server."""

    duty: AuditDuty
    began_s: float
    ended_s: float = inf
    named: asyncio.Event = field(default_factory=asyncio.Event)


class Checks:
    name = "checks"

    def __init__(self, member: Member, bulk: Bulk, peers: Peers, runner: TaskRunner) -> None:
        self._member, self._bulk, self._peers, self._runner = member, bulk, peers, runner
        self.says = "no check to run"
        changes = TaskAssigned, TaskReopened, CancelAsked, ResultFiled, AuditDrawn, TaskFinal, TaskEnded
        self._alarm = member.follower.wakeup_on(*changes, concerns=self._is_relevant)
        self._workers = TaskWorkers(_log, "check failed", self._alarm.set)
        self._tried: set[bytes] = set()
        """The checks that were started and that the ledger still lists. None is started twice."""
        self._guesses: dict[bytes, _Guess] = {}
        self._awaited_fuel: dict[bytes, asyncio.Future[int]] = {}
        """For each native check that has ended, the fuel that its executor is going to file."""
        self._limits = defaultdict[int, GuessLimits](lambda: GuessLimits(member))
        """By source. No user has signed what it sends ahead, so a faulty one must not use up the others' share."""
        self._is_running = False

    def _is_relevant(self, event: object) -> bool:
        offer_id: bytes = getattr(event, "offer_id")  # noqa: B009 - all events of `changes` have it
        member = self._member
        return (
            offer_id in self._workers or offer_id in self._tried or may_confirm(member.market, offer_id, member.index)
        )

    async def run(self) -> None:
        member, self._is_running = self._member, True
        try:
            while True:
                self._alarm.clear()
                owed = {duty.offer_id: duty for duty in checks_owed(member.market, member.index)}
                self._decide_guesses(owed)
                self._workers.keep_only(owed.keys() | self._guesses.keys())
                self._tried &= owed.keys()
                for offer_id, duty in owed.items():
                    if offer_id not in self._tried and offer_id not in self._workers:
                        self._tried.add(offer_id)
                        self._workers.start(offer_id, self._check(duty))
                    if duty.code is not None and (fuel := self._awaited_fuel.get(offer_id)) and not fuel.done():
                        fuel.set_result(duty.fuel)
                self.says = f"{len(self._workers)} checks in progress" if self._workers else "no check to run"
                await self._alarm.wait()
        finally:
            self._is_running = False
            await self._workers.stop()

    def start_ahead(self, source: int, request: peer.CheckAhead) -> None:
        """Start the check of a task that is being ordered, if its source is trusted and the bounds allow it."""
        member, offer = self._member, decode(request.offer, LongOffer)
        offer_id = offer.digest(member.genesis.market_domain())
        is_new = self._is_running and offer_id not in self._workers and offer_id not in self._guesses
        if not (is_new and offer.source == source and may_run_ahead(member, self._runner, offer)):
            return
        duty = likely_check(member.market, offer_id, offer, member.index, member.ledger_ms())
        if duty is not None and self._limits[source].take(offer_id, offer.ue):
            loop = asyncio.get_running_loop()
            guess = self._guesses[offer_id] = _Guess(duty, loop.time())
            self._workers.start(offer_id, self._check_ahead(guess, request.answer))
            loop.call_later(MAX_GUESS_S + _TICK_S, self._alarm.set)

    def _decide_guesses(self, owed: dict[bytes, AuditDuty]) -> None:
        member, now_s = self._member, asyncio.get_running_loop().time()
        for offer_id, guess in list(self._guesses.items()):
            task, duty, limits = member.market.task(offer_id), owed.get(offer_id), self._limits[guess.duty.offer.source]
            is_named = any(each.server == member.index for each in member.market.execution.state.checkers_of(offer_id))
            has_confirmed = task is not None and any(each.server == member.index for each in task.auditors)
            if has_confirmed or (is_named and (duty is None or duty.engine == guess.duty.engine)):
                limits.win(offer_id)
                self._guesses.pop(offer_id).named.set()
                if offer_id in self._workers:
                    self._tried.add(offer_id)
            elif now_s >= guess.began_s + MAX_GUESS_S or (task is not None and task.state != TaskState.OPEN):
                limits.lose(offer_id, min(guess.ended_s, now_s) - guess.began_s)
                del self._guesses[offer_id]
                self._workers.cancel(offer_id)

    async def _check(self, duty: AuditDuty) -> None:
        with suppress(Unavailable):
            outcome = await self._run(duty)
            if duty.offer.runtime_kind.is_paid_by_time:
                outcome = replace(outcome, fuel_used=await self._filed_fuel(duty.offer_id))
            await self._file(duty, outcome)

    async def _filed_fuel(self, offer_id: bytes) -> int:
        fuel = self._awaited_fuel[offer_id] = asyncio.Future[int]()
        self._alarm.set()  # it may have been filed already
        try:
            return await fuel
        finally:
            if self._awaited_fuel.get(offer_id) is fuel:
                del self._awaited_fuel[offer_id]

    async def _check_ahead(self, guess: _Guess, answer: bytes) -> None:
        duty, loop = guess.duty, asyncio.get_running_loop()
        source = self._member.market.execution.state.servers[duty.offer.source].signer
        try:
            outcome = await self._run(duty, await self._bulk.pushed_input(duty.offer_id, duty.offer, answer, source))
        finally:
            guess.ended_s = loop.time()
        # The source sent the input and the TASK together, and a filing that overtakes the TASK is refused.
        lead_s = self._peers.round_trip_s.get(duty.offer.source, 0) / 2
        await wait_at_most(guess.began_s + lead_s - loop.time(), guess.named.wait())
        if not await self._file(duty, outcome):
            await guess.named.wait()
            await self._file(duty, outcome)

    async def _run(self, duty: AuditDuty, record: InputRecord | None = None) -> RunOutcome:
        """Raises Unavailable if this server cannot run the task."""
        member, began_ms = self._member, self._member.clock.now_ms()
        if not has_engine(member, duty.offer.runtime, duty.engine):
            raise Unavailable(f"this server does not have the engine {duty.engine}")
        holders = list(dict.fromkeys((duty.offer.source, duty.executor)))
        record = record or await self._bulk.sealed_input(duty.offer_id, duty.offer, holders)
        async with what_it_needs(member, self._bulk, self._runner, duty.offer, holders) as (files, wasm):
            control = RunControl(duty.budget_ms, has_caller_time=duty.has_caller_time)
            outcome = await self._runner.run(
                record, wasm, duty.by_ms - member.ledger_ms(), files=files, control=control
            )
        member.record_span(
            duty.offer_id,
            Stage.AUDIT,
            began_ms,
            member.index,
            code=outcome.code.name,
            fuel_used=outcome.fuel_used,
            executor=duty.executor,
        )
        return outcome

    async def _file(self, duty: AuditDuty, outcome: RunOutcome) -> bool:
        """File the outcome if it can confirm anything. Return False if the ledger refuses it."""
        task = self._member.market.task(duty.offer_id)
        # Once this server is an auditor, a second filing would be held against it, and this run may have ended elsewhere.
        is_auditor = task is not None and any(each.server == self._member.index for each in task.auditors)
        if is_auditor or outcome.code not in PAID_CODES:
            return True
        filing = filing_of(self._member, duty, outcome)
        receipt = await self._member.submit_tx(Kind.RESULT_HASH, filing, offer_id=duty.offer_id)
        extra = {"task": duty.offer_id, "result": outcome.code.name, "rule": code_name(receipt.code)}
        _log.info("confirmation filed", extra=extra)
        return not receipt.code
