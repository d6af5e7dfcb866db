"""The system clock as `ports.clock.Clock`: Unix time that never goes backward.

If the system time is set forward, this clock jumps with it. If the system time is set back, this clock runs at half
speed until the system time has caught up. Timers therefore still fire, and no instant repeats.
"""

import asyncio
import time
from collections.abc import Callable

from edgora.ports.clock import Alarm
from edgora.wire.units import Millis


class SystemClock:
    """A clock built from a wall clock and a monotonic clock, both in nanoseconds. Tests can replace them."""

    def __init__(
        self, wall_ns: Callable[[], int] = time.time_ns, steady_ns: Callable[[], int] = time.monotonic_ns
    ) -> None:
        self._wall_ns = wall_ns
        self._steady_ns = steady_ns
        self._last_now_ns = wall_ns()
        self._last_steady_ns = steady_ns()

    def now_ms(self) -> Millis:
        steady_ns = self._steady_ns()
        elapsed_ns = steady_ns - self._last_steady_ns
        self._last_steady_ns = steady_ns
        now_ns = self._wall_ns()
        if now_ns < self._last_now_ns + elapsed_ns:  # the system time was set back: advance at half speed
            now_ns = max(now_ns, self._last_now_ns + elapsed_ns // 2)
        self._last_now_ns = now_ns
        return Millis(self._last_now_ns // 1_000_000)

    def call_at(self, deadline_ms: int, call: Callable[[], None]) -> Alarm:
        # Add a millisecond: the loop may wake slightly early, and the replica ignores a timer that fires too soon.
        delay_ms = max(0, deadline_ms - self.now_ms() + 1)
        return asyncio.get_running_loop().call_later(delay_ms / 1000, call)
