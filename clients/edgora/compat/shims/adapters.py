"""Old calls of the chain adapters, the stores and the links."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from edgora.compat.patches import adds, converts, replaces

if TYPE_CHECKING:
    from edgora.adapters.chain.contract_chain import ContractChain
    from edgora.adapters.disk.blob_files import BlobFiles
    from edgora.adapters.disk.sqlite_store import SqliteReader, SqliteStore
    from edgora.adapters.links.frames import LinkLimits
    from edgora.crypto.sign import SigningKey
    from edgora.ports.blobs import StorageArea
    from edgora.ports.chain import Mined
    from edgora.wire.ledger.blocks import Certificate, Header
    from edgora.wire.ledger.pbft import TrafficClass

_CHAIN = "edgora.adapters.chain.contract_chain:ContractChain"


@converts(f"{_CHAIN}.slash")
async def _slash(
    self: ContractChain,
    key: SigningKey,
    phase: int,
    epoch: int,
    view: int,
    height: int,
    vote_a: tuple[bytes, bytes],
    vote_b: tuple[bytes, bytes],
) -> Mined:
    """`vote_a` and `vote_b` are (block hash, signature)."""
    return await self.transact(key, "slash", phase, epoch, view, height, *vote_a, *vote_b)


@converts(f"{_CHAIN}.advance_epoch")
async def _advance_epoch(
    self: ContractChain,
    key: SigningKey,
    header: Header,
    certificate: Certificate,
    validators: Sequence[bytes],
    params_hash: bytes,
) -> Mined:
    return await self._advance_epoch(key, header, certificate, validators, params_hash)


@adds(f"{_CHAIN}.wait_for_pending")
async def _wait_for_pending(self: ContractChain, sender: bytes) -> None:
    """Each chain has its own today."""


@adds(f"{_CHAIN}.transfer")
async def _transfer(self: ContractChain, key: SigningKey, to: bytes, wei: int) -> Mined:
    return await self._send(key, to, b"", wei)


@adds(f"{_CHAIN}.request_exit")
async def _request_exit(self: ContractChain, key: SigningKey) -> Mined:
    return await self.transact(key, "requestExit")


@adds(f"{_CHAIN}.withdraw")
async def _withdraw(self: ContractChain, key: SigningKey, server: int, to: bytes) -> Mined:
    return await self.transact(key, "withdraw", server, to)


@adds(f"{_CHAIN}.unbond")
async def _unbond(self: ContractChain, key: SigningKey, server: int) -> Mined:
    return await self.transact(key, "unbond", server)


@adds(f"{_CHAIN}.withdraw_stake")
async def _withdraw_stake(self: ContractChain, key: SigningKey, server: int) -> Mined:
    return await self.transact(key, "withdrawStake", server)


@adds(f"{_CHAIN}.server_count")
async def _server_count(self: ContractChain) -> int:
    server_count, _burnt_wei = await self._call_view("counters")
    return int(server_count)


@replaces("edgora.adapters.disk.blob_files:BlobFiles.__init__")
def _blob_files(
    init: Callable[..., None], self: BlobFiles, folder: Path, quota: Mapping[StorageArea, int] | None = None
) -> None:
    """`quota` limits the bytes in each area: above it, `put` raises TooMany."""
    from edgora.wire.errors import TooMany

    init(self, folder)
    if quota is None:
        return
    put = self.put

    def put_within_quota(room: StorageArea, key: bytes, data: bytes, *, durable: bool = True) -> None:
        used = sum(blob.octets for blob in self.all(room) if blob.key != key)
        if used + len(data) > quota[room]:
            raise TooMany(f"the store for {room} is full ({quota[room]} octets)", retry_after_s=60)
        put(room, key, data, durable=durable)

    vars(self)["put"] = put_within_quota


@adds("edgora.adapters.links.frames:LinkLimits.of")
def _rate_of(self: LinkLimits, lane: TrafficClass) -> int:
    return int(getattr(self, lane.name.lower()))


@adds("edgora.adapters.disk.sqlite_store:SqliteReader.snapshot")
def _snapshot(self: SqliteReader) -> tuple[int, Mapping[bytes, bytes]] | None:
    newest = self.newest_snapshot()
    return None if newest is None else (newest.height, newest.state)


@adds("edgora.adapters.disk.sqlite_store:SqliteStore.add_certificate")
def _add_certificate(self: SqliteStore, certificate: Certificate) -> None:
    """Add a commit certificate to a block that has none. Raises ValueError if it is not for a stored block."""
    from edgora.wire.encoding.codec import encode
    from edgora.wire.ledger.blocks import Phase

    vote = certificate.vote
    hash_query = "SELECT hash FROM blocks WHERE height = ?"
    if vote.phase != Phase.COMMIT or self._fetch_one(hash_query, vote.height) != (vote.block_hash,):
        raise ValueError(f"no stored block is committed by a certificate of height {vote.height}")
    query = "UPDATE blocks SET certificate = ? WHERE height = ? AND certificate IS NULL"
    self._writer.execute(query, (encode(certificate), vote.height))


@replaces("edgora.adapters.faults.docker_faults:DockerFaults.__init__")
def _docker_faults(
    init: Callable[..., None], self: Any, socket: Path, project: str, clock: object, transport: Any = None
) -> None:
    """`transport` is an httpx2 transport that stands in for the engine's socket."""
    import asyncio

    from edgora.compat.shims.docker_transport import EngineOverTransport

    init(self, socket, project, clock)
    if transport is None:
        return
    call = self._call

    async def call_over_transport(action: Callable[..., object]) -> object:
        vars(self).setdefault("_engine", EngineOverTransport(transport, asyncio.get_running_loop()))
        return await call(action)

    vars(self)["_call"] = call_over_transport


_NETWORK = "edgora.adapters.links.memory_links:MemoryNetwork"


@adds(f"{_NETWORK}.listen")
def _listen(self: Any, index: int, key: bytes, accept: object) -> None:
    self.listening.setdefault(index, SimpleNamespace(index=index, link_key=key, accept=accept))


@adds(f"{_NETWORK}.leave")
def _leave(self: Any, index: int, accept: object) -> None:
    if index in self.listening and self.listening[index].accept is accept:
        del self.listening[index]


@converts("edgora.adapters.memory_links:MemoryNetwork.dial")
def _dial(self: Any, caller: int, caller_key: bytes, peer: int) -> object:
    return self.dial(SimpleNamespace(index=caller, link_key=caller_key), peer)
