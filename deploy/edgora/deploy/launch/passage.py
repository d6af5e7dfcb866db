"""Waits while the nodes of a stored consortium bring its ledger to the rules under which they work (ledger.md 13)."""

import asyncio
from collections.abc import Callable, Sequence
from contextlib import suppress

import httpx2
import msgspec

from edgora.foundation.decoding import prepared
from edgora.outbound.clients import async_http_client
from edgora.wire import rest
from edgora.wire.ledger.blocks import quorum
from edgora.wire.versions import WORKING_VERSION

_POLL_S = 0.2
_SELLING_S = 60.0
"""A server that does not sell by then has another trouble, which must not hide the platform's URLs for good."""


async def await_passage(nodes: Sequence[str], report: Callable[[str], None]) -> None:
    """Return once those rules hold, and a quorum of the nodes sell or are set to sell nothing."""
    async with async_http_client(timeout=5) as http:

        async def ask[T](url: str, kind: type[T]) -> T | None:
            with suppress(httpx2.HTTPError, msgspec.DecodeError):  # the node is starting
                return msgspec.json.decode((await http.get(url)).content, type=prepared(kind))
            return None

        async def ask_all[T](path: str, kind: type[T]) -> list[T]:
            return [answer for answer in await asyncio.gather(*(ask(url + path, kind) for url in nodes)) if answer]

        needed, is_reported = quorum(len(nodes)), False
        while True:
            versions = [info.rules.version for info in await ask_all("/v1/info", rest.Info)]
            if sum(version >= WORKING_VERSION for version in versions) >= needed:
                break
            if versions and max(versions) < WORKING_VERSION and not is_reported:
                report(f"the nodes bring the ledger from version {max(versions)} of the rules to {WORKING_VERSION}")
                is_reported = True
            await asyncio.sleep(_POLL_S)
        try:
            async with asyncio.timeout(_SELLING_S):
                while sum(not status.sales_trouble for status in await ask_all("/v1/status", rest.Status)) < needed:  # noqa: ASYNC110 - other processes
                    await asyncio.sleep(_POLL_S)
        except TimeoutError:
            report("too few servers sell; `edgora status` says why")
