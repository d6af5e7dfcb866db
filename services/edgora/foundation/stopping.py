"""How a server waits for the signal that ends it."""

import asyncio
import signal
from collections.abc import Awaitable
from typing import Any

__all__ = ["stop_on_signal", "wait_until_stopped"]


def stop_on_signal() -> asyncio.Event:
    """Return an event that is set on SIGTERM or SIGINT."""
    stop = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    return stop


async def wait_until_stopped(stop: asyncio.Event, *jobs: Awaitable[None]) -> None:
    """Wait until `stop` is set or one of `jobs` finishes. If that job raised an error, raise it here."""
    stopped = asyncio.ensure_future(stop.wait())
    futures: list[asyncio.Future[Any]] = [stopped, *(asyncio.ensure_future(job) for job in jobs)]
    try:
        done, _ = await asyncio.wait(futures, return_when=asyncio.FIRST_COMPLETED)
        for future in done:
            await future
    finally:
        stopped.cancel()  # the caller ends the jobs
