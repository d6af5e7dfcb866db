"""A load generator that costs little: it writes HTTP requests that were prepared before, and counts the answers.

Each connection has one request under way. In a closed loop it sends the next one as soon as it has an answer. In an open
loop requests fall due at fixed times, whatever the server does; one that finds no free connection waits, and its time
counts from when it was due.
"""

import asyncio
import re
import threading
from collections import deque
from collections.abc import Sequence
from typing import NamedTuple, cast
from urllib.parse import urlsplit

import uvloop

from edgora.wire.errors import Unavailable

__all__ = ["Driven", "Expected", "drive", "post"]

_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
_AGAIN_S = 0.05
_LAST_ANSWERS_S = 120.0


class Expected(NamedTuple):
    """A good answer has status 200 and holds this text so many times."""

    text: bytes
    times: int


class Driven(NamedTuple):
    answers: Sequence[tuple[float, float]]
    """Of each good answer: seconds after the start, and how long it took since its request was due."""
    repeated: int
    """Requests that were sent again, because the answer was not the expected one."""
    used: Sequence[int]
    """By connection: how many of its requests were answered."""

    @property
    def per_s(self) -> float:
        """Good answers a second, until the last one."""
        return len(self.answers) / max(at for at, _ in self.answers)


def post(path: str, body: bytes, content_type: str) -> bytes:
    """The octets of a POST."""
    head = f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: {content_type}\r\n"
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


async def drive(
    urls: Sequence[str],
    requests: Sequence[Sequence[bytes]],
    expected: Expected,
    seconds: float,
    per_s: float | None = None,
) -> Driven:
    """Send requests for so long, or until a connection has none left; then wait for the answers.

    requests: of each connection, in order. Connections are spread over the URLs.
    per_s: how many fall due a second, in an open loop; None for a closed one.

    This takes place in a thread with uvloop, where a request costs a third of what it does in asyncio's own loop.
    """
    loop = uvloop.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        work = _drive(urls, requests, expected, seconds, per_s)
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, loop))
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


async def _drive(
    urls: Sequence[str], requests: Sequence[Sequence[bytes]], expected: Expected, seconds: float, per_s: float | None
) -> Driven:
    load = _Load(expected, closed=per_s is None)
    connections = [_Connection(load, urls[i % len(urls)], own) for i, own in enumerate(requests)]
    await asyncio.gather(*(connection.open() for connection in connections))
    load.free.extend(connections)
    try:
        await load.run(seconds, per_s)
    finally:
        for connection in connections:
            connection.close()
    return Driven(load.answers, load.repeated, [connection.used for connection in connections])


class _Load:
    """What is due, and which connection takes it."""

    def __init__(self, expected: Expected, *, closed: bool) -> None:
        self.expected, self.closed = expected, closed
        self.free: deque[_Connection] = deque()
        self.answers: list[tuple[float, float]] = []
        self.repeated = 0
        self._late: deque[float] = deque()
        """When the requests were due that no connection was free for."""
        self._start = 0.0
        self._under_way = 0
        self._all_answered, self._one_empty = asyncio.Event(), asyncio.Event()

    async def run(self, seconds: float, per_s: float | None) -> None:
        loop = asyncio.get_running_loop()
        self._start = loop.time()
        try:
            async with asyncio.timeout(seconds):
                if per_s is None:
                    for _ in range(len(self.free)):
                        self._due(self._start)
                    await self._one_empty.wait()
                number = 0
                while per_s is not None and not self._one_empty.is_set():
                    at = self._start + number / per_s
                    await asyncio.sleep(at - loop.time())
                    self._due(at)
                    number += 1
        except TimeoutError:
            pass
        self.closed = False
        try:
            async with asyncio.timeout(_LAST_ANSWERS_S):
                await self._all_answered.wait()
        except TimeoutError:
            raise Unavailable(
                f"{self._under_way + len(self._late)} requests had no answer after {_LAST_ANSWERS_S:.0f} s"
            ) from None

    def _due(self, at: float) -> None:
        if self.free:
            self._send(self.free.popleft(), at)
        else:
            self._late.append(at)

    def _send(self, connection: "_Connection", due: float) -> None:
        self._under_way += 1
        self._all_answered.clear()
        connection.send(due)

    def answered(self, connection: "_Connection", due: float) -> None:
        now = asyncio.get_running_loop().time()
        self.answers.append((now - self._start, now - due))
        self._under_way -= 1
        if not connection.left:
            self._one_empty.set()
        elif self.closed:
            self._send(connection, now)
        elif self._late:
            self._send(connection, self._late.popleft())
        else:
            self.free.append(connection)
        if not self._under_way:
            self._all_answered.set()


class _Connection(asyncio.Protocol):
    """Opens itself again when the server has closed it, and sends a request until it has a good answer."""

    def __init__(self, load: _Load, url: str, requests: Sequence[bytes]) -> None:
        self._load, self._requests = load, requests
        place = urlsplit(url)
        self._host, self._port = place.hostname or "", place.port or 80
        self._transport: asyncio.Transport | None = None
        self._opening: asyncio.Task[None] | None = None
        self._due: float | None = None
        """When the request under way was due; None: there is none."""
        self._received = b""
        self.used = 0

    @property
    def left(self) -> int:
        return len(self._requests) - self.used

    async def open(self) -> None:
        while self._transport is None:
            try:
                await asyncio.get_running_loop().create_connection(lambda: self, self._host, self._port)
            except OSError:
                await asyncio.sleep(_AGAIN_S)

    def close(self) -> None:
        if self._opening is not None:
            self._opening.cancel()
        self._due = None
        if self._transport is not None:
            self._transport.abort()

    def send(self, due: float) -> None:
        self._due = due
        self._write()

    def _write(self) -> None:
        if self._transport is None:
            self._opening = asyncio.create_task(self._write_later())
        else:
            self._transport.write(self._requests[self.used])

    async def _write_later(self) -> None:
        await self.open()
        self._write()

    # ---- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport, self._received = cast("asyncio.Transport", transport), b""

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's signature
        self._transport = None
        if self._due is not None:
            self._load.repeated += 1
            self._write()

    def data_received(self, data: bytes) -> None:
        self._received += data
        if not self._received.startswith(b"HTTP/1.1 200"):
            self._ask_again()
            return
        body = self._received.find(b"\r\n\r\n") + 4
        length = _LENGTH.search(self._received, 0, body)
        if body < 4 or length is None or len(self._received) < body + int(length[1]):
            return
        if self._received.count(self._load.expected.text) != self._load.expected.times:
            self._ask_again()
            return
        due, self._due, self._received = self._due, None, b""
        assert due is not None
        self.used += 1
        self._load.answered(self, due)

    def _ask_again(self) -> None:
        """Over a new connection, because more of this answer may come."""
        assert self._transport is not None
        self._transport.pause_reading()
        asyncio.get_running_loop().call_later(_AGAIN_S, self._transport.abort)
