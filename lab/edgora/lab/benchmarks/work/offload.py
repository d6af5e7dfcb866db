"""`edgora bench calls --part offload`: a slow device that decides for each frame, beside two that do not."""

import asyncio
import math
import runpy
import tempfile
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack
from functools import partial
from pathlib import Path
from statistics import fmean, median
from typing import Annotated, Any, NamedTuple

import msgspec
from rich.console import Console

from edgora.client import AsyncClient
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.scenario import load
from edgora.lab.benchmarks.work.commutes import COMMUTE, Leg, SlowDevice, commuter, drawn_commute, leg_at, picture
from edgora.wire.errors import Broken

_SCRIPT = """
def detect(frame, width=200):
    edges = []
    for at in range(width + 1, len(frame) - width - 1):
        (a, b, c), (g, h, i) = frame[at - width - 1 : at - width + 2], frame[at + width - 1 : at + width + 2]
        across = c + 2 * frame[at + 1] + i - a - 2 * frame[at - 1] - g
        down = g + 2 * h + i - a - 2 * b - c
        if across * across + down * down > 90_000:
            edges.append(divmod(at, width))
    rows, columns = zip(*edges)
    return min(columns), min(rows), max(columns), max(rows)
"""
"""A user's script: the box around a picture's edges, by Sobel's operator."""
_WAYS = ("here", "away", "offload", "within")
_FRAME_S, _PICTURES = 0.4, 16


class OffloadRow(msgspec.Struct):
    link: Annotated[str, "mean latency in ms"]
    here_ms: Annotated[int, "always here"]
    away_ms: Annotated[int, "always away"]
    offload_ms: Annotated[int, "`offload`"]
    ratio: Annotated[float, "over the best choice"]
    """On a steady link, over the better of the two means. On a commute, over the best choice in hindsight."""
    within_ms: Annotated[int, "with `within`"]
    late_percent: Annotated[float, "late, %"]


class _Frame(NamedTuple):
    link: str
    seconds: float


def bench_offload(progress: Console, *, quick: bool) -> list[OffloadRow]:
    """`quick` leaves out the steady weak link and the further commutes."""
    trips: dict[str, Sequence[Leg]] = {"Wi-Fi": [Leg("Wi-Fi", 30)], "weak": [Leg("weak", 30)], "the commute": COMMUTE}
    trips |= {f"further commute {seed}": drawn_commute(seed) for seed in (1, 2, 3)}
    if quick:
        trips = {name: trips[name] for name in ("Wi-Fi", "the commute")}
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder:
        (script := Path(folder, "script.py")).write_text(_SCRIPT)
        return asyncio.run(_measure(runpy.run_path(str(script))["detect"], trips, progress))


async def _measure(detect: Callable[..., Any], trips: dict[str, Sequence[Leg]], progress: Console) -> list[OffloadRow]:
    rows, boxes = [], {picture(number): detect(picture(number)) for number in range(_PICTURES)}
    async with node_processes(load(None, []), progress) as nodes:
        urls = list(nodes.urls.values())
        async with AsyncClient(urls) as edge:  # the clients are to be new, and not the platform
            await edge.call(detect, picture(0))
        asyncio.get_running_loop().set_default_executor(SlowDevice(32))
        for name, legs in trips.items():
            progress.print(f"{name}: " + ", ".join(f"{leg.link} for {leg.seconds:.0f} s" for leg in legs))
            at_home = await _film(partial(asyncio.to_thread, detect), boxes, [Leg("", 3)], 0)
            within = 2 * fmean(frame.seconds for frame in at_home)
            films = await asyncio.gather(*(_travel(way, urls, legs, detect, boxes, within) for way in _WAYS))
            rows.append(_row(name, dict(zip(_WAYS, films, strict=True)), within, is_steady=len(legs) == 1))
    return rows


async def _travel(
    way: str,
    urls: Sequence[str],
    legs: Sequence[Leg],
    detect: Callable[..., Any],
    boxes: dict[bytes, Any],
    within: float,
) -> list[_Frame]:
    async with commuter(urls, legs) as edge, AsyncExitStack() as stack:
        call: Callable[[bytes], Awaitable[Any]] = partial(asyncio.to_thread, detect)
        if way == "away":
            call = await stack.enter_async_context(edge.channel(detect))
        elif way != "here":
            call = await stack.enter_async_context(edge.offload(detect, within=within if way == "within" else None))
        return await _film(call, boxes, legs, _WAYS.index(way) / len(_WAYS))


async def _film(
    call: Callable[[bytes], Awaitable[Any]], boxes: dict[bytes, Any], legs: Sequence[Leg], phase: float
) -> list[_Frame]:
    """Take a frame at each tick at which the device is free. Devices have different phases, since they share a machine."""
    pictures, frames, began_s = list(boxes), list[_Frame](), time.monotonic()
    while True:
        tick = math.ceil(time.monotonic() / _FRAME_S - phase)
        await asyncio.sleep((tick + phase) * _FRAME_S - time.monotonic())
        if (taken_s := time.monotonic()) - began_s >= sum(leg.seconds for leg in legs):
            return frames
        if await call(frame := pictures[tick % len(pictures)]) != boxes[frame]:
            raise Broken("a result differs from that of CPython")
        frames.append(_Frame(leg_at(legs, taken_s - began_s).link, time.monotonic() - taken_s))


def _row(name: str, films: dict[str, list[_Frame]], within: float, *, is_steady: bool) -> OffloadRow:
    here, away, offload = (fmean(frame.seconds for frame in films[way]) for way in _WAYS[:3])

    def best_on(link: str) -> float:
        return min(here, median([frame.seconds for frame in films["away"] if frame.link == link] or [here]))

    best = min(here, away) if is_steady else fmean(best_on(frame.link) for frame in films["offload"])
    late = 100 * fmean(frame.seconds > within for frame in films["within"])
    with_bound = fmean(frame.seconds for frame in films["within"])
    here_ms, away_ms, offload_ms, within_ms = (round(1000 * mean) for mean in (here, away, offload, with_bound))
    return OffloadRow(name, here_ms, away_ms, offload_ms, round(offload / best, 2), within_ms, round(late, 1))
