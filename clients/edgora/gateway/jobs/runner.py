"""Runs the gateway's jobs with the owner's client: accepts, resumes, cancels and ends them."""

import asyncio
import gc
import logging
import re
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import asynccontextmanager, contextmanager, suppress
from contextvars import ContextVar
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from edgora.client import AsyncClient, BudgetSpent, Tell, Untrusted
from edgora.client.tools import SILENCE_MESSAGE, DiskFull, format_money, look_for_lies
from edgora.foundation.systems import reuse_large_buffers, trim_heap
from edgora.gateway.jobs.channel_use import JobChannels
from edgora.gateway.jobs.fees import JobFees
from edgora.gateway.jobs.folder import GatewayFolder
from edgora.gateway.jobs.job import GatewayJob, Output, unix_ms
from edgora.gateway.jobs.overload import Overload
from edgora.gateway.jobs.quorum import QuorumWatch
from edgora.gateway.jobs.request import JobRequest
from edgora.gateway.jobs.turns import Turns
from edgora.gateway.problems import (
    Gone,
    OverLimit,
    RequestLost,
    TaskLost,
    cancelled,
    ending,
    is_unknown_to_nodes,
    problem_of,
)
from edgora.gateway.settings import GatewaySettings
from edgora.gateway.spool import FULL_DISK, Folder, disk_full
from edgora.wire.errors import EdgoraError, NoAnswer, NoQuorum, OldRules, TooMany, Unavailable
from edgora.wire.rest import Problem

_log = logging.getLogger("edgora.gateway")

_MOST_IN_BACKGROUND, _MOST_UNFINISHED = 256, 512
"""Callers who wait have the difference to themselves."""
_RESULTS_KEPT_MS = 3_600_000
"""Servers drop a result after this time. A job that is resumed later cannot tell what it has paid for."""
_ARRIVAL_S = 1
"""For so long, a request that is being read counts as a job. A slow upload takes no place."""
_CANCEL_POLL_S = 0.25
_LAST_ANSWERS_S = 3
"""How long a gateway that ends waits for answers in channels, which the next one could not get."""
_KEPT_TASKS = 512
"""Of ended jobs. The SDK learns from them what a program needs, and reads them all for each request."""
_RELEASED_MEMORY = 2**27
"""Once jobs have used this much, the next pause gives it back to the system."""
_POLL_S = 2
_PLATFORM_START_S = 180
_MAX_OFFLINE_S = 600
"""As long as the SDK's calls wait."""
_FIRST_DEPOSIT = 10**16
"""Enough for thousands of photos. The SDK asks the faucet for more when it needs it."""


class JobPlan(NamedTuple):
    run: Callable[["Jobs", Output], Awaitable[None]]
    memory: int
    """An estimate of the bytes that it needs."""
    error_event: Callable[[Problem], bytes] | None = None
    """For an answer that is streamed: how it ends if the job fails."""
    places: int = 1
    """How many it takes, unless its memory takes more."""


_job = ContextVar[GatewayJob]("job")


