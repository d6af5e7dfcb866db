"""Keeps the jobs that run at once within the gateway's memory."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

__all__ = ["Memory"]

_MEMORY = 2**30
"""What running jobs may need together, by their estimates. A job that needs more runs alone."""
_LEAST_MEMORY = _MEMORY // 32
"""The ledger's rounds take no more of one user's tasks at once."""


class Memory:
    """Admits jobs in the order of their arrival, while their estimates fit."""

    def __init__(self) -> None:
        self._free, self._turn, self._freed = _MEMORY, asyncio.Lock(), asyncio.Event()

    @asynccontextmanager
    async def taken(self, estimate: int) -> AsyncIterator[None]:
        size = min(max(estimate, _LEAST_MEMORY), _MEMORY)
        async with self._turn:
            while self._free < size:
                self._freed.clear()
                await self._freed.wait()
            self._free -= size
        try:
            yield
        finally:
            self._free += size
            self._freed.set()
