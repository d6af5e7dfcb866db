"""One conformance suite for every transport: memory and TLS 1.3 on loopback (ledger.md 16, 17)."""

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable

import pytest

from edgora.adapters.links.delayed import DelayedLinks
from edgora.adapters.links.frames import HEADER, EgressQueue, Kind, Pacer, frame, parse_header
from edgora.adapters.links.tls_links import TlsCarrier, tls_links
from edgora.adapters.links.transport import Identity, LinkLimits, Links
from edgora.crypto.links import LinkKey
from edgora.crypto.sign import SigningKey
from edgora.ports.transport import MAX_ANSWER
from edgora.wire.consortium.genesis import LinkEndpoint
from edgora.wire.errors import NotFound, Unavailable, WireError
from edgora.wire.ledger.members import Member
from edgora.wire.ledger.pbft import MAX_FRAME, TrafficClass
from support.platforms.consortium import Consortium, Wires
from support.platforms.waiting import eventually

MINUTE = 60_000


class Ear:
    """A receiver that notes what it hears, and can be told to stop listening."""

    def __init__(self) -> None:
        self.heard: list[tuple[int, TrafficClass, bytes]] = []
        self.changed = asyncio.Event()
        self.open = asyncio.Event()
        self.open.set()
        self.answer: Callable[[int, bytes], Awaitable[bytes]] | None = None

    async def received(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        await self.open.wait()
        self.heard.append((peer, traffic, data))
        self.changed.set()

    async def asked(self, peer: int, request: bytes) -> bytes:
        assert self.answer is not None
        return await self.answer(peer, request)

    async def until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self.changed.clear()
            await self.changed.wait()


class World:
    """Wires, and every transport that was started on them."""

    def __init__(self, wires: Wires) -> None:
        self.wires = wires
        self.started: list[Links] = []

    async def start(
        self, index: int, nonce: int = 1, identity: Identity | None = None, limits: LinkLimits | None = None
    ) -> tuple[Links, Ear]:
        links, ear = self.wires.links(index, limits, identity), Ear()
        self.started.append(links)
        await links.start(ear, nonce)
        return links, ear

    async def pair(self) -> tuple[Links, Ear, Links, Ear]:
        a, ear_a = await self.start(0)
        b, ear_b = await self.start(1)
        await eventually(lambda: up(a, 1) and up(b, 0))
        return a, ear_a, b, ear_b


def up(links: Links, peer: int) -> bool:
    """Whether all three classes are up: a transport that can call can do all else."""
    return set(links._peers[peer].connections) == set(TrafficClass)


@pytest.fixture(params=["memory", "tls"])
async def world(request: pytest.FixtureRequest) -> AsyncIterator[World]:
    wires = Wires(Consortium(4), request.param)
    await wires.reserve()
    made = World(wires)
    yield made
    for links in made.started:
        await links.stop()


async def test_frames_arrive_whole_in_order_and_by_class(world: World) -> None:
    a, ear_a, b, ear_b = await world.pair()
    sizes = [0, 1, 1000, 300_000, MAX_FRAME]
    for traffic in TrafficClass:
        for number in range(50):
            a.send(1, traffic, bytes((number,)))
    for size in sizes:
        b.send(0, TrafficClass.CONSENSUS, b"x" * size)
    await ear_b.until(lambda: len(ear_b.heard) == 150)
    await ear_a.until(lambda: len(ear_a.heard) == len(sizes))
    for traffic in TrafficClass:
        assert [d for p, at, d in ear_b.heard if (p, at) == (0, traffic)] == [bytes((n,)) for n in range(50)]
    assert [len(data) for _, _, data in ear_a.heard] == sizes


async def test_four_validators_form_a_full_mesh(world: World) -> None:
    nodes = [await world.start(i) for i in range(4)]
    for index, (links, _) in enumerate(nodes):
        await eventually(lambda links=links, index=index: all(up(links, p) for p in range(4) if p != index))
        for peer in range(4):
            if peer != index:
                links.send(peer, TrafficClass.CONSENSUS, bytes((index,)))
    for index, (_, ear) in enumerate(nodes):
        await ear.until(lambda ear=ear: len(ear.heard) == 3)
        assert {(peer, data) for peer, _, data in ear.heard} == {(p, bytes((p,))) for p in range(4) if p != index}


async def test_votes_and_gossip_of_before_the_link_was_up_arrive(world: World) -> None:
    a, _ = await world.start(0)
    for traffic in TrafficClass:
        a.send(1, traffic, bytes((traffic,)))
    _, ear = await world.start(1)
    await ear.until(lambda: len(ear.heard) == 2)
    assert {traffic for _, traffic, _ in ear.heard} == {TrafficClass.CONSENSUS, TrafficClass.GOSSIP}


async def test_votes_that_are_cast_while_a_connection_closes_arrive(world: World) -> None:
    """TLS takes a second to close towards a peer that is silent, and what is written meanwhile is lost."""
    a, _, _, ear = await world.pair()
    a._peers[1].close()
    for number in range(10):
        a.send(1, TrafficClass.CONSENSUS, bytes((number,)))
        await asyncio.sleep(0)
    await ear.until(lambda: len(ear.heard) == 10)


async def test_a_validator_that_moved_is_found_and_one_without_an_address_harms_nobody() -> None:
    wires = Wires(consortium := Consortium(4), "tls")
    await wires.reserve()
    here, ear = World(wires), Ear()
    there = wires.endpoints[3]  # nobody else is there
    moved = tls_links(consortium.identity(0), [there, *wires.endpoints[1:]], wires.clock)
    b, _ = await here.start(1)
    here.started.append(moved)
    try:
        await moved.start(ear, 1)
        founder = consortium.genesis.validators[0]
        b.add_peer(Member(founder.address, 0, founder.link_key, f"{there.host}:{there.port}"))
        b.add_peer(Member(bytes(20), 9, b"no key", ""))
        for peer in (9, 0):
            b.send(peer, TrafficClass.CONSENSUS, b"a vote")
        await ear.until(lambda: bool(ear.heard))
        with pytest.raises(Unavailable, match="server 9 is not connected"):
            await b.call(9, b"hello", MINUTE)
    finally:
        for links in here.started:
            await links.stop()


async def test_requests_are_answered_and_errors_told(world: World) -> None:
    a, ear_a, b, _ = await world.pair()

    async def answer(peer: int, request: bytes) -> bytes:
        if request == b"where":
            raise NotFound("there is no such module")
        return bytes((peer,)) + request

    ear_a.answer = answer
    assert await b.call(0, b"hello", MINUTE) == b"\x01hello"
    big = b"y" * (MAX_ANSWER - 1)
    assert await b.call(0, big, MINUTE) == b"\x01" + big
    with pytest.raises(Unavailable, match="there is no such module"):
        await b.call(0, b"where", MINUTE)
    with pytest.raises(Unavailable, match="answer has"):
        await b.call(0, big + b"y", MINUTE)
    with pytest.raises(Unavailable, match="not connected"):
        await a.call(2, b"hello", MINUTE)


async def test_a_slow_answer_is_unavailable_and_harms_nothing(world: World) -> None:
    _, ear_a, b, _ = await world.pair()
    free = asyncio.Event()

    async def answer(peer: int, request: bytes) -> bytes:
        if request == b"slow":
            await free.wait()
        return request

    ear_a.answer = answer
    with pytest.raises(Unavailable, match="within 50 ms"):
        await b.call(0, b"slow", 50)
    assert await b.call(0, b"quick", MINUTE) == b"quick"
    free.set()
    assert await b.call(0, b"again", MINUTE) == b"again"


async def test_too_many_requests_at_once_are_refused_not_queued(world: World) -> None:
    _, ear_a, b, _ = await world.pair()
    free = asyncio.Event()

    async def answer(peer: int, request: bytes) -> bytes:
        await free.wait()
        return request

    ear_a.answer = answer
    b._peers[0].request_turns = asyncio.Semaphore(20)  # a caller that does not wait for its turn
    calls = [asyncio.ensure_future(b.call(0, b"", MINUTE)) for _ in range(20)]
    done, _ = await asyncio.wait(calls, return_when=asyncio.FIRST_COMPLETED)
    assert isinstance(next(iter(done)).exception(), Unavailable)
    free.set()
    results = await asyncio.gather(*calls, return_exceptions=True)
    assert results.count(b"") == 16


async def test_a_large_server_can_ask_for_an_input_for_each_core_at_once(world: World) -> None:
    _, ear_a, b, _ = await world.pair()
    ear_a.answer = lambda _, request: asyncio.sleep(0, request)
    requests = [b"%d" % core for core in range(512)]
    assert await asyncio.gather(*(b.call(0, request, MINUTE) for request in requests)) == requests


async def test_calls_under_way_fail_when_the_peer_goes(world: World) -> None:
    a, ear_a, b, _ = await world.pair()
    asked = asyncio.Event()

    async def answer(peer: int, request: bytes) -> bytes:
        asked.set()
        await asyncio.Event().wait()
        return request

    ear_a.answer = answer
    call = asyncio.ensure_future(b.call(0, b"", MINUTE))
    await asked.wait()
    await a.stop()
    with pytest.raises(Unavailable, match="broke"):
        await call


async def test_a_restarted_peer_comes_back_under_a_new_nonce(world: World) -> None:
    a, ear_a, b, _ = await world.pair()
    await b.stop()
    await eventually(lambda: not a.links()[0].connected)
    again, _ = await world.start(1, nonce=2)
    await eventually(lambda: up(again, 0))
    again.send(0, TrafficClass.CONSENSUS, b"back")
    await ear_a.until(lambda: (1, TrafficClass.CONSENSUS, b"back") in ear_a.heard)


async def test_the_accepting_side_may_restart_too(world: World) -> None:
    a, _, b, _ = await world.pair()
    await a.stop()
    await eventually(lambda: not b.links()[0].connected)
    _, ear = await world.start(0, nonce=2)
    await eventually(lambda: up(b, 0) and b._peers[0].boot_nonce == 2)
    b.send(0, TrafficClass.GOSSIP, b"news")
    await ear.until(lambda: (1, TrafficClass.GOSSIP, b"news") in ear.heard)


@pytest.mark.parametrize("dials", [True, False])
async def test_a_link_comes_back_after_a_failure_that_nobody_foresaw(world: World, dials: bool) -> None:
    """A transport that is closed under a write may raise anything."""
    a, ear_a, b, ear_b = await world.pair()
    links, peer, ear = (b, 0, ear_a) if dials else (a, 1, ear_b)
    stream = links._peers[peer].connections[TrafficClass.CONSENSUS].stream

    def write(_: bytes) -> None:
        raise AttributeError("'NoneType' object has no attribute 'write'")

    setattr(stream, "write", write)  # noqa: B010 - the method of this one stream
    links.send(peer, TrafficClass.CONSENSUS, b"lost")
    await eventually(
        lambda: up(links, peer) and links._peers[peer].connections[TrafficClass.CONSENSUS].stream is not stream
    )
    links.send(peer, TrafficClass.CONSENSUS, b"there")
    await ear.until(lambda: ear.heard[-1:] != [] and ear.heard[-1][2] == b"there")


async def test_a_second_instance_of_one_identity_is_refused(world: World, caplog: pytest.LogCaptureFixture) -> None:
    """ledger.md 21.15: the same key on two machines."""
    a, ear_a, b, _ = await world.pair()
    twin, _ = await world.start(1, nonce=2) if world.wires.kind == "memory" else await dial_only(world, 1, 2)
    await eventually(lambda: "second instance" in next(v.refused for v in twin.links() if v.peer == 0))
    assert not next(v.connected for v in twin.links() if v.peer == 0)
    sides = [record.detail.startswith("it refuses us") for record in caplog.records if "two hosts" in record.message]
    assert sorted(sides) == [False, True], "each side warns once"
    b.send(0, TrafficClass.CONSENSUS, b"the first one still speaks")
    await ear_a.until(lambda: (1, TrafficClass.CONSENSUS, b"the first one still speaks") in ear_a.heard)
    assert up(a, 1)


async def dial_only(world: World, index: int, nonce: int) -> tuple[Links, Ear]:
    """A twin on another machine: it cannot have its original's address, so it listens elsewhere."""
    me = world.wires.consortium.identity(index)
    keys = [v.link_key for v in me.genesis.validators]
    carrier = TlsCarrier(me.link_key, index, keys, world.wires.endpoints, LinkEndpoint("127.0.0.1", 0))
    links, ear = Links(me, carrier, world.wires.clock), Ear()
    world.started.append(links)
    await links.start(ear, nonce)
    return links, ear


async def test_each_peer_is_dialled_at_all_of_its_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    me = Consortium(3).identity(0)
    keys = [v.link_key for v in me.genesis.validators]
    endpoints = [LinkEndpoint(f"node{i}.test", 1) for i in range(3)]
    tried: list[tuple[str, int]] = []

    async def two_addresses(host: str, port: int, **_: object) -> list[tuple[object, ...]]:
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (host, number)) for number in (1, 2)]

    async def refuse(_: socket.socket, address: tuple[str, int]) -> None:
        tried.append(address)
        raise ConnectionRefusedError

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", two_addresses)
    monkeypatch.setattr(asyncio.get_running_loop(), "sock_connect", refuse)
    carrier = TlsCarrier(me.link_key, 0, keys, endpoints, endpoints[0])
    for peer in (1, 2, 1, 2):
        with pytest.raises(ConnectionError):
            await carrier.dial(peer)
    assert len(set(tried)) == 4


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["genesis", "epoch", "statement", "stranger"])
async def test_who_does_not_belong_never_gets_a_frame_through(world: World, fault: str) -> None:
    consortium = world.wires.consortium
    a, ear_a = await world.start(0)
    me = consortium.identity(1)
    other = Consortium(4, window=2)
    wrong = {
        "genesis": Identity(other.genesis, 1, me.signing_key, me.link_key),
        "epoch": Identity(me.genesis, 1, me.signing_key, me.link_key, epoch=1),
        "statement": Identity(me.genesis, 1, SigningKey.derived("thief of a link key"), me.link_key),
        "stranger": Identity(me.genesis, 1, me.signing_key, LinkKey.derived("stranger")),
    }[fault]
    b, _ = await world.start(1, identity=wrong)
    await eventually(lambda: b.links()[0].refused != "")
    b.send(0, TrafficClass.CONSENSUS, b"let me in")
    good, _ = await world.start(2)
    await eventually(lambda: up(a, 2))
    good.send(0, TrafficClass.CONSENSUS, b"after that")
    await ear_a.until(lambda: bool(ear_a.heard))
    assert ear_a.heard == [(2, TrafficClass.CONSENSUS, b"after that")]
    assert not a.links()[0].connected
    assert not b.links()[0].connected


