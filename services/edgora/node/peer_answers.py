"""What this node answers other nodes' API halves (wire.peer, ledger.md 17). What it asks them is in `peers`.

Rule 1: inputs and results are given out only for a reason that stands on the ledger: an assignment, a drawn audit, a
        filed result. We may be some blocks behind the caller, so we wait a moment for a reason that is not there yet.
Rule 2: an input's key is sealed anew, to the caller's certified RSA key and to nobody else.
Rule 3: Held is signed after the sealed result is on disk.
"""

import asyncio
import secrets
from collections.abc import Callable
from typing import TypeVar

import msgspec

from edgora.crypto.seal import Envelope, SealError, SharedKey, reseal_with
from edgora.market import duties
from edgora.node.bulk import Bulk
from edgora.node.content_keys import ContentKeys
from edgora.node.directory import Directory
from edgora.node.latest import Latest
from edgora.node.member import Member
from edgora.node.peers import MAX_SEALED_RESULT, decode_request
from edgora.node.records import InputRecord, ResultRecord
from edgora.ports.blobs import Room
from edgora.wire import peer
from edgora.wire.codec import decode, encode
from edgora.wire.errors import EdgoraError, NotFound, Refused, TooLarge, Unavailable
from edgora.wire.market import Held, TaskState

__all__ = ["Holds", "PeerAnswers"]

T = TypeVar("T")
LAG_S = 2.0
"""How long we wait for a reason that the caller's state may have before ours."""
SHARED = 256
PARTIAL = 64
"""Results that may be on their way to us at a time."""
SENDING = 4
"""Large inputs, and as many large results, that stay in memory from their first chunk to their last."""


