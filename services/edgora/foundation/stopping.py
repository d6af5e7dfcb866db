"""How asyncio's work ends: at a signal, when other work has ended, or by cancellation."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from edgora.foundation.systems import on_stop_signal


def stop_on_signal() -> asyncio.Event:
    """Return an event that is set on SIGTERM or SIGINT."""
    stop = asyncio.Event()
    on_stop_signal(stop.set)
    return stop


def until_interrupted(say: Callable[[], object] = lambda: None) -> asyncio.Event:
    """Return an event that the first SIGINT or SIGTERM sets, after calling `say`. A second ends the process as usual."""
    stop = asyncio.Event()

    def interrupt() -> None:
        on_stop_signal(None)
        say()
        stop.set()

    on_stop_signal(interrupt)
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


async def until_first_ends(*jobs: Awaitable[object]) -> None:
    """Run `jobs` until one has ended, and raise its error if it has one. The others are cancelled."""
    tasks = [asyncio.ensure_future(job) for job in jobs]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await cancel_and_wait(*tasks)
    for task in done:
        task.result()


async def cancel_and_wait(*tasks: asyncio.Future[Any] | None) -> None:
    """Cancel the tasks, and wait until they have ended. Their errors are dropped. None is one that never started."""
    started = [task for task in tasks if task is not None]
    for task in started:
        task.cancel()
    await asyncio.gather(*started, return_exceptions=True)
