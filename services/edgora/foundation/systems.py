"""What a user's side does in one way on Linux and macOS, and in another on Windows. Servers do not run on Windows."""

import os
import re
import shlex
import signal
import stat
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path, PurePath

__all__ = [
    "IS_WINDOWS",
    "LONGEST_WAIT_S",
    "allow_many_files",
    "around_fork",
    "changed_ns",
    "is_byte_locked",
    "is_null_device",
    "is_on_network",
    "lock_byte",
    "lock_file",
    "on_stop_signal",
    "others_rights",
    "portable_path",
    "shell_line",
    "trim_heap",
    "unlock_byte",
    "usable_cores",
    "user_cache",
    "waiting_bytes",
    "when_not_in_use",
]


IS_WINDOWS = sys.platform == "win32"
LONGEST_WAIT_S = 0.5 if IS_WINDOWS else threading.TIMEOUT_MAX / 2
"""For a lock or a queue, at a time. On Windows, Ctrl-C does not end such a wait."""
_NETWORK_DRIVES = ("nfs", "cifs", "smb", "9p", "afs", "ceph", "lustre", "gpfs", "beegfs", "fuse.", "virtiofs", "vboxsf")

# ---- locks, which end with their descriptor or their process. A drive without locks raises OSError.

if sys.platform == "win32":
    import ctypes
    import msvcrt

    # `msvcrt.locking` cannot wait for long, and takes its place from the file's position, which threads share.
    _KERNEL = ctypes.WinDLL("kernel32", use_last_error=True)
    _AT_ONCE, _EXCLUSIVE, _LOCK_VIOLATION = 1, 2, 33
    _BEYOND_CONTENT = 2**62
    """Nobody else can read a locked byte, so this one stands for a whole file."""

    class _Overlapped(ctypes.Structure):
        _fields_ = (("status", ctypes.c_void_p * 2), ("offset", ctypes.c_uint64), ("event", ctypes.c_void_p))

    def _at_byte(function: Callable[..., int], descriptor: int, position: int, *flags: int) -> bool:
        handle = ctypes.c_void_p(msvcrt.get_osfhandle(descriptor))
        if function(handle, *flags, 0, 1, 0, ctypes.pointer(_Overlapped(offset=position))):
            return True
        if (code := ctypes.get_last_error()) != _LOCK_VIOLATION:
            raise ctypes.WinError(code)
        return False

    def lock_file(descriptor: int, *, wait: bool = True) -> bool:
        return _at_byte(_KERNEL.LockFileEx, descriptor, _BEYOND_CONTENT, _EXCLUSIVE | (0 if wait else _AT_ONCE))

    def lock_byte(descriptor: int, position: int) -> bool:
        return _at_byte(_KERNEL.LockFileEx, descriptor, position, _EXCLUSIVE | _AT_ONCE)

    def unlock_byte(descriptor: int, position: int) -> None:
        _at_byte(_KERNEL.UnlockFileEx, descriptor, position)

    def _probe_byte(descriptor: int, position: int) -> bool:
        """The lock is shared: an exclusive one would also keep out this process's other threads."""
        return _at_byte(_KERNEL.LockFileEx, descriptor, position, _AT_ONCE)

else:
    import fcntl

    def lock_file(descriptor: int, *, wait: bool = True) -> bool:
        """Without `wait`, return False if the file is locked through another descriptor."""
        with suppress(BlockingIOError):
            fcntl.flock(descriptor, fcntl.LOCK_EX | (0 if wait else fcntl.LOCK_NB))
            return True
        return False

    def lock_byte(descriptor: int, position: int) -> bool:
        """Return False if another process has locked it."""
        with suppress(BlockingIOError, PermissionError):
            fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, position)
            return True
        return False

    def unlock_byte(descriptor: int, position: int) -> None:
        fcntl.lockf(descriptor, fcntl.LOCK_UN, 1, position)

    _probe_byte = lock_byte


def is_byte_locked(descriptor: int, position: int) -> bool:
    """Whether another process has locked a byte. This one must not have."""
    if is_free := _probe_byte(descriptor, position):
        unlock_byte(descriptor, position)
    return not is_free


# ---- standard input


def is_null_device(descriptor: int) -> bool:
    """Raises OSError. On Windows, a console looks the same."""
    status = os.fstat(descriptor)
    return stat.S_ISCHR(status.st_mode) and os.path.samestat(status, Path(os.devnull).stat())


def waiting_bytes(descriptor: int) -> int | None:
    """Return how much a file or pipe has left to read, without taking any. None for a pipe that is open and silent.

    A terminal, a device and a closed descriptor have nothing.
    """
    try:
        status = os.fstat(descriptor)
        if stat.S_ISREG(status.st_mode):
            return max(0, status.st_size - os.lseek(descriptor, 0, os.SEEK_CUR))
        return _piped_bytes(descriptor) if stat.S_ISFIFO(status.st_mode) or stat.S_ISSOCK(status.st_mode) else 0
    except OSError:
        return 0


