"""Find the faces in a video on a slow device that commutes, and draw commute.png: where each frame ran.

Without --video it makes clip.avi from a photo. Without EDGORA_NODE, it starts its own platform, which offers OpenCV.
"""

import argparse
import asyncio
import functools
import os
import tempfile
import time
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, takewhile
from pathlib import Path
from typing import Any, NamedTuple

import cv2
from matplotlib.cbook import get_sample_data
from matplotlib.figure import Figure
from rich.console import Console

from edgora import AsyncClient, Placement
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.scenario import load
from edgora.deploy.setup.environments import await_environments, science_offered
from edgora.lab.benchmarks.work.commutes import COMMUTE, LINKS, Leg, SlowDevice, commuter, leg_at

WIDTH, HEIGHT, FRAME_S = 240, 180, 0.3

# ---- the app


class Seen(NamedTuple):
    at_s: float
    faces: list[list[int]]
    decision: Placement


@functools.cache
def detector() -> Any:
    """It cannot be sent, so the device and each server load their own."""
    return cv2.CascadeClassifier(cv2.data.haarcascades + "haarcascade_frontalface_default.xml")


def detect(frame: Any) -> list[list[int]]:
    """Return x, y, width and height of each face. They are sorted, because OpenCV's threads find them in any order."""
    return sorted(box.tolist() for box in detector().detectMultiScale(frame, scaleFactor=1.05, minNeighbors=5))


def frames_of(path: Path) -> Iterator[Any]:
    """Yield small grey frames, which travel faster."""
    video = cv2.VideoCapture(str(path))
    if not video.isOpened():
        raise SystemExit(f"{path} is no video that OpenCV can read")
    while (frame := video.read()[1]) is not None:
        scale = WIDTH / frame.shape[1]
        yield cv2.resize(cv2.cvtColor(frame, cv2.COLOR_BGR2GRAY), None, fx=scale, fy=scale)


async def watch(edge: AsyncClient, frames: Iterable[Any]) -> list[Seen]:
    async with edge.offload(detect, within=2.0) as detect_fast:
        seen, began_s = [], time.monotonic()
        for frame in frames:
            at_s = time.monotonic() - began_s
            faces, _ = await asyncio.gather(detect_fast(frame), asyncio.sleep(FRAME_S))
            seen.append(Seen(at_s, faces, detect_fast.decisions[-1]))
    return seen


# ---- its video, device and link


def write_clip(path: Path, frames: int = 200) -> Path:
    """Pan over the portrait of Grace Hopper that comes with matplotlib."""
    photo: Any = cv2.imread(str(get_sample_data("grace_hopper.jpg", asfileobj=False)))
    writer = cv2.VideoWriter(str(path), cv2.VideoWriter.fourcc(*"MJPG"), 1 / FRAME_S, (WIDTH, HEIGHT))
    for number in range(frames):
        left, top = abs(number % 64 - 32), abs(number % 100 - 50)
        writer.write(cv2.resize(photo[top : top + 2 * HEIGHT, left : left + 2 * WIDTH], (WIDTH, HEIGHT)))
    writer.release()
    return path


async def commute(urls: Sequence[str], legs: Sequence[Leg], video: Path) -> list[Seen]:
    cv2.setNumThreads(1)
    asyncio.get_running_loop().set_default_executor(SlowDevice())
    async with commuter(urls, legs) as edge:
        end_s = time.monotonic() + sum(leg.seconds for leg in legs)
        return await watch(edge, takewhile(lambda _: time.monotonic() < end_s, frames_of(video)))


async def commute_on_own_platform(legs: Sequence[Leg], video: Path) -> list[Seen]:
    progress = Console(stderr=True)
    with tempfile.TemporaryDirectory() as folder, science_offered(progress, packages=["opencv-python-headless"]):
        async with node_processes(load(None, []), progress, allocators=False, folder=Path(folder)) as nodes:
            await await_environments(urls := list(nodes.urls.values()))
            return await commute(urls, legs, video)


def main() -> None:
    parser, whole_s = argparse.ArgumentParser(description=__doc__), sum(leg.seconds for leg in COMMUTE)
    parser.add_argument("seconds", nargs="?", type=float, default=whole_s, help="the length of the commute")
    parser.add_argument("--video", type=Path)
    options, urls = parser.parse_args(), os.environ.get("EDGORA_NODE", "").split()
    legs = [Leg(leg.link, leg.seconds * options.seconds / whole_s) for leg in COMMUTE]
    video = options.video or write_clip(Path("clip.avi"))
    seen = asyncio.run(commute(urls, legs, video) if urls else commute_on_own_platform(legs, video))
    for link in LINKS:
        places = [each.decision.place for each in seen if leg_at(legs, each.at_s).link == link]
        print(f"{link}: {places.count('edge')} of {len(places)} frames ran on the server")
    print(f"{sum(bool(each.faces) for each in seen)} of {len(seen)} frames show a face")
    draw(legs, seen)


def draw(legs: Sequence[Leg], seen: Sequence[Seen]) -> None:
    figure = Figure(figsize=(8, 4), layout="constrained")
    rates, waits = figure.subplots(2, 1, sharex=True, height_ratios=(1, 2))
    edges = list(accumulate((leg.seconds for leg in legs), initial=0.0))
    rates.stairs([LINKS[leg.link][1] / 1e6 for leg in legs], edges, fill=True, color="lightgrey")
    rates.set(ylabel="uplink, Mbit/s", yscale="log", ylim=(0.02, 50))
    for leg, start in zip(legs, edges, strict=False):
        rates.text(start + leg.seconds / 2, 0.04, leg.link, ha="center", size="small")
    for place, label, marker in ("edge", "on the server", "o"), ("here", "on the device", "^"):
        chosen = {at: 1000 * decision.seconds for at, _, decision in seen if decision.place == place}
        waits.plot(list(chosen), list(chosen.values()), marker, label=label, markersize=4)
    waits.set(xlabel="seconds", ylabel="wait for a frame, ms", ylim=(0, None))
    waits.legend()
    figure.savefig("commute.png", dpi=80)


if __name__ == "__main__":
    main()
