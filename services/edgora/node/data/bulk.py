"""Access to bulk data (modules, files, sealed inputs and results), stored locally or fetched from other servers.

Sealed means encrypted for its recipients. Data from another server is verified against a digest on the ledger, and then
cached in the local store. If the quota is full (TooMany), the data is returned without being cached.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from pathlib import Path

from edgora.crypto.files import SealedBytes
from edgora.crypto.seal import Envelope, SealError
from edgora.crypto.sign import recover
from edgora.foundation.stopping import cancel_and_wait
from edgora.foundation.timeouts import shielded
from edgora.market.audits.auditors import holders_in_order
from edgora.node.data.content_keys import ContentKeys
from edgora.node.data.early_results import EarlyResults
from edgora.node.data.file_reader import HeldFiles
from edgora.node.data.module_access import ModuleAccess
from edgora.node.data.peers import MAX_SEALED_RESULT, Peers, decode_answer, first_of, opened_input
from edgora.node.data.quota import Owner
from edgora.node.data.records import InputRecord, ResultRecord, bare_log, misfit
from edgora.node.data.snippets import SnippetCache
from edgora.node.data.storage import Storage
from edgora.node.data.task_files import TaskFiles
from edgora.node.limits.threads import MAX_INLINE_OCTETS, to_thread_if_large
from edgora.node.view.member import Member
from edgora.ports.blobs import StorageArea
from edgora.wire.encoding.codec import decode_own, encode
from edgora.wire.errors import NoSpace, NotFound, TooMany, Unavailable, WireError
from edgora.wire.market.transactions import MAX_MODULE, Held, HeldPart, LongOffer, Offer, OfferFlag
from edgora.wire.tasks import peer

HOLD_PATIENCE_S = 1.0
"""If no server confirms its copy of a result within this time, one more server is asked."""
_SLOW_HOLDER_MS = 60_000
"""A server that was overtaken in that way is asked last for so long."""
_EQUALLY_NEAR_S = 0.02
"""Holders whose round trips are in the same such step take turns."""
HOLD_BYTES_PER_S = 32 * 2**20
"""A result that travels as a file adds to that patience, at this rate."""
MAX_LINK_MODULE = 256 * 1024
"""A larger module is fetched over HTTP, so that it does not pass through the consensus process."""
RETRY_S = 0.5
"""The maximum delay before `Bulk.replicate_result` retries when too few servers hold a result."""
_LONGEST_RELAY_S = 3_600
"""The fetch of a result outlives the request for it, and no task's deadline bounds it. Holders keep a result so long."""
MAX_LARGE_READS = 2
"""The maximum number of concurrent reads of large files. The limit keeps requests from exhausting memory."""


def _part_of(path: Path, offset: int, count: int) -> tuple[int, bytes] | None:
    try:
        with path.open("rb") as file:
            file.seek(offset)
            return path.stat().st_size, file.read(count)
    except OSError:
        return None


def has_stated_size(offer: Offer, module_bytes: int) -> bool:
    """Whether a module is as large as its offer says. Servers fetch and compile a small one whatever that says."""
    stated = offer.module_bytes
    return stated == module_bytes or not (stated or offer.runtime) or max(stated, module_bytes) <= MAX_LINK_MODULE


def no_module(digest: bytes) -> NotFound:
    return NotFound(
        f"this node does not have module 0x{digest.hex()}, or may not give it to you",
        field="digest",
        fix="ask another node, or PUT it; a user's own module goes only to servers that have a duty for it",
    )


