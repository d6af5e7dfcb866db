"""Old calls of a node's parts."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from edgora.compat.patches import adds, converts

if TYPE_CHECKING:
    from edgora.node.consensus.assembly import ConsensusNode
    from edgora.node.data.records import NodeKeys
    from edgora.node.host.settings import NodeSettings
    from edgora.node.view.follower import Follower
    from edgora.ports.clock import Clock
    from edgora.ports.store import BlockReader
    from edgora.ports.transport import Transport
    from edgora.wire.consortium.genesis import Genesis
    from edgora.wire.ledger.application import Application


@converts("edgora.node.consensus.assembly:ConsensusNode.__init__")
def _consensus_node(
    self: ConsensusNode,
    genesis: Genesis,
    index: int,
    signing_key: Any,
    link_key: Any,
    data_dir: Path,
    transport: Transport,
    clock: Clock,
    application: Application,
    **options: Any,
) -> None:
    from edgora.adapters.links.handshake import Identity
    from edgora.node.consensus.assembly import ConsensusNode

    identity = Identity(genesis, index, signing_key, link_key)
    ConsensusNode.__init__(self, identity, data_dir, transport, clock, application, **options)


@adds("edgora.node.data.records:NodeKeys.document")
def _document(self: NodeKeys, network_url: str, public_url: str) -> object:
    return self.documents(network_url, public_url)[0]


@converts("edgora.node.api.app:build_app")
def _build_app(
    version: str,
    routers: Any,
    request_limit: Any,
    origins: Any,
    fast_path: object,
    uploaders: Any,
    limits: Any,
    upload_folder: Path,
    client_header: str = "",
) -> object:
    from edgora.node.api.app import build_app

    del fast_path
    return build_app(
        version,
        routers,
        request_limit,
        origins,
        uploaders=uploaders,
        limits=limits,
        upload_folder=upload_folder,
        client_header=client_header,
    )


@adds("edgora.node.api.routes.tasks:handle_submission")
async def _handle_submission(
    submissions: Any, tx_limit: Any, client: str, body: object, idempotency_key: str | None, timeout_ms: int
) -> object:
    tx_limit.take(client)
    return await submissions.open_task(body, timeout_ms, idempotency_key)


@converts("edgora.node.api_node:ApiNode.__init__")
def _api_node(
    self: Any,
    genesis: Genesis,
    index: int,
    keys: NodeKeys,
    settings: NodeSettings,
    consensus: Any,
    store: BlockReader,
    chain: Any,
    bus: Any,
    runner: Any,
    clock: Clock,
    more: Any = None,
) -> None:
    from edgora.node.api_node import ApiNode, Ports, no_extra_duties

    ports = Ports(consensus, store, chain, bus, runner, clock)
    ApiNode.__init__(self, genesis, keys, settings.model_copy(update={"index": index}), ports, more or no_extra_duties)


@converts("edgora.node.view.follower:Follower.__init__")
def _follower_in_memory(self: Follower, genesis: Genesis, store: BlockReader) -> None:
    from edgora.adapters.disk.archive_db import ArchiveDb
    from edgora.node.view.follower import Follower

    Follower.__init__(self, genesis, store, ArchiveDb(None))


@converts("edgora.node.views:block")
def _block(found: Any, receipts: Any, state_root: bytes, certificate: Any, certified: bool) -> object:
    from edgora.node.view.resources import block
    from edgora.ports.store import StoredBlock

    return block(StoredBlock(found, certificate, receipts, state_root), certified=certified)


@converts("edgora.node.why:Explainer.sentence")
def _sentence(self: Any, record: object, task: object) -> object:
    return self.sentence(record)
