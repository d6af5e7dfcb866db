"""An anvil with the contract, for tests of how transactions come into blocks."""

from collections.abc import AsyncIterator, Iterator

import pytest

from chain.certify import quorum_of
from chain.slow_chain import PAYER, PAYER_WEI, gas_costs
from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.adapters.chain.chain_deploy import deploy_settlement
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.crypto.sign import SigningKey
from edgora.wire.chain.settlement import market_address
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak

DEPLOYER = SigningKey.derived("deployer on a slow chain")
GENESIS = keccak(b"slow chain")


@pytest.fixture(scope="session")
def anvil_url() -> Iterator[str]:
    if find_anvil() is None:
        pytest.skip("no anvil")
    with start_anvil() as running:
        yield running.url


@pytest.fixture
async def anvil(anvil_url: str) -> AsyncIterator[RpcChain]:
    """With the contract, and money for PAYER; gas costs 1 gwei. What a test did is undone."""
    chain = RpcChain(anvil_url, market_address(DEPLOYER.address))
    before = await chain.rpc("evm_snapshot")
    await gas_costs(chain, 10**9)
    for key in (DEPLOYER, PAYER):
        await chain.rpc("anvil_setBalance", "0x" + key.address.hex(), hex(PAYER_WEI))
    validators = quorum_of(4, Domain.ledger(7, GENESIS)).addresses
    await deploy_settlement(chain, DEPLOYER, validators, 7, GENESIS, 1_000, 60, 10**18, 120)
    yield chain
    await chain.rpc("evm_setAutomine", True)
    await chain.rpc("evm_revert", before)
    await chain.close()