async def test_a_peer_that_is_cut_off_hears_why_and_stays_away(world: World) -> None:
    a, _, b, _ = await world.pair()
    a.cut(1, "ten bad signatures")
    await eventually(lambda: "ten bad signatures" in b.links()[0].refused)
    assert not b.links()[0].connected


async def test_a_peer_that_was_cut_off_may_come_back(world: World) -> None:
    a, _ = await world.start(0, limits=LinkLimits(penalty_s=0.1))
    await world.start(1)
    await eventually(lambda: up(a, 1))
    before = a._peers[1].connections[TrafficClass.SYNC]
    a.cut(1, "ten bad signatures")
    await eventually(lambda: up(a, 1) and a._peers[1].connections[TrafficClass.SYNC] is not before)


async def test_a_receiver_that_is_busy_holds_its_peer_back(world: World) -> None:
    """Reading stops, the sender's queue fills, gossip is dropped and nothing grows without bound."""
    a, _, b, ear_b = await world.pair()
    ear_b.open.clear()
    frame_octets = 512 * 1024
    for _ in range(100):
        a.send(1, TrafficClass.GOSSIP, bytes(frame_octets))
        await asyncio.sleep(0)
    queue = a._peers[1].queue
    assert queue.octets <= 16 * 2**20
    assert queue.dropped > 0
    a.send(1, TrafficClass.CONSENSUS, b"vote")
    ear_b.open.set()
    await ear_b.until(lambda: (0, TrafficClass.CONSENSUS, b"vote") in ear_b.heard)
    assert up(b, 0)


