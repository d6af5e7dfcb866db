"""The messages between a process and its child: each is its length in eight bytes, and then its content."""

import select
import socket
import struct
import time
from collections.abc import Sequence

_HEAD_BYTES = 8
_JOINED_BYTES = 2**16
"""A shorter message is sent in one piece with its length, because each piece wakes the other side."""


class Channel:
    """One end of a connected Unix socket. One thread uses it at a time.

    Its methods raise ConnectionError if the other side is gone or sends too much, and TimeoutError if it takes longer
    than `timeout_s` for a message. Only a child does without that limit, since it has nothing to do until it is asked.
    """

    def __init__(self, descriptor: int, timeout_s: int | None = None) -> None:
        self._socket, self._timeout_s = socket.socket(fileno=descriptor), timeout_s
        self._socket.setblocking(True)
        # The kernel's time-outs, not Python's: only a blocking socket reads a large message without copying its parts.
        for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO) if timeout_s else ():
            self._socket.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", timeout_s, 0))

    def send(self, content: bytes) -> None:
        head = len(content).to_bytes(_HEAD_BYTES, "little")
        try:
            for part in (head + content,) if len(content) < _JOINED_BYTES else (head, content):
                self._socket.sendall(part)
        except BlockingIOError:
            raise TimeoutError from None

    def receive(self, max_bytes: int | None = None) -> bytes:
        size = int.from_bytes(self._receive_exactly(_HEAD_BYTES), "little")
        if max_bytes is not None and size > max_bytes:
            raise ConnectionAbortedError(f"a message has {size:,} bytes; the limit is {max_bytes:,}")
        return self._receive_exactly(size)

    def _receive_exactly(self, size: int) -> bytes:
        content, began_s = b"", time.monotonic()
        while len(content) < size:
            if content and self._timeout_s and time.monotonic() > began_s + self._timeout_s:
                raise TimeoutError
            try:
                piece = self._socket.recv(size - len(content), socket.MSG_WAITALL)
            except BlockingIOError:
                raise TimeoutError from None
            if not piece:
                raise ConnectionResetError
            content += piece
        return content

    def send_files(self, descriptors: Sequence[int]) -> None:
        """Lend open files. The message before must tell the other side to call `receive_files`."""
        try:
            socket.send_fds(self._socket, [b"\0"], descriptors)
        except BlockingIOError:
            raise TimeoutError from None

    def receive_files(self, max_count: int) -> list[int]:
        carrier, descriptors, _, _ = socket.recv_fds(self._socket, 1, max_count)
        if not carrier:
            raise ConnectionResetError
        return descriptors

    def has_message(self, timeout_s: float) -> bool:
        """Wait so long for a message to begin, or for the other side to leave."""
        events = select.poll()
        events.register(self._socket, select.POLLIN)
        return bool(events.poll(1000 * timeout_s))

    def close(self) -> None:
        self._socket.close()
