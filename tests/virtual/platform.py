"""A simulated platform on a thread of its own."""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from concurrent.futures import Future
from contextlib import asynccontextmanager, contextmanager, nullcontext
from functools import partial
from typing import Any, TypeVar
from unittest import mock

import httpx2

from edgora.client import Wallet
from edgora.crypto.sign import SigningKey
from edgora.deploy.simulated import SimulatedPlatform, sandbox_runner
from edgora.deploy.simulated.seeds import Entropy, known_sealing_key
from edgora.gateway.access import AccessMiddleware
from edgora.gateway.jobs import GatewayJob, Jobs
from edgora.gateway.server import serve
from edgora.gateway.settings import GatewaySettings
from edgora.ports.runner import Runner
from hosted import Hosted
from virtual.loop import SharedLoop
from virtual.surroundings import surroundings_of

T = TypeVar("T")
SEED = int(os.environ.get("TEST_SEED", "0"))


class Virtual(Hosted):
    """Takes the arguments of `SimulatedPlatform`. The URLs of its nodes work in this process only."""

    loop: SharedLoop
    simulated: SimulatedPlatform

    def __init__(self, *, seed: int = SEED, **how: Any) -> None:
        super().__init__(SharedLoop())
        self._how = {"seed": seed, "runner": sandbox_runner, **how}
        self._secrets = Entropy(seed, "wallets")

    @asynccontextmanager
    async def _running(self) -> AsyncIterator[None]:
        # As `conftest.py` and `python_offered` have set them. A simulated node reads no environment.
        names = ("runtimes", "runtimes_dir", "own_models_dir", "environments")
        offered = {name: value for name in names if (value := os.environ.get(f"EDGORA_{name.upper()}"))}
        how = {**self._how, "settings": {**offered, **self._how.get("settings", {})}}
        self.simulated = SimulatedPlatform(start_ms=time.time_ns() // 10**6, **how)  # files have today's date
        self.simulated.on_runner = self._follow
        with surroundings_of(self):
            async with self.simulated:
                yield
                self.simulated.check_nodes()

    def _follow(self, runner: Runner) -> None:
        runner.run = partial(self.loop.timed, runner.run)

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        return super().run(self._awaited(work))

    def start(self, work: Coroutine[Any, Any, T]) -> Future[T]:
        return asyncio.run_coroutine_threadsafe(self._awaited(work), self.loop)

    async def _awaited(self, work: Coroutine[Any, Any, T]) -> T:
        async with self._time_passes():
            return await work

    @asynccontextmanager
    async def _time_passes(self) -> AsyncIterator[None]:
        self.loop.waiters += 1
        try:
            yield
        finally:
            self.loop.waiters -= 1

    def sleep(self, seconds: float) -> None:
        self.run(asyncio.sleep(seconds))

    def until(self, find: Callable[[], T], seconds: float = 600) -> T:
        """Return the first true value of `find`, which runs in the caller's thread and may make requests."""
        end_s = self.loop.time() + seconds
        while not (found := find()):
            assert self.loop.time() < end_s, f"it has not happened in {seconds} virtual seconds"
            self.sleep(0.1)
        return found

    @property
    def urls(self) -> list[str]:
        return list(self.simulated.urls)

    @property
    def genesis(self) -> Any:
        return self.simulated.genesis

    @property
    def chain(self) -> Any:
        return self.simulated.chain

    @property
    def runners(self) -> list[Runner]:
        return self.simulated.runners

    def wallet(self) -> Wallet:
        return Wallet(SigningKey(self._secrets(32)), known_sealing_key(-1))

    @contextmanager
    def gateway(self, wallet: Wallet | None = None, **settings: Any) -> Iterator[httpx2.Client]:
        """Yield an HTTP client of a gateway. That has a real port, so other libraries' clients reach it too."""
        served = serve(GatewaySettings(**{"port": 0, **settings}), self.urls, wallet or self.wallet())
        start, answer = Jobs.start, AccessMiddleware.__call__

        async def answer_in_time(middleware: AccessMiddleware, scope: Any, *channel: Any) -> None:
            async with self._time_passes() if scope["method"] == "GET" else nullcontext():  # it may ask a node
                await answer(middleware, scope, *channel)

        async def follow(task: asyncio.Task[None]) -> None:
            async with self._time_passes():
                await asyncio.wait([task])

        def start_followed(jobs: Jobs, job: GatewayJob, plan: Any) -> None:
            """Nothing tells that a caller waits at its socket. If time always passed, a slow one would be timed out."""
            start(jobs, job, plan)
            self.loop.create_task(follow(job.task))

        with (
            mock.patch.object(Jobs, "start", start_followed),
            mock.patch.object(AccessMiddleware, "__call__", answer_in_time),
            self.entered(served) as url,
            httpx2.Client(base_url=url, timeout=None, trust_env=False) as http,
        ):
            yield http
