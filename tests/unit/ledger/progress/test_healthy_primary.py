"""Neither the pacing nor a node without a vote gets a healthy primary replaced (ledger.md 7 and 8)."""

import pytest

from edgora.ledger.effects import Recv
from edgora.ledger.model.state import GUEST_OFFSET
from edgora.wire.ledger.pbft import TxGossip
from unit.ledger.harness import DOMAIN, Cluster

WAITS = ("block_gap_ms", "batch_delay_ms", "seal_delay_ms")


@pytest.mark.parametrize(
    "params", [{"block_gap_ms": 300}, *({name: 5_000} for name in WAITS), dict.fromkeys(WAITS, 900)]
)
def test_no_pacing_makes_the_primary_time_out(params):
    cluster = Cluster(delay=100, **params)
    cluster.run(500)
    for _ in range(20):
        names = [cluster.submit(1, cluster.tx(0, b"r=1")) for _ in range(2)]
        cluster.run(150)
    cluster.run(3_000)
    for node in cluster.nodes.values():
        assert node.status().view == 0
        assert cluster.executed_at(node, names[-1])


def test_a_backup_passes_a_followers_transaction_on_before_any_resend():
    cluster = Cluster()
    cluster.run(100)
    signed = cluster.tx(0, b"r=1")
    cluster.step(1, Recv(GUEST_OFFSET + 4, TxGossip(0, (signed,))))
    cluster.run(50)
    assert cluster.executed_at(cluster.nodes[0], signed.tx.digest(DOMAIN))
