"""The persistent job queue. It runs a limited number of jobs at a time, each in its own process.

    queued -> running -> finished
                      -> failed        the job raised an error
                      -> cancelled     a client cancelled it, which is also possible while it is queued
                      -> interrupted   the service or the job's process ended
    failed, cancelled, interrupted -> queued   by `resume`

A resumed training job continues from its checkpoint and ends with the same weights as an uninterrupted one. Evaluation
and solver jobs have no checkpoint, so they start over with the same seeds.

A request is validated in a child process before it is queued. Every state change is on disk before the client gets a
response. After a crash, jobs that were running become interrupted, and queued jobs still run. The number of jobs, the
size of their files, and the numbers of events and streams are all limited.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import msgspec

from edgora.allocator.allocd.child import ChildDied
from edgora.allocator.allocd.jobs.catalogue import Catalogue, read_catalogue
from edgora.allocator.allocd.jobs.folder import Folder, exclusive, folders
from edgora.allocator.allocd.jobs.keys import JobDeleted, JobKeys, RequestKey
from edgora.allocator.allocd.jobs.process import check_in_child, run_in_child
from edgora.allocator.allocd.jobs.requests import (
    ENDED,
    EvaluateJob,
    Job,
    JobEvent,
    JobList,
    JobRequest,
    JobState,
    SolveJob,
    Step,
    TrainJob,
    label,
)
from edgora.allocator.allocd.jobs.short_runner import ShortRunner
from edgora.allocator.formats.files import write_atomically, write_json
from edgora.foundation.timeouts import shielded
from edgora.wire.errors import Broken, Conflict, EdgoraError, NotFound, Refused, TooMany, Unavailable
from edgora.wire.problems import problem_from_error

_log = logging.getLogger(__name__)

_PROGRESS_STEPS = 1_000
"""If a job's length is known, it emits at most one progress event per 1/_PROGRESS_STEPS of that length."""
_KEEPALIVE_S = 15.0
"""Seconds without an event after which a stream gets a keepalive."""
_MAX_CHECKS = 8
"""Maximum number of requests that are being validated or waiting for it. Validation runs one request at a time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    running: int = 1
    """Maximum number of jobs that run at once."""
    waiting: int = 32
    """Maximum number of queued jobs."""
    kept: int = 256
    """Maximum number of stored jobs, in any state."""
    kept_octets: int = 4 * 2**30
    """New jobs are refused once the output files of all jobs add up to this many bytes."""
    memory_mb: int = 2_048
    """Memory limit of each job's process, in MiB."""
    streams: int = 64
    """Maximum number of open event streams."""
    request_cpu_s: float = 60.0
    """Seconds of a processor after which a request that is answered at once is ended."""


@dataclass(slots=True, eq=False)
class _JobEntry:
    """The in-memory state of a job."""

    folder: Folder
    job: Job
    task: asyncio.Task[None] | None = None
    """The task that supervises the job's process; None unless the job is running."""
    stop: asyncio.Event = field(default_factory=asyncio.Event)
    stop_state: JobState = "interrupted"
    """The state that the job enters if `stop` ends it."""
    changed: asyncio.Condition = field(default_factory=asyncio.Condition)
    """Wakes the job's event streams after each event, and when the queue closes."""
    last_milestone: int = -1
    """How far the job had come at its last progress event. The next event waits for a higher milestone."""
    saving: asyncio.Event | None = None
    """Present while its next state goes to the disk. Meanwhile `job` has the old state, on which nobody may act."""

    def update(self, **fields: Any) -> None:
        self.job = msgspec.structs.replace(self.job, **fields)


