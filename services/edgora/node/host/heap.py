"""Gives a node's freed memory back to the system.

Small lasting objects pin the holes that large buffers leave, and so a consensus process would grow by some 10 MiB an
hour while it holds the same amount.
"""

import asyncio

from edgora.foundation.systems import trim_heap

_EVERY_S = 60.0


def keep_heap_trimmed(loop: asyncio.AbstractEventLoop) -> None:
    """Release the heap's free pages now, and then once a minute."""
    trim_heap()
    loop.call_later(_EVERY_S, keep_heap_trimmed, loop)
