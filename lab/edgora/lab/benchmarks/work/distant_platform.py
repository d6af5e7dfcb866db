"""Four node processes that are far from each other, and a user's delayed links to them."""

import asyncio
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Self
from weakref import WeakSet

from rich.console import Console
from websockets.utils import apply_mask

from edgora.adapters.links.relay import Direction, LinkRelay
from edgora.adapters.net.loopback import free_port
from edgora.deploy.launch.link_relays import LinkRelays
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.launch.supervise import LaunchConfig
from edgora.deploy.scenario import load
from edgora.deploy.setup.run_folder import Endpoint, ensure_setup

ROUND_TRIPS_S = 0.005, 0.105, 0.130, 0.155
"""From the user to the near server, and to those that follow it by number."""
_SERVERS = len(ROUND_TRIPS_S)
_BETWEEN_SERVERS_MS = 50
"""One way."""


class _Uplink(Direction):
    """The way to one server. A new connection costs a round trip, as TCP's handshake does."""

    def __init__(self, links: "UserLinks", server: int) -> None:
        super().__init__()
        self._links, self._server = links, server
        self._connected = WeakSet[asyncio.StreamReader]()

    async def read(self, reader: asyncio.StreamReader) -> bytes:
        if reader not in self._connected:
            self._connected.add(reader)
            self._links.connected_s.append(time.perf_counter())
            await asyncio.sleep(2 * self.delay_s)
        data = await super().read(reader)
        if data.startswith(b"PUT /v1/inputs/") or _begins_upload(data):
            self._links.source = self._server
        return data


def _begins_upload(data: bytes) -> bool:
    """Whether these bytes begin a masked WebSocket frame of 126 to 65,535 bytes (RFC 6455, 5.2) that holds an upload."""
    return data.startswith(b"\x82\xfe") and b"PUT /v1/inputs/" in apply_mask(data[8:40], data[4:8])


class UserLinks(LinkRelays):
    """A relay in front of each node. The node publishes the relay's URL, so no client can get around the delay."""

    def __init__(self) -> None:
        super().__init__()
        self._ports = [free_port() for _ in range(_SERVERS)]
        self._fronts = [LinkRelay("127.0.0.1", port) for port in self._ports]
        for server, relay in enumerate(self._fronts):
            relay.to_target = _Uplink(self, server)
        self.urls = [f"http://127.0.0.1:{relay.port}" for relay in self._fronts]
        self.endpoints = [
            Endpoint(f"http://127.0.0.1:{port}", url) for port, url in zip(self._ports, self.urls, strict=True)
        ]
        self.connected_s: list[float] = []
        """When each connection began, by `time.perf_counter`."""
        self.genesis_id = ""
        self.source: int | None = None
        """The server that got the latest input."""

    def reroute(self, config: LaunchConfig) -> LaunchConfig:
        """Have the node listen behind its relay, and itself delay what it sends to other nodes."""
        delays_ms = [_BETWEEN_SERVERS_MS * (peer != config.index) for peer in range(_SERVERS)]
        return replace(config, listen=f"127.0.0.1:{self._ports[config.index]}", delays_ms=delays_ms)

    async def __aenter__(self) -> Self:
        for relay in self._fronts:
            await relay.start()
        return self

    async def __aexit__(self, *_: object) -> None:
        for relay in self._fronts:
            await relay.stop()

    def move_to(self, near: int) -> None:
        """Put the user beside this server. Open connections stay open."""
        for server, relay in enumerate(self._fronts):
            relay.to_target.delay_s = relay.from_target.delay_s = ROUND_TRIPS_S[(server - near) % _SERVERS] / 2


@asynccontextmanager
async def distant_platform(progress: Console) -> AsyncIterator[UserLinks]:
    """Start the default platform with delays between its servers, and yield the links to it."""
    scenario, links = load(None, ["ports.api=0"]), UserLinks()
    with tempfile.TemporaryDirectory(prefix="edgora-bench-") as folder:
        setup = ensure_setup(scenario, links.endpoints, Path(folder), time.time_ns() // 1_000_000)
        links.genesis_id = f"0x{setup.genesis.id.hex()}"
        async with node_processes(scenario, progress, folder=Path(folder), relays=links):
            yield links
