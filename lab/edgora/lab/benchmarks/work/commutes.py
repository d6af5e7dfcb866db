"""A slow device with a camera, on links that change: for `edgora bench calls --part offload` and its example."""

import asyncio
import random
import time
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import asynccontextmanager
from typing import NamedTuple
from urllib.parse import urlsplit

from PIL import Image, ImageDraw

from edgora.client import AsyncClient
from edgora.lab.benchmarks.work.shaped_link import ShapedLink

LINKS = {"Wi-Fi": (0.01, 20e6, 50e6), "weak": (0.15, 250e3, 1e6), "tunnel": (0.15, 0.0, 0.0)}
"""The round trip in seconds, and the bits a second up and down."""
_SLOWDOWN = 8


class Leg(NamedTuple):
    link: str
    seconds: float


COMMUTE = Leg("Wi-Fi", 15), Leg("weak", 10), Leg("tunnel", 8), Leg("Wi-Fi", 15), Leg("tunnel", 3), Leg("weak", 9)


def drawn_commute(seed: int) -> list[Leg]:
    """Return the legs of `COMMUTE` in another order, each up to half shorter or longer."""
    draw = random.Random(seed)
    return [Leg(leg.link, leg.seconds * draw.uniform(0.5, 1.5)) for leg in draw.sample(COMMUTE, len(COMMUTE))]


def leg_at(legs: Sequence[Leg], seconds: float) -> Leg:
    for leg in legs:
        if (seconds := seconds - leg.seconds) < 0:
            return leg
    return legs[-1]


def picture(number: int) -> bytes:
    """Return a frame of 200 by 150 grey pixels, with a ball that moves over a noisy ground."""
    frame = Image.frombytes("L", (200, 150), random.Random(number).randbytes(30_000)).point(lambda shade: shade // 8)
    ImageDraw.Draw(frame).circle((20 + 3 * number % 160, 20 + 2 * number % 110), 12, fill=240)
    return frame.tobytes()


class SlowDevice(ThreadPoolExecutor):
    """As an event loop's default executor, it makes all work in threads take eight times its processor time."""

    def submit[**P, T](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        def slowly() -> T:
            began_s, used_s = time.monotonic(), time.thread_time()
            result = fn(*args, **kwargs)
            time.sleep(max(0, began_s + _SLOWDOWN * (time.thread_time() - used_s) - time.monotonic()))
            return result

        return super().submit(slowly)


@asynccontextmanager
async def commuter(urls: Sequence[str], legs: Sequence[Leg]) -> AsyncIterator[AsyncClient]:
    """Yield a new client with a deposit, whose link now follows these legs. The nodes must be on this machine."""
    async with AsyncClient(urls) as direct:
        await direct.fund(10**17)
        ports = [urlsplit(server.keys.public_url).port or 0 for server in await direct.servers() if server.keys]

    async def travel() -> None:
        for leg in (*legs, Leg("Wi-Fi", 0)):
            link.tune(*LINKS[leg.link])
            await asyncio.sleep(leg.seconds)

    async with ShapedLink(ports, *LINKS["Wi-Fi"]) as link, link.http_client() as http:
        travelling = asyncio.ensure_future(travel())
        try:
            async with AsyncClient(urls, direct.wallet, http=http) as edge:
                yield edge
        finally:
            travelling.cancel()
