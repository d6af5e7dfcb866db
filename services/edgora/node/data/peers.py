"""Sends requests to other nodes (wire.peer). Their API processes, which serve data, answer in `peer_answers`.

Rule 1: no peer is trusted. Its data is verified against a digest on the ledger.
Rule 2: a peer's refusal is raised as Unavailable, because another server may have the same data.
Rule 3: a transfer is given up only when it stands still. A peer may trickle, so the caller sets a deadline.
"""

import asyncio
import math
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise

import msgspec

from edgora.crypto.results import is_reference
from edgora.crypto.seal import Envelope
from edgora.foundation.decoding import prepared
from edgora.foundation.stopping import cancel_and_wait
from edgora.node.data.records import ResultRecord
from edgora.ports.consensus import Consensus
from edgora.wire.encoding.codec import decode, decode_with, encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.market.transactions import MAX_INPUT, MAX_MODULE, MAX_OUTPUT, LongOffer, Offer
from edgora.wire.tasks import peer

__all__ = [
    "MAX_MODULE",
    "MAX_SEALED_RESULT",
    "SILENCE_S",
    "Peers",
    "decode_answer",
    "decode_request",
    "first_of",
    "opened_input",
]


MAX_SEALED_RESULT = MAX_OUTPUT + 1024 * 1024
"""The maximum size in bytes of a sealed result, including its envelope."""
TIMEOUT_MS = 5_000
SILENCE_S = 20
"""How long a transfer may stand still. A starved host takes many seconds for a chunk, and the links notice a dead one."""
_TRANSFERS = (peer.GetModule, peer.GetInputShared, peer.GetCalls, peer.GetResult, peer.HoldResult)
_DISTANT_S = 0.045
"""Below this round trip, an input that travels twice costs more than half a trip saves."""
_SURE_CALLS = 4
"""The quickest of fewer calls may have waited for a processor, as just after a start."""
_ASK_AGAIN_S = 0.05
_ALONE_S, _ALONE_BYTES_PER_S = 1.0, 8 * 2**20
"""How long one server alone is asked for something."""
_ASK_FAILED_S = 6.0
"""It is longer than one server is asked alone, so silent ones fail in a row, and the fetch with them."""
_request_decoder: msgspec.msgpack.Decoder[peer.Request] = msgspec.msgpack.Decoder(prepared(peer.Request))
_answer_decoder: msgspec.msgpack.Decoder[peer.Answer] = msgspec.msgpack.Decoder(prepared(peer.Answer))


def decode_request(data: bytes) -> peer.Request:
    """Decode a request. Raises WireError unless `data` is exactly one canonically encoded request."""
    return decode_with(_request_decoder, data, "peer request")


def decode_answer(data: bytes) -> peer.Answer:
    try:
        return decode_with(_answer_decoder, data, "a peer's answer")
    except WireError as error:
        raise Unavailable(error.detail) from None


def opened_input(first: peer.InputAnswer, ciphertext: bytes) -> tuple[Envelope, bytes]:
    """Return an input's envelope, and the key (SPKI) for the result. See `records.misfit` for their check."""
    try:
        envelope = msgspec.structs.replace(decode(first.head, Envelope), ciphertext=ciphertext)
    except WireError as error:
        raise Unavailable(f"a server's input: {error.detail}") from None
    return envelope, first.result_key


