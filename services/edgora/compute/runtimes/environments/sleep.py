"""Measures how long a process sleeps, from the scheduler's own sums. A task could wake for each sample of its state."""

import time
from collections.abc import Iterator
from contextlib import contextmanager

from edgora.compute.runtimes.environments.threads import of_each_thread, states_of

_CREDIT_NS = 20_000_000
_EXCUSED_SHARE = 10
"""Watching is free for at most one part in so many of the time, whatever work a task makes for the service."""


def processor_ns(pid: int) -> int:
    """Return the processor time of all threads of a process, also of those that have ended. Raises OSError."""
    return time.clock_gettime_ns(~pid << 3 | 2)  # as clock_getcpuclockid makes it


class SleepMeter:
    """Sleep is the time in which a process neither runs nor waits for a processor. Its methods raise OSError.

    With several cores, it is the mean over them: one thread that runs on two cores leaves half of the time asleep.

    The sums miss the waits of threads that have ended, and those of threads that take turns. So for a process with
    threads, the time before a look is no sleep if one of them is then ready to run.
    """

    def __init__(self, pid: int, cores: int = 1) -> None:
        self._pid, self._cores = pid, cores
        self._waits_ns: dict[int, int] = {}
        self._waited_ns = 0
        self._cpu_ns = 0
        self._awake_ns = self._read_awake_ns()
        self._looked_ns = time.monotonic_ns()
        self._origin_ns = self._looked_ns - self._awake_ns
        self._slept_us = 0

    def look(self, until_ns: int | None = None, *, samples_threads: bool = False) -> int:
        """Return the microseconds of sleep that are new. `until_ns` is for a process that was stopped then.

        `samples_threads` needs a moment that the process could neither choose nor foresee.
        """
        before_us, now_ns, states = self._slept_us, until_ns or time.monotonic_ns(), states_of(self._pid).values()
        is_asleep, ready = all(state in "STZ" for state in states), sum(state == "R" for state in states)
        awake_ns = self._read_awake_ns(now_ns - self._looked_ns if ready and samples_threads else 0, max(1, ready))
        # The scheduler adds a wait only when it is over. If the process has run since the last look, those until then are.
        if is_asleep or awake_ns > self._awake_ns:
            known_ns = now_ns if is_asleep else self._looked_ns
            self._slept_us = max(before_us, (known_ns - self._origin_ns - awake_ns) // 1000)
        if samples_threads or len(self._waits_ns) > 1:  # waits overlap, and must not add up to a credit for later sleep
            self._origin_ns = min(self._origin_ns, now_ns - awake_ns - 1000 * self._slept_us + _CREDIT_NS)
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

    def _read_awake_ns(self, ready_ns: int = 0, ready: int = 1) -> int:
        """Of the threads' waits since the last look, the longest counts, or what `ready` threads left of `ready_ns`."""
        waits_ns = {thread: int(sums.split()[1]) for thread, sums in of_each_thread(self._pid, "schedstat").items()}
        cpu_ns = processor_ns(self._pid)
        unused_ns = ready_ns - (cpu_ns - self._cpu_ns) // min(ready, self._cores)
        self._waited_ns += max([0, unused_ns, *(ns - self._waits_ns.get(thread, 0) for thread, ns in waits_ns.items())])
        self._waits_ns, self._cpu_ns = waits_ns, cpu_ns
        return cpu_ns // self._cores + self._waited_ns


class WatchMeter:
    """The processor time that watching a task has taken, without the part in which the task waited for a processor.

    On a crowded host, a task would otherwise pay more for being watched than for its own work. Times are microseconds.
    """

    def __init__(self) -> None:
        self.excused_us = 0
        self._last = 0, 0, 0

    def begin(self, now_us: int, task_us: int, watching_us: int) -> None:
        self._last = now_us, task_us, watching_us

    def look(self, now_us: int, task_us: int, watching_us: int) -> None:
        """`task_us` is how long the task has run or slept in all, and `watching_us` the service's processor time."""
        now = now_us, task_us, watching_us
        passed, active, watching = (new - old for new, old in zip(now, self._last, strict=True))
        waited = max(0, passed - active - watching)
        self.excused_us += min(watching * waited // max(1, waited + active), waited // _EXCUSED_SHARE)
        self._last = now
