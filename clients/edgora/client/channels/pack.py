"""One pack as its user sees it: the signed calls, the signed answers, and their comparison with what was certified."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec
from msgspec import structs

from edgora.client.account.orders import Order
from edgora.client.files import LocalFile
from edgora.client.functions.calls import Batch
from edgora.client.keys.trust import Trust, Untrusted, hex0x
from edgora.client.tasks.delivery import Delivery
from edgora.client.tasks.snippets import find_snippets
from edgora.client.tasks.ticket import Ticket
from edgora.crypto.channels import MessageSeal
from edgora.crypto.sign import SigningKey, recover
from edgora.foundation.decoding import prepared
from edgora.foundation.stopping import cancel_and_wait
from edgora.outbound.websocket import Socket
from edgora.wire.encoding.codec import decode, decode_with, encode
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.market.channels import (
    ANSWER_CODES,
    BEAT_MS,
    Answered,
    AnswerMessage,
    Called,
    CallMessage,
    CallResult,
    ChannelOutput,
    Connect,
    Greeting,
    PackClosed,
    Piece,
    SnippetCall,
    SnippetGreeting,
    Transcript,
    chained,
)
from edgora.wire.market.times import OPEN_MS
from edgora.wire.market.transactions import STOPPED_CODES, ResultCode
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.packs import START_FUEL, ChannelInput
from edgora.wire.tasks.snippets import leave_out

_POLL_MS = BEAT_MS // 2
_SILENT_POLLS = 6
"""After so many polls without a byte from a server that owes an answer, the client checks its own link."""
_BURST_BYTES = 2**16
_FROM_SERVER = msgspec.msgpack.Decoder(prepared(Piece | AnswerMessage | PackClosed))


class PackTerms(NamedTuple):
    """All that a repeat of a pack has in common with it."""

    order: Order
    files: Sequence[LocalFile]
    given: ChannelInput
    signer: SigningKey
    is_checked: bool = False
    """Whether f + 1 servers compute its calls."""
    batch: Batch | None = None
    """For a function: what reads its answers."""
    snippet_ids: Sequence[bytes] = ()
    """Those of the snippets in its first call."""


class Pack:
    """A task on the ledger. It takes calls once it is `connected`."""

    def __init__(self, terms: PackTerms, ticket: Ticket, settling: int, trust: Trust) -> None:
        self.terms, self.ticket, self.settling, self._trust = terms, ticket, settling, trust
        self.server = ticket.offer.source
        self.kind = ticket.offer.runtime_kind
        self.transcript = Transcript(ticket.offer, "", terms.given)
        self.signatures: list[bytes] = []
        """The server's, for each answer that came over the connection."""
        self.is_ended = False
        self.on_piece: Callable[[bytearray], None] = lambda _: None
        """Gets the next answer's output so far."""
        self.on_answer: Callable[[CallResult, RunLog], None] = lambda _answer, _log: None
        self._has_output = asyncio.Event()
        self._pieces = bytearray()

    def token(self) -> bytes:
        return self.terms.signer.sign(Connect(self.ticket.task, self.server).digest(self._trust.domain))

    def query(self) -> str:
        """Return the query of the connection's URL."""
        snippets = b"".join(self.terms.snippet_ids).hex()
        return f"token={hex0x(self.token())}" + (snippets and f"&snippets={snippets}")

    def connected(self, socket: Socket, greeting: Greeting) -> None:
        self._socket, self.open_ms = socket, greeting.open_ms
        self._held_snippets = greeting.held if isinstance(greeting, SnippetGreeting) else None
        self.transcript = Transcript(self.ticket.offer, greeting.engine, self.terms.given)

    @property
    def unanswered(self) -> int:
        return len(self.transcript.calls) - len(self.transcript.answers)

    @property
    def unanswered_output(self) -> bytes:
        """What has arrived of the next answer."""
        return bytes(self._pieces)

    def call(self, call: bytes) -> None:
        self.transcript.add_call(call)
        self._has_output.set()

    def end(self) -> None:
        """Have the server file the pack. It begins no further call."""
        self.is_ended = True
        self._has_output.set()

    async def talk(self, check_link: Callable[[], Awaitable[None]]) -> None:
        """Send calls and take answers until the server closes the pack. Raises EdgoraError if it is lost before.

        check_link: Returns once the link has worked for long enough that a live server would have been heard.
        """
        tasks = [asyncio.ensure_future(part) for part in (self._read(), self._write(), self._watch(check_link))]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            next(task for task in tasks if task in done).result()
        finally:
            self.is_ended = True
            await cancel_and_wait(*tasks)
            await self._socket.close()

    async def _write(self) -> None:
        transcript, task = self.transcript, self.ticket.task
        seal, sent = MessageSeal(self.terms.given.key, task, "calls"), 0

        def message(call: bytes) -> bytes:
            called = Called(task, transcript.call_digests[sent], len(transcript.answers))
            signature = self.terms.signer.sign(called.digest(self._trust.domain))
            if call and sent == 1 and self._held_snippets is not None:
                snippets = find_snippets(call, self._held_snippets)
                short = SnippetCall(leave_out(call, snippets), called.received, signature, snippets)
                return seal.seal(encode(short), os.urandom)
            return seal.seal(encode(CallMessage(call, called.received, signature)), os.urandom)

        with suppress(Unavailable):
            while not self.is_ended:
                burst, size = [], 0
                while sent < len(transcript.calls) and size < _BURST_BYTES:
                    sent += 1
                    burst.append(message(transcript.calls[sent - 1]))
                    size += len(burst[-1])
                self._has_output.clear()
                await (self._socket.send(burst) if burst else self._has_output.wait())
            await self._socket.send([message(b"")])
        await asyncio.Future()  # answers may still be on their way, so the reader says how it ends

    async def _read(self) -> None:
        seal, output = MessageSeal(self.terms.given.key, self.ticket.task, "answers"), self._pieces
        while True:
            match decode_with(_FROM_SERVER, seal.open(await self._socket.receive()), "a server's message"):
                case PackClosed():
                    return
                case Piece(more) if more:
                    output += more
                    self._require_owed(CallResult(ResultCode.OK, START_FUEL, b""), len(output))
                    self.on_piece(output)
                case AnswerMessage(rest, signature, log):
                    answer = structs.replace(rest, output=b"".join((output, rest.output)))
                    self._take_signed(answer, signature)
                    output.clear()
                    self.on_answer(answer, log)

    def _require_owed(self, answer: CallResult, size: int) -> None:
        transcript = self.transcript
        is_within = size <= transcript.bytes_left and 0 <= answer.fuel - START_FUEL <= transcript.fuel_left
        if not self.unanswered or transcript.is_full or not is_within or answer.code not in ANSWER_CODES:
            raise Untrusted(f"server {self.server} gave an answer that no call of its pack can have", field="result")

    def _take_signed(self, answer: CallResult, signature: bytes) -> None:
        self._require_owed(answer, len(answer.output))
        transcript, count = self.transcript, len(self.transcript.answers) + 1
        answers = chained(transcript.answer_digests[-1], answer.summary)
        signed = Answered(self.ticket.task, transcript.call_digests[count], answers).digest(self._trust.domain)
        if recover(signed, signature) != self._trust.signer(self.server):
            raise Untrusted(f"server {self.server} has not signed its answer", field="result")
        transcript.add_answer(answer)
        self.signatures.append(signature)

    async def _watch(self, check_link: Callable[[], Awaitable[None]]) -> None:
        """Raise Unavailable once the server is silent. Polls are counted, not timed, since this process may be paused."""
        silent = 0
        for _ in range((self.open_ms + 4 * self.ticket.offer.run_ms + OPEN_MS) // _POLL_MS):
            reads = self._socket.reads
            await asyncio.sleep(_POLL_MS / 1000)
            silent = silent + 1 if reads == self._socket.reads else 0
            if silent >= _SILENT_POLLS and (self.unanswered or self.is_ended):
                await check_link()
                if reads == self._socket.reads:
                    break
                silent = 0
        raise Unavailable(f"server {self.server} does not answer")

    def take_filed(self, delivery: Delivery) -> ChannelOutput:
        """Pass on the answers that were filed and had not arrived. Raises Untrusted unless all others are in it too."""
        transcript, is_stopped = self.transcript, delivery.code in STOPPED_CODES
        other = Untrusted(
            f"server {self.server} has answered otherwise than was filed as task {hex0x(self.ticket.task)}",
            field="result",
            fix=f"do not rely on its last {len(transcript.answers):,} answers"
            + "; they are put up for audit" * self.kind.is_repeatable,
        )
        try:
            output = decode(delivery.output, ChannelOutput)
        except WireError:
            raise other from None
        arrived, begun = len(transcript.answers), output.received + len(output.rest) + is_stopped
        if output.received > arrived or not 0 < begun <= len(transcript.calls):
            raise other
        known, late = output.rest[: arrived - output.received], output.rest[arrived - output.received :]
        fuel = transcript.fuel + sum(each.fuel for each in late)
        is_charged_so = is_stopped or (delivery.code, delivery.fuel_used) == (ResultCode.OK, fuel)
        if (
            structs.replace(output, rest=known) != transcript.output(begun, output.received, output.unfinished)
            or not is_charged_so
        ):
            raise other
        if not (late[0].output if late else output.unfinished).startswith(self._pieces):
            raise other
        if late:
            self._pieces.clear()
        for answer in late:
            self._require_owed(answer, len(answer.output))
            transcript.add_answer(answer)
            self.on_answer(answer, RunLog())
        return output
