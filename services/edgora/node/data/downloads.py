"""Fetches files and large modules from other servers over HTTP, which keeps them out of the consensus process.

Rule 1: only the URL in a server's certified key document is called.
Rule 2: nothing is kept or passed on unless it matches the id or digest that was asked for. Only the user can check a log.
Rule 3: several servers work off one list of missing chunks. A chunk that one lacks or falsifies comes from another,
        and a slow server gets fewer chunks instead of setting the pace.
Rule 4: while a slow server or client keeps a download going, those that did not answer are asked again.
"""

import asyncio
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from io import BytesIO
from weakref import WeakValueDictionary

import msgspec

from edgora.foundation.decoding import prepared
from edgora.foundation.stopping import cancel_and_wait
from edgora.node.data.files import Files, KeptFile
from edgora.node.data.peers import SILENCE_S, first_of
from edgora.ports.clock import Clock
from edgora.ports.files import NotThere, PeerApi
from edgora.wire.encoding.hashing import keccak_large
from edgora.wire.errors import Conflict, NoSpace, Refused, Unavailable, WireError
from edgora.wire.rest import JweEnvelope
from edgora.wire.tasks.files import (
    CHUNK_BYTES,
    MAX_MANIFEST_BYTES,
    MAX_RUN_CHUNKS,
    Manifest,
    chunk_path,
    manifest_path,
    run_from,
)

_SERVERS_AT_ONCE = 3
_REQUESTS_PER_SERVER = 2
"""One run of chunks is on its way while the other is checked and written."""
_QUICK_MS = 250
"""A server that has taken less for each chunk is asked for several at once."""
_MAX_MISSES = 32
"""A server that has failed on this many chunks of a file is not asked for the rest."""
_UPLOAD_SILENCE_MS = 20_000
"""A client that has brought no chunk for this long is no longer waited for."""
_ASK_AGAIN_MS = 5_000
_POLL_S = 0.1
_MAX_LOG_BYTES = 4 * 2**20


@dataclass(slots=True)
class _Holder:
    """One server, as far as the download of one file has found out."""

    server: int
    lacks: set[int] = field(default_factory=set)
    failure: str = ""
    """Why it is not asked again; empty as long as it is."""
    silent_ms: int | None = None
    """When it last gave no answer."""
    is_quick: bool = False
    has_gaps: bool = False
    """It is then asked for single chunks, which shows exactly what it lacks."""


