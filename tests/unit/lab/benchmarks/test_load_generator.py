"""`lab.benchmarks.load_generator`: what the benchmarks' load generator sends, and what it counts."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from edgora.lab.benchmarks.load_generator import ExpectedReply, encode_post, generate_load

GOOD = b"HTTP/1.1 200 OK\r\nContent-Length: 4\r\n\r\ndone"
BUSY = b"HTTP/1.1 429 Too Many Requests\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n"
DONE = ExpectedReply(b"done", 1)


@asynccontextmanager
async def server(seen: list[bytes], *first: bytes) -> AsyncIterator[str]:
    """Gives these answers first, then good ones. An empty one closes the connection."""
    answers = list(first)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        while head := await reader.readuntil(b"\r\n\r\n"):
            seen.append(await reader.readexactly(int(head.rpartition(b": ")[2])))
            answer = answers.pop(0) if answers else GOOD
            writer.write(answer)
            if not answer:
                break
        writer.close()

    async def until_end(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            await serve(reader, writer)
        except asyncio.IncompleteReadError, ConnectionError:
            writer.close()

    listening = await asyncio.start_server(until_end, "127.0.0.1", 0)
    async with listening:
        yield f"http://127.0.0.1:{listening.sockets[0].getsockname()[1]}"


def requests(*names: str) -> list[bytes]:
    return [encode_post("/", name.encode(), "text/plain") for name in names]


async def test_a_connection_sends_its_requests_in_order_until_none_is_left() -> None:
    seen: list[bytes] = []
    async with server(seen) as url:
        driven = await generate_load([url], [requests("a", "b", "c")], DONE, 60)
    assert (seen, driven.answered_counts, driven.retries, len(driven.replies)) == ([b"a", b"b", b"c"], [3], 0, 3)


async def test_what_is_refused_or_cut_off_is_sent_again() -> None:
    seen: list[bytes] = []
    wrong = GOOD.replace(b"done", b"fail")
    async with server(seen, BUSY, b"", wrong) as url:
        driven = await generate_load([url], [requests("a", "b")], DONE, 60)
    assert (seen, driven.answered_counts, driven.retries) == ([b"a", b"a", b"a", b"a", b"b"], [2], 3)


async def test_an_open_loop_counts_from_when_a_request_was_due() -> None:
    seen: list[bytes] = []
    async with server(seen, BUSY) as url:  # so the first one takes 50 ms, and the others wait for it
        driven = await generate_load([url], [requests(*"abcdef")], DONE, 60, per_s=1_000)
    assert driven.answered_counts == [6]
    assert [took > 0.04 for _, took in driven.replies[:2]] == [True, True]
