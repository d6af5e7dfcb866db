"""Long runs as jobs: queued, a few at a time, each in a process of its own, kept on disk.

    queued -> running -> finished
                      -> failed        the run said why
                      -> cancelled     somebody asked for it, also while it was queued
                      -> interrupted   the service or the process ended
    failed, cancelled, interrupted -> queued   by `resume`

A training that is resumed goes on from its checkpoint and ends with the same weights as one that was never stopped.
Evaluations and searches have no checkpoint: they start over, on the same draws.

A job is queued only after another process has checked its request. Every change is on disk before it is answered. So
after a crash, what was running is interrupted and what was queued runs. The numbers of jobs, of files' octets, of
events and of streams are bounded.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal

import msgspec

from edgora.allocator.allocd.child import Lost
from edgora.allocator.allocd.jobs.folder import Folder, exclusive, folders
from edgora.allocator.allocd.jobs.process import check, run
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
from edgora.allocator.files import write_whole
from edgora.wire.errors import Broken, Conflict, EdgoraError, NotFound, Refused, TooMany, Unavailable
from edgora.wire.problems import problem_of

__all__ = ["Jobs", "Limits"]

_log = logging.getLogger(__name__)

_FINENESS = 1_000
"""Most events of progress in one attempt, if the length of the run is known."""
_KEEPALIVE_S = 15.0
_MOST_CHECKS = 8
"""Requests that may wait for their check, one being checked at a time."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    running: int = 1
    waiting: int = 32
    kept: int = 256
    """Jobs altogether."""
    kept_octets: int = 4 * 2**30
    """A new job is refused if all folders together hold more."""
    memory_mb: int = 2_048
    """Of a job's process."""
    streams: int = 64


@dataclass(slots=True, eq=False)
class _Held:
    """A job in memory."""

    folder: Folder
    job: Job
    task: asyncio.Task[None] | None = None
    """Runs its process."""
    stop: asyncio.Event = field(default_factory=asyncio.Event)
    end: JobState = "interrupted"
    """What it becomes when it is stopped."""
    changed: asyncio.Condition = field(default_factory=asyncio.Condition)
    noted: int = -1
    """The last progress that became an event, in parts of `_FINENESS`."""

    def update(self, **fields: Any) -> None:
        self.job = msgspec.structs.replace(self.job, **fields)


