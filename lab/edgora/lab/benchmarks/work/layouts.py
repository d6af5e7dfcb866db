"""`edgora bench calls --part layouts`: short calls on node processes that are distant, mostly near, or on one host.

The servers have the asks of `edgora up`. Each user is beside one of them, and waits for an answer before its next call.
"""

import asyncio
import tempfile
import time
from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from pathlib import Path
from statistics import median
from typing import Annotated, NamedTuple

import msgspec
from rich.console import Console

from edgora.client import AsyncClient
from edgora.deploy.launch.nodes import NodeProcesses, node_processes
from edgora.deploy.scenario import Scenario, load
from edgora.foundation.decoding import prepared
from edgora.lab.benchmarks.work.crowds_run import DELAY_MS, Apart, trivial_in
from edgora.lab.wallets import new_wallets
from edgora.outbound.clients import async_http_client
from edgora.wire import rest
from edgora.wire.errors import Broken

_MESSAGES = 7
"""In a row, for a user beside a backup: to the holders and back, to the primary, a block's three, and the attestation."""
_NEAR_MS, _FAR_MS = 2, 100
_DEPOSIT_WEI = 10**16
_FIRST_SERVER = 1
"""A lone user is beside a backup, as most users are."""


class LayoutSizes(NamedTuple):
    crowds: tuple[int, ...] = (1, 8, 32)
    seconds: float = 12
    warm_s: float = 5
    """Meanwhile the servers measure their distances, and start their workers."""
    has_allocators: bool = True


class LayoutRow(msgspec.Struct):
    layout: Annotated[str, "servers"]
    users: Annotated[int, "users"]
    median_ms: Annotated[float, "median ms"]
    least_ms: Annotated[int, "the messages alone, ms"]
    per_s: Annotated[float, "calls a second"]
    blocks: Annotated[float, "blocks a call"]
    consensus_ms: Annotated[float, "one consensus process, ms"]
    """The processor time of one consensus process for each call."""


class _CheapestFar(Scenario, frozen=True):
    def delays_ms(self, index: int) -> tuple[int, ...]:
        servers = range(self.consortium.nodes)
        far = min(servers, key=lambda server: self.server(server).ask or 0)
        return tuple(0 if peer == index else _FAR_MS if far in {index, peer} else _NEAR_MS for peer in servers)


class _Layout(NamedTuple):
    name: str
    scenario: type[Scenario]
    delay_ms: int
    """One way, between the servers that a call needs."""
    crowds: Sequence[int]


def bench_layouts(sizes: LayoutSizes, progress: Console) -> list[LayoutRow]:
    layouts = (
        _Layout(f"{DELAY_MS} ms between all", Apart, DELAY_MS, sizes.crowds),
        _Layout(f"three within {_NEAR_MS} ms, the cheapest {_FAR_MS} ms away", _CheapestFar, _NEAR_MS, (1,)),
        _Layout("no delays", Scenario, 0, sizes.crowds),
    )
    return [row for layout in layouts for row in asyncio.run(_measure(layout, sizes, progress))]


async def _measure(layout: _Layout, sizes: LayoutSizes, progress: Console) -> list[LayoutRow]:
    progress.print(layout.name)
    scenario, rows = layout.scenario(**msgspec.structs.asdict(load(None, []))), []
    async with AsyncExitStack() as stack:
        trivial = trivial_in(Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="edgora-bench-"))))
        nodes = await stack.enter_async_context(node_processes(scenario, progress, allocators=sizes.has_allocators))
        users: list[AsyncClient] = []
        for count in layout.crowds:
            joined = len(users)
            for number, wallet in enumerate(new_wallets(count - joined), start=_FIRST_SERVER + joined):
                users.append(await stack.enter_async_context(AsyncClient(nodes.urls[number % len(nodes.urls)], wallet)))
            await asyncio.gather(*(user.fund(_DEPOSIT_WEI) for user in users[joined:]))
            await _calls_ms(users, trivial, sizes.warm_s)
            height, cpu_ms, began_s = await _height(nodes), nodes.cpu_ms()["consensus"], time.perf_counter()
            calls_ms = await _calls_ms(users, trivial, sizes.seconds)
            took_s, calls = time.perf_counter() - began_s, len(calls_ms)
            row = LayoutRow(
                layout.name,
                count,
                median_ms=round(median(calls_ms)),
                least_ms=_MESSAGES * layout.delay_ms,
                per_s=round(calls / took_s, 1),
                blocks=round((await _height(nodes) - height) / calls, 2),
                consensus_ms=round((nodes.cpu_ms()["consensus"] - cpu_ms) / len(nodes.urls) / calls, 1),
            )
            rows.append(row)
    return rows


async def _calls_ms(users: Sequence[AsyncClient], trivial: Callable[[int], int], seconds: float) -> list[float]:
    """Return the time of each call. Every user makes at least one."""
    calls_ms: list[float] = []
    until_s = time.perf_counter() + seconds

    async def use(user: AsyncClient) -> None:
        while True:
            number, began_s = len(calls_ms), time.perf_counter()
            if await user.call(trivial, number) != number + 1:
                raise Broken("a result differs from that of CPython")
            calls_ms.append(1000 * (time.perf_counter() - began_s))
            if time.perf_counter() >= until_s:
                return

    await asyncio.gather(*map(use, users))
    return calls_ms


async def _height(nodes: NodeProcesses) -> int:
    async with async_http_client(timeout=30.0) as http:
        reply = await http.get(f"{nodes.urls[0]}/v1/status")
    return msgspec.json.decode(reply.content, type=prepared(rest.Status)).committed_height
