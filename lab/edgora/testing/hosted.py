"""A platform whose event loop runs in another thread, in virtual or in real time, and its clients."""

import asyncio
import contextlib
import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Coroutine, Iterator, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Self

import httpx2

from edgora.client import AsyncClient, Client, Wallet
from edgora.client.raising import contextmanager
from edgora.outbound.clients import http_client
from edgora.wire.consortium.genesis import Genesis


class Hosted(ABC):
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop

    @property
    @abstractmethod
    def urls(self) -> list[str]:
        """The nodes' URLs, by their numbers."""

    @property
    @abstractmethod
    def genesis(self) -> Genesis: ...

    def _install(self) -> None:  # noqa: B027 - not every platform needs anything
        """Install what this machine lacks. It runs in the caller's thread, where Ctrl-C can end it."""

    @abstractmethod
    def _running(self) -> AbstractAsyncContextManager[None]:
        """Start the platform, wait until its servers sell, and stop it afterwards."""

    @abstractmethod
    def wallet(self) -> Wallet:
        """Return the keys of a new user."""

    def __enter__(self) -> Self:
        self._install()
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

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run a coroutine in the platform's event loop, and return its result."""
        done = asyncio.run_coroutine_threadsafe(self._awaited(work), self.loop)
        try:
            return done.result()
        finally:
            done.cancel()  # if the test was interrupted

    @contextmanager
    def entered[T](self, context: AbstractAsyncContextManager[T]) -> Iterator[T]:
        """Like `async with`, in the platform's loop."""
        stack, turn = contextlib.AsyncExitStack(), asyncio.Lock()

        async def enter() -> T:
            async with turn:
                return await stack.enter_async_context(context)

        async def leave() -> None:
            async with turn:  # after Ctrl-C, the cancelled start first has to stop its processes
                await stack.aclose()

        try:
            yield self.run(enter())
        finally:
            self.run(leave())

    async def _awaited[T](self, work: Awaitable[T]) -> T:
        return await work

    @property
    def genesis_id(self) -> str:
        return "0x" + self.genesis.id.hex()

    def get(self, path: str, node: int = 0) -> httpx2.Response:
        """Return a node's answer to a GET of a path, such as "/v1/status"."""
        with http_client(timeout=60, max_reply_bytes=None) as http:
            return http.get(self.urls[node] + path)

    def client(self, keys: Wallet | None = None, nodes: Sequence[str] | None = None, **how: Any) -> Client:
        """Return another client, by default of a new user. `how` has further arguments of `Client`."""
        how.setdefault("genesis_id", self.genesis_id)
        return Client(list(nodes or self.urls), keys or self.wallet(), **how)

    def async_client(self, keys: Wallet | None = None, nodes: Sequence[str] | None = None, **how: Any) -> AsyncClient:
        """The same for asynchronous code. In virtual time, give its coroutines to `run`."""
        how.setdefault("genesis_id", self.genesis_id)
        return AsyncClient(list(nodes or self.urls), keys or self.wallet(), **how)

    def funded(self, wei: int = 10**16) -> Wallet:
        """Return the keys of a new user with a deposit."""
        keys = self.wallet()
        with self.client(keys) as ue:
            ue.fund(wei)
        return keys


async def _end_other_tasks() -> None:
    """Threads may still wait for them."""
    if others := asyncio.all_tasks() - {asyncio.current_task()}:
        for task in others:
            if task.cancelling():  # if the platform's stop has met the test's time limit, this shows the cause
                task.print_stack()
            task.cancel()
        await asyncio.wait(others, timeout=5)
