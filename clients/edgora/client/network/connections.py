"""A minimal HTTP/1.1 client with keep-alive, for the asynchronous client's small requests.

The library httpx2 needs ten times the CPU time for such a request: more than the UE spends on the rest of a task.
httpx2 still handles everything else: TLS, proxies, passwords in URLs, event streams, and all requests if the user
supplies an HTTP client.
"""

import asyncio
import time
from asyncio import StreamReader, StreamWriter
from collections import defaultdict
from contextlib import suppress
from urllib.parse import urlsplit
from urllib.request import getproxies

from edgora.client.network.steps import Http, Reply, Unreachable

__all__ = ["KEEPALIVE_S", "MAX_CONNECTIONS", "MAX_IDLE", "ConnectionPool"]

MAX_CONNECTIONS = 100
"""The most connections in use at once."""
MAX_IDLE = 20
"""The most idle connections kept per address."""
KEEPALIVE_S = 4.0
"""How long an idle connection is reused. Nodes close theirs after 5 s, which could lose a request sent just then."""
_Connection = tuple[StreamReader, StreamWriter]
_BODILESS_STATUSES = frozenset((204, 304))


class ConnectionPool:
    """A connection pool for one event loop."""

    def __init__(
        self, max_connections: int = MAX_CONNECTIONS, max_idle: int = MAX_IDLE, keepalive_s: float = KEEPALIVE_S
    ) -> None:
        """Allow `max_connections` in use at once. Keep `max_idle` idle ones per address, for `keepalive_s` seconds."""
        self._capacity = asyncio.Semaphore(max_connections)
        self._max_idle = max_idle
        self._keepalive_s = keepalive_s
        self._idle: defaultdict[str, list[tuple[float, _Connection]]] = defaultdict(list)
        """The idle connections of each address, with the time of their last use, newest last."""
        self._no_proxy = not getproxies()

    def can_send(self, step: Http) -> bool:
        """Return whether `send` can handle the request that `step` describes."""
        return self._no_proxy and step.url.startswith("http://") and "@" not in step.url

    async def send(self, step: Http) -> Reply | Unreachable:
        """Send a request. There is no timeout here: the caller enforces it by cancelling."""
        try:
            async with self._capacity:
                return await self._exchange(step)
        except (OSError, EOFError, ValueError, asyncio.LimitOverrunError) as error:
            return Unreachable(f"{type(error).__name__}: {error}")

    async def _exchange(self, step: Http) -> Reply:
        url = urlsplit(step.url)
        reader, writer = self._take_idle(url.netloc) or await asyncio.open_connection(url.hostname, url.port or 80)
        reusable = False
        try:
            path = url.path or "/"
            target = f"{path}?{url.query}" if url.query else path
            writer.write(_encode_request(step, url.netloc, target))
            with suppress(ConnectionError):  # a node may refuse a large body and close before it has read it
                await writer.drain()
            reply, reusable = await _read_reply(reader, step.method)
            return reply
        finally:
            if reusable and len(self._idle[url.netloc]) < self._max_idle:
                self._idle[url.netloc].append((time.monotonic(), (reader, writer)))
            else:
                writer.transport.abort()

    def _take_idle(self, address: str) -> _Connection | None:
        """Take an idle connection to `address` from the pool, if there is one. Close the stale ones on the way."""
        idle = self._idle[address]
        while idle:
            last_used, (reader, writer) = idle.pop()
            if time.monotonic() - last_used < self._keepalive_s and not reader.at_eof() and not writer.is_closing():
                return reader, writer
            writer.close()
        return None

    async def aclose(self) -> None:
        """Close the idle connections."""
        writers = [writer for idle in self._idle.values() for _, (_, writer) in idle]
        self._idle.clear()
        for writer in writers:
            writer.close()
        await asyncio.gather(*(writer.wait_closed() for writer in writers), return_exceptions=True)


def _encode_request(step: Http, host: str, target: str) -> bytes:
    """Serialize a request. Raises ValueError if the request line or a header contains a line break."""
    headers = {"Host": host, "Accept": "*/*", **step.headers}
    if step.body is not None:
        headers |= {"Content-Type": step.content_type, "Content-Length": str(len(step.body))}
    lines = [f"{step.method} {target} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
    if any(character in line for line in lines for character in "\r\n"):
        raise ValueError("a header has more than one line")
    return "\r\n".join((*lines, "", "")).encode("latin-1") + (step.body or b"")


async def _read_reply(reader: StreamReader, method: str) -> tuple[Reply, bool]:
    """Read one reply. Return it, and whether the connection can be reused."""
    status = 100
    while status < 200:  # skip interim 1xx replies
        status_line, *lines = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").split("\r\n")
        version, code = status_line.split(" ", 2)[:2]
        status = int(code)
    fields = (line.partition(":") for line in lines if line)
    headers = {name.lower(): value.strip() for name, _, value in fields}
    keep_alive = version == "HTTP/1.1" and headers.get("connection", "").lower() != "close"
    if status in _BODILESS_STATUSES or method == "HEAD":
        return Reply(status, b""), keep_alive
    if headers.get("transfer-encoding", "").lower() == "chunked":
        return Reply(status, await _read_chunks(reader)), keep_alive
    if "content-length" in headers:
        return Reply(status, await reader.readexactly(int(headers["content-length"]))), keep_alive
    return Reply(status, await reader.read()), False  # the body ends when the connection closes


async def _read_chunks(reader: StreamReader) -> bytes:
    """Read a chunked body. Each chunk follows a line with its length in hex; length 0 ends the body."""
    body = bytearray()
    while length := int((await reader.readuntil(b"\r\n")).partition(b";")[0], 16):
        body += await reader.readexactly(length)
        await reader.readexactly(2)  # the line break after the chunk
    while await reader.readuntil(b"\r\n") != b"\r\n":
        pass  # trailers
    return bytes(body)
