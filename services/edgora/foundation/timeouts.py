"""Timeouts of transfers, and work that outlives its caller."""

import asyncio
from collections.abc import Awaitable

MIN_BYTES_PER_S = 2 * 1024
"""The lowest rate that counts as moving, a quarter of a throttled phone's."""


def postpone(timeout: asyncio.Timeout, moved_bytes: int, silence_s: float) -> None:
    """Give a transfer the time that its bytes take at the lowest rate, but never more than `silence_s` from now.

    So it ends when it stands still or only trickles, and a quick start saves no time for later.
    """
    if not timeout.expired():
        earned_s = (timeout.when() or 0) + moved_bytes / MIN_BYTES_PER_S
        timeout.reschedule(min(earned_s, asyncio.get_running_loop().time() + silence_s))


async def shielded[T](work: Awaitable[T]) -> T:
    """Return the result of `work`, which goes on if the caller is cancelled. Unlike with `asyncio.shield`, its error is not logged then."""
    future = asyncio.ensure_future(work)
    try:
        if not future.done():
            await asyncio.wait([future])
    except asyncio.CancelledError:
        future.remove_done_callback(retrieve_error)  # one is enough, however many callers give up
        future.add_done_callback(retrieve_error)
        raise
    return future.result()


def retrieve_error[T](future: asyncio.Future[T]) -> None:
    """Retrieve the exception even if the caller is gone. Otherwise asyncio logs that it was never retrieved."""
    if not future.cancelled():
        future.exception()
