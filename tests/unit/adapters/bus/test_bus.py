"""One conformance suite for the bus port, run against memory, the embedded bus and a real redis-server."""

import asyncio
import socket
import subprocess
import tempfile
import uuid
from collections.abc import AsyncIterator, Callable, Iterator

import pytest
import redis

from edgora.adapters.bus.memory_bus import MemoryBus
from edgora.adapters.bus.redis_bus import RedisBus
from edgora.adapters.bus.selection import open_bus
from edgora.adapters.bus.socket_bus import SocketBus, serve_bus
from edgora.adapters.net.loopback import free_port
from edgora.deploy.launch.processes import find_redis
from edgora.ports.bus import Bus, Delivery
from edgora.wire.errors import Refused, Unavailable

Make = Callable[..., Bus]


class Forward:
    """Stands for a bus that a test makes after the server has started."""

    bus: Bus

    def __getattr__(self, name: str) -> object:
        return getattr(self.bus, name)


@pytest.fixture(scope="module")
def redis_url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """A server of our own on a free port, without persistence; an existing server is never touched."""
    binary = find_redis()
    if binary is None:
        pytest.skip("needs Redis 6.2 or later")
    port = free_port()
    folder = tmp_path_factory.mktemp("redis")
    server = subprocess.Popen(
        [binary, "--port", str(port), "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--dir", str(folder)],
        stdout=subprocess.PIPE,
        text=True,
    )
    try:
        assert server.stdout is not None
        for line in server.stdout:
            if "Ready to accept connections" in line:
                break
        else:
            pytest.fail("redis-server ended before it was ready")
        yield f"redis://127.0.0.1:{port}/0"
    finally:
        server.terminate()
        server.wait(200)
        server.stdout.close()


@pytest.fixture
def socket_path() -> Iterator[str]:
    """`tmp_path` may be too long for a socket."""
    with tempfile.TemporaryDirectory() as folder:
        yield f"{folder}/bus"


@pytest.fixture(params=["memory", "embedded", "redis"])
async def make(request: pytest.FixtureRequest, socket_path: str) -> AsyncIterator[Make]:
    """Makes buses that share their topics only through the thing under test."""
    made: list[Bus] = []
    servers: list[asyncio.Server] = []
    prefix = uuid.uuid4().hex
    if request.param == "memory":

        def build(**options: int) -> Bus:
            bus = MemoryBus(**options)
            made.append(bus)
            return bus
    elif request.param == "embedded":
        served = Forward()
        servers.append(await serve_bus(socket_path, served))

        def build(**options: int) -> Bus:
            served.bus = MemoryBus(**options)
            made.append(SocketBus(socket_path))
            return made[-1]
    else:
        url = request.getfixturevalue("redis_url")

        def build(**options: int) -> Bus:
            bus = RedisBus(url, prefix=prefix, **options)
            made.append(bus)
            return bus

    yield build
    for bus in made:
        await bus.close()
    for server in servers:
        server.close()


async def take(bus: Bus, group: str = "g", consumer: str = "c", limit: int = 100, wait_ms: int = 0) -> list[Delivery]:
    return list(await bus.take("t", group, consumer, limit=limit, wait_ms=wait_ms))


async def data(bus: Bus, group: str = "g", consumer: str = "c", limit: int = 100, wait_ms: int = 0) -> list[bytes]:
    return [delivery.data for delivery in await take(bus, group, consumer, limit, wait_ms)]


async def test_entries_come_in_order_and_once(make: Make) -> None:
    bus = make()
    sent = [bytes([k]) * (k % 7) for k in range(40)]
    for entry in sent:
        await bus.publish("t", entry)
    first = await data(bus, limit=15)
    assert first == sent[:15]
    assert await data(bus) == sent[15:]
    assert await data(bus) == []


async def test_each_group_sees_everything_from_the_oldest_kept(make: Make) -> None:
    bus = make()
    await bus.publish("t", b"before any group")
    assert await data(bus, "a") == [b"before any group"]
    await bus.publish("t", b"later")
    assert await data(bus, "a") == [b"later"]
    assert await data(bus, "b") == [b"before any group", b"later"]


async def test_within_a_group_each_entry_goes_to_one_consumer(make: Make) -> None:
    bus = make()
    for k in range(10):
        await bus.publish("t", bytes([k]))
    one, two = await data(bus, consumer="one", limit=4), await data(bus, consumer="two", limit=100)
    assert sorted(one + two) == [bytes([k]) for k in range(10)]
    assert len(one) == 4


