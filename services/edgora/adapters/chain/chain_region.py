"""Creates a consortium as a region of a shared contract (contracts.md 15).

A region is a small proxy contract that holds one consortium's parameters and delegates to the shared contract. The
first consortium also deploys the shared contract. Any key may create a region: the region's address is derived from
all of its parameters, so the result does not depend on the sender.
"""

import msgspec

from edgora.adapters.chain.chain_deploy import (
    Deployment,
    check_deployment,
    check_evm_version,
    deploy_first,
    describe_deployment,
)
from edgora.adapters.chain.json_rpc import NonceTaken
from edgora.contracts import Artifact, regions, released
from edgora.contracts.sources import require_fresh
from edgora.crypto.sign import SigningKey
from edgora.ports.chain import Chain
from edgora.wire.chain.region import ContractParameters, region_address, region_code
from edgora.wire.chain.settlement import market_address
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Conflict, NotFound, RuleRefused


async def ensure_region(chain: Chain, key: SigningKey, shared: bytes, parameters: ContractParameters) -> Deployment:
    """Create a region of the shared contract at the address `shared`, unless the region already exists.

    If the shared contract is missing and the first transaction of `key` would create it at `shared`, it is deployed
    first. Raises NotFound if it is missing otherwise, Conflict if the address holds other code, and RuleRefused if the
    contract rejects the parameters.
    """
    address = region_address(shared, parameters)
    block = None
    if await chain.code_hash(address) is None:
        await chain.wait_for_pending(key.address)  # an interrupted run may have left its transaction pending
        await _ensure_shared_contract(chain, key, shared)
        try:
            block = (await chain.create_region(key, shared, parameters)).block_number
        except RuleRefused, NonceTaken:
            if await chain.code_hash(address) is None:
                raise
            # Another sender has just created the same region.
    # For a region, `Chain.code_hash` covers the proxy's code and then the shared contract's.
    version = _version_with(await chain.code_hash(shared)) or regions()
    code_hash = keccak(region_code(shared, parameters) + version.runtime)
    deployment = describe_deployment(parameters, await chain.chain_id(), address, code_hash)
    await check_deployment(chain, deployment)
    return msgspec.structs.replace(deployment, block=block or await chain.creation_block(address))


def _version_with(code_hash: bytes | None) -> Artifact | None:
    """Return the shared contract that has this hash, of this release or an earlier one."""
    return next((known for known in (regions(), *released("Regions")) if known.runtime_hash == code_hash), None)


async def _ensure_shared_contract(chain: Chain, key: SigningKey, shared: bytes) -> None:
    """Deploy the shared contract if it is missing and `key` can create it at `shared`. Then check its code hash."""
    code_hash = await chain.code_hash(shared)
    if code_hash is None and shared == market_address(key.address):  # where the key's first transaction deploys
        require_fresh("Regions")
        await check_evm_version(chain)
        await deploy_first(chain, key, regions().bytecode)
        code_hash = await chain.code_hash(shared)
    if code_hash is None:
        raise NotFound(
            f"no shared contract at 0x{shared.hex()}",
            field="chain.regions",
            fix="deploy the consortium that brings it first, or give the URL of the chain that it is on",
        )
    if _version_with(code_hash) is None:
        raise Conflict(
            f"the contract at 0x{shared.hex()} has code hash 0x{code_hash.hex()} instead of "
            f"0x{regions().runtime_hash.hex()}: another contract, or that of another release",
            field="chain.regions",
            fix="begin with the release that brought it, or make a new genesis document with chain.regions=new",
        )
