"""A simulated platform on a thread of its own."""

import asyncio
import os
import time
from collections.abc import AsyncIterator, Awaitable, Coroutine, Iterator
from concurrent.futures import Future
from contextlib import nullcontext
from functools import partial
from typing import Any
from unittest import mock

from rich.console import Console

from edgora.client import Wallet
from edgora.client.raising import asynccontextmanager, contextmanager
from edgora.crypto.sign import SigningKey
from edgora.deploy.scenario import load
from edgora.deploy.setup.runtimes import install_offered
from edgora.gateway.access import AccessMiddleware
from edgora.gateway.jobs import GatewayJob, Jobs
from edgora.gateway.server import serve
from edgora.gateway.settings import GatewaySettings
from edgora.lab.platform_sim import SimulatedPlatform, sandbox_runner
from edgora.lab.platform_sim.platform import Hooks
from edgora.lab.platform_sim.seeds import Entropy, known_sealing_key
from edgora.node.api.middleware.file_faults import FileFaults
from edgora.node.lies import FalseSeals, FalsifyingRunner
from edgora.ports.faults import Lie
from edgora.ports.runner import Runner
from edgora.testing.keys import check_keys
from edgora.testing.loop import SharedLoop
from edgora.testing.platform import DEPOSIT_WEI, Platform
from edgora.testing.surroundings import surroundings_of
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Refused


class VirtualPlatform(Platform):
    """Nodes in this process, on a simulated clock. Consensus, the chain and the network are stand-ins.

    The nodes' URLs work only in this process, through Edgora's clients and httpx2. Run one such platform at a time.
    """

    def __init__(self, *keys: str, seed: int = 0) -> None:
        """`keys` change the scenario's `market` and `consortium.nodes`. `seed` decides the delays and the users' keys."""
        self._how: dict[str, Any] = {"seed": seed, "runner": sandbox_runner}
        if keys:
            scenario = load(None, check_keys(keys, ("market.*", "consortium.nodes"), "a platform in virtual time"))
            self._how |= {"params": scenario.market_params(), "validators": scenario.consortium.nodes}
        self._secrets = Entropy(seed, "wallets")
        self._lies: dict[int, Lie | None] = {}
        self.loop: SharedLoop
        super().__init__(SharedLoop())

    def _install(self) -> None:
        install_offered(Console(stderr=True))

    @asynccontextmanager
    async def _running(self) -> AsyncIterator[None]:
        # A simulated node reads no environment.
        names = ("runtimes", "runtimes_dir", "own_models_dir", "environments")
        offered = {name: value for name in names if (value := os.environ.get(f"EDGORA_{name.upper()}"))}
        how = {**self._how, "settings": {**offered, **self._how.get("settings", {})}}
        self.simulated = SimulatedPlatform(start_ms=time.time_ns() // 10**6, **how)  # files have today's date
        self.simulated.on_runner = self._follow
        self.simulated.hooks.update({node: self._lying_hooks(node) for node in range(len(self.urls))})
        with surroundings_of(self):
            async with self.simulated:
                yield
                self.simulated.check_nodes()

    def _lying_hooks(self, node: int) -> Hooks:
        lie = partial(self._lies.get, node)
        return Hooks(
            application=lambda app: FileFaults(app, lie),
            task_runner=partial(FalseSeals, lie),
            runner=lambda runner: FalsifyingRunner(runner, lie),
        )

    def _set_lie(self, node: int, lie: Lie | None) -> None:
        if lie in {Lie.EQUIVOCATE, Lie.FALSE_ALLOCATION}:
            raise Refused(f"virtual time does not have the lie {lie}", field="lie", fix="use the platform of processes")
        self._lies[node] = lie

    async def _stop_node(self, node: int) -> None:
        await self.simulated.kill(node)

    async def _start_node(self, node: int) -> None:
        if node in self.simulated.ledger.down:
            await self.simulated.add_node(node)

    def _follow(self, runner: Runner) -> None:
        runner.run = partial(self.loop.timed, runner.run)  # type: ignore[method-assign]

    def start[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        return asyncio.run_coroutine_threadsafe(self._awaited(work), self.loop)

    async def _awaited[T](self, work: Awaitable[T]) -> T:
        async with self._time_passes():
            return await work

    @asynccontextmanager
    async def _time_passes(self) -> AsyncIterator[None]:
        self.loop.waiters += 1
        try:
            yield
        finally:
            self.loop.waiters -= 1

    @property
    def urls(self) -> list[str]:
        return list(self.simulated.urls)

    @property
    def genesis(self) -> Genesis:
        return self.simulated.genesis

    def wallet(self) -> Wallet:
        return Wallet(SigningKey(self._secrets(32)), known_sealing_key(-1))

    def _start_gateway(self) -> str:
        return self._exits.enter_context(self._gateway(self.funded(DEPOSIT_WEI), limit=DEPOSIT_WEI))

    @contextmanager
    def _gateway(self, wallet: Wallet, **settings: Any) -> Iterator[str]:
        served = serve(GatewaySettings(**{"port": 0, **settings}), self.urls, wallet)
        start, answer = Jobs.start, AccessMiddleware.__call__

        async def answer_in_time(middleware: AccessMiddleware, scope: Any, *channel: Any) -> None:
            async with self._time_passes() if scope["method"] == "GET" else nullcontext():  # it may ask a node
                await answer(middleware, scope, *channel)

        async def follow(task: asyncio.Task[Any]) -> None:
            async with self._time_passes():
                await asyncio.wait([task])

        def start_followed(jobs: Jobs, job: GatewayJob, plan: Any) -> None:
            """Nothing tells that a caller waits at its socket. If time always passed, a slow one would be timed out."""
            start(jobs, job, plan)
            assert job.task is not None
            self.loop.create_task(follow(job.task))

        with (
            mock.patch.object(Jobs, "start", start_followed),
            mock.patch.object(AccessMiddleware, "__call__", answer_in_time),
            self.entered(served) as url,
        ):
            yield url
