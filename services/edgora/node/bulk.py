"""Access to bulk data (modules, sealed inputs and sealed results), stored locally or fetched from other servers.

Data from another server is verified against a digest on the ledger, and then cached in the local store.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from itertools import islice
from typing import TypeVar

from edgora.crypto.seal import Envelope
from edgora.node.holdings import Owner
from edgora.node.member import Member
from edgora.node.peers import Peers
from edgora.node.records import InputRecord, ResultRecord
from edgora.node.storage import Storage
from edgora.node.threads import SMALL
from edgora.ports.blobs import Room
from edgora.wire.codec import decode, encode
from edgora.wire.errors import TooMany, Unavailable, WireError
from edgora.wire.market import HeldPart, Offer
from edgora.wire.peer import Kept

__all__ = ["Bulk"]

T = TypeVar("T")

SLOW_S = 1.0
"""If no server confirms its copy of a result within this time, one more server is asked."""
AGAIN_S = 0.5
"""The maximum delay before `Bulk.spread` retries when too few servers hold a result."""
LARGE = 2
"""The maximum number of concurrent reads of large files. The limit keeps requests from exhausting memory."""


class Bulk:
    """Reads, fetches and stores bulk data."""

    def __init__(self, member: Member, storage: Storage, peers: Peers) -> None:
        self._member, self._storage, self._peers = member, storage, peers
        self._large = asyncio.Semaphore(LARGE)
        self._fetching: dict[tuple[bytes, bytes], asyncio.Future[tuple[Envelope, int]]] = {}
        """Pending fetches of results, by (offer id, cipher digest). Concurrent requests share one fetch."""

    async def get(self, room: Room, key: bytes) -> bytes | None:
        """Return a blob from the local store, or None. No other server is asked."""
        blobs = self._storage.blobs
        octets = blobs.octets(room, key)
        self._storage.used(room, key)
        if octets is None or octets <= SMALL:
            return None if octets is None else blobs.get(room, key)
        async with self._large:
            return await asyncio.to_thread(blobs.get, room, key)

    async def put(self, room: Room, key: bytes, data: bytes, *, durable: bool = True) -> None:
        """Store a blob. `durable=False` skips the fsync, for data that other servers also hold."""
        await self._storage.put(room, key, data, durable=durable)

    async def record(self, room: Room, key: bytes, kind: type[T]) -> T | None:
        """Read and decode a local record. Return None if it is missing or was damaged by a power loss."""
        data = await self.get(room, key)
        try:
            return None if data is None else decode(data, kind)
        except WireError:
            return None

    def has(self, room: Room, key: bytes) -> bool:
        self._storage.used(room, key)
        return self._storage.has(room, key)

    def octets(self, room: Room, key: bytes) -> int | None:
        """Return the size of a blob in bytes, or None if it is not stored here."""
        return self._storage.blobs.octets(room, key) if self.has(room, key) else None

    async def keep(self, room: Room, key: bytes, data: bytes, owner: Owner) -> bool:
        """Store an upload unless it is already stored. Return whether it was new."""
        fresh = not self.has(room, key)
        if fresh:
            await self._storage.put(room, key, data, owner)
        elif isinstance(owner, bytes):
            self._storage.claim(room, key, owner)
        return fresh

    async def module(self, digest: bytes, servers: Sequence[int]) -> bytes:
        """Return a module from the local store, or else from the first of `servers` that has it. Raises Unavailable."""
        own = await self.get(Room.MODULES, digest)
        if own is not None:
            return own
        wasm = await self._peers.first_of(self._others(servers), lambda server: self._peers.module(server, digest))
        with contextlib.suppress(TooMany):
            await self.put(Room.MODULES, digest, wasm)
        return wasm

    async def sealed_input(self, offer_id: bytes, offer: Offer, servers: Sequence[int]) -> InputRecord:
        """Return a task's input, sealed to this server. Fetch it from `servers` if necessary. Raises Unavailable."""
        own = await self.record(Room.INPUTS, offer_id, InputRecord)
        if own is not None and own.envelope.cipher_digest == offer.input_digest:
            return own
        envelope, result_key = await self._peers.first_of(
            self._others(servers), lambda server: self._peers.sealed_input(server, offer_id, offer.input_digest)
        )
        record = InputRecord(offer, envelope, result_key)
        with contextlib.suppress(TooMany):  # the caller has the input; the stored copy only serves other servers
            await self.put(Room.INPUTS, offer_id, encode(record), durable=False)
        return record

    async def sealed_result(
        self, offer_id: bytes, code: int, cipher_digest: bytes, servers: Sequence[int]
    ) -> tuple[Envelope, int]:
        """Return a task's sealed result and the id of the server that supplied it. Raises Unavailable."""
        own = await self.record(Room.RESULTS, offer_id, ResultRecord)
        if own is not None and own.envelope.cipher_digest == cipher_digest:
            return own.envelope, self._member.index
        name = (offer_id, cipher_digest)
        if name not in self._fetching:
            fetching = self._fetching[name] = asyncio.ensure_future(
                self._fetch_result(offer_id, code, cipher_digest, servers)
            )
            fetching.add_done_callback(lambda ended: (self._fetching.pop(name), ended.cancelled() or ended.exception()))
        return await asyncio.shield(self._fetching[name])

    async def _fetch_result(
        self, offer_id: bytes, code: int, cipher_digest: bytes, servers: Sequence[int]
    ) -> tuple[Envelope, int]:
        for server in self._others(servers):
            try:
                envelope, digest = await self._peers.sealed_result(server, offer_id, cipher_digest)
            except Unavailable:
                continue
            copy = encode(ResultRecord(offer_id, code, digest, envelope))
            with contextlib.suppress(TooMany):
                await self.put(Room.RESULTS, offer_id, copy, durable=False)
            return envelope, server
        raise Unavailable(
            "no holder of the result can be reached, or all have cleared it", fix="ask one of the holders itself"
        )

    async def keep_log(self, offer_id: bytes, log: Envelope) -> None:
        """Store the sealed log of a run if there is space. A full store is not an error: logs are optional."""
        with contextlib.suppress(TooMany):
            await self.put(Room.LOGS, offer_id, encode(log))

    async def log(self, offer_id: bytes) -> Envelope | None:
        """Return the sealed log of a run on this server, or None."""
        return await self.record(Room.LOGS, offer_id, Envelope)

    def _others(self, servers: Sequence[int]) -> list[int]:
        return [server for server in servers if server != self._member.index]

    # ---- copies of a result at other servers

    async def spread(self, result: ResultRecord, told: Callable[[int, int], None]) -> tuple[HeldPart, ...]:
        """Store a result locally and replicate it to f+1 other servers. Return their signed confirmations.

        `told` is called with the number of servers that hold the result and the number needed. The method retries until
        it succeeds or is cancelled.
        """
        await self.put(Room.RESULTS, result.offer_id, encode(result), durable=False)
        needed = self._member.market.core.f + 1
        held: dict[int, HeldPart] = {}
        while True:
            await self._ask_to_hold(result, held, needed, told)
            if len(held) >= needed:
                return tuple(held[server] for server in sorted(held))
            await self._member.moved_or(AGAIN_S)

    async def _ask_to_hold(
        self, result: ResultRecord, held: dict[int, HeldPart], needed: int, told: Callable[[int, int], None]
    ) -> None:
        """Ask one server for each missing copy, and one more whenever a server fails or is slow."""
        candidates = iter([server for server in self._holders_of(result.offer_id) if server not in held])
        asked: set[asyncio.Task[Kept]] = set()

        def ask(count: int) -> None:
            for server in islice(candidates, count):
                asked.add(asyncio.ensure_future(self._peers.hold(server, result)))

        ask(needed - len(held))
        try:
            while asked and len(held) < needed:
                done, _ = await asyncio.wait(asked, timeout=SLOW_S, return_when=asyncio.FIRST_COMPLETED)
                asked -= done
                failed = 0
                for task in done:
                    try:
                        kept = task.result()
                    except Unavailable:
                        failed += 1
                    else:
                        held[kept.server] = HeldPart(kept.server, kept.seen_ms, kept.signature or b"")
                told(len(held), needed)
                ask(failed if done else 1)
        finally:
            for task in asked:
                task.cancel()
            await asyncio.gather(*asked, return_exceptions=True)  # one may have failed meanwhile

    def _holders_of(self, offer_id: bytes) -> list[int]:
        """Return the other registered servers, in the order in which they are asked to hold a result.

        The task's source comes first, because the UE asks there. The rest are rotated by the offer id to spread the
        load.
        """
        servers = self._others([server.id for server in self._member.market.servers() if server.registered])
        start = int.from_bytes(offer_id[:4], "big") % len(servers) if servers else 0
        task = self._member.market.task(offer_id)
        return sorted(servers[start:] + servers[:start], key=lambda server: task is None or server != task.offer.source)
