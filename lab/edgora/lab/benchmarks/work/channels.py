"""The rows of `edgora bench calls` for channels: beside plain calls, Dask, and Ray if that is installed."""

import asyncio
import importlib.util
import os
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, ExitStack
from functools import partial
from statistics import median
from typing import Annotated, NamedTuple

import msgspec
from rich.console import Console

from edgora.client import AsyncClient, Client
from edgora.deploy.launch.nodes import node_processes
from edgora.deploy.scenario import load
from edgora.lab.benchmarks.work.crowds_run import DELAY_MS, Apart
from edgora.lab.wallets import new_wallets
from edgora.wire.errors import Broken

_DEPOSIT_WEI = 10**18
_CHANNELS, _PLAIN_CLIENTS = 16, 32
_CALLS_FOR_EACH = 25
"""A quick call is timed this many times as often as a plain one."""
_Trivial = Callable[[int], int]


class ChannelRow(msgspec.Struct):
    what: Annotated[str, "in a channel"]
    channel: Annotated[float, "Edgora"]
    plain: Annotated[float, f"plain calls (a rate is of {_PLAIN_CLIENTS} clients)"]
    dask: Annotated[float | None, "Dask"]
    ray: Annotated[float | None, "Ray"]


class _Figures(NamedTuple):
    call_ms: float
    plain_ms: float
    opening_ms: float


def channel_rows(trivial: _Trivial, calls: int, dask_ms: float, progress: Console) -> list[ChannelRow]:
    """Each rate is measured for a fifth of a second for each of `calls`."""

    async def on_platforms() -> tuple[_Figures, _Figures, tuple[float, float]]:
        progress.print("channels")
        async with node_processes(load(None, []), progress) as nodes:
            urls = list(nodes.urls.values())
            together = await asyncio.to_thread(_one_user, urls, trivial, calls)
            rates = await _many_users(urls, trivial, calls / 5)
        progress.print(f"channels with {DELAY_MS} ms between the servers")
        async with node_processes(Apart(**msgspec.structs.asdict(load(None, []))), progress) as nodes:
            return together, await asyncio.to_thread(_one_user, list(nodes.urls.values()), trivial, calls), rates

    near, apart, (rate, plain_rate) = asyncio.run(on_platforms())
    ray_ms, ray_rate = on_ray(trivial, _CALLS_FOR_EACH * calls) if importlib.util.find_spec("ray") else (None, None)
    return [
        ChannelRow("a trivial call, median ms", near.call_ms, near.plain_ms, dask_ms, ray_ms),
        ChannelRow(f"the same with {DELAY_MS} ms between servers", apart.call_ms, apart.plain_ms, None, None),
        ChannelRow(f"calls a second: {_CHANNELS} channels", rate, plain_rate, None, ray_rate),
        ChannelRow("opening with the first answer, median ms", near.opening_ms, near.plain_ms, None, None),
    ]


def _check(number: int, answer: object) -> None:
    if answer != number + 1:
        raise Broken("a result differs from that of CPython")


def _ms(call: Callable[[int], object], number: int) -> float:
    began = time.perf_counter()
    _check(number, call(number))
    return round(1000 * (time.perf_counter() - began), 2)


def _one_user(urls: Sequence[str], trivial: _Trivial, calls: int) -> _Figures:
    def opening_ms(number: int) -> float:
        with ExitStack() as closed_afterwards:
            return _ms(lambda given: closed_afterwards.enter_context(edge.channel(trivial))(given), number)  # noqa: PLW0108 - opening is timed

    with Client(urls, new_wallets(1)[0]) as edge:
        edge.fund(_DEPOSIT_WEI)
        plain, opening = zip(
            *((_ms(partial(edge.call, trivial), n), opening_ms(n)) for n in range(calls // 2 + 1)), strict=True
        )
        with edge.channel(trivial) as near:
            return _Figures(
                median(_ms(near, n) for n in range(_CALLS_FOR_EACH * calls)), median(plain), median(opening)
            )


async def _many_users(urls: Sequence[str], trivial: _Trivial, seconds: float) -> tuple[float, float]:
    """Each user has its own key, is near one of the servers, and waits for each answer."""

    async def rate(callers: Sequence[Callable[[int], Awaitable[object]]]) -> float:
        async def count(call: Callable[[int], Awaitable[object]]) -> int:
            done = 0
            while time.perf_counter() < began + seconds:
                _check(done, await call(done))
                done += 1
            return done

        await asyncio.gather(*(call(0) for call in callers))
        began = time.perf_counter()
        return round(sum(await asyncio.gather(*map(count, callers))) / (time.perf_counter() - began))

    async with AsyncExitStack() as users:
        edges = [
            await users.enter_async_context(AsyncClient([*urls[n % len(urls) :], *urls[: n % len(urls)]], wallet))
            for n, wallet in enumerate(new_wallets(_PLAIN_CLIENTS))
        ]
        await asyncio.gather(*(edge.fund(_DEPOSIT_WEI // 100) for edge in edges))
        plain = await rate([partial(edge.call, trivial) for edge in edges])
        return await rate([edge.channel(trivial) for edge in edges[:_CHANNELS]]), plain


def on_ray(trivial: _Trivial, calls: int) -> tuple[float, float]:
    """Return the median of a call in ms, and the calls a second if four times as many are sent at once."""
    os.environ["RAY_USAGE_STATS_ENABLED"] = "0"
    os.environ["RAY_DISABLE_FAILURE_SIGNAL_HANDLER"] = "1"  # wasmtime needs those signals
    ray = importlib.import_module("ray")
    with ray.init(address="local", include_dashboard=False, log_to_driver=False, logging_level="error"):
        remote = ray.remote(trivial).remote
        call_ms = median(_ms(lambda number: ray.get(remote(number)), n) for n in range(calls))
        began = time.perf_counter()
        ray.get([remote(n) for n in range(4 * calls)])
        return call_ms, round(4 * calls / (time.perf_counter() - began))
