"""What the replica takes next, and how much may wait for it (ledger.md 16)."""

import asyncio

from edgora.ledger.effects import ClientTx, TimerFired
from edgora.node.consensus.inbox import Frame, Inbox
from edgora.wire.ledger.pbft import TrafficClass
from unit.node.bench import TX


async def test_consensus_comes_before_sync_before_gossip_and_own_events_first() -> None:
    inbox = Inbox()
    inbox.put_client(ClientTx(TX, bytes(32)))
    for lane in reversed(TrafficClass):
        await inbox.put_frame(1, lane, b"")
    inbox.put_own(TimerFired("t"))
    taken = [inbox.take() for _ in range(6)]
    assert taken == [
        TimerFired("t"),
        Frame(1, TrafficClass.CONSENSUS, b""),
        Frame(1, TrafficClass.SYNC, b""),
        ClientTx(TX, bytes(32)),
        Frame(1, TrafficClass.GOSSIP, b""),
        None,
    ]


async def test_a_flood_of_votes_starves_nobody() -> None:
    inbox = Inbox()
    inbox.put_client(ClientTx(TX, bytes(32)))
    for _ in range(100):
        await inbox.put_frame(1, TrafficClass.CONSENSUS, b"")
    assert ClientTx(TX, bytes(32)) in [inbox.take() for _ in range(10)]


async def test_a_peer_waits_behind_its_own_two_mebibytes_only() -> None:
    inbox = Inbox()
    await inbox.put_frame(1, TrafficClass.SYNC, bytes(2**21))
    second = asyncio.ensure_future(inbox.put_frame(1, TrafficClass.SYNC, b"more"))
    await asyncio.wait_for(inbox.put_frame(2, TrafficClass.SYNC, b"another peer"), 200)
    await asyncio.wait_for(inbox.put_frame(1, TrafficClass.CONSENSUS, b"another lane"), 200)
    assert not second.done()
    assert [inbox.take() for _ in range(2)] == [
        Frame(1, TrafficClass.CONSENSUS, b"another lane"),
        Frame(1, TrafficClass.SYNC, bytes(2**21)),
    ]
    await asyncio.wait_for(second, 200)


async def test_client_transactions_are_bounded() -> None:
    inbox = Inbox()
    taken = 0
    while inbox.put_client(ClientTx(TX, bytes(32))):
        taken += 1
    assert 10_000 <= taken < 100_000
    inbox.take()
    assert inbox.put_client(ClientTx(TX, bytes(32)))