if sys.platform == "win32":

    def _piped_bytes(descriptor: int) -> int | None:
        count = ctypes.c_ulong()
        handle = ctypes.c_void_p(msvcrt.get_osfhandle(descriptor))
        return (count.value or None) if _KERNEL.PeekNamedPipe(handle, None, 0, None, ctypes.pointer(count), None) else 0

else:
    import select
    import termios

    def _piped_bytes(descriptor: int) -> int | None:
        if not select.select([descriptor], [], [], 0)[0]:
            return None
        return int.from_bytes(fcntl.ioctl(descriptor, termios.FIONREAD, bytes(4)), sys.byteorder)


# ---- files


def user_cache(name: str, variable: str = "") -> Path:
    """Return our folder of this name among the user's caches, or the one that the environment's `variable` names."""
    if named := os.environ.get(variable):
        return Path(named).absolute()
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "edgora" / name


def portable_path(path: PurePath) -> str:
    """Return a path as a task spells it: with "/", and without a drive."""
    return path.as_posix()[len(path.drive) :]


def changed_ns(status: os.stat_result) -> int:
    """Return when a file last changed. On Windows, `st_ctime` is that for `fstat`, but the file's birth for `stat`."""
    return status.st_mtime_ns if IS_WINDOWS else status.st_ctime_ns


def others_rights(mode: int) -> int:
    """Return what a file's mode allows other users. On Windows it says nothing: a file inherits its folder's rights."""
    return 0 if IS_WINDOWS else mode & 0o077


def is_on_network(path: Path) -> bool:
    """macOS does not tell."""
    if IS_WINDOWS:
        return path.resolve().drive.startswith("\\\\")
    try:
        mounts = [line.split(" ") for line in os.fsdecode(Path("/proc/self/mounts").read_bytes()).split("\n") if line]
    except OSError:
        return False
    kinds = {mount[1].replace("\\040", " "): mount[2] for mount in mounts}
    return next((kinds[folder] for folder in map(str, path.parents) if folder in kinds), "").startswith(_NETWORK_DRIVES)


def when_not_in_use[T](operation: Callable[[], T]) -> T:
    """Read or replace a file. Windows denies either while another process does the other, so it gets two seconds."""
    for _ in range(100 if IS_WINDOWS else 0):
        with suppress(PermissionError):
            return operation()
        time.sleep(0.02)
    return operation()


# ---- processes


def usable_cores() -> int:
    return os.process_cpu_count() or 1


def around_fork(before: Callable[[], object], after: Callable[[], object]) -> None:
    """`after` is called in both processes."""
    if not IS_WINDOWS:
        os.register_at_fork(before=before, after_in_parent=after, after_in_child=after)


def on_stop_signal(callback: Callable[[], object] | None) -> None:
    """Have the running event loop call this at Ctrl-C and SIGTERM. None restores Python's defaults."""
    import asyncio  # many commands start without it

    loop = asyncio.get_running_loop()
    for number, default in (signal.SIGINT, signal.default_int_handler), (signal.SIGTERM, signal.SIG_DFL):
        if IS_WINDOWS and callback is not None:
            signal.signal(number, lambda *_: loop.is_closed() or loop.call_soon_threadsafe(callback))
        elif IS_WINDOWS:
            signal.signal(number, default)
        elif callback is not None:
            loop.add_signal_handler(number, callback)
        else:
            loop.remove_signal_handler(number)


def allow_many_files() -> None:
    """Raise the limit on open files. The usual 1,024 are too few for many callers, or for runs on many cores."""
    if IS_WINDOWS:
        return
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = 65_536 if sys.platform == "linux" else 10_240  # macOS may refuse more than its OPEN_MAX
    if hard != resource.RLIM_INFINITY:
        wanted = min(wanted, hard)
    if soft != resource.RLIM_INFINITY and soft < wanted:
        with suppress(ValueError, OSError):
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))


def shell_line(*words: object) -> str:
    """Return words as a user would type them. Of Windows' shells, only PowerShell knows single quotes."""
    if not IS_WINDOWS:
        return shlex.join(map(str, words))
    escaped = (str(word).replace('"', '""') for word in words)
    return " ".join(word if re.fullmatch(r"[\w+=:./\\-]+", word) else f'"{word}"' for word in escaped)


def trim_heap() -> None:
    """Give the heap's free pages back to the system. glibc returns only the top of its heap by itself."""
    import ctypes  # most programs that import this module never need it

    if not IS_WINDOWS and (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)) is not None:
        trim(0)


def reuse_large_buffers() -> None:
    """Make glibc keep freed memory for the next large input, whose pages the system would otherwise clear again.

    These are the limits to which glibc goes by itself once a program has freed a buffer of 32 MiB (mallopt(3)).
    """
    import ctypes

    if not IS_WINDOWS and (tune := getattr(ctypes.CDLL(None), "mallopt", None)) is not None:
        tune(-3, 2**25)  # M_MMAP_THRESHOLD
        tune(-1, 2**26)  # M_TRIM_THRESHOLD
