"""A new transaction goes only to the primary, and to all once it has to wait."""

from edgora.wire.ledger.pbft import TxGossip
from unit.ledger.harness import Cluster


def gossiped(cluster):
    return [(source, to) for source, to, message in cluster.sent if isinstance(message, TxGossip)]


def test_backups_get_a_transaction_only_with_its_block():
    cluster = Cluster()
    cluster.order_all(1, at=2)
    cluster.order_all(1, at=0)
    cluster.run(3_000)
    assert gossiped(cluster) == [(2, 0)]


def test_a_primary_that_ignores_a_transaction_is_replaced():
    cluster = Cluster()
    cluster.order_all(1)
    cluster.lose = lambda _, to, message: to == 0 and isinstance(message, TxGossip)
    name = cluster.submit(2, cluster.tx(0, b"r=1"))
    assert cluster.run(2 * cluster.params.timeout_ms, lambda: cluster.executed_at(cluster.nodes[3], name))
    assert cluster.nodes[3].status().view == 1


def test_a_new_primary_gets_the_waiting_transactions_at_once():
    cluster = Cluster()
    cluster.order_all(1)
    cluster.crash(0)
    cluster.run(cluster.params.timeout_ms * 3 // 5)
    names = [cluster.submit(2, cluster.tx(0, b"r=%d" % number)) for number in range(3)]
    assert cluster.run(3_000, lambda: cluster.nodes[2].status().view == 1)
    assert cluster.run(100, lambda: all(cluster.executed_at(cluster.nodes[3], name) for name in names))
