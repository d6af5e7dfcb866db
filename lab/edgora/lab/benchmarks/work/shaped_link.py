"""A device's slow link to servers on this machine, made of TCP relays that share one uplink and one downlink."""

import asyncio
import socket
from collections.abc import Iterable
from typing import Self

import httpx2

from edgora.adapters.links.relay import Direction, LinkRelay
from edgora.outbound.clients import async_http_client

_SEGMENT_BYTES = 4096
_RECEIVE_BUFFER_BYTES = 32 * 1024
"""Loopback's own buffers would take megabytes at once, and hide the link's rate from the sender."""
_TIMER_SLACK_S = 0.01


class _ShapedDirection(Direction):
    """A direction with a rate. It counts the bytes that it has carried."""

    def __init__(self, bits_per_s: float, delay_s: float) -> None:
        super().__init__()
        self.bits_per_s, self.delay_s = bits_per_s, delay_s
        self._busy_until_s = 0.0
        self.carried = 0

    async def read(self, reader: asyncio.StreamReader) -> bytes:
        segment = await reader.read(_SEGMENT_BYTES)
        await self.wait_until_uncut()
        now_s = asyncio.get_running_loop().time()
        if now_s > self._busy_until_s + _TIMER_SLACK_S:  # a timer that fires late must not lower the rate
            self._busy_until_s = now_s
        self._busy_until_s += 8 * len(segment) / self.bits_per_s
        await asyncio.sleep(self._busy_until_s - now_s)
        self.carried += len(segment)
        return segment


class ShapedLink:
    """The link to these ports of 127.0.0.1, inside `async with`. It has no packet headers, loss or TCP handshakes."""

    def __init__(self, ports: Iterable[int], round_trip_s: float, up_bits_per_s: float, down_bits_per_s: float) -> None:
        self.up = _ShapedDirection(up_bits_per_s, round_trip_s / 2)
        self.down = _ShapedDirection(down_bits_per_s, round_trip_s / 2)
        self.requests = 0
        self._relays = {port: LinkRelay("127.0.0.1", port) for port in ports}

    async def __aenter__(self) -> Self:
        for relay in self._relays.values():
            relay.to_target, relay.from_target = self.up, self.down
            listener = socket.create_server(("127.0.0.1", relay.port))
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _RECEIVE_BUFFER_BYTES)
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            await relay.start(listener)
        return self

    async def __aexit__(self, *_: object) -> None:
        for relay in self._relays.values():
            await relay.stop()

    def http_client(self) -> httpx2.AsyncClient:
        """Return a client that takes this link, also to the URLs that servers publish for themselves."""

        async def reroute(request: httpx2.Request) -> None:
            self.requests += 1
            request.url = request.url.copy_with(host="127.0.0.1", port=self._relays[request.url.port or 0].port)

        return async_http_client(event_hooks={"request": [reroute]}, timeout=None)

    def tune(self, round_trip_s: float, up_bits_per_s: float, down_bits_per_s: float) -> None:
        """Change the link from now on. At a rate of 0 it carries nothing."""
        for direction, rate in (self.up, up_bits_per_s), (self.down, down_bits_per_s):
            direction.bits_per_s = rate or direction.bits_per_s
            direction.set_faults(cut=not rate, delay_s=round_trip_s / 2)

    async def outage(self, seconds: float) -> None:
        """Carry nothing for so long. Connections stay open, as TCP's do in a tunnel."""
        for direction in self.up, self.down:
            direction.set_faults(cut=True, delay_s=direction.delay_s)
        try:
            await asyncio.sleep(seconds)
        finally:
            for direction in self.up, self.down:
                direction.set_faults(cut=False, delay_s=direction.delay_s)
