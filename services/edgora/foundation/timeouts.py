"""`asyncio.wait_for` and `asyncio.shield`, without the faults that they have in some versions of Python.

In 3.11, a cancellation is lost if it comes just as the work ends. A loop that serves until it is cancelled then never
ends. `asyncio.timeout` is no cure: up to 3.11.2, which Debian has, it fails in a task that was cancelled before.
"""

import asyncio
from collections.abc import Awaitable
from typing import TypeVar

T = TypeVar("T")
MIN_BYTES_PER_S = 2 * 1024
"""The lowest rate that counts as moving, a quarter of a throttled phone's."""


def postpone(timeout: asyncio.Timeout, moved_bytes: int, silence_s: float) -> None:
    """Give a transfer the time that its bytes take at the lowest rate, but never more than `silence_s` from now.

    So it ends when it stands still or only trickles, and a quick start saves no time for later.
    """
    if not timeout.expired():
        earned_s = (timeout.when() or 0) + moved_bytes / MIN_BYTES_PER_S
        timeout.reschedule(min(earned_s, asyncio.get_running_loop().time() + silence_s))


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
        future.remove_done_callback(retrieve_error)  # one is enough, however many callers give up
        future.add_done_callback(retrieve_error)
        raise
    return future.result()


def retrieve_error(future: asyncio.Future[T]) -> None:
    """Retrieve the exception even if the caller is gone. Otherwise asyncio logs that it was never retrieved."""
    if not future.cancelled():
        future.exception()