class Jobs:
    """The jobs of one gateway. Give it its `planners`, and then `resume`."""

    def __init__(
        self,
        settings: GatewaySettings,
        folder: GatewayFolder,
        nodes: Sequence[str],
        genesis_id: str | None,
        *,
        inside: bool,
        channels_of: Callable[[AsyncClient], JobChannels],
    ) -> None:
        reuse_large_buffers()
        self.spool, self.table, self.budget = folder.spool, folder.jobs, folder.budget
        self.client = AsyncClient(
            nodes,
            folder.wallet,
            genesis_id=genesis_id,
            journal=folder.journal,
            budget=self.budget,
            on_progress=self._tell,
            inside=inside,
        )
        self.client.session.follows_quick_tasks = False
        self.client.session.unchecked.on_lie = self._note_lie
        self.channels = channels_of(self.client)
        self.quorum = QuorumWatch(self.client)
        self.fees = JobFees(self.client)
        self.planners: dict[str, Callable[[JobRequest], Awaitable[JobPlan]]] = {}
        """By `JobRequest.route`. They raise Refused for bad input."""
        self._turns, self._overload = Turns(), Overload()
        self._used_memory = 0
        """By the estimates of the jobs that have run since memory was last given back."""
        self._arriving: list[float] = []
        """When each caller was admitted who will wait, and has no job yet."""
        self._is_lasting = settings.folder is not None
        self._is_closed = False
        self._handed_on: set[GatewayJob] = set()
        """The jobs that the next gateway will resume."""
        self._connecting, self._needs_play_money = asyncio.Lock(), settings.is_play
        self._own_paths = re.compile(re.escape(str(self.spool.root)) + r"/\w+/")

    @contextmanager
    def admitted(self, key: str | None, *, is_awaited: bool) -> Iterator[None]:
        """Refuse a request before its body is read, or count it until it has its job. A known key is always admitted."""
        if self._is_closed:
            raise ending()
        if not self.table.has_key(key):
            self._check_room(is_awaited=is_awaited)
            self.spool.require_room(0)  # jobs that wait for space may hold all places
        if not is_awaited:
            yield
            return
        self._arriving.append(now := asyncio.get_running_loop().time())
        try:
            yield
        finally:
            self._arriving.remove(now)

    def check_wait(self, body_bytes: float) -> None:
        """Raise TooMany if a further caller would find no free place, and wait too long for one."""
        awaited = [job.record for job in self.table.active() if job.callers or not job.record.is_detached]
        queued = [record.request.body.size for record in awaited if record.state == "queued" and record.request]
        now = asyncio.get_running_loop().time()
        arriving = sum(now - since < _ARRIVAL_S for since in self._arriving)
        free = self._turns.free_places - arriving
        if self._turns.do_callers_wait:  # it is taken to need as much as their jobs, unless its body is much smaller
            has_place = free > 0 and all(2 * body_bytes < size for size in queued)
        else:  # the queued jobs are about to begin
            has_place = free > len(queued)
        if not has_place:
            self._overload.check(now, waiting=len(queued) + arriving, running=len(awaited) - len(queued))

    def note_giving_up(self) -> None:
        """A caller has hung up before its answer."""
        self._overload.note_giving_up(asyncio.get_running_loop().time())

    def _check_room(self, *, is_awaited: bool) -> None:
        """A request whose caller waits needs none for its result."""
        if not is_awaited:
            self.table.check_room()
        active = self.table.active()
        if is_awaited and len(active) >= _MOST_UNFINISHED:
            raise TooMany(f"{_MOST_UNFINISHED} jobs are unfinished", retry_after_s=5, fix="send it again later")
        if not is_awaited and sum(job.record.is_detached for job in active) >= _MOST_IN_BACKGROUND:
            fix = "send it again later, or wait for the answer, without respond-async and wait=false"
            raise TooMany(f"{_MOST_IN_BACKGROUND} background jobs are unfinished", retry_after_s=5, fix=fix)

    async def accept(self, request: JobRequest, key: str | None, *, is_awaited: bool) -> tuple[GatewayJob, bool]:
        """Return the job of a request, and whether an earlier one with its key has started it. Raises EdgoraError."""
        digest = None if key is None else request.digest()
        if (job := self.table.with_key(key, digest)) is None or job.record.may_run_again:
            plan = await self.planners[request.route](request)  # meanwhile, a repeat may start the job
            if (job := self.table.with_key(key, digest)) is None or job.record.may_run_again:
                if self._is_closed:
                    raise ending()
                if job is None:
                    self._check_room(is_awaited=is_awaited)
                job = self.table.add(request, key, digest, is_detached=key is not None or not is_awaited)
                self.start(job, plan)
                return job, False
        request.body.remove()
        return job, True

    def resume(self) -> None:
        """Go on with the jobs that the last gateway has left. Those whose callers have gone with it are cancelled."""
        for job in self.table.active():
            job.record.is_cancelling |= not job.record.is_detached
            job.tell("restarted", "the gateway has started again")
            self.table.update(job)
            self.start(job, None)
            if job.record.is_cancelling:
                self.cancel(job)

    def start(self, job: GatewayJob, plan: JobPlan | None) -> None:
        """A job that is resumed has no plan yet."""
        job.task = asyncio.create_task(self._run(job, plan))
        job.task.add_done_callback(lambda _: self._end(job, plan))  # also if it is cancelled before it begins

    def cancel(self, job: GatewayJob) -> None:
        """Stop a job from paying more. It still succeeds if it is too late for that."""
        if job.is_active and job.cancelling is None:
            job.record.is_cancelling = True
            job.bill.may_sign = job.output.in_channel.may_send = False
            job.tell("cancelling", "the job is being cancelled")
            self.table.update(job)
            if job.output.in_channel.is_generating or not job.may_have_paid:
                job.interrupt()
            elif not job.task.cancelling():
                job.cancelling = asyncio.create_task(self._cancel_tasks(job))

    def current(self) -> GatewayJob:
        """Return the job whose plan is calling."""
        return _job.get()

    def problem_of(self, error: BaseException) -> Problem:
        """Like `problems.problem_of`, without the paths of this machine."""
        problem = problem_of(self.over_limit(error.needed) if isinstance(error, BudgetSpent) else error)
        return replace(problem, detail=self._own_paths.sub("", problem.detail))

    def over_limit(self, needed: int | None = None) -> OverLimit:
        left, limit = format_money(self.max_cost(None)), format_money(self.budget.limit)
        need = "needs more" if needed is None else f"can cost {format_money(needed)}"
        detail = f"{left} are left of the gateway's limit of {limit}, and this request {need}"
        fix = f"start the gateway with a higher --limit, which also covers the {format_money(self.budget.spent)} spent so far"
        unsettled = self.budget.unsettled
        if unsettled and self.max_cost(None) + unsettled >= (needed or 0):
            fix += f", or wait: part of {format_money(unsettled)} for gas comes back"
        return OverLimit(detail, field="limit", fix=fix)

    async def keep_settling(self) -> None:
        spent = self.budget.spent
        while True:
            await asyncio.sleep(_POLL_S)
            with suppress(EdgoraError):  # so that even the first job can tell an outage from a wrong address
                await self._connect_client()
            await self.client.update_budget()
            await self.client._run(look_for_lies(self.client.session))  # noqa: SLF001 - no public operation
            if spent != self.budget.spent:
                spent = self.budget.spent
                self.table.update_costs()
            self.client.journal.trim(_KEPT_TASKS, {task for one in self.table.resumable() for task in one.bill.costs})
            self.table.forget_oldest()
            if self._turns.is_idle and self._used_memory >= _RELEASED_MEMORY:
                self._used_memory = 0
                gc.collect()  # the tracebacks of cancelled requests hold pictures in cycles
                trim_heap()

    def max_cost(self, asked: int | None) -> int:
        """Return the most that a job may cost. With this, the SDK gives a program no more fuel than can be paid."""
        left = max(0, self.budget.limit - self.budget.spent)
        return left if asked is None else min(asked, left)

    async def close(self, patience_s: float) -> None:
        """Leave to the next gateway the jobs that need no caller, and cancel the others, for at most `patience_s`."""
        self._is_closed = True
        active = self.table.active()
        lasting = {job for job in active if self._is_lasting and job.record.is_detached and not job.task.cancelling()}
        for job in set(active) - lasting:
            job.interrupt()
        await asyncio.gather(
            *(self._await_cancellation(job, patience_s) for job in set(active) - lasting),
            *(job.wait(_LAST_ANSWERS_S) for job in lasting if job.output.in_channel.has_begun),
        )
        self._handed_on = {job for job in lasting if job.is_active}
        if self._handed_on:
            self.client.detach()
        for job in self.table.active():
            job.task.cancel()
        await asyncio.gather(*(job.wait() for job in active))
        self.quorum.close()
        for close in (self.channels.close, self.client.aclose):  # the client has the channels of chat and speech
            try:
                await asyncio.wait_for(close(), patience_s)
            except (EdgoraError, TimeoutError) as error:
                _log.warning("the last answers of a channel were not checked", extra={"detail": repr(error)})

    async def _run(self, job: GatewayJob, plan: JobPlan | None) -> Problem | None:
        _job.set(job)
        request = job.record.request
        assert request is not None
        job.output.in_channel.before_sending = partial(self.table.begin_call, job.record)
        try:
            if plan is None:
                self.table.check_age(job)
                await self._await_platform(job)
                await _require_intact(request.body, "body")  # the planner reads it too
                if request.upload is not None:
                    await _require_intact(request.upload.folder, f"upload {request.name}")
                plan = await self.planners[request.route](request)
            async with self._turn(job, plan):
                if not job.may_have_paid:
                    self.spool.require_room(request.body.size)
                await self._through_outages(job, partial(self._begin, job))
                await _require_intact(request.body, "body")
                if (
                    job.is_resumed
                    and unix_ms() - (job.record.started_ms or job.record.submitted_ms) >= _RESULTS_KEPT_MS
                ):
                    job.bill.may_sign = False
                try:
                    with self.budget.charged_to(job.bill):
                        await self._through_outages(job, partial(plan.run, self, job.output))
                except Exception:  # a program that has failed has left files too
                    await _await_space(job)
                    raise
                self.quorum.note_result()
                await _await_space(job)
        except Exception as error:
            if not job.bill.may_sign and isinstance(error, BudgetSpent | OverLimit):
                return problem_of(
                    Gone("the job was interrupted for too long, and may have paid for results that are gone")
                )
            cause = TaskLost(str(error)) if job.may_have_paid and is_unknown_to_nodes(error) else error
            return job.fail(cause, self.problem_of(cause))
        return None

    @asynccontextmanager
    async def _turn(self, job: GatewayJob, plan: JobPlan) -> AsyncIterator[None]:
        clock, was_idle = asyncio.get_running_loop().time, self._turns.is_idle
        queued = clock()
        async with self._turns.taken(plan.memory, lambda: job.callers > 0, plan.places):
            if not job.record.is_detached and not job.may_have_paid:
                self._overload.check_turn(clock(), clock() - queued)
            self._used_memory += plan.memory
            self._overload.note_start(began := clock(), was_idle=was_idle)
            yield
            if job.callers:
                self._overload.note_answer(clock(), clock() - began)

    async def _begin(self, job: GatewayJob) -> None:
        self.table.begin(job)
        await self._connect()

    async def _through_outages(self, job: GatewayJob, work: Callable[[], Awaitable[None]]) -> None:
        """Repeat work that finds no node before it has paid. The SDK's calls wait by themselves, but its queries fail.

        Work that finds no quorum is repeated in any case: the journal gives it the tasks that it has signed. So is
        resumed work that finds old rules, which pass once the nodes are upgraded. Paid work waits for space without a limit.
        """
        clock = asyncio.get_running_loop().time
        until_s, earlier_tasks = clock() + _MAX_OFFLINE_S, set(job.bill.costs)
        if self.client.session.link.is_offline:
            job.tell("waiting", SILENCE_MESSAGE)
        while True:
            try:
                with _as_disk_full():
                    return await work()
            except DiskFull as error:
                if not job.may_have_paid or job.output.in_channel.has_begun:
                    raise
                job.meet_full_disk(DiskFull(self.problem_of(error).detail))
            except OldRules as error:
                if not job.is_resumed or clock() >= until_s:
                    raise
                job.tell("waiting", error.detail)
            except (NoAnswer, NoQuorum) as error:
                has_signed = isinstance(error, NoAnswer) and job.bill.costs.keys() - earlier_tasks
                if has_signed or job.output.in_channel.has_begun or not self._is_connected or clock() >= until_s:
                    raise
                job.tell("waiting", error.detail if isinstance(error, NoQuorum) else SILENCE_MESSAGE)
            await asyncio.sleep(_POLL_S)

    def _end(self, job: GatewayJob, plan: JobPlan | None) -> None:
        if job.cancelling is not None:
            job.cancelling.cancel()
        task = job.task
        del job.task  # a cancelled one holds its traceback, and with it the job's whole input
        # An answer in a channel cannot be taken up, and its stream must end with an error.
        if task.cancelled() and job in self._handed_on and not job.output.in_channel.has_begun:
            job.deactivate()
            return
        request, problem = job.record.request, cancelled() if task.cancelled() else task.result()
        is_cancelled = task.cancelled() or (job.record.is_cancelling and problem is not None)
        problem = problem or job.disproof
        if problem is not None and job.output.stream is not None and plan is not None and plan.error_event is not None:
            with suppress(DiskFull):
                job.send(plan.error_event(problem))
        if is_cancelled:
            job.end("cancelled")
        else:
            job.end("succeeded" if problem is None else "failed", problem)
        self.table.update(job)
        if request is not None:
            request.body.remove()
        self.table.keep_to_limits()

    async def _await_cancellation(self, job: GatewayJob, patience_s: float) -> None:
        """Wait for an interrupted job and its own tasks. Closing the client would give them only two seconds."""
        with suppress(TimeoutError):
            async with asyncio.timeout(patience_s):
                await job.wait()
                await asyncio.gather(*(self._cancel_task(task, set()) for task in job.bill.costs))

    async def _cancel_tasks(self, job: GatewayJob) -> None:
        """Cancel the job's own tasks by their ids, so that it goes on to learn how each has ended."""
        over: set[bytes] = set()
        while True:
            await asyncio.gather(*(self._cancel_task(task, over) for task in job.bill.costs.keys() - over))
            await asyncio.sleep(_CANCEL_POLL_S)

    async def _cancel_task(self, task: bytes, over: set[bytes]) -> None:
        with suppress(EdgoraError):  # it is not on the ledger yet, or has just ended
            if (await self.client.task(task)).state in {"OPEN", "ASSIGNED"}:
                await self.client.cancel(task)
            over.add(task)

    async def _await_platform(self, job: GatewayJob) -> None:
        """The servers may be restarting with the gateway, and nobody would send a resumed job again."""
        while True:
            try:
                await self._connect()
                await self.client.most_fuel()
            except Unavailable as error:
                job.tell("waiting", error.detail)
                await asyncio.sleep(_POLL_S)
            else:
                return

    async def _connect(self) -> None:
        """A gateway with play money starts together with its platform, so its first job waits for servers and faucet."""
        until_s = time.monotonic() + _PLATFORM_START_S
        async with self._connecting:
            while self._needs_play_money:
                try:
                    await self.client.most_fuel()
                    if not int((await self.client.account()).free):
                        await self.client.fund(_FIRST_DEPOSIT)
                    self._needs_play_money = False
                except Unavailable as error:
                    if time.monotonic() >= until_s:
                        raise
                    _job.get().tell("waiting", error.detail)
                    await asyncio.sleep(0.5)
            await self._connect_client()

    @property
    def _is_connected(self) -> bool:
        return self.client.session.trust is not None

    async def _connect_client(self) -> None:
        if not self._is_connected:
            await self.client.connect()

    def _note_lie(self, task: bytes, lie: Untrusted) -> None:
        """Take back the answers that came from a task which has failed its check."""
        jobs = self.table.with_task(task)
        _log.error("an answer has failed its check", extra={"jobs": [job.id for job in jobs], "detail": lie.detail})
        for job in jobs:
            job.disprove(problem_of(Gone(lie.detail, field=lie.field)))
            self.table.update(job)

    def _tell(self, update: Tell) -> None:
        if update.sentence.startswith(SILENCE_MESSAGE):  # the client says so once, to whichever job notices it
            for each in self.table.active():
                each.tell(update.stage, update.sentence)
        elif update.sentence and (job := _job.get(None)) is not None:
            job.tell(update.stage, self._own_paths.sub("", update.sentence))


@contextmanager
def _as_disk_full() -> Iterator[None]:
    """The SDK writes some files, such as a map's proof, without naming a full disk."""
    try:
        yield
    except OSError as error:
        if error.errno not in FULL_DISK:
            raise
        raise disk_full(error) from None


async def _await_space(job: GatewayJob) -> None:
    """Keep a paid result in memory until it fits on the disk. If the gateway ends first, its journal has the result."""
    while job.output.folder.unwritten:
        try:
            await asyncio.to_thread(job.output.folder.flush)
        except DiskFull as error:
            job.meet_full_disk(error)
            await asyncio.sleep(_POLL_S)


async def _require_intact(folder: Folder, what: str) -> None:
    if not await folder.check():
        raise RequestLost(f"the job's {what} is damaged on the gateway's disk")
