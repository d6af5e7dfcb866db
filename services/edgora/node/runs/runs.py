"""The executor's duty: run the tasks that the ledger assigns to this server (market.md 5).

    fetch input, files and module -> run -> seal the result to the UE -> copy it to f+1 other servers -> file RESULT_HASH

f is the number of faulty servers that the platform tolerates. A task's source is the server that its UE uploaded to.
A source may start a short call before the ledger has assigned it (`ahead`), and then takes the same steps.

If the ledger takes a task away again, the task's worker is cancelled at whatever step it has reached. If anything that
the task needs does not arrive in time, this server asks once to keep the task, so that the UE can bring it. Then it
files UNAVAILABLE, as it does if it cannot keep what auditors would ask of it. No server loses reputation for that, and
another server gets the task. A run that is stopped, for its time or by its UE, is filed like one with an empty output.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import AsyncExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from edgora.crypto.results import proof_of_run
from edgora.foundation.stopping import cancel_and_wait
from edgora.market.duties import RunDuty, runs_owed
from edgora.market.model.costs import auditable
from edgora.node.data.bulk import Bulk, has_stated_size
from edgora.node.data.file_reader import HeldFiles
from edgora.node.data.records import InputRecord, ResultRecord
from edgora.node.duties.workers import TaskWorkers
from edgora.node.runs.ahead import MAX_GUESS_S, Guess, Guesses
from edgora.node.runs.control import RunControl, Work
from edgora.node.runs.native_time import spent_of
from edgora.node.runs.pacing import FILE_LEAD_MS, Pacing
from edgora.node.runs.task_run import RunOutcome, TaskRunner
from edgora.node.view.engines import has_engine
from edgora.node.view.member import Member
from edgora.ports.blobs import StorageArea
from edgora.ports.tracing import Stage
from edgora.wire.errors import EdgoraError, NoSpace, NotFound, TooMany, Unavailable
from edgora.wire.ledger.blocks import Kind, LedgerCode
from edgora.wire.market.events import CancelAsked, Event, TaskAssigned, TaskEnded, TaskReopened
from edgora.wire.market.short_calls import MAX_SHORT_BYTES
from edgora.wire.market.transactions import (
    PAID_CODES,
    HeldPart,
    LongOffer,
    Offer,
    Reason,
    ResultCode,
    ResultHash,
    TaskState,
    code_name,
)
from edgora.wire.tasks import peer
from edgora.wire.tasks.inputs import NOT_COMPILED, RunLog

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
_PACK_LEAD_MS = 5_000
"""A pack's last call is handed back this long before the deadline, so that the answers before it are held in time."""
_REPAIR_SHARE = 4
"""A run starts again only if this many times the time that it has used is left."""
_PROMPT_MS, _USUAL_STRETCH = 2_000, 3
"""A task puts its server in doubt once it has taken so long, plus so many times its processor time."""
_LOOK_S = 1.0
_TICK_S = 0.001
"""A loop may run a timer this much early."""


class _Fetched(NamedTuple):
    record: InputRecord
    files: HeldFiles
    wasm: bytes | None
    """None if the module is compiled already."""


@dataclass(slots=True)
class _ActiveTask:
    """One task that this server is working on."""

    control: RunControl
    began_ms: int
    stage: str = "fetching"
    """While it is "running", the sandbox knows better."""
    done: int = 0
    total: int = 0
    fetch_timeout: asyncio.Timeout | None = None
    """Set while the task is being fetched."""
    computing: Work | None = None
    """Set while it runs with a limit on its processor time."""
    next_look: asyncio.TimerHandle | None = None
    guess: Guess | None = None
    """Set if it began before its assignment."""

    @property
    def open_guess(self) -> Guess | None:
        return None if self.guess is None or self.guess.confirmed.is_set() else self.guess

    def advance(self, done: int, total: int) -> None:
        self.done, self.total = done, total

    def cancel(self) -> None:
        if self.fetch_timeout is not None and not self.fetch_timeout.expired():
            self.fetch_timeout.reschedule(0)
        self.control.cancel()


