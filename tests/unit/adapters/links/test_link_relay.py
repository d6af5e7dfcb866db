"""A relay holds back and delays what goes through, each way by itself, and loses nothing."""

import asyncio
from collections.abc import AsyncIterator

import pytest

from edgora.adapters.links.relay import LinkRelay
from edgora.adapters.net.loopback import free_port

Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class Link:
    """A relay, and both ends of a connection through it."""

    def __init__(self, relay: LinkRelay, near: Streams, far: Streams) -> None:
        self.relay, self.near, self.far = relay, near, far


@pytest.fixture
async def link() -> AsyncIterator[Link]:
    arrived: asyncio.Queue[Streams] = asyncio.Queue()
    server = await asyncio.start_server(lambda *streams: arrived.put_nowait(streams), "127.0.0.1", free_port())
    relay = LinkRelay(*server.sockets[0].getsockname())
    await relay.start()
    near = await asyncio.open_connection("127.0.0.1", relay.port)
    yield Link(relay, near, await arrived.get())
    await relay.stop()
    server.close()


async def test_a_cut_way_holds_back_and_the_other_one_does_not(link: Link) -> None:
    link.relay.to_target.set_faults(cut=True)
    link.near[1].write(b"up")
    link.far[1].write(b"down")
    assert await link.near[0].readexactly(4) == b"down"
    waiting = asyncio.create_task(link.far[0].readexactly(5))
    for _ in range(3):
        link.far[1].write(b"more")
        assert await link.near[0].readexactly(4) == b"more"
    assert not waiting.done()
    link.near[1].write(b"per")
    link.relay.to_target.set_faults(cut=False)
    assert await waiting == b"upper"


async def test_a_slow_way_delays_all_and_keeps_the_order(link: Link) -> None:
    link.relay.to_target.set_faults(cut=False, delay_s=0.2)
    began = asyncio.get_running_loop().time()
    pieces = [bytes((number,)) * 1_000 for number in range(200)]
    for piece in pieces:
        link.near[1].write(piece)
        await link.near[1].drain()
    assert await link.far[0].readexactly(200_000) == b"".join(pieces)
    assert asyncio.get_running_loop().time() - began >= 0.2


async def test_an_end_goes_through_as_all_else(link: Link) -> None:
    link.near[1].write(b"last")
    link.near[1].close()
    assert await link.far[0].read() == b"last"
    link.far[1].close()


async def test_a_connection_to_nobody_ends(link: Link) -> None:
    alone = LinkRelay("127.0.0.1", free_port())
    await alone.start()
    reader, writer = await asyncio.open_connection("127.0.0.1", alone.port)
    assert await reader.read() == b""
    writer.close()
    await alone.stop()
