"""Small work is done at once, also a small write that the disk has to confirm. Large work goes to a thread, which keeps the
event loop free, but costs some 100 us, and waits for the interpreter while the loop is busy.
"""

import asyncio
from collections.abc import Callable
from typing import ParamSpec, TypeVar

__all__ = ["SMALL", "by_size"]

P = ParamSpec("P")
R = TypeVar("R")
SMALL = 64 * 1024
"""Up to this size, hashing, encrypting, reading or writing is done before a thread would have begun."""


async def by_size(octets: int, work: Callable[P, R], *args: P.args, **named: P.kwargs) -> R:
    """octets: how many the work has to do with."""
    return work(*args, **named) if octets <= SMALL else await asyncio.to_thread(work, *args, **named)