class PeerAnswers:
    """The handler of calls from other nodes."""

    def __init__(self, member: Member, directory: Directory, bulk: Bulk, keys: ContentKeys) -> None:
        self._member, self._directory, self._bulk, self._keys = member, directory, bulk, keys
        self._shared = Latest[bytes, SharedKey](SHARED)
        """By the digest of the other server's RSA key."""
        self._partial = Latest[tuple[bytes, int], bytearray](PARTIAL)
        """By offer id and executor: the beginnings of results that are on their way to us."""
        self._inputs = Latest[tuple[bytes, int], InputRecord](SENDING)
        self._results = Latest[tuple[bytes, int], tuple[bytes, int, bytes]](SENDING)
        """By offer id and caller: the sealed result, its code and its digest."""

    async def answer(self, caller: int, data: bytes) -> bytes:
        """Answer one request; a refusal is an answer, too."""
        try:
            return encode(await self._answer(caller, decode_request(data)))
        except EdgoraError as error:
            return encode(peer.Refusal(error.code, error.detail))

    async def _answer(self, caller: int, request: peer.Request) -> peer.Answer:
        match request:
            case peer.Describe():
                return peer.Description(encode(self._directory.own()), self._directory.position_mm(self._member.index))
            case peer.GetModule():
                return await self._module(request)
            case peer.GetInput() | peer.GetInputShared():
                return await self._input(caller, request)
            case peer.HoldResult():
                return await self._hold(caller, request)
            case peer.GetResult():
                return await self._result(caller, request)

    async def _once(self, holds: Callable[[], bool], refusal: str) -> None:
        """Wait until our state gives the reason. Raises Refused."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + LAG_S
        while not holds():
            left = deadline - loop.time()
            if left <= 0:
                raise Refused(refusal)
            await self._member.moved_or(left)

    async def _record(self, room: Room, offer_id: bytes, kind: type[T], what: str) -> T:
        record = await self._bulk.record(room, offer_id, kind)
        if record is None:
            raise NotFound(f"the {what} of task 0x{offer_id.hex()} is not here")
        return record

    async def _module(self, request: peer.GetModule) -> peer.Chunk:
        data = await self._bulk.get(Room.MODULES, request.digest)
        if data is None:
            raise NotFound(f"module 0x{request.digest.hex()} is not here")
        return peer.Chunk(len(data), data[request.offset : request.offset + peer.CHUNK])

    async def _input(self, caller: int, request: peer.GetInput | peer.GetInputShared) -> peer.InputAnswer:
        member, offer_id = self._member, request.offer_id
        reason = f"server {caller} has neither an assignment nor an audit of this task"
        await self._once(lambda: duties.may_fetch_input(member.market, offer_id, caller), reason)
        record = self._inputs.pop((offer_id, caller), None)
        if record is None or request.offset == 0:
            record = await self._record(Room.INPUTS, offer_id, InputRecord, "input")
        ciphertext = record.envelope.ciphertext
        if request.offset + peer.CHUNK < len(ciphertext):
            self._inputs[offer_id, caller] = record
        head = b""
        if request.offset == 0:
            bare = msgspec.structs.replace(record.envelope, ciphertext=b"")
            head = encode(await self._resealed(caller, record, bare, shared=isinstance(request, peer.GetInputShared)))
        piece = ciphertext[request.offset : request.offset + peer.CHUNK]
        return peer.InputAnswer(head, len(ciphertext), piece, record.result_key)

    async def _resealed(self, caller: int, record: InputRecord, bare: Envelope, *, shared: bool) -> Envelope:
        """The envelope for the caller alone, under a key that we share with it if it knows such keys."""
        theirs = await self._directory.sealing_key(caller)
        try:
            key = await self._keys.of(record)
        except SealError as error:
            raise Unavailable(error.detail) from None
        if not shared:
            return reseal_with(bare, key, theirs)
        if theirs.digest not in self._shared:
            self._shared[theirs.digest] = SharedKey(theirs, secrets.token_bytes)
        return self._shared[theirs.digest].reseal(bare, key, secrets.token_bytes)

    async def _hold(self, caller: int, request: peer.HoldResult) -> peer.Kept:
        member, offer_id = self._member, request.offer_id
        reason = f"server {caller} is not the executor of this task"
        await self._once(lambda: duties.may_hold_result(member.market, offer_id, caller), reason)
        whole = self._collected(caller, request)
        if whole is None:
            return peer.Kept(member.index, 0, None)
        envelope = decode(whole, Envelope)
        if envelope.cipher_digest != request.cipher_digest:
            raise Refused("the sealed result is not the announced one")
        record = encode(ResultRecord(offer_id, request.code, request.result_digest, envelope))
        await self._bulk.put(Room.RESULTS, offer_id, record)
        seen_ms = member.clock.now_ms()
        held = Held(offer_id, request.result_digest, request.cipher_digest, seen_ms)
        return peer.Kept(member.index, seen_ms, member.signer.sign(held.digest(member.genesis.ledger_domain())))

    def _collected(self, caller: int, request: peer.HoldResult) -> bytes | None:
        """The whole sealed result once its last chunk is here."""
        if request.total > MAX_SEALED_RESULT or len(request.data) > peer.CHUNK:
            raise TooLarge(f"a result of {request.total} octets in chunks of {len(request.data)}")
        name = (request.offer_id, caller)
        if request.offset == 0:
            self._partial.pop(name, None)
            self._partial[name] = bytearray()
        partial = self._partial.get(name)
        if partial is None or len(partial) != request.offset:
            raise Refused(f"chunk at {request.offset} is out of order; start again at 0")
        partial += request.data
        if len(partial) < request.total:
            return None
        del self._partial[name]
        if len(partial) > request.total:
            raise Refused(f"{len(partial)} octets of an announced {request.total}")
        return bytes(partial)

    def _serves(self, offer_id: bytes) -> bool:
        market, record = self._member.market, self._member.follower.archive.tasks.get(offer_id)
        if market.task(offer_id) is not None or record is None:
            return duties.may_serve_result(market, offer_id)
        return record.result is not None and record.cause in {None, TaskState.UNPAYABLE}  # the state has forgotten it

    async def _result(self, caller: int, request: peer.GetResult) -> peer.ResultAnswer:
        offer_id = request.offer_id
        await self._once(lambda: self._serves(offer_id), "this task's result is not served")
        sending = self._results.pop((offer_id, caller), None)
        if sending is None or request.offset == 0:
            record = await self._record(Room.RESULTS, offer_id, ResultRecord, "result")
            sending = encode(record.envelope), record.code, record.result_digest
        whole, code, digest = sending
        if request.offset + peer.CHUNK < len(whole):
            self._results[offer_id, caller] = sending
        return peer.ResultAnswer(len(whole), whole[request.offset : request.offset + peer.CHUNK], code, digest)


Holds = PeerAnswers  # released name
