"""The threads of a task's process, as its service sees them: how many it may start, and what they wait for."""

import errno
import fcntl
import os
import resource
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

from edgora.compute.runtimes.children.seccomp import number_of
from edgora.compute.runtimes.environments.guest.places import THREAD_BYTES, most_threads
from edgora.compute.runtimes.environments.paths import make_in_folder

Activity = Literal["runs", "waits", "waits with timeout", "other"]
"""A thread waits if it needs another to wake it. To sleep for a set time is "other"."""

# From linux/seccomp.h and sys/epoll.h.
_RECEIVE, _SEND, _CONTINUE, _EPOLL_ADD = 0xC0502100, 0xC0182101, 1, 1
_QUESTION, _ANSWER = struct.Struct("QIIiIQ6Q"), struct.Struct("QqiI")
_ADD_FILE, _AND_SEND, _FILE = 0x40182103, 2, struct.Struct("QIIII")
_MOST_WATCHES: Final = 16_384
"""Each descriptor that is added to an epoll takes about 200 bytes of the kernel."""


def threads_of(pid: int) -> list[int]:
    """Raises OSError."""
    return list(map(int, os.listdir(f"/proc/{pid}/task")))  # noqa: PTH208 - names are all that is needed


def of_each_thread(pid: int, name: str) -> dict[int, str]:
    """Return a file of /proc for each thread. One that ends meanwhile is left out."""
    texts = {}
    for thread in threads_of(pid):
        with suppress(FileNotFoundError, ProcessLookupError):
            texts[thread] = Path(f"/proc/{pid}/task/{thread}/{name}").read_text(errors="replace")
    return texts


def states_of(pid: int) -> dict[int, str]:
    """Return the letter of proc_pid_stat(5) for each thread. Raises OSError."""
    return {thread: text.rpartition(") ")[2][:1] for thread, text in of_each_thread(pid, "stat").items()}


def activities_of(pid: int) -> dict[int, Activity]:
    """Return what each thread does. Raises OSError, also where the system lets no process look at another."""
    return {thread: _activity(text.split()) for thread, text in of_each_thread(pid, "syscall").items()}


def _activity(call: list[str]) -> Activity:
    if len(call) < 5:  # it is in no system call
        return "runs"
    number, timeout = int(call[0]), int(call[4], 16)
    if number in map(number_of, ("epoll_wait", "epoll_pwait")):
        return "waits" if timeout & 2**31 else "waits with timeout"
    if number == number_of("futex"):
        return "waits with timeout" if timeout else "waits"
    # That is how the kernel takes up a wait with a timeout after the service has stopped the process.
    return "waits with timeout" if number == number_of("restart_syscall") else "other"


class Gate:
    """Answers a task that wants another thread or another watch of epoll. The kernel has no such limits for one process.

    It also answers the system calls of `paths`.
    """

    def __init__(self, listener: int, pid: int, cores: int, folder: Path) -> None:
        self._folder = folder
        self.listener, self._pid, self.most_threads = listener, pid, most_threads(cores)
        self._stacks = self._watches = 0

    @property
    def has_started_threads(self) -> bool:
        return self._stacks > 0

    def answer(self) -> None:
        with suppress(FileNotFoundError, ProcessLookupError):  # a signal has interrupted the call, or it has ended
            question = fcntl.ioctl(self.listener, _RECEIVE, bytes(_QUESTION.size))
            key, _, _, number, _, _, *arguments = _QUESTION.unpack(question)
            if number == number_of("clone"):
                is_allowed = self._make_room()
            elif number != number_of("epoll_ctl"):
                self._answer_path(key, number, arguments)
                return
            else:
                self._watches += arguments[1] % 2**32 == _EPOLL_ADD
                is_allowed = self._watches <= _MOST_WATCHES
            verdict = (0, _CONTINUE) if is_allowed else (-errno.EAGAIN, 0)
            fcntl.ioctl(self.listener, _SEND, _ANSWER.pack(key, 0, *verdict))

    def _answer_path(self, key: int, number: int, arguments: list[int]) -> None:
        made = make_in_folder(self._pid, self._folder, number, arguments)
        verdict = (0, _CONTINUE) if made is None else (min(0, made.result), 0)
        if made is not None and made.is_descriptor:
            try:
                fcntl.ioctl(self.listener, _ADD_FILE, _FILE.pack(key, _AND_SEND, made.result, 0, os.O_CLOEXEC))
            except OSError:  # the task has too many, which must not end its run unpaid
                verdict = -errno.EMFILE, 0
            else:
                return
            finally:
                os.close(made.result)
        with suppress(OSError):  # a signal has interrupted the call
            fcntl.ioctl(self.listener, _SEND, _ANSWER.pack(key, 0, *verdict))

    def _make_room(self) -> bool:
        """Threads that ask at the same moment can each get one too many, so there are never twice the most."""
        count = len(threads_of(self._pid))
        if self._stacks < count < self.most_threads:
            soft, hard = resource.prlimit(self._pid, resource.RLIMIT_AS)
            soft, self._stacks = soft + (count - self._stacks) * THREAD_BYTES, count
            resource.prlimit(self._pid, resource.RLIMIT_AS, (min(soft, hard), hard))
        return count < self.most_threads