class Jobs:
    """All jobs of one folder. `open` before anything else, `close` at the end."""

    def __init__(self, root: Path, limits: Limits | None = None, *, now_ms: Callable[[], int] | None = None) -> None:
        self._root, self.limits = root.resolve(), limits or Limits()
        self._now_ms = now_ms or (lambda: time.time_ns() // 1_000_000)
        self._held: dict[str, _Held] = {}
        self._checking, self._checks = asyncio.Lock(), 0
        self._lock = ExitStack()
        self._closing = False
        self._streams = 0

    async def open(self) -> None:
        """Open the folder.

        Jobs that were running are interrupted, queued ones go on. Raises Refused if it cannot be used.
        """
        try:
            self._root.mkdir(parents=True, exist_ok=True)
            self._lock.enter_context(exclusive(self._root / "lock", wait=False))
        except OSError as error:
            raise Refused(f"--jobs {self._root} cannot be used: {error}", field="--jobs") from None
        for folder in folders(self._root):
            try:
                job = folder.load()
            except Broken as error:
                _log.warning("passed over: %s", error.detail)
                continue
            held = self._held[folder.id] = _Held(folder, job)
            if job.state == "running":
                await self._become(held, "interrupted", "the allocator ended while it ran: it can be resumed")
            elif folder.newest_state() != job.state:
                await self._tell(held, state=job.state, why=job.why, error=job.error)
        self._start()

    async def close(self) -> None:
        """Stop running jobs after a checkpoint; they are interrupted. Queued jobs stay queued."""
        self._closing = True
        tasks = [held.task for held in self._held.values() if held.task is not None]
        for held in self._held.values():
            held.stop.set()
            async with held.changed:
                held.changed.notify_all()
        await asyncio.gather(*tasks, return_exceptions=True)
        self._lock.close()

    # ---- what is asked ----

    async def submit(self, request: JobRequest) -> Job:
        """Check a request and queue it. Raises Refused by field, TooMany, Unavailable."""
        self._admit()
        if self._checks >= _MOST_CHECKS:
            raise TooMany(f"{self._checks} requests are being checked", retry_after_s=5, field="job")
        self._checks += 1
        try:
            async with self._checking:
                await check(request, self._root, self.limits.memory_mb)
        finally:
            self._checks -= 1
        self._admit()
        folder = Folder.make(self._root)
        try:
            if isinstance(request, SolveJob) and request.instance is not None:
                write_whole(folder.files / "instance.json", msgspec.json.encode(request.instance) + b"\n")
                request = msgspec.structs.replace(request, instance={"file": "instance.json"})
            now = self._now_ms()
            job = Job(id=folder.id, request=request, state="queued", why="", submitted_ms=now, queued_ms=now)
            held = self._held[folder.id] = _Held(folder, job)
            return await self._enqueue(held)
        except OSError as error:
            self._held.pop(folder.id, None)
            folder.remove()
            raise Unavailable(f"the job cannot be kept: {error}") from None

    def job(self, name: str) -> Job:
        """A job as it stands. Raises NotFound."""
        return self._now(self._find(name))

    def listing(self, state: JobState | None = None) -> JobList:
        """All jobs, or those in a state; newest first."""
        jobs = [self._now(held) for held in self._held.values() if state in {None, held.job.state}]
        jobs.sort(key=lambda job: (job.submitted_ms, job.id), reverse=True)
        return JobList(tuple(jobs), self._running, len(self._queue), self.limits.running, self.limits.kept)

    async def cancel(self, name: str) -> Job:
        """End a job after a checkpoint, and wait for its end. Raises NotFound, Conflict."""
        held = self._find(name)
        if held in self._queue:
            await self._become(held, "cancelled", "cancelled before it was started: it can be resumed")
        elif held.task is not None:
            held.end = "cancelled"
            held.stop.set()
            await asyncio.shield(held.task)
        else:
            raise Conflict(f"job {name} is {held.job.state}: nothing to cancel", field="path.id")
        return self.job(name)

    async def resume(self, name: str) -> Job:
        """Queue a job again that ended without finishing. Raises NotFound, Conflict, TooMany."""
        held = self._find(name)
        if held.job.state not in ENDED or held.job.state == "finished":
            fix = "watch it" if held.job.state != "finished" else "its files hold the result; submit a new job"
            raise Conflict(f"job {name} is {held.job.state}: nothing to resume", field="path.id", fix=fix)
        self._admit_to_queue()
        held.update(queued_ms=self._now_ms(), ended_ms=None, error=None, result=None, progress=None)
        return await self._enqueue(held)

    def remove(self, name: str) -> None:
        """Forget a job that has ended, and its files. Raises NotFound, Conflict."""
        held = self._find(name)
        if held.job.state not in ENDED:
            raise Conflict(f"job {name} is {held.job.state}: cancel it first", field="path.id")
        del self._held[name]
        held.folder.remove()

    def file(self, name: str, file: str) -> Path:
        """Where a file of a job lies. Raises NotFound."""
        return self._find(name).folder.file(file)

    def over(self, name: str, after: int) -> bool:
        """Whether a stream that resumes after this event has nothing left to tell. Raises NotFound."""
        held = self._find(name)
        return held.job.state in ENDED and held.job.event <= after

    def admit_stream(self, name: str) -> None:
        """Check that there is room for one more reader of events. Raises NotFound, TooMany."""
        self._find(name)
        if self._streams >= self.limits.streams:
            raise TooMany(f"{self._streams} streams are open already", retry_after_s=10, field="events")

    async def events(self, name: str, after: int) -> AsyncIterator[JobEvent | None]:
        """Events of a job after this one, until it has ended or is removed.

        While nothing happens, None comes now and then. Raises NotFound.
        """
        held = self._find(name)
        self._streams += 1
        try:
            offset = read = 0
            while name in self._held:
                told, offset = held.folder.events(offset)
                for event in told:
                    read = event.id
                    if read > after:
                        yield event
                async with held.changed:
                    if held.job.event > read:
                        continue
                    if held.job.state in ENDED or self._closing:
                        return
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout(_KEEPALIVE_S):
                            await held.changed.wait()
                        continue
                yield None
        finally:
            self._streams -= 1

    # ---- how a job runs ----

    @property
    def _running(self) -> int:
        return sum(held.task is not None for held in self._held.values())

    @property
    def _queue(self) -> list[_Held]:
        """Who waits, the next one first."""
        waiting = (held for held in self._held.values() if held.job.state == "queued" and held.task is None)
        return sorted(waiting, key=lambda held: held.job.queued_ms)

    def _start(self) -> None:
        while self._queue and self._running < self.limits.running and not self._closing:
            held = self._queue[0]
            held.stop, held.end, held.noted = asyncio.Event(), "interrupted", -1
            held.task = asyncio.create_task(self._run(held), name=f"job {held.folder.id}")

    async def _run(self, held: _Held) -> None:
        try:
            held.update(attempts=held.job.attempts + 1, started_ms=self._now_ms())
            await self._become(held, "running", label(held.job.request))
            await self._become(held, *await self._outcome(held))
        except Exception as error:
            _log.exception("job %s was lost", held.folder.id)
            with contextlib.suppress(OSError):
                await self._become(held, "interrupted", f"the allocator lost it: {error}"[:300])
        finally:
            held.task = None
            self._start()

    async def _outcome(self, held: _Held) -> tuple[JobState, str]:
        """Run a job: its last state, and why."""
        try:
            ended = await run(held.folder, self.limits.memory_mb, held.stop, lambda step: self._progress(held, step))
        except Lost as error:
            complaint = held.folder.complaint()
            why = f"its process ended with {error.detail}" + (f": {complaint}" if complaint else "")
            return held.end if held.stop.is_set() else "interrupted", f"{why}; it can be resumed"
        except EdgoraError as error:
            held.update(error=problem_of(error))
            return "failed", error.detail
        held.update(result=ended.result)
        if ended.finished:
            return "finished", _summary(held.job)
        how = "cancelled" if held.end == "cancelled" else "the allocator was stopped"
        return held.end, f"{how}{_place(held.job)}: it can be resumed"

    # ---- records and events ----

    def _find(self, name: str) -> _Held:
        held = self._held.get(name)
        if held is None:
            raise NotFound(f"no job {name}", field="path.id", fix="see GET /jobs")
        return held

    def _now(self, held: _Held) -> Job:
        why, queue = held.job.why, self._queue
        if held in queue:
            why = f"waits for {self._running} running and {queue.index(held)} queued before it; "
            why += f"{self.limits.running} run at a time"
        return msgspec.structs.replace(held.job, why=why, files=held.folder.listing())

    def _admit(self) -> None:
        """Check that there is room for one more job. Raises TooMany, Conflict."""
        if self._closing:
            raise Unavailable("the allocator is stopping")
        self._admit_to_queue()
        remove = "DELETE /jobs/{id} of some that have ended"
        if len(self._held) >= self.limits.kept:
            raise Conflict(f"{len(self._held)} jobs are kept already", field="job", fix=remove)
        octets = sum(file.octets for held in self._held.values() for file in held.folder.listing())
        if octets >= self.limits.kept_octets:
            raise Conflict(f"the jobs' files have {octets} octets already", field="job", fix=remove)

    def _admit_to_queue(self) -> None:
        if len(self._queue) >= self.limits.waiting:
            raise TooMany(f"{len(self._queue)} jobs wait already", retry_after_s=30, field="job")

    async def _enqueue(self, held: _Held) -> Job:
        await self._become(held, "queued", "waits to be started")
        self._start()
        return self._now(held)

    async def _become(self, held: _Held, state: JobState, why: str) -> None:
        """Change the state: on disk first, then told."""
        ended = self._now_ms() if state in ENDED else None
        held.update(state=state, why=why, ended_ms=ended)
        held.folder.save(held.job)
        await self._tell(held, state=state, why=why, error=held.job.error)

    async def _progress(self, held: _Held, step: Step) -> None:
        held.update(progress=step)
        # A search has no known length. Its events get rarer: each one stands for twice as many improvements.
        place = step.done * _FINENESS // step.total if step.total else step.done.bit_length()
        if place > held.noted:
            held.noted = place
            await self._tell(held, progress=step)

    async def _tell(self, held: _Held, **what: Any) -> None:
        """An event, whose fields beside number and time are `what`."""
        kind: Literal["state", "progress"] = "progress" if "progress" in what else "state"
        event = JobEvent(held.job.event + 1, self._now_ms(), kind, **what)
        held.folder.append(event)
        async with held.changed:
            held.update(event=event.id)
            held.changed.notify_all()


def _summary(job: Job) -> str:
    """What a finished job came to."""
    result = job.result or {}
    match job.request:
        case TrainJob():
            return f"trained in {result.get('slots')} slots, {result.get('cpu_s')} s CPU"
        case EvaluateJob():
            score = (result.get("score") or {}).get("mean")
            return "evaluated" if score is None else f"score {score:.4f}"
        case SolveJob():
            return f"objective {result.get('objective')}"


def _place(job: Job) -> str:
    step = job.progress
    return "" if step is None or not step.total else f" at {step.done} of {step.total} slots"