class Bulk:
    """Reads, fetches and stores bulk data."""

    def __init__(
        self,
        member: Member,
        storage: Storage,
        peers: Peers,
        files: TaskFiles | None = None,
        keys: ContentKeys | None = None,
    ) -> None:
        """With `keys`, an input counts as fetched only if its content key is the offer's."""
        self._keys = keys
        self._member, self._storage, self._peers, self._files = member, storage, peers, files
        self.builds: dict[bytes, Path] = {}
        """The builds of installed runtimes that other members may fetch like modules, by digest."""
        self.module_access = ModuleAccess(member, storage)
        self.snippets = SnippetCache()
        self.early_results = EarlyResults(member, storage)
        self._slow_until_ms: dict[int, int] = {}
        self._large_reads = asyncio.Semaphore(MAX_LARGE_READS)
        self._fetching: dict[tuple[bytes, bytes], asyncio.Future[tuple[Envelope, int]]] = {}
        """Pending fetches of results, by (offer id, cipher digest). Concurrent requests share one fetch."""

    @property
    def own_server(self) -> int:
        return self._member.index

    def distant_servers(self) -> list[int]:
        return self._peers.distant_servers()

    @property
    def needs_distant_holder(self) -> bool:
        """Whether this server's results get enough copies only if a distant server holds one."""
        execution = self._member.market.execution
        if not any(map(self._peers.is_distant, self._peers.round_trip_s)) or not execution.is_trusted(self.own_server):
            return False
        holders = holders_in_order(execution, b"", self.own_server)
        return sum(not self._peers.is_distant(server) for server in holders) <= execution.f

    @property
    def files(self) -> TaskFiles:
        if self._files is None:
            raise Unavailable("this node keeps no files")
        return self._files

    def files_of(
        self, offer: Offer, servers: Sequence[int], on_progress: Callable[[int, int], None] | None = None
    ) -> contextlib.AbstractAsyncContextManager[HeldFiles]:
        """See `TaskFiles.of_offer`."""
        return self.files.of_offer(offer, servers, on_progress)

    async def get(self, area: StorageArea, key: bytes) -> bytes | None:
        """Return a blob from the local store, or None. No other server is asked."""
        blobs = self._storage.blobs
        if (octets := self.size_of(area, key)) is None:
            return None
        if octets <= MAX_INLINE_OCTETS:
            return blobs.get(area, key)
        async with self._large_reads:
            return await asyncio.to_thread(blobs.get, area, key)

    async def check_module_reader(self, digest: bytes, server: int | None, offer_id: bytes | None) -> None:
        """Raise NotFound unless a module is here, and that server may have it for that task."""
        if digest in self.builds:
            return
        is_here = self._storage.blobs.has(StorageArea.MODULES, digest)
        if not (is_here and await self.module_access.may_read(digest, server, offer_id)):
            raise no_module(digest)

    async def module_part(self, digest: bytes, offset: int, count: int) -> tuple[int, bytes] | None:
        """Return a local module's size and up to `count` of its bytes, without reading the rest. None if it is not here."""
        part = await self.part(StorageArea.MODULES, digest, offset, count)
        if part is None and digest in self.builds:
            return await asyncio.to_thread(_part_of, self.builds[digest], offset, count)
        return part

    async def part(self, area: StorageArea, key: bytes, offset: int, count: int) -> tuple[int, bytes] | None:
        """Like `module_part`, for any blob."""
        if (size := self.size_of(area, key)) is None:
            return None
        offset, count = min(offset, size), min(count, size)
        part = await to_thread_if_large(count, self._storage.blobs.read, area, key, offset, count)
        return None if part is None else (size, part)

    async def put(
        self, area: StorageArea, key: bytes, data: bytes, *, durable: bool = True, owner: bytes | None = None
    ) -> None:
        """Store a blob. `durable=False` skips the fsync, for data that other servers also hold."""
        await self._storage.put(area, key, data, owner, durable=durable)

    def reserve(self, area: StorageArea, key: bytes, octets: int) -> None:
        """See `Storage.reserve`."""
        self._storage.reserve(area, key, octets)

    async def read_record[T](self, area: StorageArea, key: bytes, record_type: type[T]) -> T | None:
        """Read and decode a local record. Return None if it is missing or was damaged by a power loss."""
        data = await self.get(area, key)
        try:
            return None if data is None else decode_own(data, record_type)
        except WireError:
            return None

    def has(self, area: StorageArea, key: bytes) -> bool:
        """Return whether a blob is stored here. Asking counts as a use, which delays its eviction."""
        self._storage.touch(area, key)
        return self._storage.has(area, key)

    def is_taken(self, area: StorageArea, key: bytes) -> bool:
        """See `Storage.is_taken`."""
        return self._storage.is_taken(area, key)

    def size_of(self, area: StorageArea, key: bytes) -> int | None:
        """Return the size of a blob in bytes, or None if it is not stored here."""
        self._storage.touch(area, key)
        return self._storage.size_of(area, key)

    async def store_upload(self, area: StorageArea, key: bytes, data: bytes, owner: Owner) -> bool:
        """Store an upload unless it is already stored. Return whether it was new."""
        is_new = not self.has(area, key)
        if is_new:
            await self._storage.put(area, key, data, owner, is_upload=True)
        elif isinstance(owner, bytes):  # an account takes over an anonymous upload; a str is an anonymous uploader
            self._storage.claim(area, key, owner)
        return is_new

    def may_use_module(self, offer: Offer) -> bool:
        """Whether this server may run an offer with a copy that it has, or has compiled, perhaps for another account."""
        return self.module_access.may_use(offer.module_digest, offer.ue)

    def has_module(self, offer: Offer) -> bool:
        """Whether an offer's module is stored here for its account, so that other servers can fetch it for the task."""
        return self.may_use_module(offer) and self.has(StorageArea.MODULES, offer.module_digest)

    async def fetch_module(self, offer: Offer, servers: Sequence[int]) -> bytes:
        """Return a task's module from the local store, or else from the first of `servers` that gives it.

        Raises Unavailable.
        """
        access, digest, size = self.module_access, offer.module_digest, offer.module_bytes
        if self.may_use_module(offer) and (local := await self.get(StorageArea.MODULES, digest)) is not None:
            return local
        offer_id = offer.digest(self._member.genesis.market_domain())

        async def fetch_from(server: int) -> bytes:
            if size > MAX_LINK_MODULE:
                query = access.download_query(offer_id, server)
                try:
                    return await self.files.downloads.module(server, digest, size, query)
                except Unavailable:
                    if size > MAX_MODULE:  # below it, the links still serve where servers cannot reach each other's API
                        raise
            return await self._peers.module(server, digest, offer_id)

        wasm = await first_of(self._other_servers(servers), fetch_from, size)
        with contextlib.suppress(TooMany, NoSpace):
            await access.grant(digest, offer.ue, offer.ue)
            if not self.has(StorageArea.MODULES, digest):
                await self.put(StorageArea.MODULES, digest, wasm)
        return wasm

    async def sealed_input(
        self, offer_id: bytes, offer: Offer, servers: Sequence[int], *, durable: bool = False
    ) -> InputRecord:
        """Return a task's input, sealed to this server. Fetch it from `servers` if necessary. Raises Unavailable."""
        local = await self.read_record(StorageArea.INPUTS, offer_id, InputRecord)
        if local is not None and not await self._misfit(local):
            return local

        async def fetch_from(server: int) -> InputRecord:
            fetched = InputRecord(offer, *await self._peers.sealed_input(server, offer_id))
            if part := await self._misfit(fetched):
                raise Unavailable(f"server {server} sent an input whose {part} is not the offer's")
            return fetched

        record = await first_of(self._other_servers(servers), fetch_from, offer.input_octets)
        with contextlib.suppress(TooMany, NoSpace):  # the caller has the input; the copy only serves other servers
            await self.put(StorageArea.INPUTS, offer_id, encode(record), durable=durable)
        return record

    async def pushed_input(self, offer_id: bytes, offer: Offer, answer: bytes, sender: bytes) -> InputRecord:
        """Return the whole input that a source has sent unasked, and keep it for auditors. Raises Unavailable."""
        if not isinstance(whole := decode_answer(answer), peer.InputAnswer):
            raise Unavailable("its source sent no input")
        record = InputRecord(offer, *opened_input(whole, whole.data))
        if part := await self._misfit(record):
            raise Unavailable(f"its source sent an input whose {part} is not the offer's")
        with contextlib.suppress(TooMany, NoSpace):
            await self.put(StorageArea.INPUTS, offer_id, encode(record), durable=False, owner=sender)
        return record

    async def sealed_calls(self, offer_id: bytes, offer: Offer, executor: int) -> bytes:
        """Return what an executor has kept of a channel's pack, for the caller to check. Raises Unavailable."""
        return await self._peers.calls(executor, offer_id, offer.call_bytes + 1024)

    async def _misfit(self, record: InputRecord) -> str:
        genesis, rules = self._member.genesis, self._member.market.rules
        part = await to_thread_if_large(record.offer.input_octets, misfit, genesis, rules, record)
        if not part and self._keys is not None:
            try:
                await self._keys.unwrap(record)
            except SealError:
                return "content key"
        return part

    async def local_result(self, offer_id: bytes, cipher_digest: bytes) -> ResultRecord | None:
        """Return the copy with this ciphertext, which may be the task's first or a further one."""
        for key in (offer_id, offer_id + cipher_digest):
            local = await self.read_record(StorageArea.RESULTS, key, ResultRecord)
            if local is not None and local.envelope.cipher_digest == cipher_digest:
                return local
        return None

    async def sealed_result(
        self, offer_id: bytes, code: int, cipher_digest: bytes, servers: Sequence[int]
    ) -> tuple[Envelope, int]:
        """Return a task's sealed result and the id of the server that supplied it. Raises Unavailable.

        `code`, the run's ResultCode, is only stored with a fetched copy. `cipher_digest` identifies the ciphertext.
        """
        if (local := await self.local_result(offer_id, cipher_digest)) is not None:
            return local.envelope, self._member.index
        key = (offer_id, cipher_digest)
        if key not in self._fetching:
            fetch = asyncio.ensure_future(self._fetch_result(offer_id, code, cipher_digest, servers))
            self._fetching[key] = fetch

            def on_done(future: asyncio.Future[tuple[Envelope, int]]) -> None:
                self._fetching.pop(key)
                if not future.cancelled():
                    future.exception()  # marks an error as retrieved, in case every caller has been cancelled

            fetch.add_done_callback(on_done)
        return await shielded(self._fetching[key])

    async def _fetch_result(
        self, offer_id: bytes, code: int, cipher_digest: bytes, servers: Sequence[int]
    ) -> tuple[Envelope, int]:
        async def fetch_from(server: int) -> tuple[Envelope, bytes, int]:
            return *await self._peers.sealed_result(server, offer_id, cipher_digest), server

        fetch = first_of(self._other_servers(servers), fetch_from, MAX_SEALED_RESULT)
        try:
            envelope, digest, server = await asyncio.wait_for(fetch, _LONGEST_RELAY_S)
        except Unavailable, TimeoutError:
            detail = "no holder of the result can be reached, or all have cleared it"
            raise Unavailable(detail, fix="ask one of the holders itself") from None
        copy = encode(ResultRecord(offer_id, code, digest, envelope))
        with contextlib.suppress(TooMany, NoSpace, OSError):
            await self.put(StorageArea.RESULTS, offer_id, copy, durable=False)
        return envelope, server

    async def store_log(self, offer_id: bytes, log: Envelope, owner: bytes | None = None) -> None:
        """Store the sealed log of a run if there is space. A full store is not an error: logs are optional."""
        with contextlib.suppress(TooMany, NoSpace):
            await self.put(StorageArea.LOGS, offer_id, encode(log), durable=False, owner=owner)

    async def read_log(self, offer_id: bytes) -> Envelope | None:
        """Return the sealed log of a run that this server has made or holds, or None."""
        return await self.read_record(StorageArea.LOGS, offer_id, Envelope)

    def _other_servers(self, servers: Sequence[int]) -> list[int]:
        return [server for server in servers if server != self._member.index]

    # ---- copies of a result at other servers

    async def replicate_result(
        self,
        result: ResultRecord,
        on_progress: Callable[[int, int], None],
        file: SealedBytes | None = None,
        ahead: LongOffer | None = None,
    ) -> tuple[HeldPart, ...]:
        """Store a result locally and replicate it to f+1 other servers. Return their signed confirmations.

        At most f servers are faulty, so at least one holder is honest. `on_progress` is called with the number of
        servers that hold the result and the number needed. The method retries until it succeeds or is cancelled.
        `file` is the output if the envelope only refers to it. Raises NoSpace or TooMany if there is no room here.
        `ahead` is the task's offer if the run began before its assignment.
        """
        patience_s = HOLD_PATIENCE_S
        if file is not None:
            await self.files.store_result(result.offer_id, file)
            patience_s += file.manifest.size / HOLD_BYTES_PER_S
        owner = None if ahead is None else ahead.ue
        await self.put(StorageArea.RESULTS, result.offer_id, encode(result), durable=False, owner=owner)
        needed = self._member.market.execution.f + 1
        confirmations: dict[int, HeldPart] = {}
        while True:
            await self._request_holds(result, confirmations, needed, on_progress, patience_s, ahead)
            if len(confirmations) >= needed:
                return tuple(confirmations[server] for server in sorted(confirmations))
            await self._member.wait_for_block(RETRY_S)

    async def _request_holds(
        self,
        result: ResultRecord,
        confirmations: dict[int, HeldPart],
        needed: int,
        on_progress: Callable[[int, int], None],
        patience_s: float,
        ahead: LongOffer | None,
    ) -> None:
        """Ask one server for each missing copy, and one more whenever a server fails or is slow.

        The confirmations that arrive are added to `confirmations`, by server id.
        """
        candidates = [server for server in self._candidate_holders(result.offer_id) if server not in confirmations]
        pending: dict[asyncio.Task[HeldPart], int] = {}
        asked: list[int] = []
        failed: list[int] = []

        def request_copies(count: int) -> None:
            for server in candidates[:count]:
                asked.append(server)
                pending[asyncio.ensure_future(self._hold(server, result, ahead))] = server
            del candidates[:count]

        request_copies(needed - len(confirmations))
        try:
            while pending and len(confirmations) < needed:
                done, _ = await asyncio.wait(pending, timeout=patience_s, return_when=asyncio.FIRST_COMPLETED)
                failures = 0
                for task in done:
                    server = pending.pop(task)
                    try:
                        confirmations[server] = task.result()
                    except Unavailable:
                        failures += 1
                        failed.append(server)
                on_progress(len(confirmations), needed)
                if not (done or candidates) and failed:  # a silent server must not hide that another is back
                    candidates.append(failed.pop(0))
                request_copies(failures if done else 1)  # `done` is empty after a timeout
            overtaken = (server for server in asked[:needed] if pending and server not in confirmations)
            self._slow_until_ms |= dict.fromkeys(overtaken, self._member.clock.now_ms() + _SLOW_HOLDER_MS)
        finally:
            await cancel_and_wait(*pending)  # one may have failed meanwhile

    async def _hold(self, server: int, result: ResultRecord, ahead: LongOffer | None) -> HeldPart:
        """Have a server hold a result. Raises Unavailable for a confirmation that would cost us the task."""
        member = self._member
        log = await self.read_log(result.offer_id)
        reply = await self._peers.hold(server, result, b"" if log is None else bare_log(log), ahead)
        signature, holder, task = (
            reply.signature or b"",
            member.market.server(server),
            member.market.task(result.offer_id),
        )
        held = Held(result.offer_id, result.result_digest, result.envelope.cipher_digest, reply.seen_ms)
        if holder is None or recover(held.digest(member.genesis.ledger_domain()), signature) != holder.signer:
            raise Unavailable(f"the confirmation of server {server} is not signed by it")
        offer = ahead if task is None else task.offer
        if offer is not None and member.ledger_ms() <= offer.deadline_ms < reply.seen_ms:
            raise Unavailable(f"server {server} dates its confirmation after the deadline, which is still to come")
        return HeldPart(server, reply.seen_ms, signature)

    def _candidate_holders(self, offer_id: bytes) -> list[int]:
        member = self._member
        execution, now_ms = member.market.execution, member.clock.now_ms()
        holders, live = holders_in_order(execution, offer_id, member.index), {each.id for each in execution.live()}
        offer = None if (task := member.market.task(offer_id)) is None else task.offer
        # The ledger spares the first holders of a native result from verifying it, since they could copy it.
        keeps_order = offer is not None and offer.flags & OfferFlag.VERIFY and not offer.runtime_kind.is_repeatable

        def rank(server: int) -> tuple[bool, bool, int]:
            is_due = keeps_order or (offer is not None and server == offer.source)
            is_slow = self._slow_until_ms.get(server, 0) > now_ms or not (is_due or server in live)
            distance = 0 if is_due else int(self._peers.round_trip_s.get(server, 0) / _EQUALLY_NEAR_S)
            return not execution.is_trusted(server), is_slow, distance

        return sorted(holders, key=rank)
