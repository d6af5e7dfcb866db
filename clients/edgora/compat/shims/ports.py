"""Methods that the ports once declared. The adapters have them too."""

from __future__ import annotations

from typing import TYPE_CHECKING

from edgora.compat.patches import adds, converts

if TYPE_CHECKING:
    from edgora.crypto.sign import SigningKey
    from edgora.ports.chain import Chain

_CHAIN = "edgora.ports.chain:Chain"


@adds(f"{_CHAIN}.transfer")
async def _transfer(self: Chain, key: SigningKey, to: bytes, wei: int) -> object: ...


@adds(f"{_CHAIN}.request_exit")
async def _request_exit(self: Chain, key: SigningKey) -> object: ...


@adds(f"{_CHAIN}.withdraw")
async def _withdraw(self: Chain, key: SigningKey, server: int, to: bytes) -> object: ...


@adds(f"{_CHAIN}.unbond")
@adds(f"{_CHAIN}.withdraw_stake")
async def _for_server(self: Chain, key: SigningKey, server: int) -> object: ...


@adds(f"{_CHAIN}.server_count")
async def _server_count(self: Chain) -> object: ...


@converts(f"{_CHAIN}.slash")
async def _slash(
    self: Chain, key: SigningKey, phase: int, epoch: int, view: int, height: int, vote_a: object, vote_b: object
) -> object: ...


@converts(f"{_CHAIN}.advance_epoch")
async def _advance_epoch(
    self: Chain, key: SigningKey, header: object, certificate: object, validators: object, params_hash: bytes
) -> object: ...


@adds("edgora.ports.store:BlockReader.snapshot")
def _snapshot(self: object) -> object: ...


@adds("edgora.ports.store:BlockStore.add_certificate")
def _add_certificate(self: object, certificate: object) -> None: ...
