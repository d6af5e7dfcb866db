"""The driver performs effects in the order that the core relies on (ledger.md 1, 12; P4)."""

import asyncio

import pytest

from edgora.adapters.system_clock import SystemClock
from edgora.crypto.sign import SigningKey
from edgora.ledger.effects import ALL, Answer, Boot, ClientTx, Effects, Send, SetTimer, TimerFired, Verified, Verify
from edgora.node.consensus.driver import Driver
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.pbft import GetBody, TrafficClass, TxGossip, encode_message
from support.platforms.waiting import eventually
from unit.node.bench import STATE, TX, Bench, executed, image, numbered, record, vote


async def test_boot_comes_first_and_the_links_after_it(bench: Bench) -> None:
    assert bench.core.inputs == [Boot(STATE)]
    assert bench.moves == [("up", 5)]


def send_after_sync(number: int) -> Effects:
    return Effects(persist=[record(number)], sync=True, send=[Send(1, vote(number))])


async def test_a_send_follows_the_sync_of_its_step(bench: Bench) -> None:
    bench.core.reply = numbered(send_after_sync)
    await bench.receive(vote(1))
    await eventually(lambda: bench.sends() == [1], 0.001)
    assert bench.moves[1:] == [("sync", 1), ("send", 1, TrafficClass.CONSENSUS, 1)]


async def test_one_sync_covers_all_inputs_that_wait(bench: Bench) -> None:
    bench.core.reply = numbered(send_after_sync)
    for number in range(1, 9):
        await bench.receive(vote(number))
    await eventually(lambda: len(bench.sends()) == 8, 0.001)
    assert bench.sends() == list(range(1, 9))
    assert bench.syncs() == 1


async def test_of_inputs_that_wait_only_the_last_one_has_none_behind_it(bench: Bench) -> None:
    for number in range(1, 5):
        await bench.receive(vote(number))
    await eventually(lambda: len(bench.core.inputs) == 5, 0.001)
    assert bench.core.followed == [False, True, True, True, False]  # the first one is the boot


async def test_a_commit_is_written_without_a_sync(bench: Bench) -> None:
    bench.core.reply = numbered(lambda n: Effects(persist=[record(n)], executed=[executed(n)]))
    await bench.receive(vote(1))
    await eventually(lambda: ("block", 1) in bench.moves, 0.001)
    assert bench.syncs() == 0
    assert bench.log.written == 1


async def test_a_step_that_writes_nothing_follows_those_before_it(bench: Bench) -> None:
    def reply(number: int) -> Effects:
        first = Effects(persist=[record(1)], sync=True)
        return first if number == 1 else Effects(send=[Send(1, vote(number))])

    bench.core.reply = numbered(reply)
    for number in (1, 2):
        await bench.receive(vote(number))
    await eventually(lambda: bench.sends() == [2], 0.001)
    assert bench.moves[1:] == [("sync", 1), ("send", 1, TrafficClass.CONSENSUS, 2)]


async def test_without_records_nothing_is_synced(bench: Bench) -> None:
    bench.core.reply = numbered(lambda n: Effects(send=[Send(ALL, vote(n)), Send(2, vote(n + 1))]))
    await bench.receive(vote(1))
    await eventually(lambda: len(bench.moves) == 5, 0.001)
    assert bench.moves[1:] == [("send", p, TrafficClass.CONSENSUS, 1) for p in (1, 2, 3)] + [
        ("send", 2, TrafficClass.CONSENSUS, 2)
    ]
    assert bench.syncs() == 0


async def test_messages_travel_in_their_lanes(bench: Bench) -> None:
    fetch, gossip = GetBody(0, bytes(32)), TxGossip(0, (TX,))
    bench.core.reply = numbered(lambda _: Effects(send=[Send(1, gossip), Send(1, fetch)]))
    await bench.receive(vote(1))
    await eventually(lambda: len(bench.moves) == 3, 0.001)
    assert bench.moves[1:] == [("send", 1, TrafficClass.GOSSIP, gossip), ("send", 1, TrafficClass.SYNC, fetch)]


async def test_blocks_and_answers_leave_only_when_durable(bench: Bench) -> None:
    answer = Answer(b"h" * 32, True, "admitted")
    effects = Effects(persist=[record(1)], sync=True, executed=[executed(1)], answers=[answer])
    bench.core.reply = lambda event: effects if isinstance(event, ClientTx) else None
    heights = bench.driver.heights()
    assert await anext(heights) == 0
    admission = asyncio.ensure_future(bench.driver.submit(TX, b"h" * 32))
    following = asyncio.ensure_future(anext(heights))
    assert (await asyncio.wait_for(admission, 200)).admitted
    assert await asyncio.wait_for(following, 200) == 1
    assert bench.driver.stored_height == 1
    assert bench.moves[1:] == [("sync", 1), ("block", 1)]


async def test_refusals_are_spelled_as_the_port_says(bench: Bench) -> None:
    for reason, code in (("GAP", "LANE_GAP"), ("pool_full", "POOL_FULL")):
        answer = Answer(b"h" * 32, False, reason)
        bench.core.reply = lambda event, a=answer: Effects(answers=[a]) if isinstance(event, ClientTx) else None
        assert (await bench.driver.submit(TX, b"h" * 32)).reason == code


async def test_the_same_transaction_twice_is_answered_twice(bench: Bench) -> None:
    answers = [Answer(b"h" * 32, True, "admitted")]
    bench.core.reply = lambda event: Effects(answers=answers) if isinstance(event, ClientTx) else None
    both = await asyncio.gather(*(bench.driver.submit(TX, b"h" * 32) for _ in range(2)))
    assert [a.admitted for a in both] == [True, True]


