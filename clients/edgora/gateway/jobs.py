"""Every request that computes is a job, whether its caller waits for it or not. Jobs live as long as the process."""

import asyncio
import logging
import re
import secrets
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Literal, NamedTuple

from edgora.client import AsyncClient, Bill, Budget, BudgetSpent, Tell, Wallet
from edgora.client.tools import format_money
from edgora.gateway.channels import Channels, ChannelUse
from edgora.gateway.problems import OverLimit, problem_of
from edgora.gateway.settings import GatewaySettings
from edgora.gateway.spool import Folder, Spool
from edgora.wire.errors import EdgoraError, NotFound, TooMany, Unavailable
from edgora.wire.rest import Problem

__all__ = ["Event", "GatewayJob", "JobPlan", "JobState", "Jobs", "Output"]

_log = logging.getLogger("edgora.gateway")

JobState = Literal["queued", "running", "succeeded", "failed", "cancelled"]

_MEMORY = 2**30
"""What running jobs may need together, by their estimates. A job that needs more runs alone."""
_LEAST_MEMORY = _MEMORY // 32
"""The ledger's rounds take no more of one user's tasks at once."""
_MOST_UNFINISHED = 256
_KEPT_JOBS, _KEPT_BYTES = 1_000, 2**29
_KEPT_EVENTS = 200
_KEPT_TASKS = 512
"""Of ended jobs. The SDK learns from them what a program needs, and reads them all for each request."""
_POLL_S = 2
_PLATFORM_START_S = 180
_FIRST_DEPOSIT = 10**16
"""Enough for thousands of photos. The SDK asks the faucet for more when it needs it."""


class Event(NamedTuple):
    id: int
    stage: str
    sentence: str


@dataclass(slots=True)
class Output:
    """What a job has left on the disk. A program that failed has one too."""

    folder: Folder
    content: Path | None = None
    media_type: str = "application/octet-stream"
    headers: dict[str, str] = field(default_factory=dict)
    proof: Path | None = None
    files: dict[str, Path] = field(default_factory=dict)
    exit_status: int | None = None
    stderr: str = ""
    in_channel: ChannelUse = field(default_factory=ChannelUse)


class JobPlan(NamedTuple):
    run: Callable[["Jobs", Output], Awaitable[None]]
    memory: int
    """An estimate of the bytes that it needs."""


class GatewayJob:
    task: "asyncio.Task[None]"

    def __init__(self, name: str, output: Output, *, is_awaited: bool) -> None:
        self.id, self.name, self.output = secrets.token_hex(12), name, output
        self.is_awaited = is_awaited
        """While its caller waits, a job is not forgotten."""
        self.state: JobState = "queued"
        self.problem: Problem | None = None
        self.bill = Bill()
        self.events = deque([Event(1, "queued", "")], _KEPT_EVENTS)
        self._changed = asyncio.Event()
        self._began_s = time.monotonic()
        self._ended_s: float | None = None

    @property
    def costs(self) -> dict[bytes, int]:
        """By task."""
        return {**self.bill.costs, **self.output.in_channel.costs}

    @property
    def has_ended(self) -> bool:
        return self._ended_s is not None

    @property
    def seconds(self) -> float:
        return round((self._ended_s or time.monotonic()) - self._began_s, 3)

    def tell(self, stage: str, sentence: str) -> None:
        if (stage, sentence) != self.events[-1][1:] and not self.has_ended:
            self.events.append(Event(self.events[-1].id + 1, stage, sentence))
            self._changed.set()
            self._changed = asyncio.Event()

    def end(self, state: JobState) -> None:
        self.state = state
        self.tell(state, "" if self.problem is None else self.problem.detail)
        self._ended_s = time.monotonic()

    async def events_after(self, last: int, wait_s: float) -> Sequence[Event]:
        if self.events[-1].id <= last and not self.has_ended:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._changed.wait(), wait_s)
        return [event for event in self.events if event.id > last]

    async def cancel(self) -> None:
        """Stop it, and wait until its tasks are cancelled on the ledger."""
        if not self.task.cancelling():  # a second cancellation would interrupt that
            self.task.cancel()
        await asyncio.wait([self.task])


_job = ContextVar[GatewayJob]("job")


class _Memory:
    """Admits jobs in the order of their arrival, while their estimates fit."""

    def __init__(self) -> None:
        self._free, self._turn, self._freed = _MEMORY, asyncio.Lock(), asyncio.Event()

    @asynccontextmanager
    async def taken(self, estimate: int) -> AsyncIterator[None]:
        size = min(max(estimate, _LEAST_MEMORY), _MEMORY)
        async with self._turn:
            while self._free < size:
                self._freed.clear()
                await self._freed.wait()
            self._free -= size
        try:
            yield
        finally:
            self._free += size
            self._freed.set()


