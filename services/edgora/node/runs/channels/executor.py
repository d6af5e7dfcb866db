"""An executor's run of a channel's pack: it answers calls as they come, and ends as one result.

Nothing here waits for a block, a disk or another server until the pack is closed. What a user can make it hold is bounded
by the offer's output limit, once for the calls and once for the answers.
"""

import asyncio
import secrets
from collections import deque
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import closing, suppress

from msgspec import structs

from edgora.compute.limits import RunResult
from edgora.crypto.channels import MessageSeal
from edgora.crypto.sign import recover
from edgora.market.duties import RunDuty, last_call_ms
from edgora.market.tasks.checks import may_hand_back
from edgora.node.data.bulk import Bulk
from edgora.node.limits.threads import to_thread_if_large
from edgora.node.runs.channels.calls import PackRun
from edgora.node.runs.control import RunControl
from edgora.node.view.member import Member
from edgora.ports.blobs import StorageArea
from edgora.ports.runner import Job, Runner
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import NoSpace, Refused, TooLarge, TooMany, WireError
from edgora.wire.market.channels import (
    ANSWER_CODES,
    BEAT_MS,
    Answered,
    AnswerMessage,
    Called,
    CallResult,
    CallsRecord,
    ChannelOutput,
    Connect,
    Greeting,
    PackClosed,
    Piece,
    SnippetCall,
    SnippetGreeting,
    Transcript,
    chained,
    decode_call,
)
from edgora.wire.market.terms import TOKEN_CAPACITY
from edgora.wire.market.transactions import STOPPED_CODES, ResultCode
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.packs import ChannelInput, MeasuredChannelInput
from edgora.wire.tasks.snippets import put_back

_PIECE_BYTES = 2**16
"""A browser hears nothing of a message before its end, and would take a long one on a slow link for silence."""
_MAX_WAITING_LOGS = 256
"""No limit of the offer counts logs, so a user that does not read gets none."""


