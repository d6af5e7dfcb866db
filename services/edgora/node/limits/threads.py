"""Runs small jobs on the event loop and large jobs in a thread.

Even a small write with fsync runs on the event loop. A thread keeps the loop responsive, but the handoff costs about
100 microseconds, and the thread must wait for the GIL while the loop is busy.
"""

import asyncio
from collections.abc import Callable

MAX_INLINE_OCTETS = 64 * 1024
"""Up to this many bytes, hashing, encrypting, reading or writing takes less time than the handoff to a thread."""


async def to_thread_if_large[**P, R](octets: int, work: Callable[P, R], *args: P.args, **kwargs: P.kwargs) -> R:
    """Call `work`, which processes `octets` bytes: directly if that is at most MAX_INLINE_OCTETS, else in a thread."""
    return work(*args, **kwargs) if octets <= MAX_INLINE_OCTETS else await asyncio.to_thread(work, *args, **kwargs)
