"""A device's link to the simulated network, with rates, a round trip and outages."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from typing import Any, Literal, Self

import httpx2

from edgora.lab.platform_sim.network import PACED

Outage = Literal["silence", "blackhole", "reset", "login"]
"""Connections outlast a silence. After a blackhole they stay silent for ever, as when the device has a new address."""
_Way = Literal["up", "down"]
_HEAD_BYTES = 300
_MIN_SEGMENT_BYTES, _SEGMENT_S = 1_500, 0.05


@dataclass
class DeviceLink(httpx2.AsyncBaseTransport):
    """Give it to `SimulatedPlatform.user` as `wrap`. All connections share each direction, one segment at a time."""

    round_trip_s: float = 0
    up_bits_s: float = 1e9
    down_bits_s: float = 1e9
    farther_s: dict[str, float] = field(default_factory=dict)
    """What each host adds to the round trip."""
    carried: Counter[str] = field(default_factory=Counter)
    """The bytes that went "up" and "down"."""
    requests: list[httpx2.Request] = field(default_factory=list)
    outage: Outage | None = None
    """The kind of the latest outage."""
    back_at_s: float = 0
    breaks: int = 0
    """The number of outages that have ended all connections."""

    def __call__(self, network: httpx2.AsyncBaseTransport) -> Self:
        self._network = network
        self._turns = {"up": asyncio.Lock(), "down": asyncio.Lock()}
        return self

    def cut(self, seconds: float, how: Outage = "silence") -> None:
        self.outage, self.back_at_s = how, _now_s() + seconds
        self.breaks += how != "silence"

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        if _now_s() < self.back_at_s and self.outage == "reset":
            raise httpx2.ConnectError("network is unreachable")
        if _now_s() < self.back_at_s and self.outage == "login":
            return httpx2.Response(302 if self.breaks % 2 else 200, html="<p>Log in</p>")
        connection = _Connection(self, (self.round_trip_s + self.farther_s.get(request.url.host, 0)) / 2, self.breaks)
        try:
            await connection.deliver("up", bytes(_HEAD_BYTES))
            self.requests.append(request)
            body = _Body(connection, "up", httpx2.ByteStream(await request.aread()))
            paced = httpx2.Request(request.method, request.url, headers=request.headers, stream=body)
            paced.extensions[PACED] = True
            response = await self._network.handle_async_request(paced)
            await connection.deliver("down", bytes(_HEAD_BYTES))
        except BaseException:
            connection.is_closed = True
            raise
        stream: httpx2.AsyncByteStream = _Body(connection, "down", response.stream)
        if "network_stream" in response.extensions:
            stream = response.extensions["network_stream"] = _Socket(connection, response.stream)
        response.stream = stream
        return response

    async def transmit(self, way: _Way, size: int) -> int:
        """Carry one segment of at most `size` bytes, and return its size."""
        bits_s = self.up_bits_s if way == "up" else self.down_bits_s
        size = min(size, max(_MIN_SEGMENT_BYTES, int(_SEGMENT_S * bits_s / 8)))
        async with self._turns[way]:
            if self.outage in {"silence", "blackhole"} and _now_s() < self.back_at_s:
                await asyncio.sleep(self.back_at_s - _now_s() + 0.001)
            await asyncio.sleep(8 * size / bits_s)
        self.carried[way] += size
        return size


@dataclass
class _Connection:
    link: DeviceLink
    delay_s: float
    breaks: int
    is_closed: bool = False

    async def segments(self, way: _Way, data: bytes) -> AsyncIterator[bytes]:
        start = 0
        while start < len(data):
            if self.breaks != self.link.breaks and self.link.outage == "blackhole":
                await asyncio.Future()
            if self.breaks != self.link.breaks or self.is_closed:
                raise httpx2.ReadError("connection reset")
            size = await self.link.transmit(way, len(data) - start)
            yield data[start : start + size]
            start += size

    async def deliver(self, way: _Way, data: bytes) -> None:
        async for _ in self.segments(way, data):
            pass
        await asyncio.sleep(self.delay_s)


@dataclass
class _Body(httpx2.AsyncByteStream):
    connection: _Connection
    way: _Way
    inner: Any

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for part in self.inner:
            async for segment in self.connection.segments(self.way, part):
                yield segment

    async def aclose(self) -> None:
        self.connection.is_closed = True
        await self.inner.aclose()


class _Socket(httpx2.AsyncByteStream):
    """A WebSocket's stream. A write takes the whole round trip, so that the server's heartbeats do not queue up."""

    def __init__(self, connection: _Connection, inner: Any) -> None:
        self._connection, self._inner, self._unread = connection, inner, b""

    async def read(self, most: int) -> bytes:
        self._unread = self._unread or await self._inner.read(most)
        try:
            segment = await anext(self._connection.segments("down", self._unread), b"")
        except httpx2.TransportError:
            return b""
        self._unread = self._unread[len(segment) :]
        return segment

    async def write(self, data: bytes) -> None:
        try:
            await self._connection.deliver("up", data)
        except httpx2.TransportError:
            raise ConnectionResetError from None
        await asyncio.sleep(self._connection.delay_s)
        await self._inner.write(data)

    async def aclose(self) -> None:
        if self._connection.breaks == self._connection.link.breaks:  # otherwise the server never hears of it
            await self._inner.aclose()


def _now_s() -> float:
    return asyncio.get_running_loop().time()
