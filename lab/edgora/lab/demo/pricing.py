"""Runs the servers' pricing policies on a live platform. Each new ask is an advert on the ledger."""

import asyncio
import math
from collections.abc import Coroutine, Sequence
from functools import partial
from typing import Any

from edgora.city.settings import CitySettings
from edgora.node.api_node import ApiNode
from edgora.node.view.follower import AppliedBlock
from edgora.ue.roaming import Roaming
from edgora.wire.market.events import AdvertFiled, TaskAssigned
from edgora.wire.market.transactions import OfferFlag


async def with_pricing[T](
    work: Coroutine[Any, Any, T], nodes: Sequence[ApiNode], roaming: Roaming, city: CitySettings
) -> T:
    """Return what `work` returns, and set asks meanwhile. If a policy fails, cancel the work and raise PolicyError."""
    working, pricing = asyncio.create_task(work), asyncio.create_task(_set_asks(nodes, roaming, city))
    try:
        await asyncio.wait((working, pricing), return_when=asyncio.FIRST_COMPLETED)
        if pricing.done():
            pricing.result()
        return await working
    finally:
        working.cancel()
        pricing.cancel()
        await asyncio.wait((working, pricing))


async def _set_asks(nodes: Sequence[ApiNode], roaming: Roaming, city: CitySettings) -> None:
    prices = roaming.books.prices

    def post(server: int, applied: AppliedBlock) -> None:
        if any(isinstance(item.event, AdvertFiled) and item.event.server == server for item in applied.events):
            execution = nodes[server].follower.market.execution
            prices.posted(server, execution.terms_of(execution.state.servers[server]).fine_ask)

    def book_runs(server: int, applied: AppliedBlock) -> None:
        for event in (item.event for item in applied.events):
            if isinstance(event, TaskAssigned) and event.executor == server and roaming.begun.is_set():
                task = nodes[server].follower.market.task(event.offer_id)
                if task is not None and not task.offer.flags & OfferFlag.CHANNEL:  # a phone books each of its calls
                    fuel = task.offer.fuel_limit
                    prices.computes(server, fuel, roaming.now_ms(), 1000 * fuel / roaming.city.sites[server].speed)

    for server in prices.deciders:
        nodes[server].follower.listen(partial(book_runs, server))
        nodes[server].follower.listen(partial(post, server))
    await roaming.begun.wait()
    for now_ms in range(0, math.ceil(1000 * city.seconds), city.pricing_ms):
        await roaming.sleep_until(now_ms)
        for server, fine_ask in prices.decide(now_ms).items():
            nodes[server].set_ask(fine_ask)
