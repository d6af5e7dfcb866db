"""Answers other nodes' requests for modules, inputs and results (wire.peer, ledger.md 17). `node.data.peers` sends them.

Rule 1: an input or result is handed out only if the ledger authorizes it, through an assignment, a drawn audit or a
        filed result. This node may be a few blocks behind the caller, so it waits briefly for the authorization.
        `module_access` has the rules for modules.
Rule 2: an input's content key is resealed to the caller's certified RSA key and to no other key.
Rule 3: `Held`, this server's statement that it has a copy of a result, is signed only after the copy is on disk.
        A copy is taken from the task's executor, or before that from its source (`early_results`).
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Sequence

import msgspec
from cachetools import FIFOCache

from edgora.crypto.results import is_reference
from edgora.crypto.seal import Envelope, SealError, SharedKey
from edgora.market import duties
from edgora.node.data.bulk import Bulk, no_module
from edgora.node.data.call_backs import CallBacks
from edgora.node.data.content_keys import ContentKeys
from edgora.node.data.directory import Directory
from edgora.node.data.peers import MAX_SEALED_RESULT, decode_request
from edgora.node.data.records import InputRecord, ResultRecord, held_log
from edgora.node.view.member import Member
from edgora.node.view.past_blocks import history_for_peer
from edgora.ports.blobs import StorageArea
from edgora.ports.consensus import Consensus
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import EdgoraError, NotFound, Refused, TooLarge, Unavailable
from edgora.wire.market.transactions import Held, OfferFlag, TaskState
from edgora.wire.tasks import peer

AUTHORIZATION_WAIT_S = 2.0
"""How long a request waits for its authorization to appear in this node's copy of the ledger."""
CACHED_KEYS = 256
"""The number of cached keys that are shared with other servers."""
MAX_INCOMING = 64
"""The maximum number of partly received results."""
MAX_COPIES = 8
"""The different results of one task that are held for an executor. An honest one has a new one only after a restart."""
_COUNTED_TASKS = 16_384
MAX_OUTGOING = 4
"""The number of large inputs, and also of large results, that stay in memory while they are sent in chunks."""


async def _no_self_test(_part: peer.TestedPart) -> peer.Timing:
    raise Unavailable("this server has no self-tests")


def _no_progress(offer_id: bytes) -> peer.Progress:
    raise NotFound(f"task 0x{offer_id.hex()} does not run here")


def _announced(request: peer.HoldResult, sealed: bytes) -> Envelope:
    """Return the sealed result of a request. Raises an EdgoraError if it or its log cannot be held."""
    envelope = decode(sealed, Envelope)
    if envelope.cipher_digest != request.cipher_digest:
        raise Refused("the sealed result is not the announced one")
    if isinstance(request, peer.HoldWithLog) and len(request.log) > peer.MAX_LOG:
        raise TooLarge(f"a log of {len(request.log)} bytes; at most {peer.MAX_LOG} are held")
    return envelope


