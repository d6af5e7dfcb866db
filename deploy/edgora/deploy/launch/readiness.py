"""Waits until a platform that has just started can take tasks."""

import asyncio
import time
from collections.abc import Sequence

from edgora.client import AsyncClient
from edgora.wire.errors import Unavailable

LIVE_S = 120.0
"""How long to wait for all servers to go live."""


async def wait_live(urls: Sequence[str]) -> None:
    """Wait until every server is registered, has an advert and has published its keys. Raises Unavailable."""
    async with AsyncClient(urls) as client:
        deadline = time.monotonic() + LIVE_S
        while time.monotonic() < deadline:
            try:
                servers = await client.servers()
                if len(servers) == len(urls) and all(s.live and s.keys is not None for s in servers):
                    return
            except Unavailable:
                pass
            await asyncio.sleep(0.2)  # each answer has proofs, and takes time from nodes that are starting
    raise Unavailable(f"not every server went live within {LIVE_S:.0f} s", fix="look at GET /v1/status of each node")
