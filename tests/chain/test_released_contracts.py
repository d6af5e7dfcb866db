"""Contracts that earlier releases deployed are recognised, also without their deployment file."""

import pytest

from chain.slow_chain import PAYER
from edgora.adapters.chain.chain_deploy import deploy_settlement
from edgora.adapters.chain.chain_region import ensure_region
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.contracts import Artifact, expected_code, released
from edgora.crypto.sign import SigningKey
from edgora.gas.testbed import contract_parameters
from edgora.wire.chain.region import region_address
from edgora.wire.chain.settlement import market_address
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Conflict

PARAMETERS = contract_parameters([SigningKey.derived(f"founder {i}") for i in range(4)])
DEPLOYER = SigningKey.derived("an earlier deployer")
ADDRESS = market_address(DEPLOYER.address)
CAN_END = ("6b8e449d", "709a7d45")
"""The versions that are newer than 0.7.0, by the hash of their code."""


@pytest.mark.parametrize("version", ["c06b6d42", "3832690d", "a8e4e1f7", "6b8e449d"])
async def test_deploying_again_finds_the_released_contract(anvil: RpcChain, version: str) -> None:
    [artifact] = (each for each in released("Settlement") if keccak(each.runtime).hex().startswith(version))
    code = expected_code(PARAMETERS, 31337, DEPLOYER.address, artifact)
    await anvil.rpc("anvil_setCode", "0x" + ADDRESS.hex(), "0x" + code.hex())
    assert (await deploy_settlement(anvil, DEPLOYER, *PARAMETERS)).code_hash == "0x" + keccak(code).hex()
    anvil.market = ADDRESS
    assert (await anvil.ending() is not None) == artifact.runtime_hash.hex().startswith(CAN_END)
    with pytest.raises(Conflict, match="code hash"):
        await deploy_settlement(anvil, DEPLOYER, *PARAMETERS._replace(lambda_bps=1))


@pytest.mark.parametrize("artifact", released("Regions"), ids=lambda artifact: artifact.runtime_hash.hex()[:8])
async def test_a_released_shared_contract_takes_a_new_region(anvil: RpcChain, artifact: Artifact) -> None:
    await anvil.rpc("anvil_setCode", "0x" + ADDRESS.hex(), "0x" + artifact.runtime.hex())
    region = await ensure_region(anvil, PAYER, ADDRESS, PARAMETERS)
    assert await ensure_region(anvil, PAYER, ADDRESS, PARAMETERS) == region
    anvil.market = region_address(ADDRESS, PARAMETERS)
    assert (await anvil.ending() is not None) == artifact.runtime_hash.hex().startswith(CAN_END)