class Jobs:
    """Runs jobs with the owner's client."""

    def __init__(
        self,
        settings: GatewaySettings,
        spool: Spool,
        nodes: Sequence[str],
        wallet: Wallet,
        genesis_id: str | None,
        *,
        inside: bool,
    ) -> None:
        self.spool, self.budget = spool, Budget(settings.limit)
        self.client = AsyncClient(
            nodes, wallet, genesis_id=genesis_id, budget=self.budget, on_progress=self._tell, inside=inside
        )
        self.channels = Channels(self.client, by_default=settings.channels)
        self.all: dict[str, GatewayJob] = {}
        self._memory = _Memory()
        self._is_closed = self._is_connected = False
        self._connecting, self._needs_play_money = asyncio.Lock(), settings.is_play
        self._own_paths = re.compile(re.escape(str(spool.root)) + r"/\w+/")

    def get(self, job_id: str) -> GatewayJob:
        if job_id not in self.all:
            fix = "a gateway keeps its newest jobs, and none over a restart"
            raise NotFound(f"there is no job {job_id[:80]!r}", field="id", fix=fix)
        return self.all[job_id]

    def check_room(self) -> None:
        if self._is_closed:
            raise Unavailable("the gateway is ending")
        if sum(not job.has_ended for job in self.all.values()) >= _MOST_UNFINISHED:
            raise TooMany(f"{_MOST_UNFINISHED} jobs are unfinished", retry_after_s=5, fix="send it again later")

    def start(self, name: str, work: JobPlan, body: Folder, *, is_awaited: bool) -> GatewayJob:
        """`body` is removed when the job ends."""
        self.check_room()
        job = GatewayJob(name, Output(self.spool.folder()), is_awaited=is_awaited)

        def end(_: object) -> None:  # also for a task that is cancelled before it begins
            body.remove()
            job.end("cancelled" if job.task.cancelled() else "succeeded" if job.problem is None else "failed")
            self._forget_oldest(job)

        job.task = asyncio.create_task(self._run(job, work))
        job.task.add_done_callback(end)
        self.all[job.id] = job
        return job

    def forget(self, job: GatewayJob) -> None:
        self.all.pop(job.id, None)
        job.output.folder.remove()

    def problem_of(self, error: BaseException) -> Problem:
        """Like `problems.problem_of`, without the paths of this machine."""
        problem = problem_of(self.over_limit(error.needed) if isinstance(error, BudgetSpent) else error)
        return replace(problem, detail=self._own_paths.sub("", problem.detail))

    def over_limit(self, needed: int | None = None) -> OverLimit:
        left, limit = format_money(self.max_cost(None)), format_money(self.budget.limit)
        need = "needs more" if needed is None else f"can cost {format_money(needed)}"
        detail = f"{left} are left of the gateway's limit of {limit}, and this request {need}"
        return OverLimit(detail, field="limit", fix="start the gateway again, with a higher --limit")

    async def keep_settling(self) -> None:
        while True:
            await asyncio.sleep(_POLL_S)
            await self.client.update_budget()

    def max_cost(self, asked: int | None) -> int:
        """Return the most that a job may cost. With this, the SDK gives a program no more fuel than can be paid."""
        left = self.budget.limit - self.budget.spent
        return left if asked is None else min(asked, left)

    async def close(self, patience_s: float) -> None:
        """Cancel all jobs. After `patience_s`, their tasks are left on the ledger."""
        self._is_closed = True
        with suppress(TimeoutError):
            await asyncio.wait_for(asyncio.gather(*(job.cancel() for job in self.all.values())), patience_s)
        for job in self.all.values():
            job.task.cancel()
        await asyncio.gather(*(job.task for job in self.all.values()), return_exceptions=True)
        for close in (self.channels.close, self.client.aclose):  # the client has the channels of chat and speech
            try:
                await asyncio.wait_for(close(), patience_s)
            except (EdgoraError, TimeoutError) as error:
                _log.warning("the last answers of a channel were not checked", extra={"detail": repr(error)})

    async def _run(self, job: GatewayJob, work: JobPlan) -> None:
        _job.set(job)
        try:
            async with self._memory.taken(work.memory):
                job.state = "running"
                job.tell("running", "")
                await self._connect()
                with self.budget.charged_to(job.bill):
                    await work.run(self, job.output)
        except Exception as error:
            job.problem = self.problem_of(error)

    async def _connect(self) -> None:
        """A gateway with play money starts together with its platform, so its first job waits for servers and faucet."""
        until_s = time.monotonic() + _PLATFORM_START_S
        async with self._connecting:
            while self._needs_play_money:
                try:
                    await self.client.most_fuel()
                    await self.client.fund(_FIRST_DEPOSIT)
                    self._needs_play_money = False
                except Unavailable as error:
                    if time.monotonic() >= until_s:
                        raise
                    _job.get().tell("waiting", error.detail)
                    await asyncio.sleep(0.5)
            if not self._is_connected:
                await self.client.connect()
                self._is_connected = True

    def _tell(self, update: Tell) -> None:
        if update.sentence and (job := _job.get(None)) is not None:
            job.tell(update.stage, self._own_paths.sub("", update.sentence))

    def _forget_oldest(self, newest: GatewayJob) -> None:
        in_use = {task for job in self.all.values() if not job.has_ended for task in job.bill.costs}
        self.client.journal.trim(_KEPT_TASKS, in_use)
        ended = [job for job in self.all.values() if job.has_ended and not job.is_awaited and job is not newest]
        count, size = len(ended) + 1, sum(job.output.folder.size for job in (*ended, newest))
        for job in ended:
            if count <= _KEPT_JOBS and size <= _KEPT_BYTES:
                break
            count, size = count - 1, size - job.output.folder.size
            self.forget(job)
