"""Gives a node's freed memory back to the system.

glibc returns only the top of its heap by itself. Small lasting objects pin the holes that large buffers leave, and so
a consensus process would grow by some 10 MiB an hour while it holds the same amount.
"""

import asyncio
import ctypes

__all__ = ["keep_heap_trimmed"]

_EVERY_S = 60.0


def keep_heap_trimmed(loop: asyncio.AbstractEventLoop) -> None:
    """Release the heap's free pages now, and then once a minute. Other C libraries have no such call."""
    if (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)) is not None:
        trim(0)
        loop.call_later(_EVERY_S, keep_heap_trimmed, loop)
