"""The clock, the random bytes and the network that clients in this process meet while a virtual platform runs.

Only what they take from the standard library and from httpx2 is replaced, and a blocking channel gets the platform's
event loop in the place of its own.
"""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Coroutine, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager
from functools import partial
from importlib import import_module
from queue import SimpleQueue
from types import SimpleNamespace
from typing import Any, Protocol
from unittest import mock

import httpx2

from edgora.lab.platform_sim import SimulatedPlatform
from edgora.lab.platform_sim.seeds import Entropy

_MODULES = (
    "edgora.client.deadlines",
    "edgora.client.shell",
    "edgora.client.sync",
    "edgora.client.maps.blocking",
    "edgora.client.maps.executor",
    "edgora.client.tasks.journal",
    "edgora.gateway.jobs.job",
    "edgora.gateway.jobs.runner",
)
"""Those that wait or read the clock. Others compare it with the dates of files, and keep the real one."""


class _Platform(Protocol):
    simulated: SimulatedPlatform

    @property
    def loop(self) -> asyncio.AbstractEventLoop: ...
    def run(self, work: Coroutine[Any, Any, Any]) -> Any: ...
    def start(self, work: Coroutine[Any, Any, Any]) -> Future[Any]: ...
    def sleep(self, seconds: float) -> None: ...


@contextmanager
def surroundings_of(platform: _Platform) -> Iterator[None]:
    stand_ins = {
        "time": _clock(platform),
        "SimpleQueue": type("Queue", (_Queue,), {"platform": platform}),
        "os": SimpleNamespace(**{**vars(os), "urandom": Entropy(platform.simulated.seed, "blocking clients")}),
    }
    network = platform.simulated.network.transport("127.0.0.1")
    send, send_async = httpx2.HTTPTransport.handle_request, httpx2.AsyncHTTPTransport.handle_async_request

    def handle(pool: httpx2.HTTPTransport, request: httpx2.Request) -> httpx2.Response:
        if not request.url.host.endswith(".test"):
            return send(pool, request)
        if "upgrade" in request.headers:  # a blocking client opens its sockets in a thread, outside virtual time
            return httpx2.Response(501)
        request.read()
        read = partial(_read, platform, request.extensions.get("timeout", {}).get("read"))
        response = read(network.handle_async_request(request))
        body = _Body(platform, read, response.stream)
        return httpx2.Response(response.status_code, headers=response.headers, stream=body)

    async def handle_async(pool: httpx2.AsyncHTTPTransport, request: httpx2.Request) -> httpx2.Response:
        if not request.url.host.endswith(".test"):
            return await send_async(pool, request)
        assert asyncio.get_running_loop() is platform.loop, "give the coroutine to `platform.run`"
        return await network.handle_async_request(request)

    with ExitStack() as undo:
        for module in map(import_module, _MODULES):
            for name in stand_ins.keys() & vars(module).keys():
                undo.enter_context(mock.patch.object(module, name, stand_ins[name]))
        undo.enter_context(mock.patch.object(httpx2.HTTPTransport, "handle_request", handle))
        undo.enter_context(mock.patch.object(httpx2.AsyncHTTPTransport, "handle_async_request", handle_async))
        undo.enter_context(mock.patch("edgora.client.channels.blocking.LoopThread", partial(_Loop, platform)))
        yield


def _clock(platform: _Platform) -> SimpleNamespace:
    clock, now_ms = SimpleNamespace(**vars(time)), platform.simulated.clock.now_ms
    clock.time, clock.time_ns = lambda: now_ms() / 1000, lambda: now_ms() * 10**6
    clock.monotonic, clock.monotonic_ns = platform.loop.time, lambda: round(platform.loop.time() * 10**9)
    clock.sleep = platform.sleep
    return clock


class _Loop:
    def __init__(self, platform: _Platform) -> None:
        self.start, self.call_soon = platform.start, platform.loop.call_soon_threadsafe

    async def others_ended(self) -> None:
        await asyncio.sleep(0)

    def stop(self) -> None:
        pass


class _Queue(SimpleQueue[Any]):
    """For one reader, whose time-out is virtual."""

    platform: _Platform
    _filled: asyncio.Event | None = None

    def put(self, item: Any) -> None:  # type: ignore[override]
        super().put(item)
        if (filled := self._filled) is not None:
            self.platform.loop.call_soon_threadsafe(filled.set)

    def get(self, timeout: float) -> Any:  # type: ignore[override]
        if self.empty():
            self.platform.run(self._wait(timeout))
        return self.get_nowait()

    async def _wait(self, seconds: float) -> None:
        filled = self._filled = asyncio.Event()
        timer = self.platform.loop.call_later(max(seconds, 0.001), filled.set)
        try:
            if self.empty():
                await filled.wait()
        finally:
            timer.cancel()
            if self._filled is filled:
                self._filled = None


def _read(platform: _Platform, seconds: float | None, work: Any) -> Any:
    try:
        return platform.run(work if seconds is None else asyncio.wait_for(work, seconds))
    except TimeoutError:
        raise httpx2.ReadTimeout("timed out") from None


class _Body(httpx2.SyncByteStream):
    def __init__(self, platform: _Platform, read: Any, stream: httpx2.AsyncByteStream) -> None:
        self._loop, self._read, self._stream = platform.loop, read, stream

    def __iter__(self) -> Iterator[bytes]:
        parts: AsyncIterator[bytes] = aiter(self._stream)
        while (part := self._read(anext(parts, None))) is not None:
            yield part

    def close(self) -> None:
        if not self._loop.is_closed():  # the thread of an abandoned request may outlive the platform
            asyncio.run_coroutine_threadsafe(self._stream.aclose(), self._loop)
