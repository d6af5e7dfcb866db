"""Old calls of a node's parts."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from edgora.compat.patches import adds, converts

if TYPE_CHECKING:
    from edgora.node.consensus.assembly import ConsensusNode
    from edgora.node.data.records import NodeKeys
    from edgora.ports.clock import Clock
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
