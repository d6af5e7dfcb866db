"""A UE's radio link as an HTTP transport: requests and responses take as long as the radio model says.

Event streams are not delayed, because they carry little data and the times of their events matter.
"""

import asyncio
import math
from collections.abc import Callable, Iterable, Mapping, Sequence

import httpx2
import numpy as np

from edgora.allocator.radio import Channel, RayleighFading
from edgora.ue.plan import Fleet, servers_by_distance

TransmissionCallback = Callable[[httpx2.Request, bool, float], None]
"""A callback after each transmission. It gets the request, True for the uplink, and the air time in seconds."""


def draw_fading(fleet: Fleet, seed: int, servers: Iterable[int]) -> list[dict[int, float]]:
    """Draw the fading factor on each link's power, by UE and server id. Empty for a fleet without fading."""
    if fleet.fading == "none":
        return []
    ids = sorted(servers)
    rng = np.random.default_rng([seed, 13])  # the constant separates this stream from the seed's other streams
    factors = RayleighFading().factor(rng, (fleet.ues, len(ids)))
    return [dict(zip(ids, row, strict=True)) for row in factors.tolist()]


def link_rates(
    channel: Channel,
    power_w: float,
    ues: Sequence[tuple[float, float]],
    servers: Mapping[int, tuple[float, float]],
    fading: Sequence[Mapping[int, float]] = (),
) -> list[float]:
    """Return each UE's rate to its nearest server, in bits/s. The UEs of one server share its bandwidth evenly."""
    home_servers = [servers_by_distance(position, servers)[0] for position in ues]
    shares = [1.0 / home_servers.count(home) for home in home_servers]
    gains = [
        float(channel.path_loss.gain(math.dist(position, servers[home])))
        for position, home in zip(ues, home_servers, strict=True)
    ]
    if fading:
        gains = [gain * fading[ue][home] for ue, (gain, home) in enumerate(zip(gains, home_servers, strict=True))]
    return [float(channel.rate(power_w, gain, share)) for gain, share in zip(gains, shares, strict=True)]


class RadioTransport(httpx2.AsyncBaseTransport):
    """Delays each request and response by its size divided by the rate. Each direction sends one body at a time."""

    def __init__(
        self,
        inner: httpx2.AsyncBaseTransport,
        up_bits_s: float,
        down_bits_s: float | None = None,
        aired: TransmissionCallback | None = None,
    ) -> None:
        """If `down_bits_s` is None, the downlink has the same rate as the uplink.

        `aired` is called after each transmission.
        """
        self._inner = inner
        self._on_transmission = aired
        self.up_bits_s = up_bits_s
        self.down_bits_s = up_bits_s if down_bits_s is None else down_bits_s
        self.fading = 1.0
        """A factor on both rates, not on power as in `draw_fading`. A mining UE lowers it while its channel is bad."""
        self._uplink_lock = asyncio.Lock()
        self._downlink_lock = asyncio.Lock()
        self.sent = 0
        """The bytes of all request bodies so far."""
        self.received = 0
        """The bytes of all response bodies so far, without event streams."""

    def tune(self, up_bits_s: float, down_bits_s: float) -> None:
        """Set the rates of later transmissions."""
        self.up_bits_s, self.down_bits_s = up_bits_s, down_bits_s

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        """Wait for the air time of the body, send it, and wait for the air time of the answer."""
        body = await request.aread()
        self.sent += len(body)
        await self._transmit(request, len(body), up=True)
        response = await self._inner.handle_async_request(request)
        if response.headers.get("content-type", "").startswith("text/event-stream"):
            return response
        content = await response.aread()
        await response.aclose()
        self.received += len(content)
        await self._transmit(request, len(content), up=False)
        # `content` is already decoded, so the headers that describe its encoding no longer apply.
        headers = [
            (k, v) for k, v in response.headers.raw if k.lower() not in {b"content-encoding", b"transfer-encoding"}
        ]
        return httpx2.Response(response.status_code, headers=headers, content=content, request=request)

    async def _transmit(self, request: httpx2.Request, octets: int, *, up: bool) -> None:
        if not octets:
            return
        async with self._uplink_lock if up else self._downlink_lock:
            bits_s = self.fading * (self.up_bits_s if up else self.down_bits_s)
            seconds = 8 * octets / bits_s
            await asyncio.sleep(seconds)
        if self._on_transmission is not None:
            self._on_transmission(request, up, seconds)

    async def aclose(self) -> None:
        await self._inner.aclose()
