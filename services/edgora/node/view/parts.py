"""Builds a server's view of the ledger."""

from collections.abc import Mapping

from edgora.crypto.sign import SigningKey
from edgora.node.view.follower import Follower
from edgora.node.view.member import Member
from edgora.node.view.outbox import Outbox
from edgora.ports.clock import Clock
from edgora.ports.consensus import Consensus
from edgora.telemetry.metrics import NodeMetrics
from edgora.telemetry.tracing import LedgerSpans
from edgora.wire.consortium.genesis import Genesis


def create_member(
    genesis: Genesis,
    index: int,
    key: SigningKey,
    follower: Follower,
    consensus: Consensus,
    clock: Clock,
    spans: LedgerSpans,
    metrics: NodeMetrics,
    engines: Mapping[str, str],
) -> Member:
    """Create what all other parts share, with the outbox of this server's own key."""
    outbox = create_outbox(key, genesis, follower, consensus)
    return Member(genesis, index, clock, follower, outbox, spans, metrics.observe_work, engines)


def create_outbox(key: SigningKey, genesis: Genesis, follower: Follower, consensus: Consensus) -> Outbox:
    """Create an outbox for `key` that receives the receipts of every block."""
    outbox = Outbox(key, genesis.ledger_domain(), follower, consensus)
    follower.listen(
        lambda applied: outbox.process_receipts(applied.stored.block.header.height, applied.stored.receipts)
    )
    return outbox
