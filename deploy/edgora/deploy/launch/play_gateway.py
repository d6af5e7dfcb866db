"""The gateway with play money that `edgora up` and `edgora demo --serve` run in their own event loop."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from pathlib import Path

from edgora.client import Wallet
from edgora.gateway.settings import PLAY_LIMIT, GatewaySettings, curl_line
from edgora.web.own_hosts import named_origins
from edgora.wire.errors import Refused


def describe_gateway(url: str) -> tuple[str, str]:
    """Return two lines, so that the command can be copied whole."""
    return f"gateway: {url}, with play money. With a photo of yours as photo.jpg, try:", curl_line(url)


@asynccontextmanager
async def play_gateway(
    port: int, nodes: Sequence[str], genesis_id: bytes, report: Callable[[str], None], folder: Path | None = None
) -> AsyncIterator[str]:
    """Serve on loopback until the block ends, and yield the URL. If `port` cannot be had, it gets a free one.

    Its jobs and its key outlive it in `folder`, if there is one.
    """
    from edgora.gateway.jobs.folder import PLAY_KEY
    from edgora.gateway.server import serve

    settings = GatewaySettings(port=port, limit=PLAY_LIMIT, is_play=True, origins=named_origins(), folder=folder)
    kept = folder and folder / PLAY_KEY
    wallet = Wallet.load(kept) if kept and kept.exists() else await asyncio.to_thread(Wallet.generate)
    client = nodes, wallet, f"0x{genesis_id.hex()}"
    async with AsyncExitStack() as stack:
        try:
            url = await stack.enter_async_context(serve(settings, *client))
        except Refused as error:
            url = await stack.enter_async_context(serve(replace(settings, port=0), *client))
            report(f"{error.detail}; the gateway gets port {url.rpartition(':')[2]}")
        yield url