async def test_ingress_over_the_limit_is_slowed_and_votes_are_not(world: World) -> None:
    a, _ = await world.start(0)
    b, ear_b = await world.start(1, limits=LinkLimits(gossip=64 * 1024))
    await eventually(lambda: up(a, 1) and up(b, 0))
    for _ in range(6):
        a.send(1, TrafficClass.GOSSIP, bytes(32 * 1024))
    for number in range(100):
        a.send(1, TrafficClass.CONSENSUS, bytes((number,)))
    await ear_b.until(lambda: sum(traffic is TrafficClass.CONSENSUS for _, traffic, _ in ear_b.heard) == 100)
    assert sum(traffic is TrafficClass.GOSSIP for _, traffic, _ in ear_b.heard) <= 3


# ---- one raw connection ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "raw",
    [
        HEADER.pack(MAX_FRAME + 1, TrafficClass.CONSENSUS),
        HEADER.pack(2**32 - 1, TrafficClass.CONSENSUS),
        HEADER.pack(1, 99) + b"x",
        HEADER.pack(1, TrafficClass.GOSSIP) + b"x",
        frame(Kind.REQUEST, b"12345678"),
    ],
    ids=["too long", "far too long", "unknown kind", "other traffic", "request out of the sync traffic"],
)
@pytest.mark.slow
async def test_a_frame_out_of_bounds_ends_the_connection_before_it_is_read(world: World, raw: bytes) -> None:
    a, ear_a, b, _ = await world.pair()
    b._peers[0].connections[TrafficClass.CONSENSUS].stream.write(raw)
    await eventually(lambda: not a.links()[0].connected)
    assert "frame" in a.links()[0].refused
    assert ear_a.heard == []