@dataclass(frozen=True)
class Peers:
    """A client for the other nodes."""

    consensus: Consensus
    round_trip_s: dict[int, float] = field(default_factory=dict)
    """The quickest call so far to each server."""
    _timed_calls: Counter[int] = field(default_factory=Counter)
    _awaited_inputs: dict[tuple[int, bytes], asyncio.Future[bytes]] = field(default_factory=dict)

    async def _exchange(self, server: int, request: peer.Request) -> bytes:
        loop = asyncio.get_running_loop()
        timeout_ms = 1000 * SILENCE_S if isinstance(request, _TRANSFERS) else TIMEOUT_MS
        began_s, call = loop.time(), self.consensus.call(server, encode(request), timeout_ms)
        if not (isinstance(request, peer.GetInputShared) and not request.offset and self.is_distant(server)):
            answer = await call
            self.round_trip_s[server] = min(loop.time() - began_s, self.round_trip_s.get(server, math.inf))
            self._timed_calls[server] += 1
            return answer
        pushed = self._awaited_inputs[server, request.offer_id] = loop.create_future()
        asked = asyncio.ensure_future(call)
        try:
            await asyncio.wait((asked, pushed), return_when=asyncio.FIRST_COMPLETED)
            return asked.result() if asked.done() else pushed.result()
        finally:
            asked.cancel()
            self._awaited_inputs.pop((server, request.offer_id), None)

    def is_distant(self, server: int) -> bool:
        return self.round_trip_s.get(server, 0) > _DISTANT_S

    def distant_servers(self) -> list[int]:
        """Those that are surely distant. Users are told, and may then pay more to keep a short call here."""
        return sorted(
            each for each, calls in self._timed_calls.items() if calls >= _SURE_CALLS and self.is_distant(each)
        )

    async def push_input(self, server: int, offer_id: bytes, answer: bytes) -> None:
        await self._call(server, peer.PushInput(offer_id, answer), peer.Chunk)

    async def check_ahead(self, server: int, offer: Offer, answer: peer.InputAnswer) -> None:
        await self._call(server, peer.CheckAhead(encode(offer), encode(answer)), peer.Chunk)

    async def attest(self, server: int, attestation: peer.Attestation) -> None:
        await self._call(server, attestation, peer.Chunk)

    def take_pushed(self, server: int, push: peer.PushInput) -> None:
        """It counts only as that server's answer to a request that is under way, and is checked like one."""
        if (awaited := self._awaited_inputs.pop((server, push.offer_id), None)) is not None:
            awaited.set_result(push.answer)

    async def _call[T](self, server: int, request: peer.Request, kind: type[T]) -> T:
        answer = decode_answer(await self._exchange(server, request))
        if isinstance(answer, peer.Refusal):
            raise Unavailable(f"server {server} refuses: {answer.detail}")
        if not isinstance(answer, kind):
            raise Unavailable(f"server {server} answered with a {type(answer).__name__}")
        return answer

    async def _download[Part: (peer.Chunk, peer.InputAnswer, peer.ResultAnswer)](
        self, server: int, request_at: Callable[[int], peer.Request], kind: type[Part], limit: int
    ) -> tuple[Part, bytes]:
        """Download data in chunks, at most `limit` bytes. Return the first answer and the complete data.

        `request_at` builds the request for the chunk at a given offset.
        """
        first = part = await self._call(server, request_at(0), kind)
        if len(first.data) == first.total <= limit:
            return first, first.data
        data = bytearray()
        while True:
            data += part.data
            stalled = not part.data and len(data) < part.total
            if part.total > limit or len(data) > part.total or stalled:
                raise Unavailable(f"a peer announced {part.total} bytes and sent {len(data)}")
            if len(data) == part.total:
                return first, bytes(data)
            part = await self._call(server, request_at(len(data)), kind)

    async def describe(self, server: int) -> peer.Description:
        return await self._call(server, peer.Describe(), peer.Description)

    async def history(self, server: int, first: int, last: int) -> peer.History:
        return await self._call(server, peer.GetHistory(first, last), peer.History)

    async def reaches_us(self, server: int) -> bool:
        """Ask a validator whether this node answers at its URL."""
        return (await self._call(server, peer.CallBack(), peer.CalledBack)).reached

    async def self_test(self, server: int, part: peer.TestedPart) -> peer.Timing:
        return await self._call(server, peer.SelfTest(part), peer.Timing)

    async def want_head(self, server: int) -> None:
        await self._call(server, peer.WantHead(), peer.Chunk)

    async def progress(self, server: int, offer_id: bytes) -> peer.Progress:
        return await self._call(server, peer.GetProgress(offer_id), peer.Progress)

    async def prepared_height(self, server: int) -> int:
        """Ask a validator, which may be this server, for the highest block that it may have helped to commit."""
        return (await self._call(server, peer.GetPrepared(), peer.Prepared)).height

    async def module(self, server: int, digest: bytes, offer_id: bytes) -> bytes:
        """Fetch the module of a task, and verify it against its digest."""
        _, data = await self._download(
            server, lambda offset: peer.GetModuleFor(digest, offset, offer_id), peer.Chunk, MAX_MODULE
        )
        if keccak(data) != digest:
            raise Unavailable(f"server {server} sent a module that does not match {digest.hex()}")
        return data

    async def calls(self, server: int, offer_id: bytes, limit: int) -> bytes:
        _, data = await self._download(server, lambda offset: peer.GetCalls(offer_id, offset), peer.Chunk, limit)
        return data

    async def sealed_input(self, server: int, offer_id: bytes) -> tuple[Envelope, bytes]:
        """Fetch an input that `server` reseals for our node alone. Return it and the key (SPKI) for the result."""
        first, ciphertext = await self._download(
            server, lambda offset: peer.GetInputShared(offer_id, offset), peer.InputAnswer, MAX_INPUT
        )
        return opened_input(first, ciphertext)

    async def hold(
        self, server: int, result: ResultRecord, log: bytes = b"", ahead: LongOffer | None = None
    ) -> peer.Kept:
        """Send a sealed result and log for `server` to hold. Return its last answer, which has its signed confirmation.

        `ahead` is the offer of a small result whose task `server` may not have on its ledger yet.
        """
        offer_id, code, digest, envelope = result.offer_id, result.code, result.result_digest, result.envelope
        data = encode(envelope)
        log = log if len(log) <= peer.MAX_LOG else b""
        if ahead is not None and len(data) + len(log) <= peer.CHUNK // 2:
            offer = encode(ahead)
            early = peer.HoldAhead(offer_id, code, digest, envelope.cipher_digest, len(data), 0, data, log, offer)
            if (reply := await self._call(server, early, peer.Kept)).signature is not None:
                return reply
        offsets = list(range(0, len(data), peer.CHUNK))
        if len(data) - offsets[-1] + len(log) > peer.CHUNK:  # the last request needs room for the log
            offsets.append(len(data) - 1)
        for offset, end in pairwise([*offsets, len(data)]):
            fields = offer_id, code, digest, envelope.cipher_digest, len(data), offset, data[offset:end]
            request = peer.HoldResult(*fields)
            sent = peer.HoldWithLog(*fields, log) if log and end == len(data) else request
            reply = await self._call(server, sent, peer.Kept)
        while reply.signature is None and is_reference(envelope):  # it is still fetching the result's file from us
            await asyncio.sleep(_ASK_AGAIN_S)
            reply = await self._call(server, request, peer.Kept)
        if reply.signature is None:
            raise Unavailable(f"server {server} did not confirm the whole result")
        return reply

    async def sealed_result(self, server: int, offer_id: bytes, cipher_digest: bytes) -> tuple[Envelope, bytes]:
        """Fetch (envelope, result digest) from a holder. The envelope is verified against `cipher_digest`."""
        first, data = await self._download(
            server, lambda offset: peer.GetResult(offer_id, offset), peer.ResultAnswer, MAX_SEALED_RESULT
        )
        try:
            envelope = decode(data, Envelope)
        except WireError as error:
            raise Unavailable(f"server {server}: {error.detail}") from None
        if envelope.cipher_digest != cipher_digest:
            raise Unavailable(f"server {server} sent a result that does not match {cipher_digest.hex()}")
        return envelope, first.result_digest


async def first_of[T](servers: Sequence[int], ask: Callable[[int], Awaitable[T]], octets: int = 0) -> T:
    """Ask the servers in order and return the first answer. Raises Unavailable if all fail.

    A server that is slow for `octets` may go on, but the next one is asked beside it. So are those that have failed,
    from time to time: one that never ends its answer must not hide that another is back.
    """
    unasked = iter(servers)
    errors: dict[int, str] = {}
    pending: dict[asyncio.Future[T], int] = {}
    try:
        while True:
            if (server := next(unasked, None)) is not None:
                pending[asyncio.ensure_future(ask(server))] = server
            if not pending:
                raise Unavailable("; ".join(errors.values()) or "no server holds it")
            patience_s = _ASK_FAILED_S if server is None else _ALONE_S + octets / _ALONE_BYTES_PER_S
            done, _ = await asyncio.wait(pending, timeout=patience_s, return_when=asyncio.FIRST_COMPLETED)
            if server is None and not done:
                pending |= {asyncio.ensure_future(ask(failed)): failed for failed in errors}
                errors.clear()
            for request in done:
                asked = pending.pop(request)
                try:
                    return request.result()
                except Unavailable as error:
                    errors[asked] = error.detail
    finally:
        await cancel_and_wait(*pending)
