"""Asks the other validators whether they vote, for /v1/tolerance and its gauge."""

import asyncio
import math

import msgspec

from edgora.foundation.decoding import prepared
from edgora.node.data.directory import Directory
from edgora.node.serving.health import Health
from edgora.node.view.member import Member
from edgora.ports.files import PeerApi
from edgora.wire import rest
from edgora.wire.errors import EdgoraError

_TIMEOUT_S = 1.5
"""A scrape of the metrics waits this long for a validator that hangs."""
_FRESH_S = 1.0
"""A count is reused for so long, because anybody may ask, and each count costs a request to every validator."""
_MAX_STATUS_BYTES = 256 * 1024


class RollCall:
    """Counts the voting validators on demand. It reads their /v1/status."""

    def __init__(self, member: Member, health: Health, directory: Directory, http: PeerApi) -> None:
        self._member, self._health, self._directory, self._http = member, health, directory, http
        self._counting = asyncio.Lock()
        self._latest: rest.Tolerance | None = None
        self._counted_s = -math.inf

    async def tolerance(self) -> rest.Tolerance:
        """Return the body of /v1/tolerance. Raises Unavailable if the consensus process cannot be reached."""
        loop = asyncio.get_running_loop()
        async with self._counting:
            if self._latest is None or loop.time() - self._counted_s >= _FRESH_S:
                self._latest = await self._count()
                self._counted_s = loop.time()
            return self._latest

    async def _count(self) -> rest.Tolerance:
        own = await self._health.status()
        others = [voter.index for voter in own.voters if voter.connected and voter.index != own.server]
        answers = await asyncio.gather(*map(self._status_of, others))
        statuses = {server: status for server, status in zip(others, answers, strict=True) if status is not None}
        follower = self._member.follower  # it has only blocks whose certificates this node has verified
        age_ms = self._member.clock.now_ms() - follower.header_time_ms if follower.height else None
        return rest.tolerance_of({**statuses, own.server: own}, own, block_age_ms=age_ms)

    async def _status_of(self, server: int) -> rest.Status | None:
        if (document := self._directory.get(server)) is None:
            return None
        try:
            asking = self._http.get(document.endpoint, "/v1/status", _MAX_STATUS_BYTES, _TIMEOUT_S)
            status = msgspec.json.decode(await asyncio.wait_for(asking, _TIMEOUT_S), type=prepared(rest.Status))
        except EdgoraError, TimeoutError, msgspec.DecodeError, UnicodeDecodeError, RecursionError:
            return None
        return status if status.server == server else None