class Downloads:
    def __init__(
        self,
        files: Files,
        http: PeerApi,
        url_of: Callable[[int], str | None],
        clock: Clock,
        delays_ms: Sequence[float] = (),
    ) -> None:
        """`url_of` returns the URL in a server's certified key document, if that is known.

        `delays_ms` has the one-way delay that a scenario adds to each server, by its id.
        """
        self._round_trips_s = {server: 2 * ms / 1000 for server, ms in enumerate(delays_ms) if ms}
        self._files, self._http, self._url_of, self._clock = files, http, url_of, clock
        self._fetching = WeakValueDictionary[bytes, asyncio.Lock]()
        """By id. Tasks that need the same file wait for one download."""

    async def _get(self, server: int, path: str, limit: int, timeout_s: float, **headers: str) -> bytes:
        url = self._url_of(server)
        if url is None:
            raise Unavailable("its key document is not known here")
        if server in self._round_trips_s:
            await asyncio.sleep(self._round_trips_s[server])
        return await self._http.get(url, path, limit, timeout_s, headers)

    async def begin(
        self, file_id: bytes, size: int, servers: Sequence[int], owner: bytes, task: bytes = b""
    ) -> KeptFile:
        """Return a file, whole or not, and fetch its manifest if need be. Raises Unavailable or NoSpace."""
        file = await self._files.find(file_id)
        manifest = await self._manifest(file_id, servers) if file is None else file.manifest
        if manifest.size != size:
            raise Unavailable(f"file 0x{file_id.hex()} has {manifest.size} bytes, not {size}")
        return await self._files.begin(manifest, owner, task)

    async def _manifest(self, file_id: bytes, servers: Sequence[int]) -> Manifest:
        failures: dict[int, str] = {}

        async def fetch_from(server: int) -> Manifest:
            try:
                packed = await self._get(server, manifest_path(file_id), MAX_MANIFEST_BYTES, SILENCE_S)
                return Manifest.unpack(packed, file_id)
            except (Unavailable, Conflict) as error:
                failures[server] = f"server {server}: {error.detail}"
            except WireError:
                failures[server] = f"server {server}: it sends a wrong manifest"
            if (brought := await self._files.find(file_id)) is None:
                raise Unavailable(failures[server])
            return brought.manifest

        try:
            return await first_of(servers, fetch_from)
        except Unavailable:
            causes = list(failures.values())[:4]
            raise Unavailable("; ".join([f"no server gives file 0x{file_id.hex()}", *causes])) from None

    async def complete(
        self, file: KeptFile, servers: Sequence[int], on_chunk: Callable[[], None] = lambda: None
    ) -> None:
        """Fetch the missing chunks, preferring the first of `servers`. Raises Unavailable or NoSpace."""
        if file.complete:
            return
        holders = [_Holder(server) for server in servers]
        while True:
            async with self._fetching.setdefault(file.manifest.id, asyncio.Lock()):
                await self._fetch_from(file, holders, on_chunk)
            if not file.missing or self._clock.now_ms() - file.uploaded_ms >= _UPLOAD_SILENCE_MS:
                break
            on_chunk()  # its owner brings it
            await asyncio.sleep(_POLL_S)
            self._give_another_chance(holders)
        if await self._files.find(file.manifest.id) is not file or not file.complete:
            failures = [
                f"server {holder.server}: {holder.failure or 'it lacks or falsifies them'}" for holder in holders
            ]
            detail = f"{len(file.missing)} chunks of file 0x{file.manifest.id.hex()} cannot be had"
            raise Unavailable("; ".join([detail, *failures[:4]]))

    async def _fetch_from(self, file: KeptFile, holders: Sequence[_Holder], on_chunk: Callable[[], None]) -> None:
        """Return when no chunk is missing, or when no holder can give another."""
        requests: dict[asyncio.Task[None], tuple[_Holder, range]] = {}
        try:
            while file.missing:
                useful = [holder for holder in holders if not holder.failure and file.missing - holder.lacks]
                steady = [holder for holder in useful if holder.silent_ms is None][:_SERVERS_AT_ONCE]
                for holder in (*steady, *(holder for holder in useful if holder.silent_ms is not None)):
                    while run := _next_run(file, holder, requests.values()):
                        requests[asyncio.create_task(self._fetch_run(file, run, holder))] = holder, run
                if not requests:
                    return
                done, _ = await asyncio.wait(requests, timeout=_POLL_S, return_when=asyncio.FIRST_COMPLETED)
                for request in done:
                    holder, _ = requests.pop(request)
                    request.result()
                    if not holder.failure:
                        self._give_another_chance(holders)
                on_chunk()
        finally:
            await cancel_and_wait(*requests)

    def _give_another_chance(self, holders: Sequence[_Holder]) -> None:
        due_ms = self._clock.now_ms() - _ASK_AGAIN_MS
        for holder in holders:
            if holder.silent_ms is not None and holder.silent_ms <= due_ms and len(holder.lacks) < _MAX_MISSES:
                holder.failure = ""

    async def _fetch_run(self, file: KeptFile, run: range, holder: _Holder) -> None:
        manifest, began_ms = file.manifest, self._clock.now_ms()
        path, length = chunk_path(manifest.id, run.start, len(run)), sum(manifest.span(index)[1] for index in run)
        try:
            chunks = manifest.cut(run.start, await self._get(holder.server, path, length, SILENCE_S))
            holder.is_quick = self._clock.now_ms() - began_ms < _QUICK_MS * len(chunks)
            await self._files.add_chunks(file, chunks.items())
        except NoSpace:
            raise
        except Unavailable as error:
            holder.failure, holder.silent_ms = error.detail, self._clock.now_ms()
            holder.is_quick = False
        except Refused:  # it lacks a chunk, or sent a wrong one
            holder.has_gaps = True
            holder.lacks.update(run if len(run) == 1 else ())
            if len(holder.lacks) >= _MAX_MISSES:
                holder.failure = "it lacks or falsifies many chunks"

    async def log(self, server: int, offer_id: bytes, timeout_s: float) -> JweEnvelope | None:
        """Fetch a task's sealed log, or None if the server says that it has none. Raises Unavailable."""
        try:
            body = await self._get(server, f"/v1/tasks/0x{offer_id.hex()}/log", _MAX_LOG_BYTES, timeout_s)
            return msgspec.json.decode(body, type=prepared(JweEnvelope))
        except NotThere:
            return None
        except Conflict, msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            raise Unavailable(f"server {server} sends a malformed log") from None

    async def module(self, server: int, digest: bytes, size: int, query: str = "") -> bytes:
        """Fetch a module in pieces, so that the sender never holds more than one. Raises Unavailable.

        A private module needs the `query` that shows this server's duty.
        """
        buffer, path = BytesIO(), f"/v1/modules/0x{digest.hex()}{query}"
        try:
            for start in range(0, size, CHUNK_BYTES):
                span = f"bytes={start}-{min(start + CHUNK_BYTES, size) - 1}"
                buffer.write(await self._get(server, path, CHUNK_BYTES, SILENCE_S, Range=span))
        except (Unavailable, Conflict) as error:
            raise Unavailable(f"server {server} gives no module: {error.detail}") from None
        wasm = buffer.getvalue()
        if await asyncio.to_thread(keccak_large, wasm) != digest:
            raise Unavailable(f"server {server} sent a module that does not match {digest.hex()}")
        return wasm


def _next_run(file: KeptFile, holder: _Holder, requests: Collection[tuple[_Holder, range]]) -> range | None:
    """Choose what to ask of a holder next. The last chunks are asked of several, in case one never answers."""
    own = [run for asked, run in requests if asked is holder]
    if len(own) >= _REQUESTS_PER_SERVER or not (wanted := file.missing.difference(holder.lacks, *own)):
        return None
    if unasked := wanted.difference(*(run for _, run in requests)):
        return run_from(min(unasked), unasked, MAX_RUN_CHUNKS if holder.is_quick and not holder.has_gaps else 1)
    return run_from(min(wanted), wanted, 1)
