"""However dear their requests are, followers get only a share of a validator's processor, and get it in turns."""

import asyncio
from collections import Counter

import pytest

from edgora.lab.platform_sim import IdleTimeLoop
from edgora.node.consensus.follower_time import FollowerTime


@pytest.mark.parametrize(("followers", "share"), [(1, 0.05), (60, 0.15)])
def test_followers_that_always_ask_get_a_bounded_and_even_share(followers, share):
    spent_ms = Counter()

    async def ask_for_100_s():
        limit = FollowerTime(lambda: spent_ms.total() * 10**6)

        async def ask(follower):
            while True:
                await limit.run(follower, lambda: spent_ms.update({follower: 10}))

        connections = [asyncio.create_task(ask(follower)) for follower in range(followers) for _ in range(3)]
        await asyncio.wait(connections, timeout=100)

    with asyncio.Runner(loop_factory=IdleTimeLoop) as runner:
        runner.run(ask_for_100_s())
    assert spent_ms.total() / 100_000 == pytest.approx(share, rel=0.03)
    assert len(spent_ms) == followers
    assert max(spent_ms.values()) - min(spent_ms.values()) <= 30
