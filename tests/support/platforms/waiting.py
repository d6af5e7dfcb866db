"""Waiting in real time for what no event tells. The test's own time limit ends a wait in vain (`patience.py`)."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import Any

import httpx2

from support.platforms import web


def _longer(pause_s: float) -> float:
    """In a long wait, asking often would take the processor from what is awaited."""
    return pause_s * 1.05 if pause_s < 0.5 else pause_s


def until[T](find: Callable[[], T], pause_s: float = 0.1) -> T:
    """Return the first true value of `find`."""
    while not (found := find()):
        time.sleep(pause_s)
        pause_s = _longer(pause_s)
    return found


def catch_up(urls: Iterable[str], wait: Callable[[Callable[[], bool]], object] = until) -> int:
    """Wait until each of these nodes shows every block that one of them has committed. Return that height.

    A client goes on once a quorum agrees, so any single node may be behind what the test has seen.
    """
    pages = [f"{url}/v1/status" for url in urls]
    newest = max(web.get(page).json()["committed_height"] for page in pages)
    for page in pages:
        wait(lambda page=page: web.get(page).json()["follower_height"] >= newest)
    return newest


def until_healthy(urls: Iterable[str]) -> None:
    """Wait until the nodes have caught up, and each hears all others and lists every bonded server as ready to sell."""

    def is_healthy(url: str) -> bool:
        servers, status = web.get(f"{url}/v1/servers").json()["items"], web.get(f"{url}/v1/status").json()
        are_ready = all(server["live"] and server["keys"] for server in servers if server["bonded"])
        return are_ready and all(voter["connected"] for voter in status["voters"])

    catch_up(urls := list(urls))
    for url in urls:
        until(lambda url=url: is_healthy(url))


async def eventually[T](find: Callable[[], T | Awaitable[T]], pause_s: float = 0.2) -> T:
    """The same in an event loop. `find` may be asynchronous."""
    while True:
        found = find()
        if inspect.isawaitable(found):
            found = await found
        if found:
            return found
        await asyncio.sleep(pause_s)
        pause_s = _longer(pause_s)


async def until_served(url: str, holds: Callable[[Any], object] = bool) -> Any:
    """Return the JSON at a URL once it is as wanted. Its server may not be up yet."""

    async def look() -> Any:
        with suppress(httpx2.TransportError):
            answer = await http.get(url)
            return answer.status_code == 200 and holds(answer.json()) and answer.json()

    async with web.async_client() as http:
        return await eventually(look)
