"""A child process for work that may hang, crash or use too much memory.

The child runs one function call at a time. It reads pickled calls from stdin and writes length-prefixed pickled replies
to stdout. Anything that libraries print is redirected to stderr.

A reply is (kind, value). The kinds "returned" and "raised" end a call; "told" is an interim message.
"""

import asyncio
import contextlib
import os
import pickle
import signal
import struct
import sys
import traceback
from asyncio.subprocess import PIPE, Process
from collections.abc import Awaitable, Callable
from functools import cache
from typing import Any, BinaryIO, Self

from edgora.foundation.gc_at_start import collect_seldom
from edgora.wire.errors import EdgoraError, Unavailable

_LENGTH = struct.Struct(">Q")


class ChildDied(Unavailable):
    """The child process ended before it replied. The detail is its exit status or signal."""


class ChildProcess:
    """A handle on a running child process. The caller of `start` must call `kill`."""

    def __init__(self, process: Process) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self._process = process
        self._calls = process.stdin
        self._replies = process.stdout

    @classmethod
    async def start(cls, name: str, **options: Any) -> Self:
        """Start a child. `name` appears in process listings; `options` go to `asyncio.create_subprocess_exec`."""
        code = f"from {__name__} import serve; serve()"
        return cls(
            await asyncio.create_subprocess_exec(sys.executable, "-c", code, name, stdin=PIPE, stdout=PIPE, **options)
        )

    async def call[T](
        self, function: Callable[..., T], *arguments: object, on_message: Callable[[Any], Awaitable[None]] | None = None
    ) -> T:
        """Call the function in the child and return its result.

        An exception in the child is raised here as an EdgoraError. Raises ChildDied if it ends without replying.
        `on_message` is called with each value that the function passes to `send_to_parent` while it runs.
        """
        self._calls.write(pickle.dumps((function, arguments)))
        while True:
            try:
                (length,) = _LENGTH.unpack(await self._replies.readexactly(_LENGTH.size))
                kind, value = pickle.loads(await self._replies.readexactly(length))  # noqa: S301 - our own process
            except asyncio.IncompleteReadError:
                status = await self._process.wait()
                raise ChildDied(f"signal {-status}" if status < 0 else f"status {status}") from None
            if kind == "raised":
                raise value
            if kind == "returned":
                result: T = value
                return result
            if on_message is not None:
                await on_message(value)

    @property
    def has_ended(self) -> bool:
        return self._process.returncode is not None

    @property
    def pid(self) -> int:
        return self._process.pid

    def close_stdin(self) -> None:
        """Close the child's stdin, so that it exits after the current call. A call can watch stdin to end early."""
        self._calls.close()

    async def kill(self) -> None:
        """Kill the child if it is still running, and wait for it to exit."""
        if self._process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                self._process.kill()
            await self._process.wait()


# ---- in the child process --------------------------------------------------------------------------------------------


@cache
def _reply_stream() -> BinaryIO:
    """Return the stream for replies, a duplicate of the original stdout. The first call redirects stdout to stderr."""
    stream = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)
    return stream


def send_to_parent(value: object, kind: str = "told") -> None:
    """Send a value to the parent. By default it is an interim message, for the `on_message` callback."""
    data = pickle.dumps((kind, value))
    with contextlib.suppress(BrokenPipeError):  # the parent is gone, so stdin is closed too and `serve` will return
        _reply_stream().write(_LENGTH.pack(len(data)) + data)
        _reply_stream().flush()


def serve() -> None:
    """Answer calls until stdin ends."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # the parent handles Ctrl-C
    collect_seldom()
    _reply_stream()  # redirect stdout before any call can print
    while True:
        try:
            function, arguments = pickle.load(sys.stdin.buffer)  # noqa: S301 - our own service
        except EOFError:
            return
        try:
            send_to_parent(function(*arguments), "returned")
        except EdgoraError as error:
            send_to_parent(error, "raised")
        except Exception as error:  # the parent waits for a reply, whatever went wrong
            traceback.print_exc()
            send_to_parent(EdgoraError(f"{type(error).__name__}: {error}"[:300]), "raised")
