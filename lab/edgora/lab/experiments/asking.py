"""Reads a node's REST resources for an experiment's statistics. No proof is checked, and any node may be down."""

import asyncio
import time

import httpx2
import msgspec

from edgora.foundation.decoding import prepared
from edgora.outbound.clients import async_http_client
from edgora.wire import rest

_ANSWER_S = 10.0


async def ask[T](url: str, path: str, kind: type[T]) -> T | None:
    """Return None unless that resource comes within seconds."""
    try:
        async with async_http_client(timeout=None) as http:
            reply = await asyncio.wait_for(http.get(url.rstrip("/") + path), _ANSWER_S)
        return msgspec.json.decode(reply.raise_for_status().content, type=prepared(kind))
    except httpx2.HTTPError, httpx2.InvalidURL, TimeoutError, ValueError:
        return None


async def clock_ahead_ms(url: str) -> int:
    """Return by how much a node's clock is surely ahead of this machine's; negative if it is surely behind."""
    before_ms = time.time_ns() // 1_000_000
    info = await ask(url, "/v1/info", rest.Info)
    return info.time_ms - min(max(info.time_ms, before_ms), time.time_ns() // 1_000_000) if info else 0
