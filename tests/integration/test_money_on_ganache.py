"""The tests of money, on a ganache that runs on its defaults."""

from collections.abc import Iterator

import pytest

from edgora.adapters.chain.ganache_chain import start_ganache
from embedded import Embedded
from integration.test_money import *  # noqa: F403 - so that a new test there runs here too
from sizes import sized


@pytest.fixture(scope="module")
def platform() -> Iterator[Embedded]:
    with start_ganache() as ganache, Embedded("chain.kind=rpc", f"chain.rpc_url={ganache.url}") as running:
        assert (running.genesis.chain_id, running.genesis.is_development) == (1337, True)
        yield running


if sized(True, False):  # CI runs these on anvil alone
    del test_a_submission_that_dies_after_its_lock_goes_on_with_that_lock  # noqa: F821
    del test_an_operator_takes_what_the_server_has_earned  # noqa: F821
    del test_a_server_registers_and_takes_its_stake_when_it_leaves  # noqa: F821
