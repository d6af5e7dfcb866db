"""Child processes that end when this process ends, even if it is killed.

The children share a process group with a guard shell that reads a pipe from this process. When this process dies, the
shell reads EOF and kills the group. This works on any system with a POSIX shell. Ctrl-C at a terminal does not reach
the group, so this process can stop the children in order.
"""

import atexit
import contextlib
import subprocess
from functools import cache
from typing import Any, Self

_GUARD_SCRIPT = 'trap "" TERM INT HUP; read -r _ || { kill -TERM 0; sleep 40; kill -KILL 0; }'
"""A line on stdin means a clean exit. On EOF the group gets SIGTERM, and SIGKILL 40 s later."""


class ChildGroup:
    """A guarded process group. Pass `popen_options` when starting a process to put it into the group."""

    def __init__(self, *pass_fds: int) -> None:
        """The children inherit the file descriptors `pass_fds`, so a file lock on one lasts while any child runs."""
        self._guard = subprocess.Popen(
            ["/bin/sh", "-c", _GUARD_SCRIPT],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            process_group=0,
        )
        self.id = self._guard.pid
        self.popen_options: dict[str, Any] = {
            "process_group": self.id,
            "pass_fds": pass_fds,
            "stdin": subprocess.DEVNULL,
        }
        """Keyword arguments for `subprocess.Popen` and for asyncio's subprocess functions."""

    def close(self) -> None:
        """Let the guard exit without killing anything. Call this after the group's processes have ended."""
        with contextlib.suppress(OSError, ValueError):
            self._guard.communicate(b"\n")


@cache
def default_group() -> ChildGroup:
    """Return this process's default group, for children that have no group of their own."""
    group = ChildGroup()
    atexit.register(group.close)
    return group


class ServiceProcess:
    """A child process that serves at `url`, on 127.0.0.1. Leaving the `with` block stops that one process."""

    def __init__(self, process: "subprocess.Popen[bytes]", url: str) -> None:
        self._process = process
        self.url = url

    @property
    def pid(self) -> int:
        return self._process.pid

    def exit_status(self) -> int | None:
        """Return the exit status, or None while the process runs."""
        return self._process.poll()

    def last_words(self) -> str:
        """Return the error output of a process that has ended, if it was captured."""
        return self._process.stderr.read().decode(errors="replace").strip() if self._process.stderr else ""

    def stop(self) -> None:
        """Terminate the process and wait for it to exit. Kill it after 10 s."""
        if self._process.poll() is None:
            self._process.terminate()
            try:
                self._process.wait(timeout=10)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
