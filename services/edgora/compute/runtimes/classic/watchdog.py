"""Interrupts WASM engines that run past their limit on wall time or processor time.

One thread serves all runs, because starting a thread takes longer than a small run.
"""

import heapq
import itertools
import math
import os
import threading
import time
from functools import cache

import wasmtime

from edgora.compute.run_clock import watched_run_time


class EngineTimeout:
    """A pending timeout for one engine. Once `cancel` has returned, it interrupts nothing."""

    def __init__(self, engine: wasmtime.Engine, seconds: float, cpu_s: float | None) -> None:
        """`cpu_s` limits the processor time of the calling thread."""
        self._engine: wasmtime.Engine | None = engine
        self._lock = threading.Lock()
        self._end_s = time.monotonic() + seconds
        self._cpu_clock = watched_run_time()
        self._cpu_end_s = math.inf if cpu_s is None else self._cpu_clock() + cpu_s

    def cancel(self) -> None:
        with self._lock:
            self._engine = None

    @property
    def is_cancelled(self) -> bool:
        return self._engine is None

    def expire(self) -> float:
        """Interrupt the engine if a limit is met. Otherwise return when to look again, or 0 if it is cancelled."""
        with self._lock:
            if self._engine is None:
                return 0
            if (remaining_s := self._remaining_s()) > 0:  # the thread did not have a processor all the time
                return max(remaining_s, 0.005)
            self._engine.increment_epoch()
            return 0

    def _remaining_s(self) -> float:
        """Return the least time until a limit is met."""
        try:
            return min(self._end_s - time.monotonic(), self._cpu_end_s - self._cpu_clock())
        except OSError:  # the thread has ended
            return 0


class _Watchdog:
    def __init__(self) -> None:
        self._changed = threading.Condition()
        self._deadlines: list[tuple[float, int, EngineTimeout]] = []
        """A heap of (deadline, sequence number, timeout). The number breaks ties."""
        self._sequence = itertools.count()
        self._thread: threading.Thread | None = None

    def add(self, timeout: EngineTimeout, seconds: float) -> None:
        entry = (time.monotonic() + seconds, next(self._sequence), timeout)
        with self._changed:
            heapq.heappush(self._deadlines, entry)
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="edgora-watchdog", daemon=True)
                self._thread.start()
            elif self._deadlines[0] is entry:  # the earliest deadline has changed
                self._changed.notify()

    def _run(self) -> None:
        while True:
            with self._changed:
                self._wait_for_deadline()
                _, _, expired = heapq.heappop(self._deadlines)
            if remaining_s := expired.expire():
                self.add(expired, remaining_s)

    def _wait_for_deadline(self) -> None:
        """Block until the earliest deadline has passed. The caller holds `_changed`."""
        while True:
            if not self._deadlines:
                self._changed.wait()
                continue
            # The last one stays, so that the next run's later deadline need not wake this thread.
            while len(self._deadlines) > 1 and self._deadlines[0][2].is_cancelled:
                heapq.heappop(self._deadlines)
            deadline, _, _ = self._deadlines[0]
            if deadline <= time.monotonic():
                return
            self._changed.wait(deadline - time.monotonic())


@cache
def _process_watchdog() -> _Watchdog:
    return _Watchdog()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_process_watchdog.cache_clear)  # a forked process lacks the thread


def interrupt_after(engine: wasmtime.Engine, seconds: float, cpu_s: float | None = None) -> EngineTimeout:
    """Interrupt `engine` after `seconds`, or once this thread has computed for `cpu_s`, unless that is cancelled."""
    timeout = EngineTimeout(engine, seconds, cpu_s)
    _process_watchdog().add(timeout, seconds if cpu_s is None else min(seconds, cpu_s))
    return timeout
