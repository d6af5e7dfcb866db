"""Follow a slow camera through a commute, and draw commute.png: where each frame ran, beside the link's rate.

An argument shortens the commute to so many seconds. Without EDGORA_NODE, the program starts its own platform.
"""

import asyncio
import os
import sys
import tempfile
import time
from collections.abc import Sequence
from itertools import accumulate
from pathlib import Path

from matplotlib.figure import Figure
from rich.console import Console

from edgora import Placement
from edgora.deploy.scenario import load
from edgora.lab.benchmarks.nodes import node_processes
from edgora.lab.benchmarks.work.commutes import COMMUTE, LINKS, Leg, SlowDevice, commuter, leg_at, picture

WIDTH = 200


def detect(frame: bytes) -> tuple[int, int, int, int]:
    """Return the box around all bright patches of three by three pixels."""
    bright = [
        divmod(at, WIDTH)
        for at in range(WIDTH + 1, len(frame) - WIDTH - 1)
        if sum(sum(frame[row - 1 : row + 2]) for row in (at - WIDTH, at, at + WIDTH)) > 9 * 128
    ]
    rows, columns = zip(*bright, strict=True)
    return min(columns), min(rows), max(columns), max(rows)


async def film(urls: Sequence[str], legs: Sequence[Leg]) -> list[tuple[float, Placement]]:
    """Return when each frame was taken, and where it ran."""
    asyncio.get_running_loop().set_default_executor(SlowDevice())
    times: list[float] = []
    async with commuter(urls, legs) as edge, edge.offload(detect, within=2.0) as detect_fast:
        began = time.monotonic()
        while (now := time.monotonic() - began) < sum(leg.seconds for leg in legs):
            times.append(now)
            await asyncio.gather(detect_fast(picture(len(times))), asyncio.sleep(0.3))
    return list(zip(times, detect_fast.decisions, strict=True))


async def film_on_own_platform(legs: Sequence[Leg]) -> list[tuple[float, Placement]]:
    with tempfile.TemporaryDirectory() as folder:
        async with node_processes(load(None, []), Console(stderr=True), allocators=False, folder=Path(folder)) as nodes:
            return await film(list(nodes.urls.values()), legs)


def main() -> None:
    scale = float(sys.argv[1]) / sum(leg.seconds for leg in COMMUTE) if sys.argv[1:] else 1
    legs, urls = [Leg(leg.link, scale * leg.seconds) for leg in COMMUTE], os.environ.get("EDGORA_NODE", "").split()
    frames = asyncio.run(film(urls, legs) if urls else film_on_own_platform(legs))
    for link in LINKS:
        places = [decision.place for at, decision in frames if leg_at(legs, at).link == link]
        print(f"{link}: {places.count('edge')} of {len(places)} frames ran on the server")

    figure = Figure(figsize=(8, 4), layout="constrained")
    rates, waits = figure.subplots(2, 1, sharex=True, height_ratios=(1, 2))
    edges = list(accumulate((leg.seconds for leg in legs), initial=0.0))
    rates.stairs([LINKS[leg.link][1] / 1e6 for leg in legs], edges, fill=True, color="lightgrey")
    rates.set(ylabel="uplink, Mbit/s", yscale="log", ylim=(0.02, 50))
    for leg, start in zip(legs, edges, strict=False):
        rates.text(start + leg.seconds / 2, 0.04, leg.link, ha="center", size="small")
    for place, label, marker in ("edge", "on the server", "o"), ("here", "on the device", "^"):
        chosen = {at: 1000 * decision.seconds for at, decision in frames if decision.place == place}
        waits.plot(list(chosen), list(chosen.values()), marker, label=label, markersize=4)
    waits.set(xlabel="seconds", ylabel="wait for a frame, ms", ylim=(0, None))
    waits.legend()
    figure.savefig("commute.png", dpi=80)


if __name__ == "__main__":
    main()
