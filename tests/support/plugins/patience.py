"""A test's time limit does not count the time in which its processes waited for a processor.

So a test that hangs fails after `timeout` (pyproject.toml), and one that works does not fail because the machine is
busy. Linux reports that time; elsewhere the limit is plain wall-clock time.
"""

import signal
import threading
import time
from contextlib import suppress
from pathlib import Path

import pytest

LOOK_S = 4.0
_WATCH = pytest.StashKey[tuple[threading.Thread, threading.Event]]()


def waits_ns(process: str = "self") -> dict[str, int]:
    """How long each thread of a process and of its descendants has been ready to run without running."""
    found = {}
    with suppress(OSError):  # it has ended meanwhile
        for thread in Path(f"/proc/{process}/task").iterdir():
            with suppress(OSError):
                found[thread.name] = int((thread / "schedstat").read_text().split()[1])
                for child in (thread / "children").read_text().split():
                    found |= waits_ns(child)
    return found


def _extend_until(ended: threading.Event) -> None:
    before, looked_at = None, time.monotonic()
    while not ended.wait(LOOK_S):
        now = waits_ns()
        # The thread that waited longest, not the sum: a platform that hangs has many threads that wake now and then.
        waited_ns = 0 if before is None else max((ns - before.get(thread, 0) for thread, ns in now.items()), default=0)
        remaining_s, _ = signal.getitimer(signal.ITIMER_REAL)
        if remaining_s and waited_ns > 0:
            signal.setitimer(signal.ITIMER_REAL, remaining_s + min(waited_ns / 1e9, time.monotonic() - looked_at))
        before, looked_at = now, time.monotonic()


@pytest.hookimpl(tryfirst=True)
def pytest_timeout_set_timer(item: pytest.Item) -> None:
    if Path("/proc/self/schedstat").exists():
        ended = threading.Event()
        thread = threading.Thread(target=_extend_until, args=(ended,), name="patience", daemon=True)
        item.stash[_WATCH] = thread, ended
        thread.start()


@pytest.hookimpl(tryfirst=True)
def pytest_timeout_cancel_timer(item: pytest.Item) -> None:
    if _WATCH in item.stash:
        thread, ended = item.stash[_WATCH]
        ended.set()
        thread.join()  # it must not set the timer again
