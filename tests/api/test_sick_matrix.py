"""Each sickness of one node, in each role and under each load, does little harm. All times are virtual."""

import asyncio
from functools import cache
from statistics import mean
from typing import NamedTuple

import pytest

from api import sickness
from api.sickness import CHEAPEST, COMPOSE, FIRST, SELLER, Platform
from edgora.lab.platform_sim import run_in_virtual_time
from edgora.wire.market.events import TaskOpened
from support.plugins.sizes import covering


class Role(NamedTuple):
    node: int
    urls: int = 4
    is_new: bool = False
    """Whether the client starts after the sickness."""
    nearest: int = FIRST


ROLES = {
    "only_url": Role(FIRST, 1),
    "only_url_of_new_client": Role(FIRST, 1, is_new=True),
    "first_url": Role(FIRST),
    "cheapest": Role(CHEAPEST),
    "seller": Role(SELLER),
    "source_and_cheapest": Role(CHEAPEST, nearest=CHEAPEST),
}
SICKNESSES = [
    *("dead:0", "slow_rest:5", "slow_peer:4", "slow_worker:20", "slow_disk:5", "full_disk:0"),
    *("worsening_rest:20", "clock:7", "proxy_error:502", "stale:20", "broken_worker:0", "slow_worker:200"),
    *("stale:3", "clock:-120", "flapping:8"),
]
"""Each with its degree. The order pairs each with a role in which it hurts."""
LOADS = ["plain", "compose", "large", "simultaneous"]
CELLS = [
    (kind, role, load)
    for kind, role, load in covering(SICKNESSES, list(ROLES), LOADS)
    if not (ROLES[role].is_new and kind.startswith(("dead", "proxy_error")))  # it cannot learn of any other node
]


async def later_calls(kind, role, load):
    """Return the mean seconds of calls four to six, and the part of them whose source was the sick node."""
    params = COMPOSE.market_params() if load == "compose" else None
    async with Platform(sellers=int(role.node == SELLER), params=params) as platform:
        if load == "compose":
            platform.run_policy_of_compose()
        if load == "large":
            platform.output = bytes(1_500_000)
        await asyncio.sleep(3)
        count = 3 if load == "simultaneous" else 1
        users = [await platform.funded_user(role.urls, nearest=role.nearest) for _ in range(count)]
        for user in users:
            assert not (await platform.call(user)).error
        name, degree = kind.split(":")
        await getattr(sickness, name)(platform, role.node, int(degree))
        if role.is_new:
            users = [platform.user_of(role.urls, wallet=user.session.wallet) for user in users]
        calls = []
        for number in range(1, 7):
            await asyncio.sleep(3)
            calls += await asyncio.gather(*(platform.call(user, number) for user in users))
        print(*(f"{call.seconds:.1f}@{call.servers}" for call in calls))
        assert [call.error for call in calls if call.error] == []
        sources = [event.offer.source for event in platform.events(TaskOpened)[-3 * count :]]
        return mean(call.seconds for call in calls[-3 * count :]), sources.count(role.node) / len(sources)


@cache
def healthy_s(load):
    return run_in_virtual_time(later_calls("healthy:0", Role(FIRST), load))[0]


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "role", "load"), CELLS)
def test_no_call_fails_and_the_later_ones_are_quick(kind, role, load):
    seconds, from_sick_source = run_in_virtual_time(later_calls(kind, ROLES[role], load))
    assert seconds <= 2 * healthy_s(load) + 2 + 3 * from_sick_source
