"""What a blocking test does with a platform whose event loop runs in another thread, in virtual or in real time."""

import asyncio
import contextlib
import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from typing import Any, Self, TypeVar
from unittest import mock

import httpx2

from edgora.client import AsyncClient, Client, Wallet
from edgora.client.network.steps import OpenLock
from edgora.compute.limits import RunResult
from edgora.ports.runner import Job, Runner

T = TypeVar("T")


class Hosted(ABC):
    urls: list[str]
    genesis: Any
    chain: Any
    """The contract's port; its calls belong into `run`."""
    runners: list[Runner]

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop

    @abstractmethod
    def _running(self) -> AbstractAsyncContextManager[None]:
        """Start the platform, wait until its servers sell, and stop it afterwards."""

    @abstractmethod
    def wallet(self) -> Wallet:
        """A UE that nobody knows yet."""

    def __enter__(self) -> Self:
        thread = threading.Thread(target=self.loop.run_forever, name="platform", daemon=True)
        thread.start()
        with contextlib.ExitStack() as exits:
            exits.callback(self.loop.close)
            exits.callback(thread.join)
            exits.callback(self.loop.call_soon_threadsafe, self.loop.stop)
            exits.callback(lambda: self.run(_end_other_tasks()))
            exits.enter_context(self.entered(self._running()))
            self._exits = exits.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._exits.close()

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        """Have the platform's loop do something and wait for it."""
        done = asyncio.run_coroutine_threadsafe(work, self.loop)
        try:
            return done.result()
        finally:
            done.cancel()  # if the test was interrupted

    @contextlib.contextmanager
    def entered(self, context: AbstractAsyncContextManager[T]) -> Iterator[T]:
        """Like `async with`, in the platform's loop."""
        value = self.run(context.__aenter__())
        try:
            yield value
        finally:
            self.run(context.__aexit__(None, None, None))

    @property
    def genesis_id(self) -> str:
        return "0x" + self.genesis.id.hex()

    def get(self, path: str, node: int = 0) -> httpx2.Response:
        return httpx2.get(self.urls[node] + path, timeout=60)

    # ---- UEs

    def client(self, keys: Wallet | None = None, nodes: Sequence[str] | None = None, **how: Any) -> Client:
        """A blocking client that has pinned this consortium."""
        how.setdefault("genesis_id", self.genesis_id)
        return Client(list(nodes or self.urls), keys or self.wallet(), **how)

    def async_client(self, keys: Wallet | None = None, nodes: Sequence[str] | None = None, **how: Any) -> AsyncClient:
        how.setdefault("genesis_id", self.genesis_id)
        return AsyncClient(list(nodes or self.urls), keys or self.wallet(), **how)

    def funded(self, wei: int = 10**16) -> Wallet:
        """A UE with a deposit that the ledger knows."""
        keys = self.wallet()
        with self.client(keys) as ue:
            ue.fund(wei)
        return keys

    def funded_all(self, count: int, wei: int = 10**16) -> list[Wallet]:
        """So many of them, funded side by side."""

        async def fund_all() -> list[Wallet]:
            async with contextlib.AsyncExitStack() as stack:
                ues = [await stack.enter_async_context(self.async_client()) for _ in range(count)]
                await asyncio.gather(*(ue.fund(wei) for ue in ues))
                return [ue.session.wallet for ue in ues]

        return self.run(fund_all())

    @contextlib.contextmanager
    def runs_held(self, *servers: int) -> Iterator[None]:
        """Servers take tasks on meanwhile, and no run of a sandbox begins: on these, or else on all."""
        begin = asyncio.Event()
        with contextlib.ExitStack() as undo:
            for runner in [self.runners[number] for number in servers] or self.runners:
                undo.enter_context(mock.patch.object(runner, "run", partial(_held, runner.run, begin)))
            yield
        self.loop.call_soon_threadsafe(begin.set)

    def lock_opener(self, keys: Wallet) -> Any:
        """The callback of a blocking client that opens locks on the contract."""

        def open_lock(step: OpenLock) -> None:
            self.run(self.chain.open(keys.signing, step.offer, step.deadline_s, step.wei))

        return open_lock


async def _held(run: Callable[[Job], Awaitable[RunResult]], begin: asyncio.Event, job: Job) -> RunResult:
    await begin.wait()
    return await run(job)


async def _end_other_tasks() -> None:
    """Threads may still wait for them."""
    if others := asyncio.all_tasks() - {asyncio.current_task()}:
        for task in others:
            if task.cancelling():  # if the platform's stop has met the test's time limit, this shows the cause
                task.print_stack()
            task.cancel()
        await asyncio.wait(others, timeout=5)
