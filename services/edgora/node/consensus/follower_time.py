"""Limits the processor time that a validator's replica spends on followers (ledger.md 16).

A limit on bytes is not enough, because a request of ten bytes can ask for a megabyte of blocks.
"""

import asyncio
import time
from collections import defaultdict
from collections.abc import Callable

from edgora.foundation.pacer import Pacer

_EACH_US_PER_S = 50_000
_ALL_US_PER_S = 150_000


class FollowerTime:
    """Lets followers take turns, and pauses those that have used their share of a core."""

    def __init__(self, cpu_ns: Callable[[], int] = time.thread_time_ns) -> None:
        now = asyncio.get_running_loop().time
        self._cpu_ns = cpu_ns
        self._turn = asyncio.Lock()
        self._all = Pacer(_ALL_US_PER_S, now)
        self._each = defaultdict[int, Pacer](lambda: Pacer(_EACH_US_PER_S, now))

    async def run(self, follower: int, work: Callable[[], None]) -> None:
        """Do `work` in the follower's turn. Pauses come first, so that hanging up does not escape them."""
        await asyncio.sleep(self._each[follower].take(0))
        async with self._turn:
            await asyncio.sleep(self._all.take(0))  # even without a pause, what validators have sent goes first
            began_ns = self._cpu_ns()
            work()
            spent_us = (self._cpu_ns() - began_ns) // 1000
            self._all.take(spent_us)
            self._each[follower].take(spent_us)
