"""Measures the round trip to every other server, for /v1/status and for policies.

`Peers.round_trip_s` cannot serve for that: it is the quickest call ever, so it never shows that a route has become longer.
"""

import asyncio
from collections import deque

from edgora.node.data.peers import Peers
from edgora.node.view.member import Member
from edgora.wire.errors import EdgoraError

_PAUSE_S = 60.0
_FIRST_PAUSE_S = 0.25
"""Pauses grow from here, since links are down and processors are busy just after a start."""
_KEPT_CALLS = 2
"""The quickest counts, because a call may wait for a processor or behind a large message."""


class RoundTrips:
    name = "round_trips"

    def __init__(self, member: Member, peers: Peers) -> None:
        self._member, self._peers = member, peers
        self.says = "no round trip is measured yet"
        self._recent_ms: dict[int, deque[float]] = {}

    @property
    def measured_ms(self) -> dict[int, float]:
        """By server. Those that did not answer last time are left out."""
        return {server: min(recent) for server, recent in self._recent_ms.items()}

    async def run(self) -> None:
        pause_s = _FIRST_PAUSE_S
        while True:
            await asyncio.sleep(pause_s)
            others = [server.id for server in self._member.market.servers() if server.id != self._member.index]
            await asyncio.gather(*map(self._measure, others))
            self.says = f"{len(self._recent_ms)} of {len(others)} other servers have answered"
            pause_s = min(2 * pause_s, _PAUSE_S)

    async def _measure(self, server: int) -> None:
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        try:
            await self._peers.describe(server)  # it is answered at once
        except EdgoraError:
            self._recent_ms.pop(server, None)
        else:
            took_ms = round(1000 * (loop.time() - began_s), 1)
            self._recent_ms.setdefault(server, deque(maxlen=_KEPT_CALLS)).append(took_ms)
