"""Four consensus nodes in one process agree, over memory and over TLS on loopback."""

import asyncio

import pytest

from edgora.adapters.disk.sqlite_store import SqliteReader
from edgora.crypto.proof import check_certificate
from edgora.lab.protocol_sim.workload.counter import CounterAction
from edgora.node.consensus.assembly import ConsensusNode
from edgora.wire.errors import Unavailable
from support.platforms.cluster import LIMIT_S, Cluster
from support.platforms.consortium import CLIENT, SMALL_SEGMENTS


async def test_four_nodes_commit_and_agree(cluster: Cluster) -> None:
    await cluster.start(0, 1, 2, 3)
    txs = [cluster.consortium.tx(seq) for seq in range(60)]
    for number, (tx, tx_hash) in enumerate(txs):
        await cluster.send(number % 4, tx, tx_hash)
    for index in range(4):
        places = [await cluster.stored(index, tx_hash) for _, tx_hash in txs]
        assert places == sorted(places)
    cluster.agree(0, 1, 2, 3)
    last = await cluster.stored(0, txs[-1][1])
    block = cluster.nodes[0].store.block(last[0])
    assert block is not None
    assert block.receipts[last[1]].output[-8:] == (60).to_bytes(8, "big")
    certificate = await cluster.certified(3)
    assert check_certificate(certificate, cluster.consortium.genesis.addresses, cluster.consortium.domain) is None


async def test_status_says_who_is_there_and_what_is_done(cluster: Cluster) -> None:
    await cluster.start(0, 1, 2, 3)
    tx, tx_hash = cluster.consortium.tx(0)
    await cluster.send(2, tx, tx_hash)
    await cluster.stored(2, tx_hash)
    status = await cluster.nodes[2].consensus.status()
    assert (status.own_index, status.validators, status.quorum, status.primary) == (2, 4, 3, status.view % 4)
    assert status.committed_height >= 1
    assert status.alarm is None
    assert [v.index for v in status.voters] == [0, 1, 2, 3]
    assert [v.address for v in status.voters] == list(cluster.consortium.genesis.addresses)
    await cluster.connected(2)


async def test_without_a_quorum_nothing_commits_and_status_says_why(embedded: Cluster) -> None:
    await embedded.start(0, 1)
    tx, tx_hash = embedded.consortium.tx(0)
    await embedded.send(0, tx, tx_hash)
    status = await embedded.nodes[0].consensus.status()
    assert status.waiting == "NO_QUORUM"
    assert status.committed_height == 0
    await embedded.start(2)
    await embedded.stored(0, tx_hash)


async def test_servers_ask_each_other_over_the_links(cluster: Cluster) -> None:
    await cluster.start(0, 1, 2, 3)

    async def answer(server: int, request: bytes) -> bytes:
        return bytes((server,)) + request

    await cluster.connected(0)
    with pytest.raises(Unavailable, match="API process"):
        await cluster.nodes[0].consensus.call(3, b"x", 5_000)
    cluster.nodes[3].consensus.serve(answer)
    assert await cluster.nodes[0].consensus.call(3, b"hello", 5_000) == b"\x00hello"
    assert await cluster.nodes[3].consensus.call(3, b"myself", 5_000) == b"\x03myself"


async def test_a_node_that_was_killed_catches_up_on_its_disk(cluster: Cluster) -> None:
    await cluster.start(0, 1, 2, 3)
    first = [cluster.consortium.tx(seq) for seq in range(10)]
    for tx, tx_hash in first:
        await cluster.send(0, tx, tx_hash)
    await cluster.stored(3, first[-1][1])
    await cluster.stop(3)
    second = [cluster.consortium.tx(seq) for seq in range(10, 30)]
    for tx, tx_hash in second:
        await cluster.send(1, tx, tx_hash)
    await cluster.stored(0, second[-1][1])
    await cluster.start(3)
    assert cluster.nodes[3].store.place_of(first[-1][1]) is not None
    await cluster.stored(3, second[-1][1])
    cluster.agree(0, 1, 2, 3)


async def test_a_primary_that_dies_is_replaced(embedded: Cluster) -> None:
    await embedded.start(0, 1, 2, 3)
    tx, tx_hash = embedded.consortium.tx(0)
    await embedded.send(1, tx, tx_hash)
    await embedded.stored(1, tx_hash)
    before = await embedded.nodes[1].consensus.status()  # a busy machine may have replaced the first one already
    dead = before.primary
    others = [index for index in range(4) if index != dead]
    await embedded.stop(dead)
    tx, tx_hash = embedded.consortium.tx(1)
    await embedded.send(others[1], tx, tx_hash)
    await embedded.stored(others[2], tx_hash)
    status = await embedded.nodes[others[2]].consensus.status()
    assert status.view > before.view
    assert status.view_changes >= 1
    steps = [step for step in status.steps if step.view > before.view]
    entered = next(step for step in steps if step.entered)
    assert (entered.primary, len(entered.asked)) == (entered.view % 4, 3)
    reasons = {"no commit although something is due", "the primary is silent", "f + 1 others left"}
    assert {step.why for step in steps if not step.entered} <= reasons
    await embedded.start(dead)
    await embedded.stored(dead, tx_hash)
    embedded.agree(0, 1, 2, 3)


