"""Servers keep a result for a while. The client says when that is over, but not on the word of one node."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import httpx2
import pytest
import pytest_asyncio

from api.test_one_engine import (
    DyingJournal,
    Edited,
    Killed,
    Runner,
    Way,
    both_ways,
    needing,
    opened,
    release,
    with_one_node,
)
from edgora import Program, Refused, Unknown
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.wire.market.events import TaskOpened
from edgora.wire.market.transactions import MarketParams
from virtual import Virtual
from virtual.test_client_disks import EMPTY

KEEP_S = 20


@pytest_asyncio.fixture
async def platform() -> AsyncIterator[SimulatedPlatform]:
    async with SimulatedPlatform(runner=lambda _: Runner(), params=MarketParams(keep_ms=1000 * KEEP_S)) as running:
        release(running)
        yield running


async def until_deleted(platform: SimulatedPlatform, task: bytes) -> None:
    await platform.user().finish(task)
    await asyncio.sleep(2 * KEEP_S)


@pytest.mark.parametrize("nodes", [1, 4])
async def test_an_expired_result_is_reported_without_waiting_and_not_resumed_again(platform, nodes: int) -> None:
    user = with_one_node(platform.user()) if nodes == 1 else platform.user()
    ticket = (await user.run(needing())).ticket
    user.journal.note(ticket.task, "accepted", {})
    await until_deleted(platform, ticket.task)
    with pytest.raises(Refused, match="its result has expired"):
        await user.deliver(ticket, patience_ms=5_000)
    assert await user.resume() == []


class Withholds(Edited):
    """These nodes give no result, and say that it is `age_s` older than it is."""

    def __init__(self, *nodes: int, age_s: int) -> None:
        def edit(delivery: Any) -> None:
            delivery["result"] = None
            delivery["task"] |= {"state": "SETTLED", "done_ms": (delivery["task"]["done_ms"] or 0) - 1000 * age_s}

        super().__init__("/delivery", edit)
        self.hosts = {f"node{node}.test" for node in nodes}

    async def handle_async_request(self, request: httpx2.Request) -> httpx2.Response:
        return await (super() if request.url.host in self.hosts else self._inner).handle_async_request(request)


@pytest.mark.parametrize("nodes", [1, 4])
async def test_one_nodes_word_does_not_end_the_wait_for_a_paid_result(platform, nodes: int) -> None:
    ticket = (await (first := platform.user()).run(needing())).ticket
    options = {"wallet": first.wallet, "wrap": Withholds(0, age_s=10**6)}
    user = with_one_node(platform.user(**options)) if nodes == 1 else platform.user(**options)
    await user.plan(needing())
    assert (await user.deliver(ticket)).task == ticket.task


async def test_a_result_that_is_still_owed_is_awaited_whatever_nodes_lack(platform) -> None:
    ticket = (await (first := platform.user()).run(needing())).ticket
    user = platform.user(wallet=first.wallet, wrap=Withholds(0, 1, 2, 3, age_s=0))
    await user.plan(needing())
    with pytest.raises(Unknown):
        await user.deliver(ticket, patience_ms=5_000)


@both_ways
async def test_interrupted_work_whose_result_has_expired_is_computed_again(platform, way: Way) -> None:
    killed = platform.user(journal=(journal := DyingJournal(2)))
    with pytest.raises(Killed):
        await way(killed, needing())
    await until_deleted(platform, next(iter(journal.left.tasks())))
    result = await way(platform.user(wallet=killed.wallet, journal=journal.left), needing())
    assert (result.stdout, opened(platform)) == (b"done", 2)


@pytest.mark.slow
def test_calls_that_wake_up_to_an_expired_shared_task_are_not_paid_again() -> None:
    async def wake_up() -> list[Any]:
        user = real.simulated.user(wrap=Withholds(0, 1, 2, 3, age_s=10**6))
        runs = (user.run(Program(EMPTY, args=[word]), share=True) for word in "abc")
        return await asyncio.gather(*runs, return_exceptions=True)

    with Virtual() as real:  # only the real sandbox runs shared tasks
        assert all("its result has expired" in str(error) for error in real.run(wake_up()))
        assert [event.offer.is_shared for event in real.simulated.events(TaskOpened)] == [False, True]
