"""Deploys the contract once, and recognises it later (contracts.md 13, ledger.md 22).

The contract is the deployer's first transaction, so the deployer determines its address. The parameters determine its
code. The code hash therefore tells whether the contract at that address is ours. The deploy command checks the hash
when it runs again, and every node checks it at every start.
"""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from edgora.adapters.chain.json_rpc import NonceTaken
from edgora.contracts import ContractParameters, expected_code, initcode, released
from edgora.contracts.sources import require_fresh
from edgora.crypto.sign import SigningKey
from edgora.foundation.decoding import prepared
from edgora.foundation.fsync import write_atomically
from edgora.ports.chain import Chain
from edgora.reading.user_files import read_text
from edgora.wire.chain.settlement import market_address
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Conflict, NotFound, Refused, WireError


class Deployment(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The JSON deployment file. Addresses and hashes are 0x-prefixed hex, so that other tools can read them."""

    address: str
    chain_id: int
    block: int
    """The block that created the contract, so no event is older."""
    code_hash: str
    validators: tuple[str, ...]
    consortium_id: int
    genesis_id: str
    lambda_bps: int
    """The share of a payment that goes to the task's source (the server that its UE uploaded to), in 1/10,000."""
    exit_delay_s: int
    min_stake: str
    """In wei, as a decimal string, because many JSON readers keep only 53 bits of a number."""
    unbond_delay_s: int

    @property
    def market(self) -> bytes:
        """The address of the contract, the task market, as bytes."""
        return bytes.fromhex(self.address[2:])


def describe_deployment(parameters: ContractParameters, chain_id: int, address: bytes, code_hash: bytes) -> Deployment:
    """Return the `Deployment` of an existing contract with these parameters. Its `block` is 0."""
    return Deployment(
        address="0x" + address.hex(),
        chain_id=chain_id,
        block=0,
        code_hash="0x" + code_hash.hex(),
        validators=tuple("0x" + validator.hex() for validator in parameters.validators),
        consortium_id=parameters.consortium_id,
        genesis_id="0x" + parameters.genesis_id.hex(),
        lambda_bps=parameters.lambda_bps,
        exit_delay_s=parameters.exit_delay_s,
        min_stake=str(parameters.min_stake),
        unbond_delay_s=parameters.unbond_delay_s,
    )


async def deploy_settlement(
    chain: Chain,
    deployer_key: SigningKey,
    validators: Sequence[bytes],
    consortium_id: int,
    genesis_id: bytes,
    lambda_bps: int,
    exit_delay_s: int,
    min_stake: int,
    unbond_delay_s: int,
) -> Deployment:
    """Deploy the contract as the deployer's first transaction, unless it already exists with these parameters.

    Raises Refused if the chain's EVM version is too old. Raises Conflict if the address holds other code, or if the
    deployer has sent a transaction before. Raises RuleRefused if the constructor rejects the parameters.
    """
    parameters = ContractParameters(
        tuple(validators), consortium_id, genesis_id, lambda_bps, exit_delay_s, min_stake, unbond_delay_s
    )
    chain_id = await chain.chain_id()
    address = market_address(deployer_key.address)
    code_hash = keccak(expected_code(parameters, chain_id, deployer_key.address))
    found = await chain.code_hash(address)
    for earlier in released("Settlement") if found else ():
        if (earlier_hash := keccak(expected_code(parameters, chain_id, deployer_key.address, earlier))) == found:
            code_hash = earlier_hash
    deployment = describe_deployment(parameters, chain_id, address, code_hash)
    block = None
    if found is None:
        require_fresh("Settlement")
        await check_evm_version(chain)
        block = await deploy_first(chain, deployer_key, initcode(parameters))
    await check_deployment(chain, deployment)
    return msgspec.structs.replace(deployment, block=block or await chain.creation_block(address))


async def deploy_first(chain: Chain, key: SigningKey, code: bytes) -> int | None:
    """Deploy `code` as the key's first transaction, and return its block. Return None if another run has done it.

    Raises Conflict, at no cost, if the key's first transaction was something else.
    """
    address = market_address(key.address)
    if await chain.wait_for_pending(key.address) == 0:  # an interrupted run may have left a deployment pending
        try:
            return (await chain.deploy(key, code, nonce=0)).block_number
        except NonceTaken:
            await chain.wait_for_pending(key.address)
    if await chain.code_hash(address) is None:
        raise Conflict(
            f"the deployer {key.address.hex()} has sent transactions before, so it cannot create the contract at "
            f"{address.hex()}; use a fresh key",
            field="deployer",
        )
    return None


async def check_evm_version(chain: Chain) -> None:
    """Raise Refused if the chain's EVM version is too old for the contract."""
    if not await chain.has_push0():
        raise Refused(
            "the chain follows rules older than Shanghai: it lacks the instruction PUSH0, which the contract needs",
            field="rpc",
            fix="take a chain with the rules of Shanghai or later, such as anvil or ganache 7.9.2 on their defaults",
        )


async def check_deployment(chain: Chain, deployment: Deployment) -> None:
    """Check that the chain holds this deployment.

    Raises Conflict if the chain id or the code differs, and NotFound if the contract is missing.
    """
    chain_id = await chain.chain_id()
    if chain_id != deployment.chain_id:
        raise Conflict(
            f"the chain has id {chain_id}, the contract was deployed on {deployment.chain_id}", field="chain_id"
        )
    actual_hash = await chain.code_hash(deployment.market)
    if actual_hash is None:
        raise NotFound(f"no contract at {deployment.address}", field="address", fix="run the deploy command first")
    if "0x" + actual_hash.hex() != deployment.code_hash:
        raise Conflict(
            f"the contract at {deployment.address} has code hash 0x{actual_hash.hex()} instead of "
            f"{deployment.code_hash}: other parameters or another version",
            field="code_hash",
        )


def write_deployment(path: Path, deployment: Deployment) -> None:
    """Write the deployment file atomically, so that a reader never sees a partial file."""
    text = msgspec.json.format(msgspec.json.encode(deployment), indent=2)
    write_atomically(path, text + b"\n", mode=0o644, flush=False)  # the other founders read it, whatever our umask


def read_deployment(path: Path) -> Deployment:
    """Read a deployment file. Raises NotFound or WireError, with the path in the message."""
    if not path.exists():
        raise NotFound(f"no deployment file {path}", fix="run the deploy command first")
    try:
        return msgspec.json.decode(read_text(path, "folder"), type=prepared(Deployment))
    except (msgspec.DecodeError, RecursionError) as error:
        raise WireError(f"{path}: {error}") from None
