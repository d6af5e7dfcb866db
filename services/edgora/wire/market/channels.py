"""A pack whose items arrive one by one: the calls of a channel (protocol/channels.md).

The pack is a task with the flag CHANNEL. Its calls form one hash chain and its answers another. Both begin with all else
that an answer depends on, so equal digests of calls must give equal digests of answers, in whichever task.
"""

from hashlib import sha256
from typing import Final, Literal

from edgora.wire.encoding.codec import B32, B65, U8, U16, U32, U48, WireStruct, decode, either, encode
from edgora.wire.encoding.eip712 import Typed
from edgora.wire.market.transactions import PAID_CODES, Offer, ResultCode
from edgora.wire.tasks.inputs import RunLog
from edgora.wire.tasks.packs import START_FUEL, ChannelInput
from edgora.wire.tasks.snippets import SnippetId, Snippets

MAX_CALLS: Final = 65_536
MAX_CALL_BYTES: Final = 16 * 2**20
MAX_MESSAGE_BYTES: Final = MAX_CALL_BYTES + 2**17
"""A call or a part of an answer, with its signature and its log."""
CORE_MS: Final = 24_000
"""A pack's usual fuel as a core's time. It is renewed at a third of that, so even a busy channel files one in 8 s."""
BEAT_MS: Final = 500
"""A server sends something at least this often, so that a long call differs from a dead server."""
ANSWER_CODES: Final = PAID_CODES | {ResultCode.BAD_INPUT}
"""How a call ends on every server or on none. Each is paid, so that no call can make those before it free."""
SUMMARY_BYTES: Final = 1 + 8 + 32
_ITEM_BYTES, _OUTPUT_BYTES = 32, 128
"""What each call and answer counts beyond its own bytes, and what a `ChannelOutput` takes without answers."""


