"""Time as a port: the only clock that a node's driver and services may read (ledger.md 1).

Timestamps are Unix time in integer milliseconds. The clock never goes backward. It may jump forward, for example when a
suspended machine wakes, and it may run slower than real time for a while.
"""

from collections.abc import Callable
from typing import Protocol

from edgora.wire.units import Millis


class Alarm(Protocol):
    """A handle that cancels a scheduled call, such as `asyncio.TimerHandle`."""

    def cancel(self) -> None: ...


class Clock(Protocol):
    def now_ms(self) -> Millis: ...

    def call_at(self, deadline_ms: int, call: Callable[[], None]) -> Alarm:
        """Schedule `call` on the event loop for `deadline_ms` or later. It never runs before this method returns."""
        ...
