"""Virtual time beside threads. It passes only while a thread waits for the platform, and no thread computes.

So what a client computes takes no time, however busy the machine is. A run of the sandbox takes the processor time that
it reports while it runs: a short one none, and a long one can be watched and stopped.
"""

import os
import re
import sys
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

from edgora.compute.limits import RunResult
from edgora.lab.platform_sim import IdleTimeLoop
from edgora.ports.runner import Job

_POLL_INTERVAL_S = 0.002
_ACTIVITY = re.compile(rb"\n(?:State|voluntary_ctxt_switches):\s+(\w+)")


def _status_of(thread: int | None) -> bytes:
    """It is read at every step of the clock, and a file object would more than double the system calls."""
    descriptor = os.open(f"/proc/self/task/{thread}/status", os.O_RDONLY)
    try:
        return os.read(descriptor, 2**16)
    finally:
        os.close(descriptor)


class SharedLoop(IdleTimeLoop):
    """An event loop in virtual time that other threads can wait for."""

    def __init__(self) -> None:
        super().__init__()
        self.waiters = 0
        """How many threads wait for the platform."""
        self._own_threads: set[threading.Thread] = set()
        self._activity: list[list[bytes]] = []
        self._jobs: dict[int, Job] = {}
        self._began_s: dict[int, float] = {}

    async def timed(self, run: Callable[[Job], Awaitable[RunResult]], job: Job) -> RunResult:
        """Run a job, and let time follow its progress."""
        self._jobs[id(job)] = job
        try:
            return await run(job)
        finally:
            del self._jobs[id(job)]
            self._began_s.pop(id(job), None)

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:  # type: ignore[override]
        def work() -> Any:
            self._own_threads.add(threading.current_thread())
            return func(*args)

        return super().run_in_executor(executor, work)

    def _pass(self, timeout: float | None) -> float | None:
        if timeout is None or not self.waiters:
            return None
        if self._in_threads and self.time() + timeout > self._reached_by_runs_s():
            return 10 * _POLL_INTERVAL_S
        if not self._others_sleep():
            return _POLL_INTERVAL_S
        # A thread may have asked for something just before it fell asleep.
        if not self._selector.select(0):  # type: ignore[attr-defined]
            self._now_s += timeout
        return 0

    def _reached_by_runs_s(self) -> float:
        running = [job for job in self._jobs.values() if job.progress.stage == "running"]
        reached = (self._began_s.setdefault(id(job), self.time()) + job.progress.cpu_ms / 1000 for job in running)
        return min(reached, default=0)

    def _others_sleep(self) -> bool:
        """One look is not enough: a thread may wake another that has been looked at, and then sleep itself."""
        if sys.platform != "linux":
            before_s = time.process_time()
            time.sleep(_POLL_INTERVAL_S)
            return time.process_time() - before_s < _POLL_INTERVAL_S / 10
        for _ in range(2):
            before, self._activity = self._activity, self._look_at_others()
            if any(state != b"S" for state, _ in self._activity):
                return False
            if before == self._activity:
                return True
        return False

    def _look_at_others(self) -> list[list[bytes]]:
        """Return each thread's state, and how often it has fallen asleep."""
        found = []
        for thread in threading.enumerate():
            if thread not in self._own_threads and thread is not threading.current_thread():
                # One that is starting has no id yet. One that a library has started is listed beyond its end.
                activity = [b"R" if thread.native_id is None else b"S", b""]
                with suppress(OSError):
                    activity = _ACTIVITY.findall(_status_of(thread.native_id))
                found.append(activity)
        return found
