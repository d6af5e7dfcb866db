"""`edgora bench calls --part link`: the traffic of calls over a phone's link, beside plain HTTP over an equal link."""

import asyncio
import os
import re
import runpy
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from statistics import median
from typing import Annotated, Any, NamedTuple
from urllib.parse import urlsplit

import msgspec
from rich.console import Console

from edgora.client import AsyncClient
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.scenario import load
from edgora.lab.benchmarks.work.shaped_link import ShapedLink
from edgora.lab.wallets import new_wallets
from edgora.wire.errors import Broken

_SCRIPT = """
def following(x):
    return x + 1


def size(data):
    return len(data)
"""
"""A user's script. As functions of this module, they would be sent along with the whole package."""
_PHOTO_BYTES, _FRAME_BYTES = 200_000, 30_000
_Call = Callable[[Any], Awaitable[Any]]


class LinkSizes(NamedTuple):
    calls: int = 9
    upload_bytes: int = 5_000_000
    outage_s: float = 20
    round_trip_s: float = 0.15
    up_bits_per_s: float = 1e6
    down_bits_per_s: float = 5e6

    def link_to(self, ports: Sequence[int]) -> ShapedLink:
        return ShapedLink(ports, self.round_trip_s, self.up_bits_per_s, self.down_bits_per_s)


class LinkRow(msgspec.Struct):
    name: str
    what: Annotated[str, "over a slow link"]
    edgora: Annotated[float, "Edgora"]
    http: Annotated[float, "plain HTTP"]


class _Cost(NamedTuple):
    up_bytes: float
    down_bytes: float
    requests: float
    seconds: float


def bench_link(sizes: LinkSizes, progress: Console) -> list[LinkRow]:
    progress.print("plain HTTP over a slow link")
    plain = asyncio.run(measure_plain_http(sizes))
    progress.print("a platform over a slow link")
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder:
        script = Path(folder, "script.py")
        script.write_text(_SCRIPT)
        ours = asyncio.run(_measure_platform(sizes, runpy.run_path(str(script)), progress))

    def both(call: str, figure: str, unit: float) -> tuple[float, float]:
        return round(getattr(ours[call], figure) / unit, 2), round(getattr(plain[call], figure) / unit, 2)

    upload_mb, frame_s = sizes.upload_bytes / 1e6, plain["frame"].seconds
    upload = f"{upload_mb:g} MB across an outage of {sizes.outage_s:g} s, MB up"
    frame = f"a channel's call of 30 kB, as a multiple of plain HTTP's {1000 * frame_s:.0f} ms"
    return [
        LinkRow("warm bytes", "a warm `x + 1`, kB up", *both("warm", "up_bytes", 1e3)),
        LinkRow("warm requests", "its requests", *both("warm", "requests", 1)),
        LinkRow("argument", "an argument of 200 kB, kB up", *both("photo", "up_bytes", 1e3)),
        LinkRow("outage", upload, *both("upload", "up_bytes", 1e6)),
        LinkRow("first call", "a new client's first call, kB down", *both("first", "down_bytes", 1e3)),
        LinkRow("channel", frame, *both("frame", "seconds", frame_s)),
    ]


async def _median_cost(link: ShapedLink, call: _Call, arguments: Sequence[int | bytes]) -> _Cost:
    """Call with each argument in turn. A number must come back increased by one, and bytes as their length."""
    costs = []
    for argument in arguments:
        up, down, requests, began = link.up.carried, link.down.carried, link.requests, time.perf_counter()
        if await call(argument) != (argument + 1 if isinstance(argument, int) else len(argument)):
            raise Broken("a result differs from that of CPython")
        seconds = time.perf_counter() - began
        costs.append((link.up.carried - up, link.down.carried - down, link.requests - requests, seconds))
    return _Cost(*map(median, zip(*costs, strict=True)))


async def _measure_calls(link: ShapedLink, sizes: LinkSizes, following: _Call, size: _Call) -> dict[str, _Cost]:
    costs = {
        "first": await _median_cost(link, following, [-1]),
        "warm": await _median_cost(link, following, range(sizes.calls)),
        "photo": await _median_cost(link, size, [os.urandom(_PHOTO_BYTES) for _ in range(min(3, sizes.calls))]),
    }
    halfway = link.up.carried + sizes.upload_bytes // 2
    upload = asyncio.ensure_future(_median_cost(link, size, [os.urandom(sizes.upload_bytes)]))
    while link.up.carried < halfway and not upload.done():
        await asyncio.wait([upload], timeout=0.01)
    await link.outage(sizes.outage_s)
    return costs | {"upload": await upload}


async def _measure_frames(link: ShapedLink, sizes: LinkSizes, size: _Call) -> dict[str, _Cost]:
    await size(b"")  # opens the channel or the connection
    return {"frame": await _median_cost(link, size, [os.urandom(_FRAME_BYTES) for _ in range(sizes.calls)])}


async def _measure_platform(sizes: LinkSizes, script: dict[str, Any], progress: Console) -> dict[str, _Cost]:
    following, size, (earlier_user, user) = script["following"], script["size"], new_wallets(2)
    async with node_processes(load(None, []), progress) as nodes:
        urls = list(nodes.urls.values())
        async with AsyncClient(urls, earlier_user) as edge:  # the client is to be new, and not the platform
            await edge.call(following, 0)
        async with (
            sizes.link_to([urlsplit(url).port or 0 for url in urls]) as link,
            link.http_client() as http,
            AsyncClient(urls, user, http=http) as edge,
        ):
            costs = await _measure_calls(link, sizes, partial(edge.call, following), partial(edge.call, size))
            async with edge.channel(size) as channel:
                return costs | await _measure_frames(link, sizes, channel)


async def measure_plain_http(sizes: LinkSizes) -> dict[str, _Cost]:
    """Return what the same calls cost as one POST each, without encryption, signatures or payment."""
    async with await asyncio.start_server(_answer_posts, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        async with sizes.link_to([port]) as link, link.http_client() as http:

            async def post(argument: int | bytes) -> int:
                path, body = ("following", b"%d" % argument) if isinstance(argument, int) else ("size", argument)
                return int((await http.post(f"http://127.0.0.1:{port}/{path}", content=body)).content)

            return await _measure_calls(link, sizes, post, post) | await _measure_frames(link, sizes, post)


async def _answer_posts(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(asyncio.IncompleteReadError, OSError):
        while True:
            head = await reader.readuntil(b"\r\n\r\n")
            length = re.search(rb"(?i)content-length: (\d+)", head)
            body = await reader.readexactly(int(length[1]) if length else 0)
            answer = b"%d" % (int(body) + 1 if head.startswith(b"POST /following") else len(body))
            writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(answer), answer))