async def test_topics_are_apart(make: Make) -> None:
    bus = make()
    await bus.publish("other", b"x")
    assert await data(bus) == []


async def test_what_was_not_acknowledged_is_given_again_and_first(make: Make) -> None:
    bus = make(stale_ms=0)
    for k in range(3):
        await bus.publish("t", bytes([k]))
    mine = await take(bus, consumer="dies", limit=2)
    await bus.ack("t", "g", [mine[0].id])
    assert await take(bus, consumer="lives") == [mine[1], Delivery(id=(await last_id(bus)), data=b"\x02")]


async def last_id(bus: Bus) -> str:
    return (await take(bus, group=uuid.uuid4().hex))[-1].id


async def test_acknowledged_entries_stay_away(make: Make) -> None:
    bus = make(stale_ms=0)
    await bus.publish("t", b"x")
    ids = [delivery.id for delivery in await take(bus)]
    await bus.ack("t", "g", ids)
    await bus.ack("t", "g", [*ids, "999-0"] if "-" in ids[0] else [*ids, "999"])
    await bus.ack("t", "g", [])
    assert await take(bus) == []
    assert await take(bus, group="another") != []


async def test_before_it_is_stale_an_entry_belongs_to_its_taker(make: Make) -> None:
    bus = make(stale_ms=3_600_000)
    await bus.publish("t", b"x")
    assert await data(bus, consumer="slow") == [b"x"]
    assert await data(bus, consumer="other") == []


async def test_a_topic_is_bounded_and_keeps_the_newest(make: Make) -> None:
    bus = make(kept=5, stale_ms=0)
    await data(bus)
    for k in range(3):
        await bus.publish("t", bytes([k]))
    assert len(await take(bus, consumer="dies")) == 3
    for k in range(3, 12):
        await bus.publish("t", bytes([k]))
    expected = [bytes([k]) for k in range(7, 12)]
    assert await data(bus, group="new") == expected
    assert await data(bus) == expected  # the three that were pending are gone with their data


async def test_what_is_too_old_to_matter_goes(make: Make) -> None:
    bus = make(kept_ms=0)
    await bus.publish("t", b"old")
    await asyncio.sleep(0.003)  # Redis numbers entries by its own clock, to the millisecond
    await bus.publish("t", b"new")
    assert await data(bus) == [b"new"]


async def test_take_waits_for_the_first_entry(make: Make) -> None:
    bus = make()
    waiting = asyncio.create_task(data(bus, wait_ms=30_000))
    await asyncio.sleep(0)
    await bus.publish("t", b"x")
    assert await waiting == [b"x"]


async def test_take_gives_up_after_its_wait(make: Make) -> None:
    assert await data(make(), wait_ms=10) == []


async def test_a_cancelled_take_loses_nothing(make: Make) -> None:
    bus = make(stale_ms=0)
    for moment in range(60):  # in each step of the client, which can swallow a cancellation in some of them
        waiting = asyncio.create_task(data(bus, wait_ms=30_000))
        for _ in range(moment):
            await asyncio.sleep(0)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
    await bus.publish("t", b"x")
    assert await data(bus) == [b"x"]


async def test_a_consumer_that_is_cancelled_just_as_a_message_comes_ends(make: Make) -> None:
    bus = make()

    async def consume() -> None:
        await data(bus, wait_ms=30_000)
        assert not consumer.cancelling(), "a worker would now wait for the next message, and its platform never stop"

    for moment in range(10):
        consumer, sender = asyncio.create_task(consume()), asyncio.create_task(bus.publish("t", b"x"))
        for _ in range(moment):
            await asyncio.sleep(0)
        if consumer.cancel():
            with pytest.raises(asyncio.CancelledError):
                await consumer
        await sender
        await data(bus)


async def test_a_closed_bus_is_unavailable(make: Make) -> None:
    bus = make()
    await bus.close()
    await bus.close()
    with pytest.raises(Unavailable):
        await bus.publish("t", b"x")
    with pytest.raises(Unavailable):
        await take(bus)
    with pytest.raises(Unavailable):
        await bus.ack("t", "g", ["1"])


async def test_memory_closing_wakes_a_waiting_consumer() -> None:
    bus = MemoryBus()
    waiting = asyncio.create_task(take(bus, wait_ms=30_000))
    await asyncio.sleep(0)
    await bus.close()
    with pytest.raises(Unavailable):
        await waiting


