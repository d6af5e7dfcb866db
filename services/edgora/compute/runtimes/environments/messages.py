"""What a node and an environment's service say on a Unix socket. Whatever is large is in files that live in memory.

    service: Hello      node: Start, with its four files      then for each call   node: Call     service: Report ... End

A node that closes the socket ends the run.
"""

import io
import os
import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, Final, NamedTuple

import msgspec

from edgora.compute.runtimes.children import system
from edgora.foundation.decoding import prepared
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.environments import Environment

MAX_MESSAGE_BYTES: Final = 2**16
_TAIL_BYTES: Final = 2**14


class Hello(msgspec.Struct):
    environment: Environment
    mark: str


class Start(msgspec.Struct):
    memory_bytes: int
    output_bytes: int
    listing_bytes: int
    cores: int = 1


class Files(NamedTuple):
    stdin: io.FileIO
    stdout: io.FileIO
    command: io.FileIO
    """JSON for `guest.task`. In the end it may have the long log."""
    tree: io.FileIO
    """A list of (path, size or None for a folder), and then the contents. In the end it has the written `OutputFile`s."""


class Call(msgspec.Struct):
    time_us: int
    output_bytes: int


class Report(msgspec.Struct, tag=True):
    used_us: int
    sent_bytes: int = 0
    """So much of standard output is to be sent ahead."""


class End(msgspec.Struct, tag=True):
    code: ResultCode
    reason: str = ""
    exit_status: int | None = None
    used_us: int = 0
    stderr: bytes = b""
    wanted_bytes: int = 0
    """Of memory or of output, as the code says."""
    awaits_call: bool = False
    has_long_log: bool = False
    """Whether `Files.command` has more of standard error than `stderr`."""


def send(channel: socket.socket, message: msgspec.Struct, files: Sequence[io.FileIO] = ()) -> None:
    socket.send_fds(channel, [msgspec.msgpack.encode(message)], [file.fileno() for file in files])


def report(channel: socket.socket, message: Report) -> None:
    """Drop it if the node does not read: nobody watches a task while its service waits. A later message says all."""
    with suppress(BlockingIOError):
        channel.send(msgspec.msgpack.encode(message), socket.MSG_DONTWAIT)


def receive(channel: socket.socket, kind: Any) -> Any:
    """Raises OSError, or msgspec.DecodeError, also if the other side has left."""
    return msgspec.msgpack.decode(channel.recv(MAX_MESSAGE_BYTES), type=prepared(kind))


def memory_file() -> io.FileIO:
    return system.memory_file("edgora-task")


def size_of(file: io.FileIO) -> int:
    return os.fstat(file.fileno()).st_size


def content_of(file: io.FileIO, most_bytes: int) -> bytes:
    return os.pread(file.fileno(), min(size_of(file), most_bytes), 0)


def tail_of(file: io.FileIO, most_bytes: int = _TAIL_BYTES) -> bytes:
    return os.pread(file.fileno(), most_bytes, max(0, size_of(file) - most_bytes))


def empty(file: io.FileIO) -> None:
    """All processes that have the file share its position."""
    file.seek(0)
    file.truncate()
