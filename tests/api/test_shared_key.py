"""Honest validators serve a user who returns with only the key, and processes that share one."""

import asyncio

import pytest

from api.test_cheated_users import ORDER
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.wire.market.events import TaskOpened

pytestmark = pytest.mark.asyncio


async def test_a_user_who_returns_with_only_the_key_is_served() -> None:
    async with SimulatedPlatform() as platform:
        first = platform.user()
        await first.finish((await first.compute(ORDER)).task)
        await first.submit(ORDER)
        assert (await platform.user(wallet=first.wallet).compute(ORDER)).output == b"olleh"
        assert (await first.compute(ORDER)).output == b"olleh"


@pytest.mark.slow
@pytest.mark.parametrize("tasks", [1, 4])
async def test_eight_racing_processes_with_one_key_are_all_served_once(tasks: int) -> None:
    """Their first vouchers are equal but for the signature, so each could take the winner's for its own."""

    async def work(number: int) -> list[bytes]:
        user = platform.user(number % 4, wallet=first.wallet)
        tickets = [await user.submit(ORDER) for _ in range(tasks)]
        return [(await user.deliver(ticket)).output for ticket in tickets]

    async with SimulatedPlatform() as platform:
        first = platform.user()
        await first.fund(10**18)
        assert await asyncio.gather(*map(work, range(8))) == [[b"olleh"] * tasks] * 8
        assert len(platform.events(TaskOpened)) == 8 * tasks