async def test_all_nodes_at_once_go_down_and_come_back(embedded: Cluster) -> None:
    await embedded.start(0, 1, 2, 3)
    txs = [embedded.consortium.tx(seq) for seq in range(20)]
    for tx, tx_hash in txs:
        await embedded.send(0, tx, tx_hash)
    place = await embedded.stored(0, txs[-1][1])
    await embedded.stop(0, 1, 2, 3)
    await embedded.start(0, 1, 2, 3)
    assert embedded.nodes[0].store.place_of(txs[-1][1]) == place
    tx, tx_hash = embedded.consortium.tx(20)
    await embedded.send(3, tx, tx_hash)
    height, index = await embedded.stored(2, tx_hash)
    block = embedded.nodes[2].store.block(height)
    assert block is not None
    assert block.receipts[index].output[-8:] == (21).to_bytes(8, "big")
    embedded.agree(0, 1, 2, 3)


async def test_p11_checkpoints_free_the_log_and_a_late_node_takes_the_snapshot(embedded: Cluster) -> None:
    """It was down for more than two checkpoints."""
    await embedded.start(0, 1, 2)
    for seq in range(40):
        tx, tx_hash = embedded.consortium.tx(seq)
        await embedded.send(0, tx, tx_hash)
        await embedded.stored(0, tx_hash)
    status = await embedded.nodes[0].consensus.status()
    assert status.stable_checkpoint >= 16
    snapshot = embedded.nodes[0].store.newest_snapshot()
    assert snapshot is not None
    assert snapshot.header.height % 8 == 0
    segments = {int(p.stem) for p in (embedded.folder / "0" / "wal").glob("*.wal")}
    assert 0 not in segments
    await embedded.start(3)
    await embedded.reach(3, status.committed_height)
    await embedded.stop(0)
    tx, tx_hash = embedded.consortium.tx(40)
    await embedded.send(3, tx, tx_hash)
    place = await embedded.stored(3, tx_hash)
    block = embedded.nodes[3].store.block(place[0])
    assert block is not None
    assert block.receipts[place[1]].output[-8:] == (41).to_bytes(8, "big")
    embedded.agree(1, 2, 3)


async def test_a_partition_heals(embedded: Cluster) -> None:
    await embedded.start(0, 1, 2, 3)
    network = embedded.wires.network
    for peer in (1, 2, 3):
        network.cut(0, peer)
    tx, tx_hash = embedded.consortium.tx(0)
    await embedded.send(1, tx, tx_hash)
    await embedded.stored(1, tx_hash)
    assert embedded.nodes[0].store.place_of(tx_hash) is None
    for peer in (1, 2, 3):
        network.mend(0, peer)
        network.delay(0, peer, 5)
    await embedded.stored(0, tx_hash)
    embedded.agree(0, 1, 2, 3)


async def test_an_observer_follows_and_does_not_vote(embedded: Cluster) -> None:
    await embedded.start(0, 1, 2)
    c = embedded.consortium
    node = ConsensusNode(
        c.identity(3),
        embedded.folder / "3",
        embedded.wires.links(3),
        embedded.wires.clock,
        c.application(),
        observer=True,
        segment_octets=SMALL_SEGMENTS,
    )
    await node.start()
    embedded.nodes[3] = node
    tx, tx_hash = c.tx(0)
    await embedded.send(0, tx, tx_hash)
    # The observer hears every vote and may be the first to see the quorum: wait for each node.
    for index in range(4):
        await embedded.stored(index, tx_hash)
    embedded.agree(0, 1, 2, 3)
    for index in range(4):
        assert (await embedded.certified(index)).signers() == [0, 1, 2]


async def test_the_store_of_a_running_node_can_be_read_from_outside(embedded: Cluster) -> None:
    await embedded.start(0, 1, 2, 3)
    tx, tx_hash = embedded.consortium.tx(0, do=CounterAction.ALARM, amount=20)
    await embedded.send(0, tx, tx_hash)
    await embedded.stored(0, tx_hash)
    with SqliteReader(embedded.folder / "0" / "blocks.sqlite", embedded.consortium.genesis.id) as reader:
        assert reader.place_of(tx_hash) == embedded.nodes[0].store.place_of(tx_hash)
        async with asyncio.timeout(LIMIT_S):
            async for _ in embedded.nodes[0].consensus.heights():
                if reader.events(0, 10):
                    break
    assert CLIENT.address == tx.tx.sender
