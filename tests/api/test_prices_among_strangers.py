"""Servers that anybody can register do not decide what a client offers."""

from dataclasses import replace

import pytest

from api.test_simulated_platform import ORDER as CHECKED
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.lab.platform_sim.platform import ADVERT

pytestmark = pytest.mark.asyncio

ORDER = replace(CHECKED, verify=False, servers="any")


def asking(price: str, **more: object):
    return ADVERT.model_validate({"cores": 2, "memory": "4GiB", "ask": price, **more})


@pytest.mark.slow
@pytest.mark.parametrize("ask", ["0.001", "50"])
async def test_a_majority_of_strangers_moves_neither_price_nor_ceiling(ask: str) -> None:
    async with SimulatedPlatform(strangers=5, adverts=[asking("1")] * 4 + [asking(ask)] * 5) as platform:
        quote = await platform.user().quote(ORDER)
        assert (quote.price, quote.max_price) == pytest.approx((1, 2), rel=0.1)


async def test_a_dearer_stranger_within_the_ceiling_can_be_reached() -> None:
    async with SimulatedPlatform(strangers=1, adverts=[asking("1")] * 4 + [asking("1.5")]) as platform:
        user = platform.user()
        assert [(await user.quote(replace(ORDER, spread=spread))).servers for spread in (False, True)] == [4, 5]
        assert (await user.compute(replace(ORDER, source=4, at_source=True))).executor == 4


async def test_strangers_price_what_only_they_can_take() -> None:
    adverts = [asking("1", capacity=ORDER.fuel_limit // 2)] * 4 + [asking("1.5")]
    async with SimulatedPlatform(strangers=1, adverts=adverts) as platform:
        quote = await platform.user().quote(ORDER)
        assert (quote.price, quote.servers) == (pytest.approx(1.5, rel=0.1), 1)