class PeerAnswers:
    """The handler of calls from other nodes."""

    def __init__(
        self,
        member: Member,
        directory: Directory,
        bulk: Bulk,
        keys: ContentKeys,
        consensus: Consensus | None = None,
        call_backs: CallBacks | None = None,
        documents: Sequence[ServerMetadata] = (),
    ) -> None:
        """Without `consensus`, this server answers no linear read. `documents` are its key documents."""
        self._consensus, self._call_backs, self._documents = consensus, call_backs, tuple(map(encode, documents))
        self._member, self._directory, self._bulk, self._keys = member, directory, bulk, keys
        self.progress_of: Callable[[bytes], peer.Progress] = _no_progress
        """Says how far one of this server's runs is, or raises NotFound. Set by the runs, which are built later."""
        self.take_pushed: Callable[[int, peer.PushInput], None] = lambda _server, _push: None
        self.check_ahead: Callable[[int, peer.CheckAhead], None] = lambda _server, _request: None
        self.take_attestation: Callable[[int, peer.Attestation], None] = lambda _server, _attestation: None
        self.file_head: Callable[[], Awaitable[None]] = lambda: asyncio.sleep(0)
        self.self_test: Callable[[peer.TestedPart], Awaitable[peer.Timing]] = _no_self_test
        self._shared_keys = FIFOCache[bytes, SharedKey](CACHED_KEYS)
        """The keys shared with other servers, by the digest of the other server's RSA key."""
        self._incoming_results = FIFOCache[tuple[bytes, int], bytearray](MAX_INCOMING)
        """Partly received results, by (offer id, executor)."""
        self._announced_ms = FIFOCache[tuple[bytes, bytes], int](MAX_INCOMING)
        """When each of the latest results was first named to us, by (offer id, cipher digest)."""
        self._held_digests = FIFOCache[tuple[bytes, int], set[bytes]](_COUNTED_TASKS)
        """The cipher digests of the copies that are held, by (offer id, executor)."""
        self._outgoing_inputs = FIFOCache[tuple[bytes, int], InputRecord](MAX_OUTGOING)
        """Inputs that are being sent, by (offer id, caller)."""
        self._outgoing_results = FIFOCache[tuple[bytes, int], tuple[bytes, int, bytes]](MAX_OUTGOING)
        """Results that are being sent, by (offer id, caller): (sealed result, result code, result digest)."""

    async def answer(self, caller: int, data: bytes) -> bytes:
        """Answer one encoded request. An EdgoraError is returned as an encoded `Refusal`."""
        try:
            return encode(await self._answer(caller, decode_request(data)))
        except EdgoraError as error:
            return encode(peer.Refusal(error.code, error.detail))
        except OSError as error:  # the caller can then turn to another server at once
            return encode(peer.Refusal(Unavailable.code, f"its disk fails: {error.strerror}"))

    async def _answer(self, caller: int, request: peer.Request) -> peer.Answer:
        match request:
            case peer.Describe():
                return peer.Description(
                    encode(self._directory.own_document()), self._directory.position_mm(self._member.index)
                )
            case peer.GetDocuments() | peer.CallBack() | peer.WantHead() | peer.SelfTest():
                return await self._do_favour(caller, request)
            case peer.GetModule():
                return await self._serve_module(caller, request)
            case peer.GetInputShared():
                return await self._serve_input(caller, request)
            case peer.GetCalls():
                return await self._serve_calls(caller, request)
            case peer.PushInput() | peer.Attestation() | peer.CheckAhead():
                self._take(caller, request)
                return peer.Chunk(0, b"")
            case peer.HoldAhead():
                return await self._hold_ahead(caller, request)
            case peer.HoldResult():
                return await self._hold_result(caller, request)
            case peer.GetResult():
                return await self._serve_result(caller, request)
            case peer.GetHistory():
                return history_for_peer(self._member.follower, request)
            case peer.GetProgress():
                return self.progress_of(request.offer_id)
            case peer.GetPrepared():
                if self._consensus is None:
                    raise Unavailable("this server has no replica")
                status = await self._consensus.status()
                return peer.Prepared(max(status.committed_height, status.prepared_height))

    def _take(self, caller: int, request: peer.PushInput | peer.Attestation | peer.CheckAhead) -> None:
        match request:
            case peer.PushInput():
                self.take_pushed(caller, request)
            case peer.Attestation():
                self.take_attestation(caller, request)
            case peer.CheckAhead():
                self.check_ahead(caller, request)

    async def _do_favour(
        self, caller: int, request: peer.GetDocuments | peer.CallBack | peer.WantHead | peer.SelfTest
    ) -> peer.Answer:
        match request:
            case peer.GetDocuments():
                return peer.Documents(self._documents)
            case peer.CallBack():
                return peer.CalledBack(self._call_backs is not None and await self._call_backs.reaches(caller))
            case peer.SelfTest():
                return await self.self_test(request.part)
            case peer.WantHead():
                await self.file_head()
                return peer.Chunk(0, b"")

    async def _wait_until(self, condition: Callable[[], bool], refusal: str) -> None:
        """Wait until `condition` returns True. Raises Refused with the message `refusal` after AUTHORIZATION_WAIT_S."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + AUTHORIZATION_WAIT_S
        while not condition():
            remaining_s = deadline - loop.time()
            if remaining_s <= 0:
                raise Refused(refusal)
            await self._member.wait_for_block(remaining_s)

    async def _load_record[T](self, area: StorageArea, offer_id: bytes, kind: type[T], label: str) -> T:
        record = await self._bulk.read_record(area, offer_id, kind)
        if record is None:
            raise NotFound(f"the {label} of task 0x{offer_id.hex()} is not here")
        return record

    async def _serve_module(self, caller: int, request: peer.GetModule) -> peer.Chunk:
        offer_id = request.offer_id if isinstance(request, peer.GetModuleFor) else None
        await self._bulk.check_module_reader(request.digest, caller, offer_id)
        part = await self._bulk.module_part(request.digest, request.offset, peer.CHUNK)
        if part is None:
            raise no_module(request.digest)
        return peer.Chunk(*part)

    async def _serve_input(self, caller: int, request: peer.GetInputShared) -> peer.InputAnswer:
        member, offer_id = self._member, request.offer_id
        reason = f"server {caller} has neither an assignment nor an audit of this task"
        await self._wait_until(lambda: duties.may_fetch_input(member.market, offer_id, caller), reason)
        return await self.input_for(caller, request)

    async def input_for(self, caller: int, request: peer.GetInputShared) -> peer.InputAnswer:
        """Answer without asking the ledger whether that server may have the input."""
        offer_id = request.offer_id
        record = self._outgoing_inputs.pop((offer_id, caller), None)
        if record is None or request.offset == 0:
            record = await self._load_record(StorageArea.INPUTS, offer_id, InputRecord, "input")
        ciphertext = record.envelope.ciphertext
        if request.offset + peer.CHUNK < len(ciphertext):  # more chunks follow
            self._outgoing_inputs[offer_id, caller] = record
        head = b""  # the envelope without its ciphertext; only the first chunk carries it
        if request.offset == 0:
            metadata = msgspec.structs.replace(record.envelope, ciphertext=b"")
            head = encode(await self._reseal(caller, record, metadata))
        chunk = ciphertext[request.offset : request.offset + peer.CHUNK]
        return peer.InputAnswer(head, len(ciphertext), chunk, record.result_key)

    async def _serve_calls(self, caller: int, request: peer.GetCalls) -> peer.Chunk:
        member, offer_id = self._member, request.offer_id
        reason = f"server {caller} has no audit of this task"
        await self._wait_until(lambda: duties.may_fetch_input(member.market, offer_id, caller), reason)
        part = await self._bulk.part(StorageArea.CALLS, offer_id, request.offset, peer.CHUNK)
        if part is None:
            raise NotFound(f"the calls of task 0x{offer_id.hex()} are not here")
        return peer.Chunk(*part)

    async def _reseal(self, caller: int, record: InputRecord, metadata: Envelope) -> Envelope:
        """Reseal the envelope for the caller only, by an AES key that is shared with it. That is faster than RSA."""
        if record.offer.flags & OfferFlag.MEMBERS and not self._member.market.execution.is_trusted(caller):
            # Its admission may have ended since the ledger chose it.
            raise Refused(f"the task is for members only, and server {caller} is none")
        caller_key = await self._directory.sealing_key(caller)
        try:
            key = await self._keys.unwrap(record)
        except SealError as error:
            raise Unavailable(error.detail) from None
        if caller_key.digest not in self._shared_keys:
            self._shared_keys[caller_key.digest] = SharedKey(caller_key, secrets.token_bytes)
        return self._shared_keys[caller_key.digest].reseal(metadata, key, secrets.token_bytes)

    async def _hold_ahead(self, caller: int, request: peer.HoldAhead) -> peer.Kept:
        bulk, offer_id = self._bulk, request.offer_id
        await bulk.early_results.sweep()
        envelope = _announced(request, request.data)
        if is_reference(envelope) or (owner := bulk.early_results.admit(caller, request)) is None:
            return await self._hold_result(caller, request)
        # Both writes are queued at once, so that neither can follow those of a later executor.
        record = encode(ResultRecord(offer_id, request.code, request.result_digest, envelope))
        logs = [bulk.store_log(offer_id, held_log(request.log, envelope), owner)] if request.log else []
        await asyncio.gather(bulk.put(StorageArea.RESULTS, offer_id, record, owner=owner), *logs)
        return self._confirm(request, self._member.clock.now_ms())

    async def _hold_result(self, caller: int, request: peer.HoldResult) -> peer.Kept:
        member, offer_id = self._member, request.offer_id
        reason = f"server {caller} is not the executor of this task"
        await self._wait_until(lambda: duties.may_hold_result(member.market, offer_id, caller), reason)
        announced_ms = self._announced_ms.setdefault((offer_id, request.cipher_digest), member.clock.now_ms())
        sealed = self._add_chunk(caller, request)
        if sealed is None:
            return peer.Kept(member.index, seen_ms=0, signature=None)  # more chunks must follow
        envelope = _announced(request, sealed)
        if isinstance(request, peer.HoldWithLog) and request.log:
            await self._bulk.store_log(offer_id, held_log(request.log, envelope))
        if is_reference(envelope) and not await self._bulk.files.hold_result(offer_id, envelope, caller):
            return peer.Kept(member.index, seen_ms=0, signature=None)
        record = encode(ResultRecord(offer_id, request.code, request.result_digest, envelope))
        await self._bulk.put(StorageArea.RESULTS, self._key_for_copy(caller, request), record)
        # A cancelled task is paid by when it was done. The run had ended when its digest was known, before the copying.
        task = member.market.task(offer_id)
        return self._confirm(
            request, announced_ms if task is not None and task.run.cancel_ms else member.clock.now_ms()
        )

    def _key_for_copy(self, caller: int, request: peer.HoldResult) -> bytes:
        """A copy replaces no other, since the executor can still file any result for which it has signatures."""
        offer_id = request.offer_id
        digests = self._held_digests.setdefault((offer_id, caller), set())
        if request.cipher_digest not in digests and len(digests) >= MAX_COPIES:
            raise Refused(f"server {caller} has sent {MAX_COPIES} results of this task")
        is_first = not self._bulk.is_taken(StorageArea.RESULTS, offer_id)
        digests.add(request.cipher_digest)
        return offer_id if is_first else offer_id + request.cipher_digest

    def _confirm(self, request: peer.HoldResult, seen_ms: int) -> peer.Kept:
        member, held = self._member, Held(request.offer_id, request.result_digest, request.cipher_digest, seen_ms)
        return peer.Kept(member.index, seen_ms, member.signer.sign(held.digest(member.genesis.ledger_domain())))

    def _add_chunk(self, caller: int, request: peer.HoldResult) -> bytes | None:
        """Buffer one chunk. Return the whole sealed result after the last chunk, and None before it."""
        if request.total > MAX_SEALED_RESULT or len(request.data) > peer.CHUNK:
            raise TooLarge(f"a result of {request.total} bytes in chunks of {len(request.data)}")
        key = (request.offer_id, caller)
        if request.offset == 0:
            self._incoming_results.pop(key, None)
            self._incoming_results[key] = bytearray()
        partial = self._incoming_results.get(key)
        if partial is None or len(partial) != request.offset:
            raise Refused(f"chunk at {request.offset} is out of order; start again at 0")
        partial += request.data
        if len(partial) < request.total:
            return None
        del self._incoming_results[key]
        if len(partial) > request.total:
            raise Refused(f"{len(partial)} bytes of an announced {request.total}")
        return bytes(partial)

    def _may_serve(self, offer_id: bytes) -> bool:
        """Return whether the result may be handed out. The archive decides once the market has dropped the task."""
        market = self._member.market
        record = self._member.follower.archive.tasks.get(offer_id)
        if market.task(offer_id) is not None or record is None:
            return duties.may_serve_result(market, offer_id)
        # `cause` is None for a paid task. Of the unpaid ones only UNPAYABLE is served: there just the payment failed.
        return record.result is not None and record.cause in {None, TaskState.UNPAYABLE}

    async def _filed_result(self, offer_id: bytes) -> ResultRecord:
        task = self._member.follower.archive.tasks.get(offer_id)
        digest = None if task is None or task.result is None else task.result.cipher_digest
        if digest is not None and (filed := await self._bulk.local_result(offer_id, digest)) is not None:
            return filed
        return await self._load_record(StorageArea.RESULTS, offer_id, ResultRecord, "result")

    async def _serve_result(self, caller: int, request: peer.GetResult) -> peer.ResultAnswer:
        offer_id = request.offer_id
        await self._wait_until(lambda: self._may_serve(offer_id), "this task's result is not served")
        transfer = self._outgoing_results.pop((offer_id, caller), None)
        if transfer is None or request.offset == 0:
            record = await self._filed_result(offer_id)
            transfer = encode(record.envelope), record.code, record.result_digest
        sealed, code, digest = transfer
        if request.offset + peer.CHUNK < len(sealed):  # more chunks follow
            self._outgoing_results[offer_id, caller] = transfer
        return peer.ResultAnswer(len(sealed), sealed[request.offset : request.offset + peer.CHUNK], code, digest)