class Jobs:
    """The queue of all jobs stored under one root folder. Call `open` first and `close` last.

    The parameter `name` of its methods is a job's id.
    """

    def __init__(self, root: Path, limits: Limits | None = None, *, now_ms: Callable[[], int] | None = None) -> None:
        self.root = root.resolve()
        self.limits = limits or Limits()
        self._now_ms = now_ms or (lambda: time.time_ns() // 1_000_000)
        self._entries: dict[str, _JobEntry] = {}
        self._keys = JobKeys(self.root, self._now_ms)
        self._check_lock = asyncio.Lock()
        self._pending_checks = 0
        self._root_lock = ExitStack()
        self._closing = False
        self._open_streams = 0
        self.short = ShortRunner(self.limits.memory_mb, self.limits.request_cpu_s)
        """Runs what is too short to be a job."""
        self._catalogue: Catalogue | None = None
        self._reading_catalogue = asyncio.Lock()

    async def open(self) -> None:
        """Lock the root folder and load its jobs. Raises Refused if the folder cannot be used.

        Jobs that were running are marked as interrupted. Queued jobs are started.
        """
        try:
            self.root.mkdir(parents=True, exist_ok=True)
            self._root_lock.enter_context(exclusive(self.root / "lock", wait=False))
        except OSError as error:
            raise Refused(f"--jobs {self.root} cannot be used: {error}", field="--jobs") from None
        for folder in folders(self.root):
            try:
                job = folder.load()
            except Broken as error:
                _log.warning("passed over: %s", error.detail)
                continue
            entry = self._entries[folder.id] = _JobEntry(folder, job)
            if job.state == "running":
                await self._set_state(entry, "interrupted", "the allocator ended while it ran: it can be resumed")
            elif folder.newest_state() != job.state:  # a crash came between saving the record and logging its event
                await self._emit(entry, state=job.state, why=job.why, error=job.error)
        self._keys.load()
        self._start_queued()

    async def close(self) -> None:
        """Stop the running jobs, letting them save a checkpoint, and mark them interrupted. Queued jobs stay queued."""
        self._closing = True
        tasks = [entry.task for entry in self._entries.values() if entry.task is not None]
        for entry in self._entries.values():
            entry.stop.set()
            async with entry.changed:
                entry.changed.notify_all()
        await asyncio.gather(*tasks, self.short.close(), return_exceptions=True)
        self._root_lock.close()

    # ---- client requests ----

    async def catalogue(self) -> Catalogue:
        """Return what can be solved and trained. The first call takes seconds."""
        async with self._reading_catalogue:
            if self._catalogue is None:  # in a process of its own, so that it waits for no solver
                runner = ShortRunner(self.limits.memory_mb, self.limits.request_cpu_s)
                try:
                    found = await runner.call(read_catalogue)
                finally:
                    await runner.close()
                self._catalogue = found
            return self._catalogue

    async def submit(self, request: JobRequest) -> Job:
        """Validate a request and queue it. Raises Refused naming the field, TooMany, Conflict, Unavailable."""
        return (await self.submit_once(request, None))[0]

    async def submit_once(self, request: JobRequest | bytes, key: RequestKey | None) -> tuple[Job, bool]:
        """Like `submit`, but a body may be unparsed. Return also whether an earlier request with this key made the job."""
        if (earlier := self._job_of(key)) is not None:
            return earlier, True
        if key is None or not self._pending_checks:  # otherwise its own job may be taking the last place
            self._check_limits()
        if self._pending_checks >= _MAX_CHECKS:
            raise TooMany(f"{self._pending_checks} requests are being checked", retry_after_s=5, field="job")
        self._pending_checks += 1
        try:
            async with self._check_lock:
                if (earlier := self._job_of(key)) is not None:
                    return earlier, True
                checked = await check_in_child(request, self.root, self.limits.memory_mb)
                return await self._store(checked, key), False
        finally:
            self._pending_checks -= 1

    def _job_of(self, key: RequestKey | None) -> Job | None:
        if key is None or (name := self._keys.job_of(key)) is None:
            return None
        if name not in self._entries:
            raise JobDeleted(key.key, name)
        return self.job(name)

    async def _store(self, request: JobRequest, key: RequestKey | None) -> Job:
        self._check_limits()  # again, because other jobs may have been submitted during the check
        folder = await asyncio.to_thread(Folder.make, self.root)
        try:
            if isinstance(request, SolveJob) and request.instance is not None:
                await asyncio.to_thread(write_atomically, folder.files / "instance.json", write_json(request.instance))
                request = msgspec.structs.replace(request, instance={"file": "instance.json"})
            if key is not None:
                await asyncio.to_thread(self._keys.save, key, folder.id)
            now = self._now_ms()
            job = Job(id=folder.id, request=request, state="queued", why="", submitted_ms=now, queued_ms=now)
            entry = self._entries[folder.id] = _JobEntry(folder, job)
            job = await self._enqueue(entry)
        except OSError as error:
            self._entries.pop(folder.id, None)
            folder.remove()
            raise Unavailable(f"the job cannot be stored: {error}") from None
        if key is not None:
            self._keys.add(key, job.id)
        return job

    def job(self, name: str) -> Job:
        """Return the current state of a job. Raises NotFound."""
        return self._describe(self._find(name))

    def listing(self, state: JobState | None = None) -> JobList:
        """All jobs, or those in a state; newest first."""
        jobs = [self._describe(entry) for entry in self._entries.values() if state in {None, entry.job.state}]
        jobs.sort(key=lambda job: (job.submitted_ms, job.id), reverse=True)
        return JobList(tuple(jobs), self._running_count, len(self._queue), self.limits.running, self.limits.kept)

    async def cancel(self, name: str) -> Job:
        """Cancel a job, and wait until it has saved any checkpoint and stopped. Raises NotFound, Conflict."""
        entry = await self._find_saved(name)
        if entry in self._queue:
            await self._set_state(entry, "cancelled", "cancelled before it was started: it can be resumed")
        elif entry.task is not None:
            entry.stop_state = "cancelled"
            entry.stop.set()
            await shielded(entry.task)
        else:
            raise Conflict(f"job {name} is {entry.job.state}: nothing to cancel", field="path.id")
        return self.job(name)

    async def resume(self, name: str) -> Job:
        """Queue a failed, cancelled or interrupted job again. Raises NotFound, Conflict, TooMany."""
        entry = await self._find_saved(name)
        if entry.job.state not in ENDED or entry.job.state == "finished":
            fix = "watch it" if entry.job.state != "finished" else "its files hold the result; submit a new job"
            raise Conflict(f"job {name} is {entry.job.state}: nothing to resume", field="path.id", fix=fix)
        self._check_queue_limit()
        entry.update(queued_ms=self._now_ms(), ended_ms=None, error=None, result=None, progress=None)
        return await self._enqueue(entry)

    def remove(self, name: str) -> None:
        """Delete a job that has ended, and its files. Raises NotFound, Conflict."""
        entry = self._find(name)
        if entry.job.state not in ENDED or entry.saving is not None:
            raise Conflict(f"job {name} is {entry.job.state}: cancel it first", field="path.id")
        self._keys.keep_after_deletion(name)
        del self._entries[name]
        entry.folder.remove()

    def file(self, name: str, file: str) -> Path:
        """Return the path of one of a job's output files. Raises NotFound."""
        return self._find(name).folder.file(file)

    def is_drained(self, name: str, after: int) -> bool:
        """Whether the job has ended and has no events after the id `after`. Raises NotFound."""
        entry = self._find(name)
        return entry.job.state in ENDED and entry.job.event <= after

    def admit_stream(self, name: str) -> None:
        """Check that another event stream may be opened. Raises NotFound, TooMany."""
        self._find(name)
        if self._open_streams >= self.limits.streams:
            raise TooMany(f"{self._open_streams} streams are open already", retry_after_s=10, field="events")

    async def events(self, name: str, after: int) -> AsyncIterator[JobEvent | None]:
        """Yield the job's events after the id `after`, until the job ends or is deleted.

        None is the signal to send a keepalive while nothing happens. Raises NotFound.
        """
        entry = self._find(name)
        self._open_streams += 1
        try:
            offset = last_id = 0  # `offset` is where the next read of the event log starts
            while name in self._entries:
                events, offset = entry.folder.events(offset)
                for event in events:
                    last_id = event.id
                    if last_id > after:
                        yield event
                async with entry.changed:
                    if entry.job.event > last_id:  # more events were written since the read
                        continue
                    if entry.job.state in ENDED or self._closing:
                        return
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(_KEEPALIVE_S):
                            await entry.changed.wait()
                        continue  # woken by a change; a timeout skips this line
                yield None
        finally:
            self._open_streams -= 1

    # ---- how a job runs ----

    @property
    def _running_count(self) -> int:
        return sum(entry.task is not None for entry in self._entries.values())

    @property
    def _queue(self) -> list[_JobEntry]:
        """The queued jobs, in the order in which they will start."""
        waiting = (entry for entry in self._entries.values() if entry.job.state == "queued" and entry.task is None)
        return sorted((entry for entry in waiting if entry.saving is None), key=lambda entry: entry.job.queued_ms)

    def _start_queued(self) -> None:
        while self._queue and self._running_count < self.limits.running and not self._closing:
            entry = self._queue[0]
            entry.stop = asyncio.Event()
            entry.stop_state = "interrupted"
            entry.last_milestone = -1
            entry.task = asyncio.create_task(self._run(entry), name=f"job {entry.folder.id}")

    async def _run(self, entry: _JobEntry) -> None:
        try:
            entry.update(attempts=entry.job.attempts + 1, started_ms=self._now_ms())
            await self._set_state(entry, "running", label(entry.job.request))
            await self._set_state(entry, *await self._run_process(entry))
        except Exception as error:  # one lost job must not end the queue
            _log.exception("job %s was lost", entry.folder.id)
            with contextlib.suppress(OSError):
                await self._set_state(entry, "interrupted", f"internal error: {error}"[:300])
        finally:
            entry.task = None
            self._start_queued()

    async def _run_process(self, entry: _JobEntry) -> tuple[JobState, str]:
        """Run a job, and return its final state and the reason for that state."""
        try:
            ended = await run_in_child(
                entry.folder, self.limits.memory_mb, entry.stop, lambda step: self._record_progress(entry, step)
            )
        except ChildDied as error:
            last_line = entry.folder.last_log_line()
            why = f"its process ended with {error.detail}" + (f": {last_line}" if last_line else "")
            return (entry.stop_state if entry.stop.is_set() else "interrupted"), f"{why}; it can be resumed"
        except EdgoraError as error:
            entry.update(error=problem_from_error(error))
            return "failed", error.detail
        entry.update(result=ended.result)
        if ended.finished:
            return "finished", _summary(entry.job)
        cause = "cancelled" if entry.stop_state == "cancelled" else "the allocator was stopped"
        return entry.stop_state, f"{cause}{_progress_text(entry.job)}: it can be resumed"

    # ---- records and events ----

    def _find(self, name: str) -> _JobEntry:
        if name not in self._entries:
            raise NotFound(f"no job {name}", field="path.id", fix="see GET /jobs")
        return self._entries[name]

    async def _find_saved(self, name: str) -> _JobEntry:
        while (entry := self._find(name)).saving is not None:
            await entry.saving.wait()
        return entry

    def _describe(self, entry: _JobEntry) -> Job:
        why = entry.job.why
        queue = self._queue
        if entry in queue:
            why = f"waits for {self._running_count} running and {queue.index(entry)} queued before it; "
            why += f"{self.limits.running} run at a time"
        return msgspec.structs.replace(entry.job, why=why, files=entry.folder.listing())

    def _check_limits(self) -> None:
        """Check that another job may be submitted. Raises TooMany, Conflict, Unavailable."""
        if self._closing:
            raise Unavailable("the allocator is stopping")
        self._check_queue_limit()
        fix = "DELETE /jobs/{id} of some that have ended"
        if len(self._entries) >= self.limits.kept:
            raise Conflict(f"{len(self._entries)} jobs are kept already", field="job", fix=fix)
        octets = sum(file.octets for entry in self._entries.values() for file in entry.folder.listing())
        if octets >= self.limits.kept_octets:
            raise Conflict(f"the jobs' files have {octets} bytes already", field="job", fix=fix)

    def _check_queue_limit(self) -> None:
        if len(self._queue) >= self.limits.waiting:
            raise TooMany(f"{len(self._queue)} jobs are already queued", retry_after_s=30, field="job")

    async def _enqueue(self, entry: _JobEntry) -> Job:
        await self._set_state(entry, "queued", "waits to be started")
        self._start_queued()
        return self._describe(entry)

    async def _set_state(self, entry: _JobEntry, state: JobState, why: str) -> None:
        """Change a job's state: save the record first, then emit the event."""
        ended_ms = self._now_ms() if state in ENDED else None
        changed = msgspec.structs.replace(entry.job, state=state, why=why, ended_ms=ended_ms)
        saved = entry.saving = asyncio.Event()
        try:
            await asyncio.to_thread(entry.folder.save, changed)  # live rounds share this loop, and wait for no disk
        finally:
            entry.job, entry.saving = changed, None
            saved.set()
        await self._emit(entry, state=state, why=why, error=entry.job.error)

    async def _record_progress(self, entry: _JobEntry, step: Step) -> None:
        entry.update(progress=step)
        # A solver run has no known length, so it emits an event each time its number of improvements doubles.
        milestone = step.done * _PROGRESS_STEPS // step.total if step.total else step.done.bit_length()
        if milestone > entry.last_milestone:
            entry.last_milestone = milestone
            await self._emit(entry, progress=step)

    async def _emit(self, entry: _JobEntry, **fields: Any) -> None:
        """Append an event with these fields to the job's event log, and wake the streams."""
        event = JobEvent(entry.job.event + 1, self._now_ms(), "progress" if "progress" in fields else "state", **fields)
        entry.folder.append(event)
        async with entry.changed:
            entry.update(event=event.id)
            entry.changed.notify_all()


def _summary(job: Job) -> str:
    """Summarize the result of a finished job in a few words."""
    result = job.result or {}
    match job.request:
        case TrainJob():
            return f"trained in {result.get('slots')} slots, {result.get('cpu_s')} s CPU"
        case EvaluateJob():
            score = (result.get("score") or {}).get("mean")
            return "evaluated" if score is None else f"score {score:.4f}"
        case SolveJob():
            return f"objective {result.get('objective')}"


def _progress_text(job: Job) -> str:
    step = job.progress
    return "" if step is None or not step.total else f" at {step.done} of {step.total} slots"