async def test_the_embedded_bus_is_unavailable_while_it_is_down_and_then_found_again(socket_path: str) -> None:
    node, allocator = open_bus(f"embedded://{socket_path}"), open_bus(f"embedded://{socket_path}")
    for entry in (b"first", bytes(3_000_000)):
        with pytest.raises(Unavailable, match="embedded bus"):
            await node.publish("t", b"lost")
        served = MemoryBus()
        server = await serve_bus(socket_path, served)
        await node.publish("t", entry)
        assert await data(allocator) == [entry]
        server.close()
        await served.close()
        with pytest.raises(Unavailable):
            await data(allocator)
    await node.close()
    await allocator.close()


async def test_the_embedded_bus_stops_taking_for_a_client_that_has_left(socket_path: str) -> None:
    began, ended = asyncio.Event(), asyncio.Event()

    class Watched(MemoryBus):
        async def take(self, *arguments, **options):
            began.set()
            try:
                return await super().take(*arguments, **options)
            finally:
                ended.set()

    server, bus = await serve_bus(socket_path, Watched()), SocketBus(socket_path)
    waiting = asyncio.create_task(take(bus, wait_ms=3_600_000))
    await began.wait()
    waiting.cancel()
    await ended.wait()
    await bus.publish("t", b"for the next")
    assert await data(bus) == [b"for the next"]
    await bus.close()
    server.close()


def test_the_embedded_bus_refuses_a_prefix() -> None:
    with pytest.raises(Refused, match="prefix 'other'"):
        open_bus("embedded:///nowhere", "other")


async def test_redis_processes_share_topics_and_survive_a_flush(redis_url: str) -> None:
    prefix = uuid.uuid4().hex
    node, allocator = RedisBus(redis_url, prefix=prefix), RedisBus(redis_url, prefix=prefix)
    stranger = RedisBus(redis_url, prefix=uuid.uuid4().hex)
    try:
        await node.publish("t", b"x")
        assert await data(allocator) == [b"x"]
        assert await data(stranger) == []
        await node._redis.flushall()
        assert await data(allocator) == []
        await node.publish("t", b"y")
        assert await data(allocator) == [b"y"]
    finally:
        for bus in (node, allocator, stranger):
            await bus.close()


async def test_a_full_redis_takes_new_rounds_for_old_ones(redis_url: str) -> None:
    bus = RedisBus(redis_url, prefix=uuid.uuid4().hex)
    used = (await bus._redis.info("memory"))["used_memory"]
    await bus._redis.config_set("maxmemory", used + 2**21)
    try:
        for k in range(400):
            await bus.publish("t", k.to_bytes(2, "big") * 10_000)
        assert (await data(bus))[-1][:2] == (399).to_bytes(2, "big")
    finally:
        await bus._redis.config_set("maxmemory", 0)
        await bus.close()


async def test_redis_out_of_reach_is_unavailable() -> None:
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))  # bound and not listening: every connection is refused
        bus = RedisBus(f"redis://127.0.0.1:{held.getsockname()[1]}/0")
        with pytest.raises(Unavailable, match="cannot be reached"):
            await bus.publish("t", b"x")
        await bus.close()


def test_redis_url_is_checked() -> None:
    with pytest.raises(Refused, match="redis url"):
        RedisBus("http://127.0.0.1")


@pytest.mark.parametrize(
    ("version", "is_taken"),
    [("Redis server v=6.0.16", False), ("Redis server v=6.2.0", True), ("Valkey server v=10.0.1", True)],
)
def test_a_local_platform_takes_no_redis_without_xautoclaim(tmp_path, monkeypatch, version, is_taken):
    program = tmp_path / "redis-server"
    program.write_text(f"#!/bin/sh\necho {version} sha=00000000:0 malloc=jemalloc-5.2.1 bits=64\n")
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert find_redis() == (str(program) if is_taken else None)


async def test_a_connection_to_a_demoted_redis_is_given_up(redis_url: str) -> None:
    """The name may lead to the new primary by then."""
    bus = RedisBus(redis_url, prefix=uuid.uuid4().hex)
    with redis.from_url(redis_url) as server:
        await bus.publish("rounds", b"before")
        connections = server.info()["total_connections_received"]
        server.replicaof("127.0.0.1", free_port())
        try:
            with pytest.raises(Unavailable, match="read only"):
                await bus.publish("rounds", b"during")
        finally:
            server.replicaof("NO", "ONE")
        await bus.publish("rounds", b"after")
        assert server.info()["total_connections_received"] == connections + 1
    await bus.close()
