"""A thread's processor time without Python's garbage collection.

A collection runs in whichever thread triggers it, and on a server's heap it may take longer than a short run's whole
budget. It is no work of the task.
"""

import gc
import threading
import time
from collections.abc import Callable


class _Collections:
    """Those of one thread."""

    def __init__(self) -> None:
        self.state: tuple[float, float | None] = 0.0, None
        """Their seconds so far, and when the present one began. It is one value, because other threads read it."""

    def subtracted_from(self, thread_s: float) -> float:
        spent_s, began_s = self.state
        return (thread_s if began_s is None else began_s) - spent_s


class _OfThread(threading.local):
    def __init__(self) -> None:
        self.collections = _Collections()


_own = _OfThread()


def _note_collection(phase: str, _details: object) -> None:
    collections, now_s = _own.collections, time.thread_time()
    spent_s, began_s = collections.state
    collections.state = (spent_s, now_s) if phase == "start" else (spent_s + now_s - (began_s or now_s), None)


gc.callbacks.append(_note_collection)


def run_time() -> float:
    """Return the calling thread's seconds."""
    return _own.collections.subtracted_from(time.thread_time())


def watched_run_time() -> Callable[[], float]:
    """Return the calling thread's `run_time` as a clock that other threads can read. It raises OSError after its end.

    Where the system has no such clock, it stands still.
    """
    if not hasattr(time, "pthread_getcpuclockid"):
        return lambda: 0.0
    collections, clock = _own.collections, time.pthread_getcpuclockid(threading.get_ident())
    return lambda: collections.subtracted_from(time.clock_gettime(clock))
