"""Waiting in real time for what no event tells. The test's own time limit ends a wait in vain (`patience.py`)."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any, TypeVar

import httpx2

T = TypeVar("T")


def _longer(pause_s: float) -> float:
    """In a long wait, asking often would take the processor from what is awaited."""
    return pause_s * 1.05 if pause_s < 0.5 else pause_s


def until(find: Callable[[], T], pause_s: float = 0.1) -> T:
    """Return the first true value of `find`."""
    while not (found := find()):
        time.sleep(pause_s)
        pause_s = _longer(pause_s)
    return found


async def eventually(find: Callable[[], T | Awaitable[T]], pause_s: float = 0.2) -> T:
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

    async with httpx2.AsyncClient(timeout=60, trust_env=False) as http:
        return await eventually(look)
