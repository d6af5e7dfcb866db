"""The wait of a fleet for its platform. Any servers that PBFT can spare may be absent."""

import time
from collections.abc import Collection

from edgora.client import AsyncClient
from edgora.deploy.scenario import Scenario
from edgora.wire.errors import NoAnswer, Unavailable

_GRACE_S = 15.0
"""How long the last servers get once a quorum sells. Servers that start together come within seconds of each other."""


class ServerWait:
    """Call `positions` until it no longer raises Unavailable."""

    def __init__(self, client: AsyncClient, scenario: Scenario, given: Collection[int]) -> None:
        """`given` are the numbers of the servers that the devices connect to."""
        self._client, self._scenario, self._given = client, scenario, given
        self._enough_since_s: float | None = None
        self.absent: list[int] = []

    async def positions(self) -> dict[int, tuple[float, float]]:
        """Return where each given server stands. An absent one keeps its place, and gets tasks again when it returns."""
        try:
            info, servers = await self._client.connect(), await self._client.servers()
        except NoAnswer:
            raise Unavailable("no server answers yet", field="node") from None
        live = {server.id for server in servers if server.live and server.keys is not None}
        self.absent = [number for number in self._given if number not in live]
        if len(live) >= info.quorum and live.intersection(self._given):
            self._enough_since_s = self._enough_since_s or time.monotonic()
        if self._enough_since_s is None or (self.absent and time.monotonic() < self._enough_since_s + _GRACE_S):
            raise Unavailable("not every server is live yet")
        stated = {number: self._scenario.server(number) for number in self._given}
        told = {s.id: (s.position_m[0], s.position_m[1]) for s in servers if s.position_m}
        return {number: told.get(number, (server.x_m, server.y_m)) for number, server in stated.items()}
