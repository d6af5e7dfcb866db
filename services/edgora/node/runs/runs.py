"""The executor's duty: run the tasks that the ledger assigns to this server (market.md 5).

    fetch module and input -> run -> seal the result to the UE -> copy it to f+1 other servers -> file RESULT_HASH

f is the number of faulty servers that the platform tolerates. A task's source is the server that its UE uploaded to.

If the ledger takes a task away again, the task's worker is cancelled at whatever step it has reached. If the module or
the input cannot be fetched, the result is filed as UNAVAILABLE. No server loses reputation for that, and another server
gets the task.
"""

import asyncio
import logging
import secrets

from edgora.crypto.keys import parse_public_key
from edgora.crypto.results import proof_of_run
from edgora.crypto.seal import Envelope, seal
from edgora.market.duties import RunDuty, runs_owed
from edgora.node.data.bulk import Bulk
from edgora.node.data.records import InputRecord, ResultRecord, context_of
from edgora.node.duties.workers import TaskWorkers
from edgora.node.runs.pacing import FILE_LEAD_MS, Pacing
from edgora.node.runs.task_run import RunOutcome, TaskRunner
from edgora.node.view.member import Member
from edgora.ports.tracing import Stage
from edgora.wire.errors import EdgoraError, Unavailable
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import Event, TaskAssigned, TaskEnded, TaskReopened
from edgora.wire.market.transactions import PAID_CODES, HeldPart, Reason, ResultCode, ResultHash, code_name

__all__ = ["Runs"]

_log = logging.getLogger("edgora.duty.runs")
FETCH_ATTEMPTS = 4
"""The number of attempts to fetch a task's input and module."""
FETCH_RETRY_S = 0.5
WITHHELD_FETCH_ATTEMPTS = 24
"""The number of attempts if the source withheld the input from an earlier executor.

The extra attempts give the UE time to notice and to upload the input to this server.
"""
MAX_STARTS = 3
"""How many times a task is started if its worker keeps failing. After that the task is left to the next server."""


