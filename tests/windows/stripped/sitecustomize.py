"""With this folder in PYTHONPATH, Linux's Python lacks what Windows' lacks, and Edgora believes that it is there.

Paths stay those of Linux. The standard library goes by `sys.platform`, so it is loaded first, and keeps what it needs.
"""

import asyncio.unix_events
import ctypes
import fcntl
import importlib
import locale
import os
import select
import signal
import socket
import struct
import sys
import termios
import types

for name in ("concurrent.futures.thread", "multiprocessing.connection", "random", "shutil", "tempfile"):
    importlib.import_module(name)

LACKING = {
    os: "fork register_at_fork getuid geteuid getgid getegid chown killpg setsid nice pread pwrite fchmod fdatasync "
    "posix_fadvise posix_fallocate statvfs sysconf sched_getaffinity getloadavg O_DIRECTORY O_NONBLOCK O_NOFOLLOW O_CLOEXEC",
    signal: "SIGKILL SIGHUP SIGALRM SIGUSR1 SIGSTOP SIGCONT SIGCHLD SIGPIPE alarm setitimer pthread_kill pthread_sigmask",
    socket: "AF_UNIX MSG_DONTWAIT SO_REUSEPORT",
}
for module, names in LACKING.items():
    stripped = sys.modules[module.__name__] = types.ModuleType(module.__name__)
    vars(stripped).update({name: value for name, value in vars(module).items() if name not in names.split()})
    stripped.__all__ = [name for name in getattr(module, "__all__", ()) if hasattr(stripped, name)]
sys.modules.update(dict.fromkeys(("fcntl", "grp", "pty", "pwd", "resource", "termios", "tty", "uvloop")))
del asyncio.SelectorEventLoop.add_signal_handler, asyncio.SelectorEventLoop.remove_signal_handler
locale.getpreferredencoding = lambda do_setlocale=True: "cp1252"


def _lock(handle, command, kind, place):
    """Like those of Windows, these locks belong to an open file and not to a process."""
    try:
        return fcntl.fcntl(handle.value, command, struct.pack("hhqqq", kind, os.SEEK_SET, place[0].offset, 1, 0))
    except BlockingIOError:
        return False


class Kernel:
    def LockFileEx(self, handle, flags, _reserved, _low, _high, place):
        command = fcntl.F_OFD_SETLK if flags & 1 else fcntl.F_OFD_SETLKW
        return _lock(handle, command, fcntl.F_WRLCK if flags & 2 else fcntl.F_RDLCK, place)

    def PeekNamedPipe(self, handle, _buffer, _size, _read, waiting, _left):
        is_ready = select.select([handle.value], [], [], 0)[0]
        (waiting[0],) = struct.unpack("i", fcntl.ioctl(handle.value, termios.FIONREAD, bytes(4)))
        return waiting[0] > 0 or not is_ready

    def UnlockFileEx(self, handle, _reserved, _low, _high, place):
        return _lock(handle, fcntl.F_OFD_SETLK, fcntl.F_UNLCK, place)


importlib.import_module("edgora")
ctypes.WinDLL, ctypes.get_last_error = lambda *_, **__: Kernel(), lambda: 33
sys.platform, sys.modules["msvcrt"] = "win32", types.SimpleNamespace(get_osfhandle=int)
importlib.import_module("edgora.foundation.systems")
sys.platform = "linux"
del sys.modules["msvcrt"], ctypes.WinDLL