async def test_a_snapshot_lies_between_its_blocks_and_its_checkpoint(bench: Bench) -> None:
    def reply(number: int) -> Effects:
        if number == 1:
            return Effects(
                persist=[record(1)], sync=True, executed=[executed(128)], snapshot=image(128), send=[Send(1, vote(128))]
            )
        return Effects(persist=[record(2), record(3)], sync=True, compacted=True, send=[Send(1, vote(2))])

    bench.core.reply = numbered(reply)
    for number in (1, 2):
        await bench.receive(vote(number))
    await eventually(lambda: len([move for move in bench.moves if move[0] != "sync"]) == 6, 0.001)
    order = [move for move in bench.moves[1:] if move[0] != "sync" and move != ("send", 1, TrafficClass.CONSENSUS, 2)]
    assert order[:2] == [("block", 128), ("snapshot", 128)]
    assert set(order[2:]) == {("send", 1, TrafficClass.CONSENSUS, 128), ("drop", 1)}
    assert 2 in bench.sends()


async def test_a_snapshot_from_peers_is_a_height_that_readers_hear_of(bench: Bench) -> None:
    """An idle ledger has no block after it that would tell them."""
    bench.core.reply = numbered(lambda height: Effects(snapshot=image(height)._replace(installed=True)))
    heights = bench.driver.heights()
    assert await anext(heights) == 0
    await bench.receive(vote(128))
    assert await asyncio.wait_for(anext(heights), 200) == 128


async def test_a_timer_rings_at_its_deadline_although_the_system_time_is_set_back(bench: Bench, monkeypatch) -> None:
    """The replica ignores an early ring. Without a later one, a validator would never send its STATUS again."""
    wall_ns = iter([10**9])
    clock, rang_ms = SystemClock(lambda: next(wall_ns, 0)), [0]
    monkeypatch.setattr(bench.clock, "now_ms", clock.now_ms)
    monkeypatch.setattr(bench.clock, "call_at", clock.call_at)

    def reply(event) -> Effects:
        if isinstance(event, TimerFired):
            rang_ms.append(clock.now_ms())
            return Effects()
        return Effects(timers=[SetTimer("status", 1_100)])

    bench.core.reply = reply
    await bench.receive(vote(1))
    await eventually(lambda: rang_ms[-1] >= 1_100, 0.01)


async def test_timers_ring_once_unless_moved_or_cancelled(bench: Bench) -> None:
    timers = {
        1: [SetTimer("progress", 2_000), SetTimer("heartbeat", 2_000), SetTimer("seal", 1_500)],
        2: [SetTimer("progress", 3_000), SetTimer("heartbeat", None)],
    }
    bench.core.reply = numbered(lambda n: Effects(timers=timers[n]))
    for number in (1, 2):
        await bench.receive(vote(number))
    await eventually(lambda: len(bench.core.inputs) == 3, 0.001)
    for now in (1_999, 2_500, 3_000, 9_000):
        bench.clock.advance(now)
    await eventually(lambda: len(bench.core.inputs) == 5, 0.001)
    await asyncio.sleep(0)
    assert bench.core.inputs[3:] == [TimerFired("seal"), TimerFired("progress")]


@pytest.mark.parametrize("count", [1, 4, 5, 300])
async def test_signatures_are_checked_one_by_one(bench: Bench, count: int) -> None:
    key, digest = SigningKey.derived("a"), keccak(b"d")
    good = (key.address, digest, key.sign(digest))
    bad = (SigningKey.derived("b").address, digest, good[2])
    items = tuple(bad if i % 3 == 0 else good for i in range(count))
    bench.core.reply = numbered(lambda n: Effects(verify=[Verify(n, items), Verify(n + 1, items[:1])]))
    await bench.receive(vote(7))
    await eventually(lambda: len(bench.core.inputs) == 4, 0.001)
    found = {event.token: event.ok for event in bench.core.inputs[2:] if isinstance(event, Verified)}
    assert found == {7: tuple(i % 3 != 0 for i in range(count)), 8: (False,)}


# ---- P4: a shim between core, log and transport ------------------------------------------------------------------------


class DurabilityShim:
    """Knows for each message the log index that must be durable before it leaves; independent of the driver."""

    def __init__(self, bench: Bench) -> None:
        self.required: dict[bytes, int] = {}
        self.violations: list[str] = []
        self.bench = bench
        bench.transport.on_send = self.sending

    def stepped(self, effects: Effects) -> Effects:
        after = len(self.bench.log.records) + len(effects.persist)
        for send in effects.send:
            self.required[encode_message(send.message)] = after
        return effects

    def sending(self, data: bytes) -> None:
        if self.bench.log.durable < self.required[data]:
            self.violations.append(f"{self.bench.log.durable} < {self.required[data]}")


class HastyDriver(Driver):
    """The mutant: sends before the sync."""

    def _release(self) -> None:
        for held in self._held:
            self._send(held.effects.send)
        super()._release()


async def drive_through_shim(kind: type[Driver]) -> list[str]:
    bench = Bench(kind)
    shim = DurabilityShim(bench)

    def reply(number: int) -> Effects:
        persist = [record(number)] * (number % 3)
        return shim.stepped(Effects(persist=persist, sync=bool(persist), send=[Send(1, vote(number))]))

    bench.core.reply = numbered(reply)
    await bench.driver.start(STATE)
    for number in range(1, 200):
        await bench.receive(vote(number))
        await asyncio.sleep(0)
    await eventually(lambda: set(bench.sends()) == set(range(1, 200)), 0.001)
    await bench.driver.stop()
    return shim.violations


async def test_no_message_leaves_before_its_records_are_durable() -> None:
    assert await drive_through_shim(Driver) == []


async def test_the_shim_catches_a_driver_that_sends_before_the_sync() -> None:
    assert await drive_through_shim(HastyDriver) != []
