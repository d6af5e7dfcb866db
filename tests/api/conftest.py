"""One platform for all tests of a module: they use UEs of their own, so they do not meet."""

from collections.abc import AsyncIterator, Callable

import pytest_asyncio

from api.world import ADVERT, PARAMS, Platform
from edgora.lab.platform_sim.idle_time import IdleTimeLoop


def pytest_asyncio_loop_factories() -> dict[str, Callable[[], IdleTimeLoop]]:
    return {"idle time": IdleTimeLoop}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def platform() -> AsyncIterator[Platform]:
    async with Platform() as running:
        yield running


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def paced() -> AsyncIterator[Platform]:
    """Servers that a few tasks fill."""
    async with Platform(params=PARAMS, adverts=[ADVERT] * 4) as running:
        yield running
