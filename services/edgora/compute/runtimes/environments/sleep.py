"""Measures how long a process sleeps, from the scheduler's own sums. A task could wake for each sample of its state."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

__all__ = ["SleepMeter", "state_of"]


def state_of(pid: int) -> str:
    """Return the letter of proc_pid_stat(5). Raises OSError."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]


class SleepMeter:
    """Sleep is the time in which a process neither runs nor waits for a processor. Its methods raise OSError."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._awake_ns = self._read_awake_ns()
        self._looked_ns = time.monotonic_ns()
        self._origin_ns = self._looked_ns - self._awake_ns
        self._slept_us = 0

    def look(self, until_ns: int | None = None) -> int:
        """Return the microseconds of sleep that are new. `until_ns` is for a process that was stopped then."""
        before_us = self._slept_us
        now_ns, is_asleep, awake_ns = (
            until_ns or time.monotonic_ns(),
            state_of(self._pid) in "STZ",
            self._read_awake_ns(),
        )
        # The scheduler adds a wait only when it is over. If the process has run since the last look, those until then are.
        if is_asleep or awake_ns > self._awake_ns:
            known_ns = now_ns if is_asleep else self._looked_ns
            self._slept_us = max(before_us, (known_ns - self._origin_ns - awake_ns) // 1000)
        self._looked_ns, self._awake_ns = now_ns, awake_ns
        return self._slept_us - before_us

    @contextmanager
    def paused(self) -> Iterator[None]:
        """For the time in which the service has stopped the process."""
        began_ns = time.monotonic_ns()
        try:
            yield
        finally:
            self._origin_ns += time.monotonic_ns() - began_ns

    def _read_awake_ns(self) -> int:
        ran_ns, waited_ns, _ = map(int, Path(f"/proc/{self._pid}/schedstat").read_text().split())
        return ran_ns + waited_ns
