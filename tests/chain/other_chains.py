"""Chains with other rules than a plain anvil's, for `make test-slow`."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from chain.hardhat import HARDHAT, hardhat_node
from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.adapters.chain.ganache_chain import start_ganache

_ANVIL_ARGUMENTS = {
    "osaka": ("--hardfork", "osaka", "--enable-tx-gas-limit"),
    # Like Besu with `zeroBaseFee` and free gas, as consortia run it.
    "no_base_fee": ("--block-base-fee-per-gas", "0", "--gas-price", "0", "--disable-min-priority-fee"),
}
OTHER_CHAINS = [
    pytest.param(name, marks=pytest.mark.slow)
    for name in (*_ANVIL_ARGUMENTS, "ganache", *(["amsterdam"] * HARDHAT.exists()))
]
"""Parameters for a fixture."""


@contextmanager
def other_chain(name: str) -> Iterator[str]:
    """Start the chain, and give its URL."""
    if name == "amsterdam":
        with hardhat_node() as url:
            yield url
    elif name == "ganache":
        with start_ganache() as ganache:
            yield ganache.url
    else:
        with start_anvil(arguments=_ANVIL_ARGUMENTS[name]) as anvil:
            yield anvil.url
