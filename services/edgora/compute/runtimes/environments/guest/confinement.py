"""Confines a task's process with Landlock and seccomp. Neither needs a privilege, and both work in containers."""

import ctypes
import errno
import os
import platform
import struct
import sys
from collections.abc import Iterable
from contextlib import suppress

__all__ = ["confine", "lack"]

_ARCHITECTURES = {"x86_64": 0xC000003E, "aarch64": 0xC00000B7}
"""The kernel's AUDIT_ARCH_ values. Each system call below has a number for each, or None if it has no such call."""
# fmt: off
_ALLOWED = {
    "read": (0, 63), "write": (1, 64), "readv": (19, 65), "writev": (20, 66), "pread64": (17, 67),
    "pwrite64": (18, 68), "lseek": (8, 62), "close": (3, 57), "open": (2, None), "openat": (257, 56),
    "stat": (4, None), "lstat": (6, None), "fstat": (5, 80), "newfstatat": (262, 79), "statx": (332, 291),
    "access": (21, None), "faccessat": (269, 48), "faccessat2": (439, 439), "readlink": (89, None),
    "readlinkat": (267, 78), "getdents64": (217, 61), "getcwd": (79, 17), "chdir": (80, 49), "fchdir": (81, 50),
    "mkdir": (83, None), "mkdirat": (258, 34), "rmdir": (84, None), "unlink": (87, None), "unlinkat": (263, 35),
    "rename": (82, None), "renameat": (264, 38), "ftruncate": (77, 46), "fsync": (74, 82), "fdatasync": (75, 83),
    "dup": (32, 23), "dup2": (33, None), "dup3": (292, 24), "umask": (95, 166), "munmap": (11, 215),
    "mremap": (25, 216), "mprotect": (10, 226), "madvise": (28, 233), "msync": (26, 227), "brk": (12, 214),
    "futex": (202, 98), "poll": (7, None), "ppoll": (271, 73), "select": (23, None), "pselect6": (270, 72),
    "epoll_create1": (291, 20), "epoll_wait": (232, None), "epoll_pwait": (281, 22),
    "nanosleep": (35, 101), "clock_nanosleep": (230, 115), "clock_gettime": (228, 113), "clock_getres": (229, 114),
    "gettimeofday": (96, 169), "times": (100, 153), "getrusage": (98, 165), "alarm": (37, None),
    "setitimer": (38, 103), "rt_sigaction": (13, 134), "rt_sigprocmask": (14, 135), "rt_sigreturn": (15, 139),
    "sigaltstack": (131, 132), "restart_syscall": (219, 128), "getpid": (39, 172), "gettid": (186, 178),
    "getuid": (102, 174), "geteuid": (107, 175), "getgid": (104, 176), "getegid": (108, 177), "getrandom": (318, 278),
    "uname": (63, 160), "sysinfo": (99, 179), "sched_getaffinity": (204, 123), "exit": (60, 93),
    "exit_group": (231, 94),
}
"""None of these gives a task kernel memory that is not counted, as pipes, timers and epoll_ctl would."""
_SKIPPED = {
    "chmod": (90, None), "fchmod": (91, 52), "fchmodat": (268, 53), "utimensat": (280, 88), "listxattr": (194, 11),
    "llistxattr": (195, 12), "flistxattr": (196, 13), "sched_yield": (24, 124),
}
"""These succeed and do nothing. Copying a file needs them, and Landlock would let them reach any file. A task that
yielded its processor all the time would make its server late."""
_OTHERS = {
    "mmap": (9, 222), "fcntl": (72, 25), "ioctl": (16, 29), "kill": (62, 129), "tgkill": (234, 131),
    "prlimit64": (302, 261), "capset": (126, 91), "seccomp": (317, 277),
}
# fmt: on
_FCNTL_COMMANDS = (0, 1, 2, 3, 4, 5, 1030)
"""Duplicates, flags, and asking for locks. With F_SETOWN and F_SETSIG the kernel would send any signal for the task."""
_SET_LOCK = 6
"""It succeeds and does nothing. A task has no other process to lock out, and each lock would take kernel memory."""
_SIGCONT = 18
"""It would cancel the stop in which the service counts a task's files, or keeps it between two calls."""
_SHARED_ANONYMOUS = 0x21
"""Such memory stays when most of it is unmapped, so the limit on the address space would not hold it."""

# From linux/filter.h, linux/seccomp.h, linux/prctl.h, linux/capability.h and linux/landlock.h.
_LOAD, _AND, _JUMP_IF_EQUAL, _RETURN = 0x20, 0x54, 0x15, 0x06
_NUMBER, _ARCHITECTURE, _ARGUMENTS = 0, 4, 16
_ALLOW, _ERRNO, _KILL = 0x7FFF_0000, 0x0005_0000, 0x8000_0000
_SET_PARENT_DEATH_SIGNAL, _SET_NO_NEW_PRIVS, _CAPABILITIES_3 = 1, 38, 0x20080522
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_WRITE_FILE, _READ_FILE, _READ_DIR, _TRUNCATE = 1 << 1, 1 << 2, 1 << 3, 1 << 14
_MAKE_MOVE_REMOVE = 1 << 4 | 1 << 5 | 1 << 7 | 1 << 8 | 1 << 13
"""Of folders and regular files only."""
_ALL_RIGHTS = (1 << 15) - 1
_LEAST_LANDLOCK = 3
"""Before it, a process could empty any file that it may read."""

