"""An HTTP load generator with little CPU overhead. It sends prebuilt requests and times the replies.

Each connection has at most one request in flight. In a closed loop, a connection sends its next request as soon as it
has a reply. In an open loop, requests are due at fixed times, however slow the server is. A request that finds no free
connection is queued, and its latency counts from the time when it was due.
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

_STATUS_OK = b"HTTP/1.1 200"
_CONTENT_LENGTH = re.compile(rb"\r\ncontent-length: *(\d+)", re.IGNORECASE)
_RETRY_S = 0.05
"""The delay before a retry."""
_DRAIN_TIMEOUT_S = 120.0
"""How long to wait for outstanding replies after the run."""


class ExpectedReply(NamedTuple):
    """Defines a good reply: it has status 200, and contains `marker` once for each write in the request.

    A write is one operation on the system under test, such as a transaction. A request may carry several.
    """

    marker: bytes
    writes_per_post: int


class GeneratorResult(NamedTuple):
    replies: Sequence[tuple[float, float]]
    """For each good reply: its arrival in seconds after the start, and its latency in seconds."""
    retries: int
    """The number of retries after an unexpected reply or a lost connection."""
    answered_counts: Sequence[int]
    """The number of answered requests on each connection."""

    @property
    def per_s(self) -> float:
        """Good replies per second, from the start to the last reply."""
        return len(self.replies) / max(at for at, _ in self.replies)


def encode_post(path: str, body: bytes, content_type: str) -> bytes:
    """Build the raw bytes of an HTTP POST request."""
    head = f"POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: {content_type}\r\n"
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


async def generate_load(
    urls: Sequence[str],
    requests: Sequence[Sequence[bytes]],
    expected: ExpectedReply,
    seconds: float,
    per_s: float | None = None,
) -> GeneratorResult:
    """Send requests for `seconds`, or until one connection runs out of requests. Then wait for outstanding replies.

    `requests` holds one sequence per connection. The connections are spread evenly over `urls`. `per_s` is the request
    rate of an open loop; None selects a closed loop.

    The load runs in a separate thread on uvloop, where a request needs a third of the CPU time of asyncio's own loop.
    """
    loop = uvloop.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        coroutine = _run_connections(urls, requests, expected, seconds, per_s)
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coroutine, loop))
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


async def _run_connections(
    urls: Sequence[str],
    requests: Sequence[Sequence[bytes]],
    expected: ExpectedReply,
    seconds: float,
    per_s: float | None,
) -> GeneratorResult:
    scheduler = _Scheduler(expected, closed_loop=per_s is None)
    connections = [_Connection(scheduler, urls[i % len(urls)], queue) for i, queue in enumerate(requests)]
    await asyncio.gather(*(connection.open() for connection in connections))
    scheduler.free_connections.extend(connections)
    try:
        await scheduler.run(seconds, per_s)
    finally:
        for connection in connections:
            connection.close()
    return GeneratorResult(scheduler.replies, scheduler.retries, [connection.answered for connection in connections])


class _Scheduler:
    """Schedules requests and assigns them to free connections."""

    def __init__(self, expected: ExpectedReply, *, closed_loop: bool) -> None:
        self.expected = expected
        self._send_on_reply = closed_loop
        """Whether each reply triggers the next request. True in a closed loop until its time is up."""
        self.free_connections: deque[_Connection] = deque()
        self.replies: list[tuple[float, float]] = []
        self.retries = 0
        self._backlog: deque[float] = deque()
        """The due times of the requests that wait for a free connection."""
        self._start = 0.0
        self._in_flight = 0
        self._all_answered = asyncio.Event()
        self._out_of_requests = asyncio.Event()

    async def run(self, seconds: float, per_s: float | None) -> None:
        loop = asyncio.get_running_loop()
        self._start = loop.time()
        try:
            async with asyncio.timeout(seconds):
                if per_s is None:
                    for _ in range(len(self.free_connections)):
                        self._send_or_queue(self._start)
                    await self._out_of_requests.wait()
                else:
                    await self._run_open_loop(per_s)
        except TimeoutError:
            pass
        self._send_on_reply = False
        try:
            async with asyncio.timeout(_DRAIN_TIMEOUT_S):
                await self._all_answered.wait()
        except TimeoutError:
            raise Unavailable(
                f"{self._in_flight + len(self._backlog)} requests had no answer after {_DRAIN_TIMEOUT_S:.0f} s"
            ) from None

    async def _run_open_loop(self, per_s: float) -> None:
        loop = asyncio.get_running_loop()
        number = 0
        while not self._out_of_requests.is_set():
            due = self._start + number / per_s
            await asyncio.sleep(due - loop.time())
            self._send_or_queue(due)
            number += 1

    def _send_or_queue(self, due: float) -> None:
        if self.free_connections:
            self._send(self.free_connections.popleft(), due)
        else:
            self._backlog.append(due)

    def _send(self, connection: "_Connection", due: float) -> None:
        self._in_flight += 1
        self._all_answered.clear()
        connection.send(due)

    def on_reply(self, connection: "_Connection", due: float) -> None:
        """Record a good reply, and give its connection the next request if one is due."""
        now = asyncio.get_running_loop().time()
        self.replies.append((now - self._start, now - due))
        self._in_flight -= 1
        if not connection.requests_left:
            self._out_of_requests.set()
        elif self._send_on_reply:
            self._send(connection, now)
        elif self._backlog:
            self._send(connection, self._backlog.popleft())
        else:
            self.free_connections.append(connection)
        if not self._in_flight:
            self._all_answered.set()


class _Connection(asyncio.Protocol):
    """One connection. It reconnects when the server closes it, and retries a request until the reply is good."""

    def __init__(self, scheduler: _Scheduler, url: str, requests: Sequence[bytes]) -> None:
        self._scheduler = scheduler
        self._requests = requests
        parts = urlsplit(url)
        self._host, self._port = parts.hostname or "", parts.port or 80
        self._transport: asyncio.Transport | None = None
        self._opening: asyncio.Task[None] | None = None
        self._due: float | None = None
        """The due time of the request in flight, or None if there is no such request."""
        self._received = b""
        self.answered = 0
        """The number of answered requests, which is also the index of the next one."""

    @property
    def requests_left(self) -> int:
        return len(self._requests) - self.answered

    async def open(self) -> None:
        while self._transport is None:
            try:
                await asyncio.get_running_loop().create_connection(lambda: self, self._host, self._port)
            except OSError:
                await asyncio.sleep(_RETRY_S)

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
            self._opening = asyncio.create_task(self._reconnect_and_write())
        else:
            self._transport.write(self._requests[self.answered])

    async def _reconnect_and_write(self) -> None:
        await self.open()
        self._write()

    # ---- asyncio.Protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._received = b""

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002 - asyncio's signature
        self._transport = None
        if self._due is not None:
            self._scheduler.retries += 1
            self._write()

    def data_received(self, data: bytes) -> None:
        self._received += data
        if not _STATUS_OK.startswith(self._received[: len(_STATUS_OK)]):  # the status may be incomplete so far
            self._retry()
            return
        body_start = self._received.find(b"\r\n\r\n") + 4  # below 4 until the empty line after the head has come
        length = _CONTENT_LENGTH.search(self._received, 0, body_start)
        if body_start < 4 or length is None or len(self._received) < body_start + int(length[1]):
            return  # the head or the body is still incomplete
        if self._received.count(self._scheduler.expected.marker) != self._scheduler.expected.writes_per_post:
            self._retry()
            return
        due = self._due
        self._due = None
        self._received = b""
        assert due is not None
        self.answered += 1
        self._scheduler.on_reply(self, due)

    def _retry(self) -> None:
        """Retry over a new connection, because the rest of the bad reply may still arrive on this one.

        The abort leads to `connection_lost`, which sends the request again.
        """
        assert self._transport is not None
        self._transport.pause_reading()
        asyncio.get_running_loop().call_later(_RETRY_S, self._transport.abort)
