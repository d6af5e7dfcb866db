"""One job: what is stored of it, and what its callers wait for."""

import asyncio
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec

from edgora.client import BudgetSpent, Untrusted
from edgora.client.tools import DiskFull, NamedBill
from edgora.gateway.jobs.channel_use import ChannelUse
from edgora.gateway.jobs.request import JobRequest
from edgora.gateway.problems import KEY_HEADER, Gone, OverLimit, RequestLost, problem_of
from edgora.gateway.spool import Folder
from edgora.wire.errors import DepositShort, TooMany, Unavailable
from edgora.wire.rest import Problem

JobState = Literal["queued", "running", "succeeded", "failed", "cancelled"]

_INTERRUPTIONS = (Unavailable, Untrusted, TooMany, BudgetSpent, OverLimit, DepositShort, RequestLost, DiskFull)
"""After these, the journal gives a job the tasks that it has paid. After other errors, it would pay for them again."""
_KEPT_EVENTS = 200
_ERROR = "error"
_UNSAVED_EVENTS = 1_000_000
"""More than a killed gateway can have sent after it saved a job. Their ids must not be used again."""


def unix_ms() -> int:
    return time.time_ns() // 1_000_000


class Event(NamedTuple):
    id: int
    stage: str
    sentence: str


@dataclass
class Output:
    """What a job has left on the disk. A program that failed has one too. The fields are stored."""

    folder: Folder
    content: Path | None = None
    media_type: str = "application/octet-stream"
    headers: dict[str, str] = field(default_factory=dict)
    proof: Path | None = None
    files: dict[str, Path] = field(default_factory=dict)
    exit_status: int | None = None
    stderr: str = ""
    stream: Path | None = None
    """The server-sent events of an answer that comes in pieces."""
    is_json: bool = False
    """Whether a program's `content` may be called JSON, for a caller that asks for that."""

    def __post_init__(self) -> None:
        self.in_channel = ChannelUse()


class JobRecord(msgspec.Struct, kw_only=True, forbid_unknown_fields=True):
    """What outlives the gateway of a job. It has a `request` until it ends, and an `output` from then on."""

    id: str
    number: int
    """Its place in the order of arrival."""
    name: str
    key: str | None
    """Its caller's Idempotency-Key."""
    is_detached: bool
    """Whether it goes on when its caller is gone."""
    submitted_ms: int
    started_ms: int | None = None
    ended_ms: int | None = None
    state: JobState = "queued"
    is_cancelling: bool = False
    may_have_paid: bool = False
    """Whether its runs so far may have signed a task, or sent a call."""
    may_run_again: bool = False
    """Whether it has failed, and a repeat of its request lets it go on."""
    problem: Problem | None = None
    costs: dict[str, str] = {}
    events: list[Event] = msgspec.field(default_factory=lambda: [Event(1, "queued", "")])
    request: JobRequest | None = None
    output: Output | None = None
    may_have_called: bool | None = None
    """Whether it may have sent a call in a channel, of which the journal knows nothing. None if that is unknown."""
    fetched: frozenset[str] = frozenset()
    """The files in its output's folder that a caller has got to their end, and "error" once one has seen that it failed."""