class OpenPack(RunControl):
    """A pack on its executor: the user's connection, and the run that answers its calls. Use it from one event loop."""

    def __init__(self, duty: RunDuty, member: Member, bulk: Bulk, on_beat: Callable[[], None] = lambda: None) -> None:
        super().__init__(duty.budget_ms, duty.promised_ms)
        self._duty, self._member, self._bulk, self._on_beat = duty, member, bulk, on_beat
        self._domain, self._last_call_ms = member.genesis.ledger_domain(), last_call_ms(member.market, duty)
        self.opened = asyncio.Event()
        self._changed, self._has_output = asyncio.Event(), asyncio.Event()
        self._is_connected = self._is_closed = self._user_has_ended = False
        self._signed: list[tuple[int, bytes]] = []
        """For each call, the user's latest `received` and signature."""
        self._snippets: dict[bytes, bytes] = {}
        """Those that the greeting has promised. The node's cache may drop them before the first call."""
        self._outgoing = deque[bytearray | AnswerMessage | PackClosed]()
        self._piece_bytes = self._reserved_bytes = 0
        self._gives_way = self._is_handed_back = False
        self._opened_ms = self._idle_since_ms = self._busy_ms = 0
        self._call_began: tuple[int, int] | None = None
        """The clock and the pack's processor time when the call began that is running."""

    # ---- the connection

    def connect(self, token: bytes, snippet_ids: Sequence[bytes] = ()) -> Greeting:
        """Call it once the pack is `opened`. `snippet_ids` are those that the user would like to leave out."""
        signer = recover(Connect(self._duty.offer_id, self._member.index).digest(self._domain), token)
        if self._is_connected or not self._takes_calls() or signer != self._given.signer:
            return Greeting("ended")
        self._is_connected = True
        self._opened_ms = self._idle_since_ms = self._member.clock.now_ms()  # no call could come before
        open_ms = max(0, self._last_call_ms - self._member.ledger_ms())
        if snippet_ids:
            self._snippets = self._bulk.snippets.find(snippet_ids)
            return SnippetGreeting("ready", self._member.index, self._duty.engine, open_ms, tuple(self._snippets))
        return Greeting("ready", self._member.index, self._duty.engine, open_ms)

    def receive(self, sealed: bytes) -> bool:
        """Take a message of the user, and return whether more may follow. Raises EdgoraError."""
        transcript = self._transcript
        message = decode_call(self._from_user.open(sealed), is_first=not transcript.calls)
        if isinstance(message, SnippetCall):
            message = self._completed(message)
        if message.call:
            if not transcript.fits(len(message.call)):
                raise TooLarge("the pack has no capacity for this call")
            transcript.add_call(message.call)
        called = Called(self._duty.offer_id, transcript.call_digests[-1], message.received)
        is_signed = recover(called.digest(self._domain), message.signature) == self._given.signer
        if not is_signed or message.received > len(transcript.answers):
            raise Refused("the call is not signed by the channel's key")
        if transcript.calls:
            self._signed[len(transcript.calls) - 1 :] = [(message.received, message.signature)]
        self._user_has_ended = not message.call
        self._changed.set()
        return bool(message.call)

    def _completed(self, message: SnippetCall) -> SnippetCall:
        """Put back the snippets that a call has left out, and keep those that it brings."""
        call = put_back(message.call, message.snippets, lambda each: self._snippets.get(each.id, b""))
        for each in message.snippets:
            if not each.is_left_out:
                self._bulk.snippets.keep(call[each.start : each.end])
        return structs.replace(message, call=call)

    async def messages(self) -> AsyncIterator[bytes]:
        """Yield what the user is to get, until the pack is closed."""
        seal = MessageSeal(self._given.key, self._duty.offer_id, "answers")
        while True:
            while not self._outgoing:
                self._has_output.clear()
                await self._has_output.wait()
            message = self._outgoing.popleft()
            if isinstance(message, bytearray):
                for start in range(0, len(message) or 1, _PIECE_BYTES):
                    yield seal.seal(encode(Piece(bytes(message[start : start + _PIECE_BYTES]))), secrets.token_bytes)
                continue
            yield seal.seal(encode(message), secrets.token_bytes)
            if isinstance(message, PackClosed):
                return

    def close(self) -> None:
        """Begin no further call."""
        self._is_closed = True
        self._changed.set()
        if self.cancelled and self._user_has_ended:
            self.stop.cancel()

    def cancel(self) -> None:
        """A user that has only lost its connection still wants the call that runs, and would pay for it again."""
        if not self.cancelled:
            self.cancelled = True
            asyncio.get_running_loop().call_later(self._member.market.params.file_ms / 2000, self.stop.cancel)
            self.close()

    def _send(self, message: AnswerMessage | PackClosed) -> None:
        self._outgoing.append(message)
        self._has_output.set()

    def _send_piece(self, output: bytes) -> None:
        """Pieces that wait for a slow reader become one."""
        self._piece_bytes += len(output)
        if self._outgoing and isinstance(last := self._outgoing[-1], bytearray):
            last += output
        else:
            self._outgoing.append(bytearray(output))
        self._has_output.set()

    # ---- giving way to other work (`crowding`)

    @property
    def is_closing(self) -> bool:
        return self._gives_way or not self._takes_calls()

    @property
    def open_ms(self) -> int:
        return self._member.clock.now_ms() - self._opened_ms

    @property
    def idle_ms(self) -> int:
        """For how long it has had nothing to compute."""
        return 0 if self._call_began else self._member.clock.now_ms() - self._idle_since_ms

    @property
    def busy_share(self) -> float:
        """The part of its time in which it has computed."""
        return (self._busy_ms + self.call_so_far()[0]) / max(1, self.open_ms)

    def call_so_far(self) -> tuple[int, int]:
        """The wall time and the processor time of the call that is running, in ms."""
        if self._call_began is None or self.stop.asked:
            return 0, 0
        return self._member.clock.now_ms() - self._call_began[0], self.progress.cpu_ms - self._call_began[1]

    def give_way(self) -> None:
        """Close as soon as no call is due."""
        self._gives_way = True
        self._changed.set()

    def hand_back(self) -> None:
        """Stop the call that is running, and file the answers before it. The user sends that call elsewhere."""
        self._is_handed_back = True
        self.stop.cancel()
        self._changed.set()

    def meet_deadline(self) -> None:
        self.hand_back()

    # ---- the run

    def _takes_calls(self) -> bool:
        server = self._member.own_record
        advert = None if server is None else server.advert
        is_stopping = self.stop.asked or (advert is not None and advert.capacity <= TOKEN_CAPACITY)
        return not (self._is_closed or is_stopping) and self._member.ledger_ms() < self._last_call_ms

    def _has_space(self) -> bool:
        """Otherwise a user could fill its share of the disk, and get answers that cannot be filed."""
        needed = self._transcript.call_bytes + self._transcript.answer_bytes
        with suppress(TooMany):
            if needed > self._reserved_bytes:
                self._bulk.reserve(StorageArea.RESULTS, self._duty.offer_id, 1)
                self._bulk.reserve(StorageArea.CALLS, self._duty.offer_id, needed + _PIECE_BYTES)
                self._reserved_bytes = needed + _PIECE_BYTES
        return needed <= self._reserved_bytes and self._bulk.files.kept.has_room_for_answers()

    async def _beat(self) -> None:
        while True:
            await asyncio.sleep(BEAT_MS / 1000)
            self._send_piece(b"")
            self._changed.set()
            self._on_beat()

    async def compute(self, runner: Runner, job: Job) -> RunResult:
        try:
            self._given = ChannelInput.unpack(job.plaintext)
        except WireError:
            return RunResult(ResultCode.BAD_INPUT, reason="the plaintext does not open a channel")
        self._transcript = Transcript(self._duty.offer, self._duty.engine, self._given)
        self._from_user = MessageSeal(self._given.key, self._duty.offer_id, "calls")
        loop = asyncio.get_running_loop()

        def on_piece(output: bytes) -> None:
            loop.call_soon_threadsafe(self._send_piece, output)

        beats = asyncio.ensure_future(self._beat())
        self._opened_ms = self._idle_since_ms = self._member.clock.now_ms()
        self.opened.set()
        is_resident, user = self._given.is_resident, self._duty.offer.ue
        is_measured = isinstance(self._given, MeasuredChannelInput)
        run = PackRun(
            runner, job, self._transcript, on_piece, is_resident=is_resident, user=user, is_measured=is_measured
        )
        with closing(run):
            try:
                unanswered = await self.answer_calls(run)
            finally:
                beats.cancel()
                self._is_closed = True
                self._send(PackClosed())
            return await self._end(run, unanswered)

    async def answer_calls(self, run: PackRun) -> RunResult | None:
        """Answer calls until the pack is to close. Return the run of a call that got no answer."""
        transcript = self._transcript
        while self._takes_calls():
            is_due = len(transcript.answers) < len(self._signed)
            if is_due and (transcript.is_full or not run.has_time or not self._has_space()):
                break
            if not is_due and self._gives_way:
                break
            if not is_due:  # even a full pack waits for the user's end, which spares its output the last answers
                self._changed.clear()
                await self._changed.wait()
                continue
            busy_ms, result = self._busy_ms, await self._timed(run)
            if result.code not in ANSWER_CODES:
                return result
            log = result.log
            if self._given.is_resident and result.code is ResultCode.OK:  # so that its user can tell link from server
                log = structs.replace(log, cpu_ms=max(1, self._busy_ms - busy_ms))
            self.sign_answer(transcript.answer_digests[-1], run.record(result), log)
        return None

    async def _timed(self, run: PackRun) -> RunResult:
        began_ms = self._member.clock.now_ms()
        self._call_began = began_ms, self.progress.cpu_ms
        try:
            return await run.run_next()
        finally:
            self._call_began, self._idle_since_ms = None, self._member.clock.now_ms()
            self._busy_ms += self._idle_since_ms - began_ms

    def sign_answer(self, earlier: bytes, answer: CallResult, log: RunLog) -> None:
        """Send the newest answer. `earlier` is the digest of those before it."""
        transcript = self._transcript
        calls = transcript.call_digests[len(transcript.answers)]
        signed = Answered(self._duty.offer_id, calls, chained(earlier, answer.summary)).digest(self._domain)
        if len(answer.output) > _PIECE_BYTES:
            self._send_piece(answer.output[self._piece_bytes :])
        rest = structs.replace(answer, output=answer.output[self._piece_bytes :])
        self._piece_bytes = 0
        if len(self._outgoing) > _MAX_WAITING_LOGS:
            log = RunLog(exit_status=log.exit_status)
        self._send(AnswerMessage(rest, self._member.signer.sign(signed), log))

    async def _end(self, run: PackRun, unanswered: RunResult | None) -> RunResult:
        stopped = unanswered if unanswered and unanswered.code in STOPPED_CODES and unanswered.fuel_used else None
        if stopped is not None and stopped.code is ResultCode.CANCELLED and self._is_handed_back and not self.cancelled:
            if may_hand_back(self._member.market.execution, self._duty.offer):
                self.cancelled = True  # and paid, or ever new calls that never end would compute for nothing
            elif not self._piece_bytes and len(self._transcript.answers) <= self._given.is_resident:
                self.cancelled = True
                return RunResult(ResultCode.CANCELLED, reason="its first call was handed back")
            elif not (self._piece_bytes or self._given.is_resident):
                stopped = None  # the call has left no trace, so it is free
            elif not await self._may_file_stop():
                return RunResult(ResultCode.UNAVAILABLE, reason="a call was handed back, and its user did not cancel")
        begun = len(self._transcript.answers) + (stopped is not None)
        if not begun:
            self.cancelled = True
            return unanswered or RunResult(ResultCode.CANCELLED, reason="no call came")
        received, signature = self._signed[begun - 1]
        result = await run.end(received, stopped)
        if result.code is ResultCode.UNAVAILABLE:
            return result
        record = CallsRecord(tuple(self._transcript.calls[:begun]), signature, decode(result.output, ChannelOutput))
        seal = MessageSeal(self._given.key, self._duty.offer_id, "record")
        sealed = await to_thread_if_large(
            self._transcript.call_bytes, lambda: seal.seal(encode(record), secrets.token_bytes)
        )
        try:
            await self._bulk.put(StorageArea.CALLS, self._duty.offer_id, sealed)
        except (NoSpace, TooMany) as error:  # who files a result and cannot hand its auditors the calls is fined
            return RunResult(ResultCode.UNAVAILABLE, reason=error.detail)
        return result

    async def _may_file_stop(self) -> bool:
        """Wait for the user's CANCEL, which a client sends if a closed pack is not filed."""
        with suppress(TimeoutError):
            async with asyncio.timeout(self._member.market.params.file_ms / 2000):
                while not self.cancelled:
                    self._changed.clear()
                    await self._changed.wait()
        return self.cancelled
