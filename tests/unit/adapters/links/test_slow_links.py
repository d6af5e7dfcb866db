"""A call is given up when its link stands still, not when it takes long. All times are virtual."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager

import pytest

from edgora.adapters.links.memory_links import _MemoryStream
from edgora.adapters.links.transport import Links
from edgora.lab.platform_sim.idle_time import run_in_virtual_time
from edgora.wire.errors import Unavailable
from support.platforms.consortium import Consortium, Wires

MIB = bytes(2**20)
TIMEOUT_MS = 5_000
Answer = Callable[[int, bytes], Awaitable[bytes]]


class Answerer:
    def __init__(self, answer: Answer) -> None:
        self.asked = answer


@pytest.fixture(autouse=True)
def slow_wire(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each stream moves 32 KiB a second."""
    read = _MemoryStream.readexactly

    async def slowly(stream: _MemoryStream, count: int) -> bytes:
        data = await read(stream, count)
        await asyncio.sleep(count / 2**15)
        return data

    monkeypatch.setattr(_MemoryStream, "readexactly", slowly)


@asynccontextmanager
async def link_to(answer: Answer) -> AsyncIterator[Links]:
    wires = Wires(Consortium(4), "memory")
    await wires.reserve()
    callee, caller = wires.links(0), wires.links(1)
    for links in (callee, caller):
        await links.start(Answerer(answer), 1)
    await asyncio.sleep(2)
    try:
        yield caller
    finally:
        await caller.stop()
        await callee.stop()


@pytest.mark.parametrize(("sent", "answer"), [(b"", MIB), (MIB, b"")], ids=["download", "upload"])
def test_chunks_that_move_arrive_however_long_they_take(sent: bytes, answer: bytes) -> None:
    async def transfer() -> list[bytes]:
        async with link_to(lambda *_: asyncio.sleep(0, answer)) as links:
            return await asyncio.gather(*(links.call(0, sent, TIMEOUT_MS) for _ in range(3)))

    assert run_in_virtual_time(transfer()) == [answer] * 3


def test_a_small_call_waits_behind_the_chunks_that_we_send() -> None:
    async def transfer() -> list[bytes]:
        async with link_to(lambda *_: asyncio.sleep(0, b"ok")) as links:
            return await asyncio.gather(links.call(0, MIB, TIMEOUT_MS), links.call(0, b"", 3 * TIMEOUT_MS))

    assert run_in_virtual_time(transfer()) == [b"ok"] * 2


def test_calls_keep_their_place_in_a_line_that_moves() -> None:
    async def line() -> list[bytes]:
        async with link_to(lambda *_: asyncio.sleep(2, b"ok")) as links:
            return await asyncio.gather(*(links.call(0, b"", TIMEOUT_MS) for _ in range(64)))

    assert run_in_virtual_time(line()) == [b"ok"] * 64


@pytest.mark.parametrize(("other", "answers_after_s"), [(b"ok", 6), (MIB, 400)], ids=["small", "large"])
def test_answers_to_other_calls_do_not_keep_a_call_for_ever(other: bytes, answers_after_s: int) -> None:
    async def keep_busy(links: Links) -> None:
        while True:
            await links.call(0, b"", TIMEOUT_MS)
            await asyncio.sleep(0.5)

    async def neglected() -> None:
        async with link_to(lambda _, late: asyncio.sleep(answers_after_s if late else 0, other)) as links:
            busy = asyncio.create_task(keep_busy(links))
            with pytest.raises(Unavailable, match="did not answer"):
                await links.call(0, b"late", TIMEOUT_MS)
            assert busy.cancel()

    run_in_virtual_time(neglected())