class Runs:
    """Starts one worker per assigned task. Workers are not limited here: the runner limits how many compute at once."""

    name = "runs"

    def __init__(self, member: Member, bulk: Bulk, runner: TaskRunner, pacing: Pacing) -> None:
        self._member, self._bulk, self._runner, self._pacing = member, bulk, runner, pacing
        self.says = "nothing assigned"  # this duty's line in GET /v1/status
        self.progress: dict[bytes, Reason] = {}
        """What each current task is waiting for, by offer id. GET /v1/tasks/{id}/why shows it."""
        self._alarm = member.follower.wakeup_on(TaskAssigned, TaskReopened, TaskEnded, concerns=self._is_relevant)
        self._workers = TaskWorkers(_log, "task not served", self._alarm.set)
        self._filing: set[bytes] = set()
        """The tasks whose RESULT_HASH is being filed. Their workers must not be cancelled.

        Once the ledger has executed the RESULT_HASH, the task is no longer ours to run, but its worker still waits for
        the receipt.
        """
        self._starts: dict[bytes, tuple[int, int]] = {}
        """For each offer id, when the task was assigned and how many times we have started it since."""

    @property
    def running(self) -> int:
        """The number of tasks in progress."""
        return len(self._workers)

    async def run(self) -> None:
        """Start a worker for each assigned task, and cancel the workers of tasks that were taken away."""
        member = self._member
        try:
            while True:
                self._alarm.clear()
                owed = {duty.offer_id: duty for duty in runs_owed(member.market, member.index)}
                self._workers.keep_only(owed.keys() | self._filing)
                self._starts = {offer_id: starts for offer_id, starts in self._starts.items() if offer_id in owed}
                for offer_id, duty in owed.items():
                    if offer_id not in self._workers and self._claim_start(duty):
                        self._workers.start(offer_id, self._serve_traced(duty))
                self.says = f"{len(self._workers)} tasks in progress" if self._workers else "nothing assigned"
                await self._alarm.wait()
        finally:
            await self._workers.stop()

    def _is_relevant(self, event: Event) -> bool:
        """Whether the event assigns a task to this server, or reopens or ends a task that this server is running."""
        if isinstance(event, TaskAssigned):
            return event.executor == self._member.index
        return isinstance(event, (TaskReopened, TaskEnded)) and event.offer_id in self._workers

    def _claim_start(self, duty: RunDuty) -> bool:
        """Count one more start of this assignment, and return whether it is within the limit."""
        assigned_ms, starts = self._starts.get(duty.offer_id, (duty.assigned_ms, 0))
        if assigned_ms != duty.assigned_ms:  # the task was assigned anew
            starts = 0
        self._starts[duty.offer_id] = (duty.assigned_ms, starts + 1)
        return starts < MAX_STARTS

    async def _serve_traced(self, duty: RunDuty) -> None:
        began_ms = self._member.clock.now_ms()
        # This text remains if the worker is cancelled, which neither `except` catches.
        failure: str | None = "dropped: the task is no longer ours, or the node stops"
        try:
            failure = await self._serve(duty)
        except EdgoraError as error:
            failure = error.detail
            raise
        except Exception as error:
            failure = type(error).__name__
            raise
        finally:
            self._record_span(duty, Stage.EXECUTE, began_ms, error=failure)
            self.progress.pop(duty.offer_id, None)
            self._filing.discard(duty.offer_id)

    def _record_span(
        self, duty: RunDuty, stage: Stage, began_ms: int, *, error: str | None = None, **attributes: str | int
    ) -> None:
        self._member.record_span(duty.offer_id, stage, began_ms, self._member.index, error=error, **attributes)

    async def _serve(self, duty: RunDuty) -> str | None:
        """Fetch, run, replicate and file one task. Return why the run is not paid, or None if it is paid."""
        now_ms = self._member.clock.now_ms
        began_ms = now_ms()
        try:
            record, wasm = await self._fetch_with_retries(duty)
        except Unavailable as error:
            self._record_span(duty, Stage.FETCH, began_ms, error=error.detail)
            await self._file(duty, RunOutcome(ResultCode.UNAVAILABLE, detail=error.detail))
            return error.detail
        fetched_ms = now_ms()
        self._member.record_stage_ms("transfer", fetched_ms - began_ms)
        self._record_span(duty, Stage.FETCH, began_ms, source=duty.offer.source)

        outcome = await self._run_paced(duty, record, wasm)
        done_ms = now_ms()
        self._member.record_stage_ms("run", done_ms - fetched_ms)
        if outcome.sealed_output is None:  # only a paid run has a result to keep
            await self._file(duty, outcome)
            return _unpaid_reason(outcome)

        if outcome.code is not ResultCode.OK or outcome.log.stderr:
            await self._bulk.store_log(duty.offer_id, self._seal_log(record, outcome))
        result_record = ResultRecord(duty.offer_id, int(outcome.code), outcome.digest, outcome.sealed_output)
        held = await self._bulk.replicate_result(
            result_record, lambda have, need: self._set_progress(duty, "RESULT_HELD", have, need)
        )
        self._member.record_stage_ms("hold", now_ms() - done_ms)
        self._record_span(duty, Stage.HOLD, done_ms, holders=len(held))
        await self._file(duty, outcome, outcome.sealed_output.cipher_digest, held)
        return None

    def _set_progress(self, duty: RunDuty, code: str, *numbers: int) -> None:
        self.progress[duty.offer_id] = Reason(code, duty.offer_id.hex(), numbers)

    async def _fetch_with_retries(self, duty: RunDuty) -> tuple[InputRecord, bytes | None]:
        """Return the sealed input and the module (None if already compiled). Raises Unavailable if all retries fail."""
        offer = duty.offer
        servers = [offer.source, *(s.id for s in self._member.market.servers() if s.id != offer.source)]
        self._set_progress(duty, "INPUT_NOT_FETCHED", 0, offer.input_octets)  # bytes fetched, bytes in all
        attempts = WITHHELD_FETCH_ATTEMPTS if duty.input_withheld else FETCH_ATTEMPTS
        for _ in range(attempts - 1):
            try:
                return await self._fetch(duty, servers)
            except Unavailable:
                await asyncio.sleep(FETCH_RETRY_S)
        return await self._fetch(duty, servers)

    async def _fetch(self, duty: RunDuty, servers: list[int]) -> tuple[InputRecord, bytes | None]:
        record = await self._bulk.sealed_input(duty.offer_id, duty.offer, [duty.offer.source])
        module = duty.offer.module_digest
        wasm = None if self._runner.has_module(module) else await self._bulk.fetch_module(module, servers)
        return record, wasm

    async def _run_paced(self, duty: RunDuty, record: InputRecord, wasm: bytes | None) -> RunOutcome:
        """Run the task. If `Pacing` chooses a speed, the result is held back as if this server were that slow."""
        began_ms = self._member.clock.now_ms()
        pace = self._pacing.choose_pace(duty)
        self.progress.pop(duty.offer_id, None)
        if pace.reason is not None:
            self.progress[duty.offer_id] = pace.reason
        wall_ms = duty.file_by_ms - self._member.ledger_ms() - FILE_LEAD_MS
        outcome = await self._runner.run(record, wasm, wall_ms, pace.speed)
        self.progress.pop(duty.offer_id, None)
        code, fuel = outcome.code.name, outcome.fuel_used
        error = _unpaid_reason(outcome)
        self._record_span(
            duty, Stage.RUN, began_ms, error=error, code=code, fuel_used=fuel, paced_to=pace.speed or "nothing"
        )
        return outcome

    def _seal_log(self, record: InputRecord, outcome: RunOutcome) -> Envelope:
        """Seal the run's log so that only the task's owner can read it."""
        key = parse_public_key(record.result_key)
        context = context_of(self._member.genesis, record.offer)
        envelope, _ = seal(outcome.log.pack(), [key], context, secrets.token_bytes)
        return envelope

    async def _file(
        self, duty: RunDuty, outcome: RunOutcome, cipher_digest: bytes | None = None, held: tuple[HeldPart, ...] = ()
    ) -> None:
        """File the RESULT_HASH. `held` has the signatures of the servers that keep a copy of the sealed result."""
        began_ms = self._member.clock.now_ms()
        self._filing.add(duty.offer_id)
        member = self._member
        if outcome.proof_key is not None:  # a paid run yields this key; signing with it proves that we ran the task
            proof = proof_of_run(outcome.proof_key, duty.offer_id, member.index, member.genesis.ledger_domain())
            held = (*held, proof)  # the proof travels with the holders' signatures
        filing = ResultHash(duty.offer_id, int(outcome.code), outcome.digest, outcome.fuel_used, cipher_digest, held)
        receipt = await member.submit_tx(Kind.RESULT_HASH, filing, offer_id=duty.offer_id)
        rule = code_name(receipt.code)
        self._record_span(duty, Stage.FILE, began_ms, rule=rule)
        detail = "" if outcome.code in PAID_CODES else outcome.detail
        extra = {
            "task": duty.offer_id,
            "result": outcome.code.name,
            "fuel": outcome.fuel_used,
            "rule": rule,
            "detail": detail,
        }
        _log.info("result filed", extra=extra)


def _unpaid_reason(outcome: RunOutcome) -> str | None:
    return None if outcome.code in PAID_CODES else f"{outcome.code.name} {outcome.detail}"
