"""What only our own tests do with a platform in this process, in virtual or in real time."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any
from unittest import mock

from edgora.client import Wallet
from edgora.client.network.steps import OpenLock
from edgora.compute.limits import RunResult
from edgora.ports.runner import Job, Runner
from edgora.testing import hosted
from support.platforms import waiting


class Hosted(hosted.Hosted):
    chain: Any
    """The contract's port; its calls belong into `run`."""
    runners: list[Runner]

    until = staticmethod(waiting.until)

    def catch_up(self, *nodes: int) -> int:
        """Wait until these nodes, or else all, show every block that one of them has committed. Return that height."""
        return waiting.catch_up([self.urls[node] for node in nodes] or self.urls, self.until)

    def funded_all(self, count: int, wei: int = 10**16) -> list[Wallet]:
        """So many users, funded side by side."""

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
            undo.callback(self.loop.call_soon_threadsafe, begin.set)
            for runner in [self.runners[number] for number in servers] or self.runners:
                undo.enter_context(mock.patch.object(runner, "run", partial(_held, runner.run, begin)))
            yield

    def lock_opener(self, keys: Wallet) -> Any:
        """The callback of a blocking client that opens locks on the contract."""

        def open_lock(step: OpenLock) -> None:
            self.run(self.chain.open(keys.signing, step.offer, step.deadline_s, step.wei))

        return open_lock


async def _held(run: Callable[[Job], Awaitable[RunResult]], begin: asyncio.Event, job: Job) -> RunResult:
    await begin.wait()
    return await run(job)
