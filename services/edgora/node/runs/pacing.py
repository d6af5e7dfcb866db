"""Pacing: how fast a task runs on this server (market.md 4).

By default a task runs at full speed. With the setting `advert.enforce` it runs at the advertised speed, and its input
and output take as long as the advertised uplinks imply. An allocator may give a UE a share of the server, in fuel/s, and send the shares
over the bus, as the policies of the papers tcr and dpe do. A share is only advice, and is clamped to these limits:

    upper limit   the advertised speed, because a task runs in one of the server's parallel slots, which gives no more
    lower limit   the slowest speed at which the result is still filed in time (market.md 5)

A wrong, stale or forged share can therefore slow a task down, but cannot make it late. GET /v1/tasks/{id}/why shows
the speed of a running task and the reason for that speed.
"""

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass

from cachetools import FIFOCache

from edgora.market.duties import RunDuty
from edgora.node.duties.duty import consume
from edgora.node.view.member import Member
from edgora.ports.bus import Bus, Shares, shares_topic
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import WireError
from edgora.wire.market.transactions import Reason
from edgora.wire.market.uplinks import Uplinks

_log = logging.getLogger("edgora.duty.pacing")
FILE_LEAD_MS = 1_000
"""A run is stopped this long before its result must be filed."""
FINISH_LEAD_MS = 2_000
"""A paced run aims to end this much earlier still, to leave time to seal, replicate and file its result."""
MAX_PACES = 1_024
"""The number of recent tasks whose pace is kept."""


@dataclass(frozen=True, slots=True)
class Pace:
    """The speed limit of one run, and the reason for it."""

    speed: int | None
    """The speed in fuel/s. None means full speed: the UE has no share."""
    reason: Reason | None
    """Why this speed was chosen. None if the UE has no share."""
    scale: float = 1
    """The product of the settings `advert.fuel_scale` and `advert.slowdown`."""

    @property
    def metered(self) -> int | None:
        """The speed in the fuel that the sandbox counts."""
        return self.speed and max(1, int(self.speed // self.scale))


def pace(offer_id: bytes, share: int | None, advertised: int, fuel_limit: int, left_ms: int) -> Pace:
    """Clamp `share` to at most `advertised`, and to at least the speed that computes `fuel_limit` in `left_ms`."""
    if share is None:
        return Pace(None, None)
    subject = offer_id.hex()
    if share > advertised:
        return Pace(advertised, Reason("PACED_FULL", subject, (advertised, share)))
    slowest = advertised if left_ms <= 0 else min(advertised, -(-1000 * fuel_limit // left_ms))  # rounded up
    if share < slowest:
        return Pace(slowest, Reason("PACED_UP", subject, (slowest, share)))
    return Pace(share, Reason("PACED", subject, (share, advertised)))


class Pacing:
    """Keeps the latest shares from the bus, and chooses the speed of each run from them."""

    name = "pacing"

    def __init__(
        self, member: Member, bus: Bus, default_speed: int, *, enforces: bool = False, scale: float = 1
    ) -> None:
        """`default_speed` is used while this server has no advert on the ledger."""
        self._enforces, self._scale = enforces, scale
        self.share_uplinks(Uplinks(), lambda: 1000 * asyncio.get_running_loop().time())
        self._member, self._bus, self._default_speed = member, bus, default_speed
        self.says = "no shares received: every task runs " + ("as advertised" if enforces else "as fast as it can")
        """The status line of this duty in /v1/status."""
        self.paces = FIFOCache[bytes, Pace](MAX_PACES)
        """The pace of each recent task, by offer id."""
        self._shares = Shares(node=member.index, issued_ms=0, until_ms=0, shares=())
        """The newest message. This first one is empty and has expired."""
        self._speeds: dict[bytes, int] = {}
        """The shares of that message in fuel/s, by UE."""

    def advertised_speed(self) -> int:
        """Return the advertised speed of one slot, in fuel/s."""
        server = self._member.own_record
        return self._default_speed if server is None or server.advert is None else server.advert.speed

    def share(self, ue: bytes) -> int | None:
        """Return the UE's share in fuel/s, or None if the UE has none or the shares have expired."""
        if self._member.clock.now_ms() > self._shares.until_ms:
            return None
        return self._speeds.get(ue)

    def choose_pace(self, duty: RunDuty) -> Pace:
        """Choose and record the pace of a task that starts now."""
        offer = duty.offer
        end_ms = min(duty.file_by_ms - FILE_LEAD_MS, offer.deadline_ms) - FINISH_LEAD_MS
        left_ms = end_ms - self._member.ledger_ms()
        chosen = pace(duty.offer_id, self.share(offer.ue), self.advertised_speed(), offer.fuel_limit, left_ms)
        if chosen.speed is None and self._enforces:
            chosen = Pace(self.advertised_speed(), None)
        chosen = self.paces[duty.offer_id] = Pace(chosen.speed, chosen.reason, self._scale)
        return chosen

    def share_uplinks(self, uplinks: Uplinks, now_ms: Callable[[], float]) -> None:
        """Queue transfers there, by that clock. Nodes in one process so wait for each other's transfers, too."""
        self._uplinks, self._now_ms = uplinks, now_ms

    async def transfer(self, sender: int, size: int) -> None:
        """If adverts are enforced, wait as long as `sender` needs for `size` bytes, after its earlier transfers."""
        server = self._member.market.server(sender) if self._enforces else None
        if server is not None and server.advert is not None:
            await asyncio.sleep(self._uplinks.send(sender, size, server.advert.uplink, self._now_ms()) / 1000)

    async def run(self) -> None:
        """Receive shares from the bus, until cancelled."""
        await consume(self, self._bus, shares_topic(self._member.index), self._member.index, self._on_shares)

    def _on_shares(self, data: bytes) -> None:
        """Replace all shares with those in the message, unless the message is older. Duplicates are harmless."""
        try:
            message = decode(data, Shares)
        except WireError as error:
            _log.warning("shares do not decode", extra={"octets": len(data), "detail": error.detail})
            return
        if message.node != self._member.index or message.issued_ms < self._shares.issued_ms:
            return
        self._shares = message
        self._speeds = {share.ue: share.speed for share in message.shares if share.speed}
        self.says = f"{len(self._speeds)} devices share this server: {sum(self._speeds.values()):,} fuel/s until {message.until_ms}"