class Runs:
    """Starts one worker per assigned task. Workers are not limited here: the runner limits how many compute at once."""

    name = "runs"

    def __init__(
        self,
        member: Member,
        bulk: Bulk,
        runner: TaskRunner,
        pacing: Pacing,
        doubt: Callable[[peer.TestedPart], None] = lambda _: None,
        open_pack: Callable[[RunDuty], RunControl] | None = None,
    ) -> None:
        """`doubt` is told which parts of the host may be why a task is slow.

        `open_pack` controls a channel's task. Without it, such a task is not run.
        """
        self._open_pack, self._doubt = open_pack, doubt
        self._member, self._bulk, self._runner, self._pacing = member, bulk, runner, pacing
        self.says = "nothing assigned"  # this duty's line in GET /v1/status
        self.progress: dict[bytes, Reason] = {}
        """What each current task is waiting for, by offer id. GET /v1/tasks/{id}/why shows it."""
        self._alarm = member.follower.wakeup_on(
            TaskAssigned, CancelAsked, TaskReopened, TaskEnded, concerns=self._is_relevant
        )
        self._workers = TaskWorkers(_log, "task not served", self._alarm.set)
        self._works: dict[bytes, _ActiveTask] = {}
        self._filing: set[bytes] = set()
        """The tasks whose RESULT_HASH is being filed. Their workers must not be cancelled.

        Once the ledger has executed the RESULT_HASH, the task is no longer ours to run, but its worker still waits for
        the receipt.
        """
        self._starts: dict[bytes, tuple[int, int]] = {}
        """For each offer id, when the task was assigned and how many times we have started it since."""
        self._guesses: Guesses | None = None
        """Set while the duty runs."""
        self.on_start_ahead: Callable[[bytes, Offer], None] = lambda _offer_id, _offer: None

    @property
    def running(self) -> int:
        """The number of tasks in progress."""
        return len(self._workers)

    def progress_of(self, offer_id: bytes) -> peer.Progress:
        """Return how far a task is. Raises NotFound unless this server is working on it."""
        work = self._works.get(offer_id)
        if work is None:
            raise NotFound(f"task 0x{offer_id.hex()} does not run here")
        run = work.control.progress
        stage = run.stage if work.stage == "running" and run.stage != "done" else work.stage
        return peer.Progress(stage, run.fuel, run.cpu_ms, work.done, work.total)

    def control_of(self, offer_id: bytes) -> RunControl | None:
        work = self._works.get(offer_id)
        return None if work is None else work.control

    def computing(self) -> list[Work]:
        """Return the tasks that now run with a limit on their processor time."""
        return [work.computing for work in self._works.values() if work.computing is not None]

    async def run(self) -> None:
        """Start a worker for each assigned task, and cancel the workers of tasks that were taken away."""
        member = self._member
        guesses = self._guesses = Guesses(member, self._bulk, self._runner)
        try:
            while True:
                self._alarm.clear()
                owed = {duty.offer_id: duty for duty in runs_owed(member.market, member.index)}
                self._decide_guesses(guesses, owed)
                self._workers.keep_only(owed.keys() | self._filing | guesses.open.keys())
                self._works = {offer_id: work for offer_id, work in self._works.items() if offer_id in self._workers}
                self._starts = {offer_id: starts for offer_id, starts in self._starts.items() if offer_id in owed}
                for offer_id, duty in owed.items():
                    if offer_id not in self._workers and self._claim_start(duty):
                        control = RunControl(duty.budget_ms or None, duty.promised_ms)
                        if duty.offer.is_channel:
                            if self._open_pack is None:
                                _log.error("channel not served: Runs has no open_pack", extra={"task": offer_id})
                                continue
                            control = self._open_pack(duty)
                        self._start(duty, control)
                    if duty.cancelled and offer_id in self._works:
                        self._works[offer_id].cancel()
                self.says = f"{len(self._workers)} tasks in progress" if self._workers else "nothing assigned"
                await self._alarm.wait()
        finally:
            self._works, self._guesses = {}, None
            await self._workers.stop()

    def start_ahead(self, offer_id: bytes, offer: Offer) -> None:
        """Start a task that is being ordered, if that is worthwhile. It must have passed this node's checks."""
        if (
            self._guesses is not None
            and offer_id not in self._workers
            and (guess := self._guesses.make(offer_id, offer))
        ):
            self._start(guess.duty, RunControl(guess.duty.budget_ms, guess.duty.promised_ms), guess)
            asyncio.get_running_loop().call_at(guess.ends_s + _TICK_S, self._alarm.set)
            self.on_start_ahead(offer_id, offer)

    def _start(self, duty: RunDuty, control: RunControl, guess: Guess | None = None) -> None:
        control.speed, control.has_caller_time = duty.speed, duty.has_caller_time
        work = self._works[duty.offer_id] = _ActiveTask(control, self._member.ledger_ms(), guess=guess)
        self._workers.start(duty.offer_id, self._serve_traced(duty, work))

    def _decide_guesses(self, guesses: Guesses, owed: Mapping[bytes, RunDuty]) -> None:
        """Let the runs that the ledger has assigned here go on as any other, and stop those that it has not."""
        member, now_s = self._member, asyncio.get_running_loop().time()
        for offer_id, guess in list(guesses.open.items()):
            task, duty = member.market.task(offer_id), owed.get(offer_id)
            if duty is not None and guess.fits(duty) and offer_id in self._workers:
                self._claim_start(duty)
                guesses.win(duty)
            elif task is not None and task.executor == member.index and task.result is not None:  # filed already
                guesses.win(guess.duty)
            elif guess.awaits_receipt:
                continue
            elif now_s >= guess.ends_s or (task is not None and task.state is not TaskState.OPEN):
                guesses.lose(offer_id)
                self._workers.cancel(offer_id)

    def _is_relevant(self, event: Event) -> bool:
        """Whether the event assigns a task to this server, or concerns one that this server is running."""
        if isinstance(event, (TaskAssigned, CancelAsked)):
            return event.executor == self._member.index or event.offer_id in self._workers
        return isinstance(event, (TaskReopened, TaskEnded)) and event.offer_id in self._workers

    def _claim_start(self, duty: RunDuty) -> bool:
        """Count one more start of this assignment, and return whether it is within the limit."""
        assigned_ms, starts = self._starts.get(duty.offer_id, (duty.assigned_ms, 0))
        if assigned_ms != duty.assigned_ms:  # the task was assigned anew
            starts = 0
        self._starts[duty.offer_id] = (duty.assigned_ms, starts + 1)
        return starts < MAX_STARTS

    async def _serve_traced(self, duty: RunDuty, work: _ActiveTask) -> None:
        began_ms = self._member.clock.now_ms()
        # This text remains if the worker is cancelled, which neither `except` catches.
        failure: str | None = "dropped: the task is no longer ours, or the node stops"
        try:
            self._watch_pace(duty, work)
            failure = await self._serve(duty, work)
        except OSError as error:
            failure = f"this server cannot store the task: {error.strerror or type(error).__name__}"
            self._doubt("disk")
            await self._file(duty, RunOutcome(ResultCode.UNAVAILABLE, detail=failure))
        except EdgoraError as error:
            failure = error.detail
            raise
        except Exception as error:
            failure = type(error).__name__
            raise
        finally:
            if work.next_look is not None:
                work.next_look.cancel()
            self._record_span(duty, Stage.EXECUTE, began_ms, error=failure)
            self.progress.pop(duty.offer_id, None)
            self._filing.discard(duty.offer_id)

    def _watch_pace(self, duty: RunDuty, work: _ActiveTask) -> None:
        """Raise doubts whenever the task is slow. A pack is not, for it waits for calls."""
        if duty.offer.is_channel:
            return
        run = work.control.progress
        if self._member.ledger_ms() - duty.assigned_ms > _PROMPT_MS + _USUAL_STRETCH * run.cpu_ms:
            if work.began_ms - duty.assigned_ms > _PROMPT_MS // 2:
                self._doubt("blocks")
            if work.stage != "running":
                self._doubt("disk")
            if run.stage != "queued":
                self._doubt("processor")
        work.next_look = asyncio.get_running_loop().call_later(_LOOK_S, self._watch_pace, duty, work)

    def _record_span(
        self, duty: RunDuty, stage: Stage, began_ms: int, *, error: str | None = None, **attributes: str | int
    ) -> None:
        self._member.record_span(duty.offer_id, stage, began_ms, self._member.index, error=error, **attributes)

    async def _serve(self, duty: RunDuty, work: _ActiveTask) -> str | None:
        """Fetch, run, replicate and file one task. Return why the run is not paid, or None if it is paid."""
        now_ms = self._member.clock.now_ms
        began_ms = now_ms()
        for may_repair in (not duty.offer.is_channel, False):
            async with AsyncExitStack() as pins:  # keeps the task's files on disk
                fetched = await self._fetch_in_time(duty, work, pins)
                if isinstance(fetched, RunOutcome):
                    self._record_span(duty, Stage.FETCH, began_ms, error=fetched.detail)
                    await self._file(duty, fetched)
                    return fetched.detail
                record, fetched_ms = fetched.record, now_ms()
                self._member.record_stage_ms("transfer", fetched_ms - began_ms)
                self._record_span(duty, Stage.FETCH, began_ms, source=duty.offer.source)
                outcome = await self._run_paced(duty, work, fetched)
            # A run that met a damaged chunk starts again with another server's copy, unless it might end up late.
            has_time = _REPAIR_SHARE * (now_ms() - began_ms) < duty.file_by_ms - self._member.ledger_ms()
            if not (may_repair and has_time and fetched.files.damaged and outcome.sealed_output is None):
                break
            work.stage = "fetching"
        done_ms = now_ms()
        self._member.record_stage_ms("run", done_ms - fetched_ms)
        transfers_ms = max(0, duty.expected_ms - duty.promised_ms) + self._member.market.params.slack_ms
        came_late = duty.offer.source != self._member.index and fetched_ms - began_ms > transfers_ms
        too_late = f"it took {fetched_ms - began_ms} ms to arrive, which left too little time"
        if came_late and outcome.code in {ResultCode.WALL, ResultCode.UNAVAILABLE} and self._may_fetch_again(duty):
            outcome = RunOutcome(ResultCode.NO_KEY, detail=too_late)
        elif came_late and outcome.code is ResultCode.WALL:
            outcome = await self._runner.give_up(record, too_late)
        if outcome.sealed_output is None:  # only a paid run has a result to keep
            if NOT_COMPILED in outcome.detail:  # so that its user does not send it again
                await self._bulk.store_log(duty.offer_id, await self._runner.seal_log(record, RunLog(outcome.detail)))
            await self._file(duty, outcome)
            return _unpaid_reason(outcome)

        def report_copies(have: int, need: int) -> None:
            work.advance(have, need)
            self._set_progress(duty, "RESULT_HELD", have, need)

        work.stage = "storing"
        work.advance(0, self._member.market.execution.f + 1)
        has_news = (
            outcome.code is not ResultCode.OK or outcome.log.stderr or outcome.log.peak_memory or outcome.log.cpu_ms
        )
        if has_news or (duty.offer.runtime and not duty.offer.is_channel):  # its user can then tell that a log is lost
            await self._bulk.store_log(duty.offer_id, await self._runner.seal_log(record, outcome.log))
        output_file = outcome.output_file
        size = len(outcome.sealed_output.ciphertext) + (0 if output_file is None else output_file.manifest.size)
        await self._pacing.transfer(self._member.index, size)
        if (guess := work.open_guess) is not None and size > MAX_SHORT_BYTES:
            await guess.confirmed.wait()
        ahead = duty.offer if work.open_guess is not None and isinstance(duty.offer, LongOffer) else None
        result_record = ResultRecord(duty.offer_id, int(outcome.code), outcome.digest, outcome.sealed_output)
        # A slow source must not make this server miss its filing, which would put it last.
        left_s = self._seconds_until(duty.file_by_ms - FILE_LEAD_MS // 2) if came_late else None
        try:
            async with asyncio.timeout(left_s):
                held = await self._bulk.replicate_result(result_record, report_copies, outcome.output_file, ahead)
        except TimeoutError:
            await self._file(duty, await self._runner.give_up(record, too_late))
            return too_late
        except (NoSpace, TooMany) as error:
            self._doubt("disk")
            await self._file(duty, await self._runner.give_up(record, error.detail))
            return error.detail
        if came_late and outcome.code in PAID_CODES and max(part.seen_ms for part in held) > duty.offer.deadline_ms:
            await self._file(duty, await self._runner.give_up(record, too_late))
            return too_late
        self._member.record_stage_ms("hold", now_ms() - done_ms)
        self._record_span(duty, Stage.HOLD, done_ms, holders=len(held))
        await self._file(duty, outcome, outcome.sealed_output.cipher_digest, held)
        return None

    def _may_fetch_again(self, duty: RunDuty) -> bool:
        """Whether a filing of NO_KEY lets this server keep the task."""
        return not (duty.reopened or duty.input_withheld or duty.offer.source == self._member.index)

    def _asks_again(self, duty: RunDuty, work: _ActiveTask, failures: int) -> bool:
        """Whether a fetch that has failed so often is tried once more. A transfer that is under way is never cut short."""
        now_ms = self._member.ledger_ms()
        if (
            duty.input_withheld and not duty.reopened
        ):  # half of the spare time is for the UE, and half for another server
            latest_start_ms = duty.offer.deadline_ms - duty.expected_ms - self._member.market.params.slack_ms
            return 2 * now_ms < duty.assigned_ms + latest_start_ms
        if self._may_fetch_again(duty) and now_ms - work.began_ms > 1000 * FETCH_ATTEMPTS * FETCH_RETRY_S:
            return False
        return failures < (WITHHELD_FETCH_ATTEMPTS if duty.input_withheld else FETCH_ATTEMPTS)

    def _set_progress(self, duty: RunDuty, code: str, *numbers: int) -> None:
        self.progress[duty.offer_id] = Reason(code, duty.offer_id.hex(), numbers)

    def _seconds_until(self, time_ms: int) -> float:
        return (time_ms - self._member.ledger_ms()) / 1000

    async def _fetch_in_time(self, duty: RunDuty, work: _ActiveTask, pins: AsyncExitStack) -> _Fetched | RunOutcome:
        """Return what the run needs, or else the outcome to file."""
        offer = duty.offer
        if not has_engine(self._member, offer.runtime, duty.engine):
            # Our next advert takes the task from us, and it keeps its retry.
            await asyncio.sleep(self._seconds_until(duty.file_by_ms - FILE_LEAD_MS))
            return RunOutcome(ResultCode.UNAVAILABLE, detail=f"this server does not have the engine {duty.engine}")
        # A source may send at any rate, and a server that has filed nothing in time is the late one.
        latest_ms = min(duty.file_by_ms - FILE_LEAD_MS, offer.deadline_ms)
        missing = ResultCode.NO_KEY if self._may_fetch_again(duty) else ResultCode.UNAVAILABLE
        try:
            async with asyncio.timeout(self._seconds_until(latest_ms)) as work.fetch_timeout:
                if not work.control.cancelled:
                    if offer.source != self._member.index:
                        await self._pacing.transfer(offer.source, offer.input_octets + offer.file_bytes)
                    return await self._fetch_with_retries(duty, work, pins)
        except TimeoutError:
            pass
        except Unavailable as error:
            return RunOutcome(missing, detail=error.detail)
        finally:
            work.fetch_timeout = None
        if work.control.cancelled:
            return RunOutcome(ResultCode.CANCELLED, detail="cancelled before it began")
        return RunOutcome(missing, detail=f"only {work.done} of {work.total} bytes arrived in time")

    async def _fetch_with_retries(
        self, duty: RunDuty, work: _ActiveTask, pins: AsyncExitStack
    ) -> _Fetched | RunOutcome:
        """Raises Unavailable if all attempts fail."""
        offer = duty.offer
        self._set_progress(duty, "INPUT_NOT_FETCHED", 0, offer.input_octets + offer.file_bytes)  # bytes fetched, in all
        work.advance(0, offer.file_bytes or offer.input_octets)
        failures = 0
        while True:
            try:
                return await self._fetch(duty, work, pins)
            except Unavailable:
                failures += 1
                if not self._asks_again(duty, work, failures):
                    raise
            await asyncio.sleep(FETCH_RETRY_S)

    async def _fetched_or_brought[T](
        self, duty: RunDuty, is_here: Callable[[], bool], fetch: Callable[[], Awaitable[T]]
    ) -> T:
        if not duty.input_withheld:
            return await fetch()
        # The UE may bring it meanwhile, which a source that sends it slowly must not hide.
        from_source = asyncio.ensure_future(fetch())
        try:
            while not from_source.done() and not is_here():
                await asyncio.wait([from_source], timeout=FETCH_RETRY_S)
            return from_source.result() if from_source.done() else await fetch()
        finally:
            await cancel_and_wait(from_source)

    async def _fetch(self, duty: RunDuty, work: _ActiveTask, pins: AsyncExitStack) -> _Fetched | RunOutcome:
        offer = duty.offer
        # Auditors may ask for it after a power cut, and the source need not help out.
        fetch_input = partial(self._bulk.sealed_input, duty.offer_id, offer, [offer.source], durable=auditable(offer))
        has_input = partial(self._bulk.has, StorageArea.INPUTS, duty.offer_id)
        record = await self._fetched_or_brought(duty, has_input, fetch_input)

        def report_files(have: int, total: int) -> None:
            work.advance(have, total)
            self._set_progress(duty, "INPUT_NOT_FETCHED", offer.input_octets + have, offer.input_octets + total)

        try:
            files = await pins.enter_async_context(self._bulk.files_of(offer, [offer.source], report_files))
        except NoSpace as error:
            return await self._runner.give_up(record, error.detail)
        # The module comes last: while files are fetched, the runner may forget one that it had compiled.
        owes_module = auditable(offer) and offer.runtime_kind.has_module
        has_copy = partial(self._bulk.has_module, offer)
        lacks_copy = not (has_copy() if owes_module else self._bulk.may_use_module(offer))
        wasm = None
        if lacks_copy or not self._runner.has_module(offer.module_digest, offer.runtime):
            servers = [offer.source, *(s.id for s in self._member.market.servers() if s.id != offer.source)]
            fetch_module = partial(self._bulk.fetch_module, offer, servers)
            wasm = await self._fetched_or_brought(duty, has_copy, fetch_module)
        # Who files a result and cannot hand its auditors the task is fined.
        if auditable(offer) and not has_input():
            return await self._runner.give_up(record, "there is no disk space to keep the input for auditors")
        if owes_module:
            size = self._bulk.size_of(StorageArea.MODULES, offer.module_digest)
            if size is None or not has_copy():
                return await self._runner.give_up(record, "there is no disk space to keep the module for auditors")
            if not has_stated_size(offer, size):
                return await self._runner.give_up(record, f"the module has {size} bytes, not {offer.module_bytes}")
        return _Fetched(record, files, wasm)

    def _plan_stop(self, duty: RunDuty, work: _ActiveTask) -> int:
        """Return when the run must be stopped, and tell its control what such a stop means to the ledger."""
        market, control = self._member.market, work.control
        if duty.offer.is_channel:  # no other server is given a pack, so only its deadline binds
            return duty.offer.deadline_ms - _PACK_LEAD_MS
        task, end_ms = market.task(duty.offer_id), duty.file_by_ms - FILE_LEAD_MS
        if task is None or not task.run.cores:
            return end_ms
        stop_ms = min(end_ms, duty.offer.deadline_ms)
        if stop_ms < duty.offer.deadline_ms:  # before the deadline, only the whole budget makes a run slow
            control.promised_ms = duty.budget_ms
        if stop_ms > task.run.excused_ms:
            transfers_ms = max(0, duty.expected_ms - duty.promised_ms) + market.params.slack_ms
            control.due_wall_ms = stop_ms - work.began_ms - transfers_ms
        return stop_ms

    async def _run_paced(self, duty: RunDuty, work: _ActiveTask, fetched: _Fetched) -> RunOutcome:
        """Run the task. If `Pacing` chooses a speed, the result is held back as if this server were that slow."""
        began_ms = self._member.clock.now_ms()
        pace = self._pacing.choose_pace(duty)
        self.progress.pop(duty.offer_id, None)
        if pace.reason is not None:
            self.progress[duty.offer_id] = pace.reason
        work.stage = "running"
        work.advance(0, 0)
        end_ms = duty.file_by_ms - FILE_LEAD_MS
        timer: asyncio.TimerHandle | None = None

        def stop_in_time(duty: RunDuty) -> int:
            """The sandbox's own limit begins only after compiling and queueing, and gives no result to file."""
            nonlocal timer
            stop_ms = self._plan_stop(duty, work)
            timer = asyncio.get_running_loop().call_later(self._seconds_until(stop_ms), work.control.meet_deadline)
            work.computing = Work(duty, work.control, self._member.ledger_ms(), stop_ms)
            return stop_ms

        if (guess := work.open_guess) is not None:  # the assignment decides when it must stop
            guess.on_assigned, end_ms = stop_in_time, duty.file_by_ms + round(1000 * MAX_GUESS_S)
            guess.run_began_s = asyncio.get_running_loop().time()
        elif duty.budget_ms:
            duty = duty if work.guess is None else work.guess.duty
            end_ms = max(stop_in_time(duty) + FILE_LEAD_MS, duty.file_by_ms)
        wall_ms = end_ms - self._member.ledger_ms()
        try:
            outcome = await self._runner.run(
                fetched.record, fetched.wasm, wall_ms, pace.metered, files=fetched.files, control=work.control
            )
        finally:
            work.computing = None
            if guess is not None:
                guess.on_assigned, guess.run_ended_s = lambda _: None, asyncio.get_running_loop().time()
            if timer is not None:
                timer.cancel()
        self.progress.pop(duty.offer_id, None)
        code, fuel = outcome.code.name, outcome.fuel_used
        error = _unpaid_reason(outcome)
        self._record_span(
            duty, Stage.RUN, began_ms, error=error, code=code, fuel_used=fuel, paced_to=pace.speed or "nothing"
        )
        return outcome

    @contextmanager
    def _kept_open(self, guess: Guess) -> Iterator[None]:
        guess.awaits_receipt = True
        try:
            yield
        finally:
            guess.awaits_receipt = False
            self._alarm.set()

    async def _file(
        self, duty: RunDuty, outcome: RunOutcome, cipher_digest: bytes | None = None, held: tuple[HeldPart, ...] = ()
    ) -> None:
        """File the RESULT_HASH. `held` has the signatures of the servers that keep a copy of the sealed result."""
        member, work = self._member, self._works.get(duty.offer_id)
        if (guess := None if work is None else work.open_guess) is not None and not held:
            await guess.confirmed.wait()  # nobody waits for a failure, and it may not be this server's to report
        elif guess is not None and guess.may_get_other_clock:
            await guess.confirmed.wait()
        began_ms = member.clock.now_ms()
        self._filing.add(duty.offer_id)
        if outcome.proof_key is not None:  # a paid run yields this key; signing with it proves that we ran the task
            proof = proof_of_run(outcome.proof_key, duty.offer_id, member.index, member.genesis.ledger_domain())
            proof = replace(proof, seen_ms=spent_of(duty.offer, outcome.cpu_ms, duty.speed))
            held = (*held, proof)  # the proof travels with the holders' signatures
        filing = ResultHash(duty.offer_id, int(outcome.code), outcome.digest, outcome.fuel_used, cipher_digest, held)
        with nullcontext() if guess is None else self._kept_open(guess):
            receipt = await member.submit_tx(Kind.RESULT_HASH, filing, offer_id=duty.offer_id)
        if guess is not None and held and receipt.code != LedgerCode.OK:  # it has overtaken its assignment
            await guess.confirmed.wait()
            receipt = await member.submit_tx(Kind.RESULT_HASH, filing, offer_id=duty.offer_id)
        rule = code_name(receipt.code)
        self._record_span(duty, Stage.FILE, began_ms, rule=rule)
        detail = outcome.detail if outcome.sealed_output is None else ""
        extra = {
            "task": duty.offer_id,
            "result": outcome.code.name,
            "fuel": outcome.fuel_used,
            "cpu_ms": outcome.cpu_ms,
            "rule": rule,
            "detail": detail,
        }
        _log.info("result filed", extra=extra)


def _unpaid_reason(outcome: RunOutcome) -> str | None:
    return f"{outcome.code.name} {outcome.detail}" if outcome.sealed_output is None else None
