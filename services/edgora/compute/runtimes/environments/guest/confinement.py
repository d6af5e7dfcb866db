"""Confines a task's process with Landlock and seccomp. Neither needs a privilege, and both work in containers."""

import errno
import os
import platform
import socket
import struct
from collections.abc import Iterable
from contextlib import suppress

from ...children import seccomp  # noqa: TID252 - see this package
from ...children.seccomp import ALLOW, ASK, REFUSE, SKIP, fail, on_argument, on_calls  # noqa: TID252
from ...children.system import call  # noqa: TID252
from .places import CONTROL, PATH_CALLS, QUESTIONS

_ALLOWED = """
    read write readv writev pread64 pwrite64 lseek close open openat stat lstat fstat newfstatat statx access faccessat
    faccessat2 readlink readlinkat getdents64 getcwd chdir fchdir mkdir mkdirat rmdir unlink unlinkat rename renameat
    ftruncate fsync fdatasync dup dup2 dup3 umask munmap mremap mprotect madvise msync brk futex poll ppoll select
    pselect6 epoll_create1 epoll_wait epoll_pwait nanosleep clock_nanosleep clock_gettime clock_getres gettimeofday
    times getrusage alarm setitimer rt_sigaction rt_sigprocmask rt_sigreturn sigaltstack restart_syscall getpid gettid
    getuid geteuid getgid getegid getrandom uname sysinfo sched_getaffinity exit exit_group rseq set_robust_list
    eventfd2
"""
"""None of these gives a task kernel memory that is not counted, as pipes and timers would."""
_COUNTED = "clone epoll_ctl"
"""These take kernel memory too, so the service is asked each time."""
_NEW_THREAD, _IGNORED_CLONE_FLAG = 0x3D0F00, 0x400000
"""The flags of pthread_create. Such a thread shares the memory, the descriptors and the folder that are measured."""
_SKIPPED = "chmod fchmod fchmodat utimensat listxattr llistxattr flistxattr sched_yield"
"""These succeed and do nothing. Copying a file needs them, and Landlock would let them reach any file. A task that
yielded its processor all the time would make its server late."""
_FCNTL_COMMANDS = (0, 1, 2, 3, 4, 5, 1030)
"""Duplicates, flags, and asking for locks. With F_SETOWN and F_SETSIG the kernel would send any signal for the task."""
_SET_LOCK = 6
"""It succeeds and does nothing. A task has no other process to lock out, and each lock would take kernel memory."""
_SIGCONT = 18
"""It would cancel the stop in which the service counts a task's files, or keeps it between two calls."""
_SHARED_ANONYMOUS = 0x21
"""Such memory stays when most of it is unmapped, so the limit on the address space would not hold it."""

# From linux/prctl.h, linux/capability.h and linux/landlock.h.
_SET_PARENT_DEATH_SIGNAL, _CAPABILITIES_3 = 1, 0x20080522
_CREATE_RULESET, _ADD_RULE, _RESTRICT_SELF = 444, 445, 446
_WRITE_FILE, _READ_FILE, _READ_DIR, _TRUNCATE = 1 << 1, 1 << 2, 1 << 3, 1 << 14
_MAKE_MOVE_REMOVE = 1 << 4 | 1 << 5 | 1 << 7 | 1 << 8 | 1 << 13
"""Of folders and regular files only."""
_ALL_RIGHTS = (1 << 15) - 1
_LEAST_LANDLOCK = 3
"""Before it, a process could empty any file that it may read."""


def lack() -> str:
    """Say why this system cannot confine a task, or return ""."""
    if not seccomp.is_supported():
        return f"it is {platform.system()} on {platform.machine()}"
    try:
        version = call("syscall", _CREATE_RULESET, 0, 0, 1)
    except OSError as error:
        return f"it has no Landlock ({error.strerror})"
    return "" if version >= _LEAST_LANDLOCK else f"its Landlock has version {version}"


def confine(readable: Iterable[str], own_folder: str, *, has_absolute_paths: bool = False) -> None:
    """Confine this process, which has one thread, for good. Raises OSError."""
    seccomp.forbid_new_privileges()
    ruleset = call("syscall", _CREATE_RULESET, struct.pack("Q", _ALL_RIGHTS), 8, 0)
    rights = {path: _READ_FILE | _READ_DIR * os.path.isdir(path) for path in readable}
    rights[os.devnull] = _READ_FILE | _WRITE_FILE | _TRUNCATE
    rights[own_folder] = rights[os.devnull] | _READ_DIR | _MAKE_MOVE_REMOVE
    for path, allowed in rights.items():
        with suppress(FileNotFoundError):
            place = os.open(path, os.O_PATH)
            call("syscall", _ADD_RULE, ruleset, 1, struct.pack("=Qi", allowed, place), 0)
            os.close(place)
    call("syscall", _RESTRICT_SELF, ruleset, 0)
    os.close(ruleset)
    call("syscall", seccomp.number_of("capset"), struct.pack("Ii", _CAPABILITIES_3, 0), bytes(24))
    call("prctl", _SET_PARENT_DEATH_SIGNAL, 9, 0, 0, 0)
    to_itself = on_argument(0, [os.getpid()], ALLOW)
    counted = ALLOW if _have_service_count(PATH_CALLS if has_absolute_paths else ()) else REFUSE
    seccomp.install(
        on_calls("clone", on_argument(0, [_NEW_THREAD], counted, mask=2**32 - 1 - _IGNORED_CLONE_FLAG)),
        on_calls("clone3", fail(errno.ENOSYS)),  # a filter cannot read its flags. The C library then tries clone
        on_calls("epoll_ctl", counted),
        on_calls("mmap", on_argument(3, [_SHARED_ANONYMOUS], REFUSE, mask=_SHARED_ANONYMOUS), ALLOW),
        on_calls(_ALLOWED, ALLOW),
        on_calls(_SKIPPED, SKIP),
        on_calls("fcntl", on_argument(1, _FCNTL_COMMANDS, ALLOW), on_argument(1, [_SET_LOCK], SKIP)),
        on_calls("ioctl", fail(errno.ENOTTY)),
        on_calls("kill", on_argument(1, [_SIGCONT], REFUSE), to_itself),
        on_calls("tgkill", on_argument(2, [_SIGCONT], REFUSE), to_itself),
        on_calls("prlimit64", on_argument(2, [0], on_argument(2, [0], ALLOW, high=True))),  # only to read a limit
        REFUSE,
    )


def _have_service_count(further: Iterable[str]) -> bool:
    """Return False where that cannot be: a process has one listener, and some container managers have taken it."""
    try:
        listener = seccomp.install_asking(on_calls(" ".join((_COUNTED, *further)), ASK), ALLOW)
    except OSError:
        return False
    with socket.socket(fileno=os.dup(CONTROL)) as service:
        socket.send_fds(service, [QUESTIONS], [listener])
    os.close(listener)
    return True
