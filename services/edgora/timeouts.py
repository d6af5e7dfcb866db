"""`asyncio.wait_for` and `asyncio.shield`, without the faults that they have in some versions of Python.

In 3.11, a cancellation is lost if it comes just as the work ends. A loop that serves until it is cancelled then never
ends. `asyncio.timeout` is no cure: up to 3.11.2, which Debian has, it fails in a task that was cancelled before.
"""

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

__all__ = ["shielded", "within"]

T = TypeVar("T")


async def within(work: Awaitable[T], seconds: float) -> T:
    """Return the result of `work`. After `seconds`, cancel it and raise TimeoutError."""
    task = asyncio.ensure_future(work)
    try:
        await asyncio.wait([task], timeout=seconds)
    finally:
        if is_late := task.cancel():
            await asyncio.gather(task, return_exceptions=True)
    # A cancelled `gather` does not count as cancelled: it has the cancellation as its exception.
    if is_late and (task.cancelled() or isinstance(task.exception(), asyncio.CancelledError)):
        raise TimeoutError
    return task.result()


async def shielded(work: Awaitable[T]) -> T:
    """Return the result of `work`, which goes on if the caller is cancelled. Unlike in 3.14, its error is not logged then."""
    future = asyncio.ensure_future(work)
    try:
        if not future.done():
            await asyncio.wait([future])
    except asyncio.CancelledError:
        future.remove_done_callback(_retrieve_error)  # one is enough, however many callers give up
        future.add_done_callback(_retrieve_error)
        raise
    return future.result()


def _retrieve_error(future: asyncio.Future[T]) -> None:
    if not future.cancelled():
        future.exception()