class GatewayJob:
    """A job in this process. It has a `task` while it is active."""

    task: "asyncio.Task[Problem | None]"

    def __init__(self, record: JobRecord, output: Output) -> None:
        self.id, self.record, self.output = record.id, record, output
        self.bill = NamedBill({bytes.fromhex(task): int(wei) for task, wei in record.costs.items()}, name=record.id)
        self.is_resumed = record.may_have_paid
        """Whether an earlier run of it may have paid."""
        may_send = not self.is_resumed and record.may_have_called is False
        output.in_channel = ChannelUse(prefers_task=record.key is not None, may_send=may_send)
        self.cancelling: asyncio.Task[None] | None = None
        self.disproof: Problem | None = None
        """Set once a task of it has failed a check that came after the answer."""
        self.full_disk: DiskFull | None = None
        """The error of its latest attempt to write, if it has had to wait for space."""
        self.callers = 0
        """While one waits, a job is not forgotten."""
        self.readers = 0
        """The downloads under way. Unlike `callers`, they let the job be deleted."""
        self.is_active = not self.has_ended
        """False once it has ended, or was left to the next gateway."""
        self._changed = asyncio.Event()

    @property
    def costs(self) -> dict[bytes, int]:
        """By task."""
        return {**self.bill.costs, **self.output.in_channel.costs}

    @property
    def has_ended(self) -> bool:
        return self.record.ended_ms is not None

    @property
    def has_answer(self) -> bool:
        """Whether its caller can get the end, or the first piece."""
        return not self.is_active or self.output.stream is not None

    @property
    def may_have_paid(self) -> bool:
        return self.is_resumed or bool(self.costs) or self.bill.is_sharing or self.output.in_channel.has_begun

    def is_fetched(self, path: Path) -> bool:
        """Whether a caller has got this file. One that waits without a key never comes back for its answer."""
        record, stream = self.record, self.output.stream
        if path in (self.output.content, stream):
            has_streamed = stream is not None and stream.name in record.fetched
            return not record.is_detached or has_streamed or path.name in record.fetched
        return path.name in record.fetched

    @property
    def outcomes(self) -> frozenset[str]:
        """What there is to fetch of an ended job, as `JobRecord.fetched` names it."""
        output = self.output
        if output.content is None:
            return frozenset([_ERROR] if self.record.state == "failed" else ())
        return frozenset(path.name for path in (output.content, *output.files.values()))

    @property
    def is_needed(self) -> bool:
        """Whether a caller may still come for an ended job: for an outcome, or to go on with tasks that are paid."""
        record, content = self.record, self.output.content
        unfetched = self.outcomes - record.fetched - ({content.name} if content and self.is_fetched(content) else set())
        return (record.is_detached and bool(unfetched)) or (record.may_run_again and record.may_have_paid)

    @contextmanager
    def being_read(self) -> Iterator[None]:
        self.readers += 1
        try:
            yield
        finally:
            self.readers -= 1

    def fail(self, error: Exception, problem: Problem) -> Problem:
        """Decide whether its key may try again, and return the problem with that advice.

        If it may not, a status that clients retry becomes 410, since every repeat would get the same answer.
        """
        if self.record.key is None or isinstance(error, Gone):
            return problem
        is_interrupted = isinstance(error, _INTERRUPTIONS)
        is_over = self.output.content is not None or self.output.in_channel.has_begun
        self.record.may_run_again = not is_over and (is_interrupted or not any(self.costs.values()))
        if self.record.may_run_again:
            return problem
        if problem.status >= 500 or problem.status == TooMany.status:
            return problem_of(Gone(problem.detail, field=problem.field))
        return replace(problem, fix="; ".join(filter(None, (problem.fix, f"another try needs a new {KEY_HEADER}"))))

    def tell(self, stage: str, sentence: str) -> None:
        events = self.record.events
        if (stage, sentence) != events[-1][1:] and self.is_active:
            events.append(Event(events[-1].id + (_UNSAVED_EVENTS if stage == "restarted" else 1), stage, sentence))
            del events[:-_KEPT_EVENTS]
            self._wake()

    def meet_full_disk(self, error: DiskFull) -> None:
        self.full_disk = error
        self.tell("waiting", error.detail)
        self._wake()

    def send(self, events: bytes) -> None:
        """Add to the answer that is streamed."""
        if events:
            self.output.stream = self.output.folder.append("stream", events)
            self._wake()

    def end(self, state: JobState, problem: Problem | None = None) -> None:
        record = self.record
        self.tell(state, "" if problem is None else problem.detail)
        record.state, record.problem, record.ended_ms = state, problem, unix_ms()
        record.request, record.output, record.may_have_paid = None, self.output, self.may_have_paid
        record.may_have_called = record.may_have_called and record.may_have_paid
        record.may_run_again &= state == "failed"
        if self.output.folder.unwritten:  # it was cancelled while it waited for space, or the disk has failed
            self.output.folder.unwritten.clear()
            self.output.proof = None
            self._withdraw_output()
        if self.disproof is not None and self.output.stream is None:  # a stream ends with the error
            self._withdraw_output()
        self.deactivate()

    def disprove(self, problem: Problem) -> None:
        """Let it fail, even if it has succeeded before."""
        self.disproof, record = problem, self.record
        if record.state == "succeeded":
            record.events.append(Event(record.events[-1].id + 1, "failed", problem.detail))
            record.state, record.problem = "failed", problem
            self._withdraw_output()

    def _withdraw_output(self) -> None:
        self.output.content = self.output.stream = None
        self.output.files = {}

    def deactivate(self) -> None:
        self.is_active = False
        self._wake()

    async def changed(self) -> None:
        await self._changed.wait()

    async def wait(self, seconds: float | None = None) -> None:
        """Wait until it is no longer active."""
        if self.is_active:
            await asyncio.wait([self.task], timeout=seconds)

    async def events_after(self, last: int, wait_s: float) -> Sequence[Event]:
        if self.record.events[-1].id <= last and self.is_active:
            with suppress(TimeoutError):
                await asyncio.wait_for(self._changed.wait(), wait_s)
        return [event for event in self.record.events if event.id > last]

    def interrupt(self) -> None:
        """Give up its result. It ends once its tasks are cancelled on the ledger."""
        if self.is_active and not self.task.cancelling():  # a second cancellation would interrupt that
            self.task.cancel()

    def _wake(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()
