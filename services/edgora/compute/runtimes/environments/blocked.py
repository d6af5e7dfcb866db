"""Tells whether a task whose time has run out is blocked, so that more time would not help, and where it stands."""

import os
import re
import signal
import time
from contextlib import suppress
from io import FileIO
from typing import Final

from edgora.compute.runtimes.children.system import signal_process
from edgora.compute.runtimes.environments.guest.places import SHOW_STACK
from edgora.compute.runtimes.environments.messages import size_of
from edgora.compute.runtimes.environments.sleep import processor_ns
from edgora.compute.runtimes.environments.threads import Activity, activities_of, states_of

_POLLS, _POLL_S = 400, 0.005
"""A busy server may take seconds to let a process run."""
_WAKING_NS: Final = 20_000_000
"""A process that computes for longer is at work, and has not merely been woken by the service's signal."""
_THREAD: Final = re.compile(rb"^(?:Current t|T)hread 0x.*\n", re.MULTILINE)
_FRAME: Final = re.compile(rb'^  File "(?!<edgora |<string>|.*/environments/guest/).*\n', re.MULTILINE)


def stack_if_blocked(pid: int, handle: int, stderr: FileIO) -> bytes | None:
    """Return the frames of the first thread, outermost first, if nothing will ever wake it. The process must then be ended."""
    size = size_of(stderr)
    with suppress(OSError):
        signal_process(handle, signal.SIGCONT)
        threads = _at_rest(pid)
        if threads.get(pid) != "waits" or "other" in threads.values():
            return None
        signal_process(handle, SHOW_STACK)
        _at_rest(pid)
        stacks = _THREAD.split(os.pread(stderr.fileno(), 2**20, size))[1:] or [b""]  # of Python's threads, newest first
        stderr.seek(stderr.truncate(size))
        # The idle threads of C libraries have timeouts too. In a thread of Python, one may be a timer.
        if len(stacks) == 1 or "waits with timeout" not in threads.values():
            return b"".join(reversed(_FRAME.findall(stacks[-1])))
    return None


def _at_rest(pid: int) -> dict[int, Activity]:
    """Return the threads at a moment in which none runs, or nothing if the process goes on computing or has ended."""
    most_ns = processor_ns(pid) + _WAKING_NS
    for _ in range(_POLLS):
        if (before_ns := processor_ns(pid)) > most_ns or states_of(pid).get(pid) == "Z":
            break
        threads = activities_of(pid)
        if "runs" not in threads.values() and threads == activities_of(pid) and processor_ns(pid) == before_ns:
            return threads
        time.sleep(_POLL_S)
    return {}
