"""Assembles and installs seccomp filters, which need no privilege and work in containers.

A filter is a list of rules, and the first that returns decides. This one lets a process write only to standard output:

    install(on_calls("write", on_argument(0, [1], ALLOW), REFUSE), ALLOW)
"""

import ctypes
import errno
import platform
import struct
import sys
from collections.abc import Iterable

from .system import call

_ARCHITECTURES = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}
"""The kernel's AUDIT_ARCH_ values. A filter must check it, because each has its own numbers for system calls."""
# fmt: off
_NUMBERS = {
    "access": (21, None), "alarm": (37, None), "brk": (12, 214), "capset": (126, 91), "chdir": (80, 49),
    "chmod": (90, None), "clock_getres": (229, 114), "clock_gettime": (228, 113), "clock_nanosleep": (230, 115),
    "close": (3, 57), "dup": (32, 23), "dup2": (33, None), "dup3": (292, 24), "epoll_create1": (291, 20),
    "epoll_pwait": (281, 22), "epoll_wait": (232, None), "exit": (60, 93), "exit_group": (231, 94),
    "faccessat": (269, 48), "faccessat2": (439, 439), "fchdir": (81, 50), "fchmod": (91, 52), "fchmodat": (268, 53),
    "fcntl": (72, 25), "fdatasync": (75, 83), "flistxattr": (196, 13), "fstat": (5, 80), "fsync": (74, 82),
    "ftruncate": (77, 46), "futex": (202, 98), "getcwd": (79, 17), "getdents64": (217, 61), "getegid": (108, 177),
    "geteuid": (107, 175), "getgid": (104, 176), "getpid": (39, 172), "getrandom": (318, 278), "getrusage": (98, 165),
    "gettid": (186, 178), "gettimeofday": (96, 169), "getuid": (102, 174), "io_uring_setup": (425, 425),
    "ioctl": (16, 29), "kill": (62, 129), "listxattr": (194, 11), "llistxattr": (195, 12), "lseek": (8, 62),
    "lstat": (6, None), "madvise": (28, 233), "mkdir": (83, None), "mkdirat": (258, 34), "mmap": (9, 222),
    "mprotect": (10, 226), "mremap": (25, 216), "msync": (26, 227), "munmap": (11, 215), "nanosleep": (35, 101),
    "newfstatat": (262, 79), "open": (2, None), "openat": (257, 56), "poll": (7, None), "ppoll": (271, 73),
    "pread64": (17, 67), "prlimit64": (302, 261), "pselect6": (270, 72), "pwrite64": (18, 68), "read": (0, 63),
    "readlink": (89, None), "readlinkat": (267, 78), "readv": (19, 65), "recvfrom": (45, 207), "rename": (82, None),
    "renameat": (264, 38), "restart_syscall": (219, 128), "rmdir": (84, None), "rt_sigaction": (13, 134),
    "rt_sigprocmask": (14, 135), "rt_sigreturn": (15, 139), "sched_getaffinity": (204, 123), "sched_yield": (24, 124),
    "seccomp": (317, 277), "select": (23, None), "sendto": (44, 206), "setitimer": (38, 103), "sigaltstack": (131, 132),
    "socket": (41, 198), "stat": (4, None), "statx": (332, 291), "sysinfo": (99, 179), "tgkill": (234, 131),
    "times": (100, 153), "umask": (95, 166), "uname": (63, 160), "unlink": (87, None), "unlinkat": (263, 35),
    "clone": (56, 220), "clone3": (435, 435), "epoll_ctl": (233, 21), "eventfd2": (290, 19), "rseq": (334, 293),
    "set_robust_list": (273, 99), "utimensat": (280, 88), "write": (1, 64), "writev": (20, 66),
}
"""The number of a system call on each of _ARCHITECTURES, or None if that has no such call."""
# fmt: on

# From linux/filter.h, linux/seccomp.h and linux/prctl.h.
_LOAD, _AND, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x54, 0x15, 0x06
_NUMBER, _ARCHITECTURE, _ARGUMENTS = 0, 4, 16
_ALLOW, _ERRNO, _KILL = 0x7FFF_0000, 0x0005_0000, 0x8000_0000
_SET_MODE_FILTER, _ALL_THREADS, _NEW_LISTENER, _SET_NO_NEW_PRIVS = 1, 1, 8, 38

Rule = list[tuple[int, int, int, int]]
"""Each step is an operation, the steps skipped if true, those skipped if false, and an operand."""


def fail(code: int) -> Rule:
    """The system call is not made, and sets errno."""
    return [(_RETURN, 0, 0, _ERRNO | code)]


ALLOW: Rule = [(_RETURN, 0, 0, _ALLOW)]
ASK: Rule = [(_RETURN, 0, 0, 0x7FC0_0000)]
"""The system call waits for the answer of whoever has the descriptor from `install_asking`."""
REFUSE = fail(errno.EPERM)
SKIP = fail(0)
"""The system call succeeds and does nothing."""


def is_supported() -> bool:
    return sys.platform == "linux" and platform.machine() in _ARCHITECTURES and sys.maxsize > 2**32


def number_of(name: str) -> int:
    """Return a system call's number on this machine, or -1 if it has no such call."""
    number = _NUMBERS[name][list(_ARCHITECTURES).index(platform.machine())]
    return -1 if number is None else number


def on_calls(names: str, *then: Rule) -> Rule:
    """Apply rules to the system calls with these names, which spaces separate."""
    numbers = (number for number in map(number_of, names.split()) if number >= 0)
    return [(_LOAD, 0, 0, _NUMBER), *_among(numbers, then)]


def on_argument(index: int, values: Iterable[int], *then: Rule, mask: int = 2**32 - 1, high: bool = False) -> Rule:
    """Apply rules if an argument has one of these values in the bits of `mask`, of its low or its high 32 bits."""
    return [(_LOAD, 0, 0, _ARGUMENTS + 8 * index + 4 * high), (_AND, 0, 0, mask), *_among(values, then)]


def _among(values: Iterable[int], rules: Iterable[Rule]) -> Rule:
    *others, last = values
    steps = [step for rule in rules for step in rule]
    jumps = [(_JUMP_IF_EQUAL, len(others) - at, 0, value) for at, value in enumerate(others)]
    return [*jumps, (_JUMP_IF_EQUAL, 0, len(steps), last), *steps]


def forbid_new_privileges() -> None:
    """Only after this may a user confine a process. Raises OSError."""
    call("prctl", _SET_NO_NEW_PRIVS, 1, 0, 0, 0)


def install(*rules: Rule) -> None:
    """Add a filter to all threads of this process, for good. The last rule must return. Raises OSError."""
    if _add_filter(_ALL_THREADS, rules):
        raise OSError(errno.ESRCH, "a thread has a filter of its own")


def install_asking(*rules: Rule) -> int:
    """Like `install`, for rules with ASK and a process with one thread. Return the descriptor of seccomp_unotify(2)."""
    return _add_filter(_NEW_LISTENER, rules)


def _add_filter(flags: int, rules: Iterable[Rule]) -> int:
    steps = [
        (_LOAD, 0, 0, _ARCHITECTURE),
        (_JUMP_IF_EQUAL, 1, 0, _ARCHITECTURES[platform.machine()]),
        (_RETURN, 0, 0, _KILL),
        *(step for rule in rules for step in rule),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    program = struct.pack("HP", len(steps), ctypes.addressof(code))
    forbid_new_privileges()
    return call("syscall", number_of("seccomp"), _SET_MODE_FILTER, flags, program)
