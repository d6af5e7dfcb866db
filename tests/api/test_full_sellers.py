"""What users get from servers that sell nothing, but stay live because they are sources. All times are virtual."""

import asyncio

import pytest

from api.sickness import MODULE, Platform
from edgora.client import Program
from edgora.lab.platform_sim.platform import ADVERT
from edgora.wire.errors import NoServers, Refused
from edgora.wire.market import events
from edgora.wire.market.terms import TOKEN_CAPACITY

pytestmark = pytest.mark.asyncio


def with_asks(*asks):
    platform = Platform(seconds=3)
    platform.adverts = [ADVERT.model_copy(update={"ask": ask, "cores": 2}) for ask in asks]
    return platform


async def fill(platform, *nodes):
    """Each is the source of a task meanwhile, so its advert keeps a token of capacity."""
    user = await platform.funded_user()
    for node in nodes:
        platform.beside(platform.call(user, source=node))
    await platform.until(lambda: len(platform.events(events.TaskOpened)) == len(nodes), 10)
    for node in nodes:
        platform.nodes[node]._data.storage._free_bytes = lambda: 200 * 2**20
    servers = platform.ledger.market.server
    await platform.until(lambda: all(servers(node).advert.capacity == TOKEN_CAPACITY for node in nodes), 10)
    await asyncio.gather(*platform.background)


async def test_full_servers_do_not_set_the_default_price():
    async with with_asks(0.01, 0.01, 0.03, 0.03) as platform:
        await fill(platform, 0, 1)
        user = await platform.funded_user(nearest=2)
        call = await platform.call(user)
        assert (call.error, set(call.servers)) == ("", {2, 3})
        with pytest.raises(Refused, match="server 0 takes no tasks now; server 1 takes no tasks now; server 2 asks"):
            await user.run(Program(MODULE, fuel_limit=10**9, max_price=0.02))


@pytest.mark.slow
async def test_when_all_are_full_the_refusal_does_not_blame_the_call():
    async with Platform(seconds=3) as platform:
        await fill(platform, 0, 1, 2, 3)
        with pytest.raises(NoServers, match="no server takes tasks now"):
            await (await platform.funded_user()).run(Program(MODULE, fuel_limit=10**9))


async def test_a_client_that_remembers_the_asks_of_full_servers_turns_to_the_others():
    async with with_asks(0.03, 0.01, 0.03, 0.01) as platform:
        user = await platform.funded_user()
        assert not (await platform.call(user)).error
        for node in (1, 3):
            platform.nodes[node]._data.storage._free_bytes = lambda: 200 * 2**20
        await platform.until(lambda: platform.withdrawn() == [1, 3], 10)
        [result] = [each async for each in user.map(Program(MODULE, fuel_limit=6 * 10**9), [b"1"])]
        assert set(result.servers) == {0, 2}