_Step = tuple[int, int, int, int]
"""An operation, the steps skipped if true, those skipped if false, and an operand."""


def _call(function: str, *arguments: int | bytes) -> int:
    words = (ctypes.c_long(each) if isinstance(each, int) else each for each in arguments)
    result: int = ctypes.CDLL(None, use_errno=True)[function](*words)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def lack() -> str:
    """Say why this system cannot confine a task, or return ""."""
    if sys.platform != "linux" or platform.machine() not in _ARCHITECTURES or sys.maxsize < 2**32:
        return f"it is {platform.system()} on {platform.machine()}"
    try:
        version = _call("syscall", _CREATE_RULESET, 0, 0, 1)
    except OSError as error:
        return f"it has no Landlock ({error.strerror})"
    return "" if version >= _LEAST_LANDLOCK else f"its Landlock has version {version}"


def confine(readable: Iterable[str], own_folder: str) -> None:
    """Confine this process, which has one thread, for good. Raises OSError."""
    column = list(_ARCHITECTURES).index(platform.machine())
    _call("prctl", _SET_NO_NEW_PRIVS, 1, 0, 0, 0)
    ruleset = _call("syscall", _CREATE_RULESET, struct.pack("Q", _ALL_RIGHTS), 8, 0)
    rights = {path: _READ_FILE | _READ_DIR * os.path.isdir(path) for path in readable}
    rights[os.devnull] = _READ_FILE | _WRITE_FILE | _TRUNCATE
    rights[own_folder] = rights[os.devnull] | _READ_DIR | _MAKE_MOVE_REMOVE
    for path, allowed in rights.items():
        with suppress(FileNotFoundError):
            place = os.open(path, os.O_PATH)
            _call("syscall", _ADD_RULE, ruleset, 1, struct.pack("=Qi", allowed, place), 0)
            os.close(place)
    _call("syscall", _RESTRICT_SELF, ruleset, 0)
    os.close(ruleset)
    _call("syscall", _OTHERS["capset"][column], struct.pack("Ii", _CAPABILITIES_3, 0), bytes(24))
    _call("prctl", _SET_PARENT_DEATH_SIGNAL, 9, 0, 0, 0)
    steps = _filter(column)
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
    _call("syscall", _OTHERS["seccomp"][column], 1, 0, struct.pack("HP", len(steps), ctypes.addressof(code)))


def _filter(column: int) -> list[_Step]:
    allow, refuse = (_RETURN, 0, 0, _ALLOW), (_RETURN, 0, 0, _ERRNO | errno.EPERM)
    skip = (_RETURN, 0, 0, _ERRNO)

    def load(argument: int, half: int = 0) -> _Step:
        return _LOAD, 0, 0, _ARGUMENTS + 8 * argument + 4 * half

    def among(values: Iterable[int | None], *then: _Step) -> list[_Step]:
        known = [value for value in values if value is not None]
        jumps = [(_JUMP_IF_EQUAL, len(known) - 1 - at, 0, value) for at, value in enumerate(known[:-1])]
        return [*jumps, (_JUMP_IF_EQUAL, 0, len(then), known[-1]), *then]

    def call(names: str, *then: _Step) -> list[_Step]:
        return among([_OTHERS[name][column] for name in names.split()], *then)

    return [
        (_LOAD, 0, 0, _ARCHITECTURE),
        (_JUMP_IF_EQUAL, 1, 0, _ARCHITECTURES[platform.machine()]),
        (_RETURN, 0, 0, _KILL),
        (_LOAD, 0, 0, _NUMBER),
        *call("mmap", load(3), (_AND, 0, 0, _SHARED_ANONYMOUS), *among([_SHARED_ANONYMOUS], refuse), allow),
        *among((numbers[column] for numbers in _ALLOWED.values()), allow),
        *among((numbers[column] for numbers in _SKIPPED.values()), skip),
        *call("fcntl", load(1), *among(_FCNTL_COMMANDS, allow), *among([_SET_LOCK], skip), refuse),
        *call("ioctl", (_RETURN, 0, 0, _ERRNO | errno.ENOTTY)),
        *call("kill", load(1), *among([_SIGCONT], refuse), load(0), *among([os.getpid()], allow), refuse),
        *call("tgkill", load(2), *among([_SIGCONT], refuse), load(0), *among([os.getpid()], allow), refuse),
        *call("prlimit64", load(2), *among([0], load(2, 1), *among([0], allow)), refuse),  # only to read a limit
        refuse,
    ]