class Connect(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The user's claim to a pack's one connection. It names the server, so that no other can use it."""

    TYPE = "Connect(bytes32 offerId,uint16 server)"
    offer_id: B32
    server: U16


class Called(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The user orders these calls in this pack, and has `received` so many answers."""

    TYPE = "Called(bytes32 offerId,bytes32 calls,uint32 received)"
    offer_id: B32
    calls: B32
    received: U32


class Answered(Typed, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A server's word that these calls have these answers. It is fined if they have others."""

    TYPE = "Answered(bytes32 offerId,bytes32 calls,bytes32 answers)"
    offer_id: B32
    calls: B32
    answers: B32


class CallResult(WireStruct, frozen=True):
    code: U8
    fuel: U48
    output: bytes

    @property
    def summary(self) -> bytes:
        """Its link in the chain of answers."""
        return bytes((self.code,)) + self.fuel.to_bytes(8) + sha256(self.output).digest()

    def __repr__(self) -> str:
        return f"CallResult({len(self.output)} bytes, hidden)"


class ChannelOutput(WireStruct, frozen=True):
    """The pack's result. In a task that was stopped, the last call has no answer."""

    calls: B32
    received: U32
    answers: B32
    """The digest of the first `received` answers."""
    rest: tuple[CallResult, ...]
    """The others in full, so that the user gets whatever it pays for."""
    unfinished: bytes = b""
    """What a resident program has sent ahead in the call that was stopped."""


class CallsRecord(WireStruct, frozen=True):
    """What an executor owes its auditors. The filed digest fixes `output`, and that fixes the rest."""

    calls: tuple[bytes, ...]
    signature: B65
    output: ChannelOutput


# ---- the connection


class Greeting(WireStruct, frozen=True):
    """A node's first message, and the only one that is not sealed."""

    state: Literal["ready", "waiting", "elsewhere", "ended"]
    server: U16 = 0
    engine: str = ""
    open_ms: U32 = 0
    """For how long it takes calls."""


class CallMessage(WireStruct, frozen=True):
    """From the user. An empty `call` ends the pack."""

    call: bytes
    received: U32
    signature: B65


class SnippetGreeting(Greeting, frozen=True):
    """The greeting for a user that has asked which snippets the server has."""

    held: tuple[SnippetId, ...] = ()


class SnippetCall(CallMessage, frozen=True):
    """A pack's first call after a `SnippetGreeting`. The signature covers the call with its snippets put back."""

    snippets: Snippets


_ANY_GREETING, _ANY_CALL = either(Greeting, SnippetGreeting), either(CallMessage, SnippetCall)


def decode_greeting(message: bytes) -> Greeting:
    """Decode a greeting of either form. Raises WireError."""
    greeting: Greeting = decode(message, _ANY_GREETING)
    return greeting


def decode_call(message: bytes, *, is_first: bool) -> CallMessage:
    """Decode a user's message, of which only the first may be a `SnippetCall`. Raises WireError."""
    call: CallMessage = decode(message, _ANY_CALL if is_first else CallMessage)
    return call


class Piece(WireStruct, frozen=True, tag=0):
    """More of the next answer's output. An empty one is a sign of life."""

    output: bytes


class AnswerMessage(WireStruct, frozen=True, tag=1):
    result: CallResult
    """Its output is what follows the pieces."""
    signature: B65
    log: RunLog
    """Not signed, since servers may differ in it."""


class PackClosed(WireStruct, frozen=True, tag=2):
    """The server answers no more, and files the pack."""


def chained(digest: bytes, item: bytes) -> bytes:
    link = sha256(digest)
    link.update(item)
    return link.digest()


class Transcript:
    """The calls and answers of one pack so far. User, executor and auditors each keep one."""

    def __init__(self, offer: Offer, engine: str, given: ChannelInput) -> None:
        self._offer, self._is_resident = offer, given.is_resident
        limits = offer.fuel_limit, offer.memory_pages, offer.output_octets
        first = sha256(encode((offer.module_digest, offer.runtime, engine, *limits, offer.files, given))).digest()
        self.calls: list[bytes] = []
        self.answers: list[CallResult] = []
        self.call_digests, self.answer_digests = [first], [first]
        """At index n, the digest of the first n."""
        self.fuel, self.call_bytes, self.answer_bytes = 0, 0, _OUTPUT_BYTES

    def fits(self, call_bytes: int) -> bool:
        """The offer's output limit bounds the calls together, and the answers together."""
        has_room = self.call_bytes + call_bytes + _ITEM_BYTES <= self._offer.output_octets
        return has_room and 0 < call_bytes <= MAX_CALL_BYTES and len(self.calls) < MAX_CALLS

    def add_call(self, call: bytes) -> None:
        self.calls.append(call)
        self.call_digests.append(chained(self.call_digests[-1], call))
        self.call_bytes += len(call) + _ITEM_BYTES

    def add_answer(self, answer: CallResult) -> None:
        self.answers.append(answer)
        self.answer_digests.append(chained(self.answer_digests[-1], answer.summary))
        self.fuel += answer.fuel
        self.answer_bytes += len(answer.output) + _ITEM_BYTES

    @property
    def fuel_left(self) -> int:
        """For the next call's own run."""
        return self._offer.fuel_limit - self.fuel - START_FUEL

    @property
    def bytes_left(self) -> int:
        return self._offer.output_octets - self.answer_bytes - _ITEM_BYTES

    @property
    def has_exited(self) -> bool:
        return self._is_resident and bool(self.answers) and self.answers[-1].code != ResultCode.OK

    @property
    def is_full(self) -> bool:
        """Whether no further call may begin. So each has half of the limits at least, but for a resident's first."""
        is_half_used = self.fuel >= self.fuel_left or self.answer_bytes >= self.bytes_left
        is_used_up = min(self.fuel_left, self.bytes_left) <= 0
        return (is_half_used and len(self.answers) > self._is_resident) or is_used_up or self.has_exited

    def output(self, calls: int, received: int, unfinished: bytes = b"") -> ChannelOutput:
        return ChannelOutput(
            self.call_digests[calls],
            received,
            self.answer_digests[received],
            tuple(self.answers[received:]),
            unfinished,
        )
