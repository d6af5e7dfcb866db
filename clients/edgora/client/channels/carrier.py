"""Turns a channel's calls into the messages of one pack, and that pack's answers into their outcomes."""

import asyncio
import operator
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import chain
from typing import Any

from edgora.client.amounts import format_bytes
from edgora.client.channels.forms import FreshRuns, ResidentFunction, piece_spans
from edgora.client.channels.pack import Pack
from edgora.client.channels.sizing import Sizing
from edgora.client.functions.calls import Outcome
from edgora.client.keys.trust import Untrusted
from edgora.client.maps.sizing import Unit
from edgora.client.maps.work import Computation, TaskFailed
from edgora.client.programs.ladder import AttemptLimits
from edgora.wire.errors import EdgoraError, Refused, TooLarge
from edgora.wire.market.channels import MAX_CALL_BYTES, CallResult
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import RunLog


class NotSent(Exception):
    """A call was no longer wanted when a pack could take it."""


@dataclass(slots=True, eq=False)
class CallTrace:
    """What has become of one call, for a caller that may stop waiting and still wants to measure it."""

    is_wanted: bool = True
    """Once False, the call is neither sent nor repeated. An answer that is under way is still taken."""
    sent_s: float | None = None
    was_starting: bool = False
    """Whether it had to wait for its pack's start."""
    server: int | None = None
    server_s: float = 0
    """How long it ran, by the server's word."""
    output_bytes: int = 0
    cost: int = 0


@dataclass(slots=True, eq=False)
class PendingCall:
    """A `schedule.Call` that an asyncio task waits for."""

    unit: Unit
    sizing: Sizing
    outcome: asyncio.Future[Any]
    on_piece: Callable[[Outcome], None] | None
    shown: bytearray = field(default_factory=bytearray)
    """The output whose values a generator has yielded."""
    is_repeat: bool = False
    comes_first: bool = False
    """Whether it has met a limit, and so needs all of a new pack."""
    trace: CallTrace | None = None

    @property
    def is_done(self) -> bool:
        return self.outcome.done()

    def fail(self, error: Exception) -> None:
        if not self.outcome.done():
            self.outcome.set_exception(error)


@dataclass(slots=True, eq=False)
class PackCarrier:
    """A `schedule.Carrier`. `limits` are those that the pack would have with enough money."""

    pack: Pack
    form: FreshRuns
    limits: AttemptLimits
    sizing: Sizing
    unix_ms: Callable[[], int]
    has_calls: bool = False

    @property
    def server(self) -> int:
        return self.pack.server

    @property
    def is_starting(self) -> bool:
        return self.pack.unanswered > 0

    @property
    def is_for_one_call(self) -> bool:
        return self.sizing.is_for_one_call(self.pack)

    @property
    def group_size(self) -> int:
        return self.sizing.group_size if isinstance(self.form, ResidentFunction) else 1

    def send(self, calls: Sequence[PendingCall], unanswered: Iterator[PendingCall]) -> int:
        first, transcript = calls[0], self.pack.transcript
        if first.trace is not None and not first.trace.is_wanted:
            first.fail(NotSent())
            return 0
        has_limits = all(map(operator.le, first.sizing.wanted(first.unit), self.limits, strict=True))
        try:
            count, encoded = 1, self.form.encode(first.unit, self.limits, self.unix_ms())
            # A native start is paid, so one that was ordered ahead waits for a call.
            start = self.form.start() if self.pack.kind.is_paid_by_time and not self.has_calls else b""
            if encoded and has_limits and not self.has_calls and not transcript.fits(len(encoded) + 2 * len(start)):
                most = format_bytes(min(MAX_CALL_BYTES, self.limits.output_bytes))
                detail = f"the call has {len(encoded):,} bytes; a channel takes {most}"
                raise TooLarge(detail, field="input", fix="send it as a task")
        except EdgoraError as error:
            first.fail(error)
            return 0
        units = (call.unit for call in chain(unanswered, [first]))
        if self.has_calls and (first.comes_first or not self.sizing.has_fuel(self.pack, units)):
            return 0
        if len(calls) > 1 and self.has_calls and first.trace is None and isinstance(self.form, ResidentFunction):
            count, encoded = self.form.encode_group([call.unit for call in calls], self.unix_ms()) or (1, encoded)
        if not (encoded and has_limits and transcript.fits(len(encoded))):
            return 0
        if first.trace is not None:
            first.trace.sent_s = asyncio.get_running_loop().time()
            first.trace.was_starting = bool(start) or (self.is_starting and not self.has_calls)
        for message in filter(None, (start, encoded)):
            self.pack.call(message)
        self.has_calls = True
        return count

    def show(self, call: PendingCall, output: bytes | bytearray) -> None:
        """Pass on what a generator has yielded, given its output so far."""
        if call.on_piece is None or call.is_done:
            return
        if call.is_repeat and len(output) >= len(call.shown):
            if not output.startswith(call.shown):
                call.fail(_yields_otherwise(self.form.work))
                return
            call.is_repeat = False
        try:
            for start, end in piece_spans(output, len(call.shown)):
                call.shown += output[len(call.shown) : end]
                call.on_piece(self.form.read(bytes(output[start:end])))
        except Refused as malformed:
            call.fail(malformed)

    def settle(self, calls: Sequence[PendingCall], answer: CallResult, log: RunLog, *, was_first: bool) -> bool:
        """Give a group its outcomes. Return False if it must be sent again instead."""
        self.sizing.learn_group(len(calls), answer)
        if len(calls) > 1:
            return self._settle_group(calls, answer)
        (call,), pack = calls, self.pack
        if (trace := call.trace) is not None:
            trace.server, trace.server_s, trace.output_bytes = (
                pack.server,
                max(0, log.cpu_ms) / 1000,
                len(answer.output),
            )
        self.show(call, answer.output)
        if answer.code == ResultCode.OK and not answer.output.startswith(call.shown):
            call.fail(_yields_otherwise(self.form.work))
        if call.is_done:
            return True
        try:
            call.outcome.set_result(self.form.outcome(call.unit, pack.ticket, pack.server, answer, log))
        except TaskFailed as failed:
            if failed.met and (self.sizing.raise_limit(pack.ticket.offer, failed.met, answer, log) or not was_first):
                call.comes_first = True
                return False
            call.outcome.set_result(failed.error)
        except EdgoraError as malformed:
            call.fail(malformed)
        return True

    def _settle_group(self, calls: Sequence[PendingCall], answer: CallResult) -> bool:
        if answer.code != ResultCode.OK:  # one by one, each gets its own result or failure
            return False
        spans = piece_spans(answer.output, 0)
        for call in calls:
            start, end = next(spans, (0, 0))
            try:
                if not call.is_done:
                    call.outcome.set_result(self.form.read(answer.output[start:end]))
            except EdgoraError as malformed:
                call.fail(malformed)
        return True


def _yields_otherwise(work: Computation) -> EdgoraError:
    if work.form == "model":  # its seed is part of the call
        detail = f"{work.name} had to start again, and gives another text than before: a server has lied"
        return Untrusted(detail, field="result", fix="do not rely on what you have read; ask again without streaming")
    detail = f"{work.name} had to start again, and yields other values than before: it is random, or a server has lied"
    return Refused(detail, field="function", fix="call it again; with a seed as an argument, it could have gone on")
