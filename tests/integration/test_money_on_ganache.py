"""The tests of money, on a ganache that runs on its defaults."""

from collections.abc import Iterator

import pytest

from edgora.adapters.chain.ganache_chain import start_ganache
from integration.test_money import *  # noqa: F403 - so that a new test there runs here too
from support.platforms.embedded import Embedded


@pytest.fixture(scope="module")
def platform() -> Iterator[Embedded]:
    with start_ganache() as ganache, Embedded("chain.kind=rpc", f"chain.rpc_url={ganache.url}") as running:
        assert (running.genesis.chain_id, running.genesis.is_development) == (1337, True)
        yield running
