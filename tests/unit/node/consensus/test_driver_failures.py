"""What fails, and who: disk, store, core or a peer; and how a driver stops (ledger.md 12, 16)."""

import asyncio

import pytest

from edgora.ledger.effects import Effects, Fault, Input, Send
from edgora.wire.errors import Broken, Unavailable
from edgora.wire.ledger.pbft import TrafficClass
from support.platforms.waiting import eventually
from unit.node.bench import STATE, TX, Bench, executed, numbered, record, vote


async def test_after_a_failed_sync_nothing_leaves_any_more(bench: Bench) -> None:
    """ledger.md 12: crash now."""
    bench.log.error = Broken("the disk is gone")
    bench.core.reply = numbered(lambda n: Effects(persist=[record(n)], sync=True, send=[Send(1, vote(n))]))
    await bench.receive(vote(1))
    with pytest.raises(Broken, match="the disk is gone"):
        await asyncio.wait_for(asyncio.shield(bench.driver.failed), 200)
    bench.log.error = None
    bench.core.reply = numbered(lambda n: Effects(send=[Send(1, vote(n))]))
    await bench.receive(vote(2))
    for _ in range(20):
        await asyncio.sleep(0)
    assert bench.sends() == []
    assert bench.syncs() == 1
    with pytest.raises(Unavailable):
        await bench.driver.submit(TX, bytes(32))
    with pytest.raises(Unavailable):
        async for _ in bench.driver.heights():
            pass


async def test_a_store_that_fails_stops_the_replica(bench: Bench) -> None:
    bench.store.error = Broken("disk full")
    bench.core.reply = numbered(lambda n: Effects(executed=[executed(n)]))
    await bench.receive(vote(1))
    with pytest.raises(Broken, match="disk full"):
        await asyncio.wait_for(asyncio.shield(bench.driver.failed), 200)


async def test_a_disk_that_does_not_take_the_stored_blocks_stops_the_replica(bench: Bench) -> None:
    bench.store.disk_error = Broken("the disk is gone")
    bench.core.reply = numbered(lambda n: Effects(executed=[executed(n)]))
    for number in range(1, 100):
        await bench.receive(vote(number))
        await eventually(lambda number=number: ("block", number) in bench.moves or bench.driver.failed.done(), 0.001)
    with pytest.raises(Broken, match="the disk is gone"):
        await bench.driver.failed


async def test_a_core_that_raises_stops_the_replica(bench: Bench) -> None:
    def reply(event: Input) -> Effects:
        raise ZeroDivisionError("a bug")

    bench.core.reply = reply
    await bench.receive(vote(1))
    with pytest.raises(ZeroDivisionError):
        await asyncio.wait_for(asyncio.shield(bench.driver.failed), 200)


async def test_an_alarm_is_told_once_and_clients_are_refused(bench: Bench) -> None:
    bench.core.reply = numbered(lambda n: Effects(alarm=f"results of {n} diverge"))
    for number in (1, 2):
        await bench.receive(vote(number))
    await eventually(lambda: len(bench.core.inputs) == 3, 0.001)
    assert bench.alarms == ["results of 1 diverge"]
    assert (await bench.driver.submit(TX, bytes(32))).reason == "ALARM"


async def test_a_peer_that_sends_rubbish_loses_its_links_in_the_end(bench: Bench) -> None:
    for _ in range(10):
        await bench.driver.received(2, TrafficClass.CONSENSUS, b"rubbish")
    await bench.receive(vote(1), peer=1)
    await eventually(lambda: len(bench.core.inputs) == 2, 0.001)
    assert ("cut", 2) not in bench.moves
    await bench.driver.received(2, TrafficClass.CONSENSUS, b"rubbish")
    await eventually(lambda: ("cut", 2) in bench.moves, 0.001)
    assert ("cut", 1) not in bench.moves


async def test_faults_that_the_core_finds_cost_credit_which_comes_back_with_time(bench: Bench) -> None:
    bench.core.reply = numbered(lambda _: Effects(faults=[Fault(3, "a bad signature")]))
    for number in range(30):
        bench.clock.now += 1_000
        await bench.receive(vote(number))
        await eventually(lambda number=number: len(bench.core.inputs) == number + 2, 0.001)
    assert ("cut", 3) not in bench.moves
    for number in range(11):
        await bench.receive(vote(number))
    await eventually(lambda: ("cut", 3) in bench.moves, 0.001)


async def test_stopping_leaves_no_waiter_behind() -> None:
    bench = Bench()
    await bench.driver.start(STATE)
    admission = asyncio.ensure_future(bench.driver.submit(TX, bytes(32)))
    following = asyncio.ensure_future(bench.driver.asked(1, b""))
    await asyncio.sleep(0)
    await bench.driver.stop()
    for waiting in (admission, following):
        with pytest.raises(Unavailable):
            await waiting
    assert bench.moves[-2:] == ["down", "closed"]
