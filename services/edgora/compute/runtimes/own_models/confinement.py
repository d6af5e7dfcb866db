"""Confines a worker with seccomp, which needs no privilege and works in containers (models.md, Confinement).

The model is the operator's, but its inputs are a stranger's, and they reach native code. So once the model is loaded,
the process can compute, manage its memory and use the descriptors that it has, and nothing else.
"""

import ctypes
import errno
import os
import platform
import struct
import sys
from collections.abc import Iterable
from typing import Final

from edgora.wire.errors import Unavailable

__all__ = ["forbid_all_but_computing", "forbid_network", "require_support"]

_ARCHITECTURES: Final = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}
"""The kernel's AUDIT_ARCH_ values. A filter must check it, because each has its own numbers for system calls."""
# Each system call has a number for each of _ARCHITECTURES.
_COMPUTING: Final = {
    "read": (0, 63),
    "write": (1, 64),
    "mmap": (9, 222),
    "munmap": (11, 215),
    "mremap": (25, 216),
    "brk": (12, 214),
    "madvise": (28, 233),
    "futex": (202, 98),
    "sched_yield": (24, 124),
    "clock_gettime": (228, 113),
    "getpid": (39, 172),
    "gettid": (186, 178),
    "rt_sigprocmask": (14, 135),
    "rt_sigreturn": (15, 139),
    "exit": (60, 93),
    "exit_group": (231, 94),
}
_NETWORK: Final = {"socket": (41, 198), "io_uring_setup": (425, 425)}
_SECCOMP: Final = (317, 277)

# From linux/filter.h, linux/seccomp.h and linux/prctl.h.
_LOAD, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x15, 0x06
_NUMBER_OFFSET, _ARCHITECTURE_OFFSET = 0, 4
_ALLOW, _REFUSE, _KILL = 0x7FFF_0000, 0x0005_0000 | errno.EPERM, 0x8000_0000
_SET_MODE_FILTER, _ALL_THREADS = 1, 1
_SET_NO_NEW_PRIVS = 38
_FIX: Final = "use Linux on x86-64 or ARM64, with seccomp; the model still runs in the sandbox"


def require_support() -> None:
    """Raise Unavailable on a system for which there is no filter."""
    if sys.platform != "linux" or platform.machine() not in _ARCHITECTURES or sys.maxsize < 2**32:
        raise Unavailable(f"a native run cannot be confined on {platform.system()} {platform.machine()}", fix=_FIX)


def forbid_network() -> None:
    """Keep this process and its children from ever making a socket. Raises Unavailable."""
    _add_filter(_NETWORK.values(), listed=_REFUSE, others=_ALLOW)


def forbid_all_but_computing() -> None:
    """After this, nothing can be imported either. Raises Unavailable."""
    _add_filter(_COMPUTING.values(), listed=_ALLOW, others=_REFUSE)


def _add_filter(calls: Iterable[tuple[int, int]], *, listed: int, others: int) -> None:
    require_support()
    column = list(_ARCHITECTURES).index(platform.machine())
    steps = [  # operation, steps skipped if true, steps skipped if false, operand
        (_LOAD, 0, 0, _ARCHITECTURE_OFFSET),
        (_JUMP_IF_EQUAL, 1, 0, _ARCHITECTURES[platform.machine()]),
        (_RETURN, 0, 0, _KILL),
        (_LOAD, 0, 0, _NUMBER_OFFSET),
    ]
    for numbers in calls:
        steps += [(_JUMP_IF_EQUAL, 0, 1, numbers[column]), (_RETURN, 0, 0, listed)]
    steps.append((_RETURN, 0, 0, others))
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    libc, word = ctypes.CDLL(None, use_errno=True), ctypes.c_long
    if libc.prctl(_SET_NO_NEW_PRIVS, word(1), word(0), word(0), word(0)) or libc.syscall(
        word(_SECCOMP[column]), word(_SET_MODE_FILTER), word(_ALL_THREADS), program
    ):
        raise Unavailable(f"this system refuses a seccomp filter: {os.strerror(ctypes.get_errno())}", fix=_FIX)
