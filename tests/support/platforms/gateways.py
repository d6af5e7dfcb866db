"""A gateway in real time, for tests without a platform. The others have `Virtual.gateway`. No pytest in here."""

import asyncio
import threading
from collections.abc import Iterator, Sequence
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Any

import httpx2

from edgora.client import Wallet
from edgora.gateway.server import serve
from edgora.gateway.settings import GatewaySettings
from support.platforms import web


@contextmanager
def gateway(nodes: Sequence[str], wallet: Wallet | None = None, **settings: Any) -> Iterator[httpx2.Client]:
    """Yield an HTTP client whose base URL is the gateway's."""
    started = Future()

    async def run() -> None:
        stop = asyncio.Event()
        try:
            async with serve(GatewaySettings(**{"port": 0, **settings}), nodes, wallet or Wallet.generate()) as url:
                started.set_result((url, asyncio.get_running_loop(), stop))
                await stop.wait()
        except Exception as error:
            started.set_exception(error)

    thread = threading.Thread(target=asyncio.run, args=(run(),), daemon=True)
    thread.start()
    url, loop, stop = started.result()
    try:
        with web.client(base_url=url) as http:
            yield http
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join()


def url_of(http: httpx2.Client) -> str:
    return str(http.base_url).rstrip("/")
