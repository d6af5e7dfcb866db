"""A contract that 0.10.0 has deployed passes the check before a payment, by its code and by its constructor."""

import json
from pathlib import Path

import pytest

from chain.test_known_code import ETHER, as_region, connected_to, founded
from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.adapters.chain.chain_region import ensure_region
from edgora.contracts import constructor_arguments
from edgora.contracts.known import check_contract
from edgora.deploy.setup.chain import fund

pytestmark = pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found")

BYTECODES = json.loads(Path(__file__).with_name("contracts_761fd3a18.json").read_text())


@pytest.mark.parametrize("name", BYTECODES)
async def test_a_released_contract_is_known(name):
    setup = founded("chain.chain_id=1337")  # no development chain, on which an unseen creation passes
    own, is_shared = setup.genesis, name == "Regions"
    genesis = as_region(own, own.market_address) if is_shared else own
    initcode = bytes.fromhex(BYTECODES[name]) + (b"" if is_shared else constructor_arguments(own.contract_parameters))
    with start_anvil(arguments=("--chain-id", "1337")) as anvil:
        async with connected_to(anvil.url, genesis) as chain:
            await fund(chain, [(own.deployer, ETHER)])
            created = await chain.deploy(setup.deployer, initcode)
            if is_shared:
                await ensure_region(chain, setup.deployer, genesis.regions, genesis.contract_parameters)
            await check_contract(genesis, chain, block_hint=created.block_number)
