"""Starts the servers of a local platform as forks of one process, `node.forks`, which has the protocol."""

import asyncio
import json
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing, suppress

from edgora.adapters.child_group import ChildGroup
from edgora.foundation.timeouts import shielded

_STDERR = 2
_STUCK_S = 60
"""How long a cancelled start waits for the server, which may still be importing."""


class ForkedProcess:
    """A child of the fork server, with the interface of asyncio's processes."""

    def __init__(
        self,
        pid: int,
        status: asyncio.StreamReader,
        connection: asyncio.StreamWriter,
        stderr: asyncio.StreamReader | None,
    ) -> None:
        self.pid = pid
        self.stderr = stderr
        self.returncode: int | None = None
        self._exit = asyncio.create_task(self._read_status(status, connection))

    async def _read_status(self, status: asyncio.StreamReader, connection: asyncio.StreamWriter) -> int:
        try:
            line = await status.readline()
        finally:
            connection.close()
        if not line:  # the server was killed, so nobody would learn of this process's end
            with suppress(ProcessLookupError):
                self.kill()
        self.returncode = int(line or -signal.SIGKILL)
        return self.returncode

    async def wait(self) -> int:
        return await shielded(self._exit)

    def send_signal(self, number: int) -> None:
        if self.returncode is not None:  # its id may be another process's by now
            raise ProcessLookupError
        os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


class ForkServer:
    """A process in `group` that imports a node and `modules` at once. Its forks do what `python -m` does."""

    def __init__(self, group: ChildGroup, modules: Sequence[str] = ()) -> None:
        self._requests, theirs = socket.socketpair()
        with theirs:
            options = {**group.popen_options, "pass_fds": (*group.popen_options["pass_fds"], theirs.fileno())}
            command = [sys.executable, "-m", "edgora.node.forks", str(theirs.fileno()), *modules]
            # numpy would start threads at its import, and a process with threads cannot safely fork.
            self._process = subprocess.Popen(command, env={**os.environ, "OPENBLAS_NUM_THREADS": "1"}, **options)

    async def start(
        self, words: Sequence[str], environment: Mapping[str, str], errors: int | None, inherited: Sequence[int]
    ) -> ForkedProcess | None:
        """Return a new process of `python -m WORDS`, or None if the server has ended.

        `errors` is a descriptor, or `subprocess.PIPE`. The `inherited` descriptors keep their numbers.
        """
        starting = asyncio.create_task(self._fork(words, environment, errors, inherited))
        try:
            return await shielded(starting)
        except asyncio.CancelledError:  # a request cannot be taken back
            if not (await asyncio.wait([starting], timeout=_STUCK_S))[0]:
                self._process.kill()
            if process := await starting:
                with suppress(ProcessLookupError):
                    process.kill()
                await process.wait()
            raise

    async def _fork(
        self, words: Sequence[str], environment: Mapping[str, str], errors: int | None, inherited: Sequence[int]
    ) -> ForkedProcess | None:
        ours, theirs = socket.socketpair()
        status, connection = await asyncio.open_connection(sock=ours)
        stderr = None
        with suppress(ConnectionError):
            with theirs, ExitStack() as sent:
                if errors == subprocess.PIPE:
                    stderr, errors = await _open_pipe()
                    sent.callback(os.close, errors)
                connection.write(json.dumps([list(words), dict(environment), [_STDERR, *inherited]]).encode() + b"\n")
                socket.send_fds(self._requests, [b"."], [theirs.fileno(), errors or _STDERR, *inherited])
            if pid := await status.readline():
                return ForkedProcess(int(pid), status, connection, stderr)
        connection.close()
        return None

    def close(self) -> None:
        """End the server. Call this after its forks have ended."""
        self._process.kill()
        self._process.wait()
        self._requests.close()


def start_fork_server(group: ChildGroup, stack: ExitStack, modules: Sequence[str] = ()) -> ForkServer | None:
    """Return a server that runs until `stack` closes, or None outside Linux: macOS's libraries do not survive a fork."""
    return stack.enter_context(closing(ForkServer(group, modules))) if sys.platform == "linux" else None


async def _open_pipe() -> tuple[asyncio.StreamReader, int]:
    """Return a new pipe's reader, and the descriptor of its other end."""
    reading, writing = os.pipe()
    reader = asyncio.StreamReader()
    await asyncio.get_running_loop().connect_read_pipe(
        lambda: asyncio.StreamReaderProtocol(reader), os.fdopen(reading, "rb")
    )
    return reader, writing