def test_an_announced_length_is_judged_before_any_content() -> None:
    assert parse_header(HEADER.pack(MAX_FRAME, TrafficClass.SYNC), TrafficClass.SYNC) == (MAX_FRAME, TrafficClass.SYNC)
    with pytest.raises(WireError, match=str(MAX_FRAME + 1)):
        parse_header(HEADER.pack(MAX_FRAME + 1, TrafficClass.SYNC), TrafficClass.SYNC)
    with pytest.raises(WireError, match="before HELLO"):
        parse_header(HEADER.pack(0, TrafficClass.SYNC), None)
    with pytest.raises(WireError):
        frame(TrafficClass.SYNC, bytes(MAX_FRAME + 1))


def test_the_egress_queue_drops_gossip_then_sync_and_never_a_vote() -> None:
    queue = EgressQueue(limit=100)
    for traffic in TrafficClass:
        assert queue.push(traffic, bytes(30))
    assert queue.push(TrafficClass.CONSENSUS, bytes(30))
    assert queue.take(TrafficClass.GOSSIP, 1000) == b""
    assert queue.push(TrafficClass.CONSENSUS, bytes(30))
    assert queue.take(TrafficClass.SYNC, 1000) == b""
    assert not queue.push(TrafficClass.CONSENSUS, bytes(30))
    assert len(queue.take(TrafficClass.CONSENSUS, 1000)) == 120
    assert (queue.octets, queue.dropped) == (0, 2)


