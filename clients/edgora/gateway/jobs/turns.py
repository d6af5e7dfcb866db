"""Decides which job runs next. The running ones fit into the gateway's memory, and no kind shuts out the other.

Rule 1: a job whose caller waits starts before the background jobs. Within each kind, jobs start as they came.
        While a large job waits for memory, callers' jobs may pass it within the quarter that no job needs.
Rule 2: background jobs leave a quarter of the memory free, and with it of the places.
Rule 3: for a second after a waiting caller's job has started, background jobs start slowly. Otherwise that caller would
        share the processor, and each block of the ledger, with dozens of them.
Rule 4: if no background job runs, the two kinds take turns, so that background jobs always make progress.
"""

import asyncio
import math
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

_MEMORY = 2**30
"""What running jobs may need together, by their estimates."""
_LEAST_MEMORY = _MEMORY // 32
"""One place. The ledger's rounds take no more of one user's tasks at once than there are places."""
_BACKGROUND_MEMORY = _MEMORY * 3 // 4
"""No job counts for more than this either, so small ones run beside the largest."""
_MOST_PLACES = 8
"""What a job may take beyond its memory. It leaves room for others, which work while it waits for the network."""
_QUIET_S, _QUIET_GAP_S = 1.0, 0.25
"""How long background jobs start slowly, and the time between two of them meanwhile."""


@dataclass(eq=False)
class _Claim:
    size: int
    is_awaited: Callable[[], bool]
    granted: asyncio.Event = field(default_factory=asyncio.Event)
    in_background: bool = False
    has_passed: bool = False


class Turns:
    def __init__(self) -> None:
        self._queue: list[_Claim] = []
        self._used = self._used_in_background = self._used_in_passing = 0
        self._awaited_at = self._background_at = -math.inf
        """When a job of each kind last started."""
        self._was_background = False
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_idle(self) -> bool:
        return not self._used

    @property
    def do_callers_wait(self) -> bool:
        return any(claim.is_awaited() for claim in self._queue)

    @property
    def free_places(self) -> int:
        return (_MEMORY - self._used) // _LEAST_MEMORY

    @asynccontextmanager
    async def taken(self, estimate: int, is_awaited: Callable[[], bool], places: int = 1) -> AsyncIterator[None]:
        """Wait for a job's turn. `estimate` is its memory. `is_awaited` may change while it waits: callers give up."""
        least = _LEAST_MEMORY * min(max(places, 1), _MOST_PLACES)
        self._queue.append(claim := _Claim(min(max(estimate, least), _BACKGROUND_MEMORY), is_awaited))
        try:
            self._start_jobs()
            await claim.granted.wait()
            yield
        finally:
            if claim.granted.is_set():
                self._count(claim, -claim.size)
            else:
                self._queue.remove(claim)
            self._start_jobs()

    def _start_jobs(self) -> None:
        self._start_in_order()
        if self.free_places:
            for claim in [claim for claim in self._queue if claim.is_awaited()]:
                if claim.size <= min(_MEMORY - self._used, _MEMORY - _BACKGROUND_MEMORY - self._used_in_passing):
                    claim.in_background, claim.has_passed = False, True
                    self._awaited_at = asyncio.get_running_loop().time()
                    self._grant(claim)

    def _start_in_order(self) -> None:
        loop = asyncio.get_running_loop()
        if self._timer is not None:
            self._timer.cancel()
        while (claim := self._next()) is not None and self._used + claim.size <= _MEMORY:
            claim.in_background = not claim.is_awaited()
            if claim.in_background:
                if self._used_in_background + claim.size > _BACKGROUND_MEMORY:
                    return
                due = min(self._awaited_at + _QUIET_S, self._background_at + _QUIET_GAP_S)
                if loop.time() < due and not self._is_backgrounds_turn:
                    self._timer = loop.call_at(due, self._start_jobs)
                    return
                self._background_at = loop.time()
            else:
                self._awaited_at = loop.time()
            self._was_background = claim.in_background
            self._grant(claim)

    def _grant(self, claim: _Claim) -> None:
        self._queue.remove(claim)
        self._count(claim, claim.size)
        claim.granted.set()

    @property
    def _is_backgrounds_turn(self) -> bool:
        return not self._used_in_background and not self._was_background

    def _next(self) -> _Claim | None:
        prefers_awaited = not self._is_backgrounds_turn
        preferred = (claim for claim in self._queue if claim.is_awaited() == prefers_awaited)
        return next(preferred, self._queue[0] if self._queue else None)

    def _count(self, claim: _Claim, size: int) -> None:
        self._used += size
        self._used_in_background += size * claim.in_background
        self._used_in_passing += size * claim.has_passed
