"""What child processes and their parents need of the C library.

Python has some of these functions only if the system on which it was built had them. conda-forge's is built on an old
one, so they are called here directly.
"""

import ctypes
import errno
import io
import os
import signal
import sys
from contextlib import suppress
from functools import cache

# From linux/memfd.h and asm/unistd.h. These two system calls have one number on x86-64 and ARM64.
_CLOSE_ON_EXEC, _PIDFD_SEND_SIGNAL, _PIDFD_OPEN = 1, 424, 434


@cache
def _library() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


def call(function: str, *arguments: int | bytes) -> int:
    """Call a function of the C library that returns -1 and sets errno when it fails. Raises OSError."""
    if (found := getattr(_library(), function, None)) is None:
        raise OSError(errno.ENOSYS, f"the C library has no {function}")
    result: int = found(*(ctypes.c_long(each) if isinstance(each, int) else each for each in arguments))
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def memory_file(name: str) -> io.FileIO:
    """Return a file that never reaches a disk. Only Linux has them. Raises OSError."""
    return io.FileIO(call("memfd_create", name.encode(), _CLOSE_ON_EXEC), "r+")


def open_process(pid: int) -> int:
    """Return a descriptor that becomes readable when the process ends, and never names another. Raises OSError."""
    return call("syscall", _PIDFD_OPEN, pid, 0)


def signal_process(descriptor: int, number: int) -> None:
    """Signal the process of `open_process`, unless it is gone. Raises OSError."""
    with suppress(ProcessLookupError):
        call("syscall", _PIDFD_SEND_SIGNAL, descriptor, number, 0, 0)


def forbid_core_dumps() -> None:
    """Switch core dumps off for this process, and for those that it starts."""
    if sys.platform == "win32":
        return
    import resource

    # Linux ignores a limit of 0 where it pipes dumps to a program. One byte stops those too, and fits no file.
    _, hard = resource.getrlimit(resource.RLIMIT_CORE)
    resource.setrlimit(resource.RLIMIT_CORE, (1 if hard and sys.platform == "linux" else 0, hard))
    # A collector that heeds no limit gets no memory. PR_SET_DUMPABLE would also close /proc/self/pagemap to the sandbox.
    _set_own("coredump_filter", "0")


def yield_to_node() -> None:
    """Make this child process the first to be killed when memory is short, and keep its memory off the disk."""
    forbid_core_dumps()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C reaches the whole group; the parent ends its children
    be_killed_first()


def be_killed_first() -> None:
    """Have the system kill this process before others when memory is short."""
    _set_own("oom_score_adj", "1000")


def _set_own(setting: str, value: str) -> None:
    # Without pathlib, which a warm process must not import before it has replaced the functions that pathlib keeps.
    with suppress(OSError), open(f"/proc/self/{setting}", "w") as file:  # noqa: PTH123
        file.write(value)
