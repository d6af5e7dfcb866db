"""`edgora bench calls --part overload`: the goodput of the gateway of `edgora up`, against the offered load.

Requests come at a fixed rate, however slow the answers are. Each has a connection of its own, and its caller hangs up
when its patience ends. Goodput counts the answers that came before that.
"""

import asyncio
import io
import random
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Annotated, NamedTuple
from urllib.parse import urlsplit

import msgspec
import psutil
import uvloop
from PIL import Image
from rich.console import Console

from edgora.foundation.systems import allow_many_files
from edgora.lab.benchmarks.load_generator import encode_post
from edgora.lab.benchmarks.work.crowds_run import started_up
from edgora.wire.errors import Broken

_Ask = Callable[[float], Awaitable[int | None]]
_LEAST_PATIENCE_S, _PATIENCE_ANSWERS = 3, 12
"""A caller waits this long, or as long as the platform needs for so many answers."""
_LONG_S = 300


class OverloadSizes(NamedTuple):
    """How much is measured."""

    multiples: tuple[float, ...] = (0.5, 1, 2, 5)
    patiences: float = 8
    """The length of each load, in multiples of a caller's patience."""
    rest_s: float = 12
    """After each load. The gateway then counts its overload as ended, so each load pays for its own beginning."""
    photo_side: int = 1_100
    has_allocators: bool = True


class OverloadRow(msgspec.Struct):
    """One task under one load. `load` and `goodput` are multiples of the capacity."""

    task: Annotated[str, "task"]
    capacity_per_s: Annotated[float, "capacity, a second"]
    patience_s: Annotated[float, "patience, s"]
    load: Annotated[float, "load"]
    sent: Annotated[int, "sent"]
    answered: Annotated[int, "answered in time"]
    refused: Annotated[int, "refused"]
    goodput: Annotated[float, "goodput"]
    """Over the time from the first request until the last caller has ended."""
    gateway_mib: Annotated[int, "gateway, MiB"]
    """The gateway's resident memory, some seconds after the load."""


def bench_overload(sizes: OverloadSizes, progress: Console) -> list[OverloadRow]:
    """Raises Broken."""
    allow_many_files()
    with (
        tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder,
        started_up(Path(folder), sys.executable, allocators=sizes.has_allocators) as (pid, where),
    ):
        port = urlsplit(where["gateway"]).port or 0
        return uvloop.run(_measure(port, _listener_of(port, psutil.Process(pid)), sizes, progress))


def _listener_of(port: int, root: psutil.Process) -> psutil.Process:
    family = root, *root.children(recursive=True)
    return next(one for one in family if any(each.laddr[1:] == (port,) for each in one.net_connections("tcp")))


def _photo(side: int) -> bytes:
    """Noise, which no PNG writer can shorten."""
    noise = random.Random(0).randbytes(3 * side * side)
    Image.frombytes("RGB", (side, side), noise).save(file := io.BytesIO(), "PNG")
    return file.getvalue()


async def _measure(port: int, gateway: psutil.Process, sizes: OverloadSizes, progress: Console) -> list[OverloadRow]:
    photo, rows = _photo(sizes.photo_side), []
    for task, path, body, crowds in (
        ("tiny", "/v1/run/matmul", b'{"a": [[2]], "b": [[3]]}', (32,)),
        (f"{len(photo) / 1e6:.1f} MB", "/v1/run/sobel", photo, (2, 4, 8)),
    ):
        ask = partial(_ask, port, encode_post(path, body, "application/octet-stream"))
        await _closed_loop(ask, crowds[0], sizes.patiences / 2)  # servers compile the kernel
        capacity = max([await _closed_loop(ask, callers, 2 * sizes.patiences) for callers in crowds])
        patience_s = max(_LEAST_PATIENCE_S, _PATIENCE_ANSWERS / capacity)
        for load in sizes.multiples:
            progress.print(f"{task}: {load:g} times {capacity:.1f} a second")
            began = time.perf_counter()
            statuses = await _open_loop(ask, load * capacity, sizes.patiences * patience_s, patience_s)
            answered, refused = statuses.count(HTTPStatus.OK), statuses.count(HTTPStatus.TOO_MANY_REQUESTS)
            goodput = answered / (time.perf_counter() - began) / capacity
            await asyncio.sleep(sizes.rest_s)
            counts = len(statuses), answered, refused
            rows.append(
                OverloadRow(task, capacity, patience_s, load, *counts, goodput, gateway.memory_info().rss >> 20)
            )
    return rows


async def _ask(port: int, request: bytes, patience_s: float) -> int | None:
    """Return the status, or None if the caller has given up."""
    try:
        async with asyncio.timeout(patience_s):
            reader, writer = await asyncio.open_connection("127.0.0.1", port)
            try:
                writer.write(request)
                head = (await reader.readuntil(b"\r\n\r\n")).lower()
                body = await reader.readexactly(int(head.partition(b"content-length:")[2].split()[0]))
            finally:
                writer.transport.abort()
    except TimeoutError:
        return None
    if (status := int(head[9:12])) not in {HTTPStatus.OK, HTTPStatus.TOO_MANY_REQUESTS}:
        raise Broken(f"the gateway answered {status}: {body[:500].decode(errors='replace')}")
    return status


async def _closed_loop(ask: _Ask, callers: int, seconds: float) -> float:
    """Return the answers a second for callers who ask again as soon as they have one."""

    async def call_in_a_row() -> int:
        answers = 0
        while time.perf_counter() < began + seconds:
            answers += await ask(_LONG_S) == HTTPStatus.OK
        return answers

    began = time.perf_counter()
    return sum(await asyncio.gather(*(call_in_a_row() for _ in range(callers)))) / (time.perf_counter() - began)


async def _open_loop(ask: _Ask, per_s: float, seconds: float, patience_s: float) -> list[int | None]:
    began, asked = time.perf_counter(), []
    for number in range(int(per_s * seconds)):
        if (early_s := began + number / per_s - time.perf_counter()) > 0:
            await asyncio.sleep(early_s)
        asked.append(asyncio.ensure_future(ask(patience_s)))
    return await asyncio.gather(*asked)