def test_a_batch_is_cut_at_its_limit_but_never_empty() -> None:
    queue = EgressQueue()
    for size in (10, 20, 30):
        queue.push(TrafficClass.SYNC, bytes(size))
    assert [
        len(queue.take(TrafficClass.SYNC, 5)),
        len(queue.take(TrafficClass.SYNC, 50)),
        len(queue.take(TrafficClass.SYNC, 5)),
    ] == [10, 50, 0]


def test_what_is_kept_for_an_absent_peer_are_the_newest_votes_and_gossip() -> None:
    queue = EgressQueue()
    for number in range(5):
        queue.push(TrafficClass.CONSENSUS, bytes((number,)) * 10)
        queue.push(TrafficClass.SYNC, bytes(10))
        queue.push(TrafficClass.GOSSIP, bytes((number,)) * 12)
    queue.clear(keep=25)
    assert queue.take(TrafficClass.CONSENSUS, 100) == bytes((3,)) * 10 + bytes((4,)) * 10
    assert queue.take(TrafficClass.GOSSIP, 100) == bytes((3,)) * 12 + bytes((4,)) * 12
    assert queue.octets == 0


def test_the_pacer_allows_a_burst_and_then_the_rate() -> None:
    now = 0.0
    pacer = Pacer(1000, lambda: now)
    assert pacer.take(1000) == 0
    assert pacer.take(500) == pytest.approx(0.5)
    now = 0.5
    assert pacer.take(0) == 0
    now = 100.0
    assert pacer.take(1001) == pytest.approx(0.001)


async def test_delayed_links_keep_the_order_and_take_their_time(world: World) -> None:
    a, _, _, ear = await world.pair()
    far, now = DelayedLinks(a, [0, 30]), asyncio.get_running_loop().time
    began = now()
    for number in range(50):
        far.send(1, TrafficClass(0), bytes([number]))
    await ear.until(lambda: len(ear.heard) == 50)
    assert ([data[0] for _, _, data in ear.heard], now() - began >= 0.029) == (list(range(50)), True)
    ear.answer = lambda _, request: asyncio.sleep(0, request)
    began = now()
    assert (await far.call(1, b"there and back", MINUTE), now() - began >= 0.059) == (b"there and back", True)
