"""Platforms for the modules whose tests leave it as they found it. Each test is a UE of its own."""

from collections.abc import Iterator

import pytest

from edgora.client import Wallet
from edgora.deploy.scenario import load
from edgora.node.host.settings import AdvertSettings
from virtual import Virtual


@pytest.fixture(scope="module")
def platform() -> Iterator[Virtual]:
    with Virtual() as running:
        yield running


@pytest.fixture
def paced() -> Iterator[Virtual]:
    """For tests of who takes a task: servers with stated speeds, which ask 24, 16, 20 and 12 gwei/Mfuel."""
    city = load(None, ["paced=true"])
    adverts = [AdvertSettings(**city.advert_settings(index)) for index in range(4)]
    with Virtual(params=city.market_params(), adverts=adverts) as running:
        yield running


@pytest.fixture(scope="module")
def rich(platform: Virtual) -> Wallet:
    """A UE with money, for tests that do not look at its account."""
    return platform.funded(10**17)
