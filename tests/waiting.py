"""Waiting in real time for what no event tells. The test's own time limit ends a wait in vain (`patience.py`)."""

import asyncio
import inspect
import time
from collections.abc import Awaitable, Callable
from typing import TypeVar

T = TypeVar("T")


def until(find: Callable[[], T], pause_s: float = 0.1) -> T:
    """Return the first true value of `find`."""
    while not (found := find()):
        time.sleep(pause_s)
    return found


async def eventually(find: Callable[[], T | Awaitable[T]], pause_s: float = 0.1) -> T:
    """The same in an event loop. `find` may be asynchronous."""
    while True:
        found = find()
        if inspect.isawaitable(found):
            found = await found
        if found:
            return found
        await asyncio.sleep(pause_s)
