"""A contract on a development chain for measuring gas, with fixed keys and block times, and registered servers."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field

from edgora.adapters.chain.chain_deploy import deploy_settlement
from edgora.adapters.chain.chain_region import ensure_region
from edgora.adapters.chain.json_rpc import Unclassified
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.crypto.sign import SigningKey
from edgora.gas.certified import Quorum
from edgora.gas.profile import split_by_cause
from edgora.ports.chain import Mined
from edgora.wire.chain.region import ContractParameters, region_address
from edgora.wire.chain.settlement import Batch, Payload, encode_payload, market_address, payload_hash
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Refused

START_TIME_S = 2_000_000_000
"""The Unix time at which a testbed's clock starts."""
BLOCK_RECEIPTS = 256
"""The number of receipts in the ledger block that holds a settlement's receipt."""
_SOURCE_SHARE_BPS = 1_000
"""The share of a payment that goes to the task's source, the server that it was uploaded to, in 1/10,000."""
EXIT_DELAY_S = 7_200
"""How long a user waits to get their deposit back after asking for it."""
_STEP_S = 10
_RECENT_BLOCKS = 10_000
_STAKE_WEI = 10**18
_GENESIS_ID = keccak(b"edgora gas table")
_CONSORTIUM_ID = 7
_EVENTS_OF_A_PLATFORM = (
    b"ServerRegistered(uint16,address,address,bytes32,uint256)",
    b"BatchSettled(uint64,bytes32,uint256)",
)


@dataclass
class Testbed:
    """A contract whose validators are registered as servers, on a chain whose time we set."""

    chain: RpcChain
    quorum: Quorum
    market_domain: Domain
    chain_id: int
    relayer: SigningKey
    """An account that sends the transactions that anyone may send, such as settlements."""
    deploy_gas: int = 0
    register_gas: list[int] = field(default_factory=list)
    """The gas of each server's registration, in order."""
    now_s: int = START_TIME_S
    table: dict[str, int] = field(default_factory=dict)
    """The gas of each measurement so far, by name."""
    profile: dict[str, dict[str, int]] | None = None
    """For each measurement, its gas by cause. None turns profiling off."""

    async def record_gas(self, name: str, mined: Mined) -> None:
        """Record a transaction's gas under `name`, and its gas by cause if profiling is on."""
        self.table[name] = mined.gas_used
        if self.profile is not None:
            options = {"disableStack": True, "disableMemory": True, "disableStorage": True}
            trace = await self.chain.rpc("debug_traceTransaction", "0x" + mined.tx_hash.hex(), options)
            self.profile[name] = split_by_cause(trace, mined.gas_used)

    async def block_gas(self, number: int) -> int:
        """Return the gas used by block `number`, which holds a single transaction."""
        block = await self.chain.rpc("eth_getBlockByNumber", hex(number), False)
        return int(block["gasUsed"], 16)

    async def advance_time(self, seconds: int = _STEP_S) -> None:
        """Set the timestamp of the next block to `seconds` after the last one that was set."""
        self.now_s += seconds
        if await self.chain.is_ganache():  # its clock runs on from there, and estimates see only a mined block's time
            await self.chain.rpc("evm_setTime", 1_000 * self.now_s)
            if seconds > _STEP_S:
                self.now_s += _STEP_S  # more than the clock can have run on when the awaited delay began
                await self.chain.rpc("evm_mine", self.now_s)
        else:
            await self.chain.rpc("evm_setNextBlockTimestamp", self.now_s)

    async def fund(self, address: bytes) -> None:
        """Give `address` a million coins."""
        await self.chain.set_balance(address, 10**24)

    async def settle(self, payload: Payload, *, links: int = 0) -> Mined:
        """Certify `payload` and settle it as batch 1.

        Its receipt is the second to last of its ledger block. `links` is the number of headers in the proof that follow
        the header that covers the receipt.
        """
        packed = encode_payload(payload)
        batch_id = 1
        task_root = keccak(b"edgora gas tasks")
        batch = Batch(self.chain_id, self.chain.market, batch_id, task_root, payload_hash(packed))
        proof = self.quorum.settlement(batch, receipts=BLOCK_RECEIPTS, leaf=BLOCK_RECEIPTS - 2, links=links)
        await self.advance_time()
        return await self.chain.settle(self.relayer, batch_id, task_root, packed, proof)

    @asynccontextmanager
    async def revert_afterwards(self) -> AsyncIterator[None]:
        """Snapshot the chain, and revert to the snapshot when the context exits."""
        snapshot = await self.chain.rpc("evm_snapshot")
        saved_now_s = self.now_s
        try:
            yield
        finally:
            await self.chain.rpc("evm_revert", snapshot)
            self.now_s = saved_now_s


async def check_usable(url: str) -> None:
    """Raise Refused unless the chain can be set back after a measurement, and no platform would suffer from that."""
    chain = RpcChain(url, bytes(20))
    subject, fix = f"the chain at {chain.provider.origin}", "start a new anvil or ganache, and give its URL"
    try:
        latest = await chain.latest()
        try:
            await chain.rpc("evm_snapshot")
        except Refused, Unclassified:
            raise Refused(f"{subject} is no development chain: it lacks evm_snapshot", field="rpc", fix=fix) from None
        if latest.time_s >= START_TIME_S:
            detail = f"{subject} has the time {latest.time_s}, and measurements begin at {START_TIME_S}"
            raise Refused(detail, field="rpc", fix=fix)
        topics = ["0x" + keccak(event).hex() for event in _EVENTS_OF_A_PLATFORM]
        recent = {"fromBlock": hex(max(0, latest.number - _RECENT_BLOCKS)), "toBlock": "latest", "topics": [topics]}
        if logs := await chain.rpc("eth_getLogs", recent):
            detail = f"{subject} serves the platform at {logs[0]['address']}, whose payments a measurement could undo"
            raise Refused(detail, field="rpc", fix=fix)
    finally:
        await chain.close()


def validator_key(index: int) -> SigningKey:
    """Return the key of a testbed's validator, which also owns the server of that number."""
    return SigningKey.derived(f"gas validator {index}")


def contract_parameters(keys: Sequence[SigningKey], genesis: bytes = _GENESIS_ID) -> ContractParameters:
    addresses = tuple(key.address for key in keys)
    unbond_delay_s = 2 * EXIT_DELAY_S
    return ContractParameters(
        addresses, _CONSORTIUM_ID, genesis, _SOURCE_SHARE_BPS, EXIT_DELAY_S, _STAKE_WEI, unbond_delay_s
    )


@asynccontextmanager
async def open_testbed(url: str, validators: int, *, region: bool = False) -> AsyncIterator[Testbed]:
    """Deploy a contract with `validators` staked validators. The chain is reverted when the context exits.

    With `region`, deploy the contract that consortia share instead, and begin a region, one consortium's part of it.
    """
    deployer = SigningKey.derived(f"gas deployer {validators}")
    keys = tuple(map(validator_key, range(validators)))
    address = market_address(deployer.address)
    chain = RpcChain(url, region_address(address, contract_parameters(keys)) if region else address)
    chain_id = await chain.chain_id()
    testbed = Testbed(
        chain=chain,
        quorum=Quorum(keys, Domain.ledger(_CONSORTIUM_ID, _GENESIS_ID)),
        market_domain=Domain.market(chain_id, chain.market, _GENESIS_ID),
        chain_id=chain_id,
        relayer=SigningKey.derived("gas relayer"),
    )
    try:
        async with testbed.revert_afterwards():
            await _set_up(testbed, deployer, region=region)
            yield testbed
    finally:
        await chain.close()


async def _set_up(testbed: Testbed, deployer: SigningKey, *, region: bool) -> None:
    """Fund the accounts, deploy the contract or begin the region, and register each validator as a server."""
    chain = testbed.chain
    keys = testbed.quorum.keys
    for key in (deployer, testbed.relayer, *keys):
        await testbed.fund(key.address)
    await testbed.advance_time()
    parameters = contract_parameters(keys)
    if region:
        deployment = await ensure_region(chain, deployer, market_address(deployer.address), parameters)
        # The block before the region's holds the deployment of the shared contract.
        testbed.table["share"] = await testbed.block_gas(deployment.block - 1)
    else:
        deployment = await deploy_settlement(chain, deployer, *parameters)
    testbed.deploy_gas = await testbed.block_gas(deployment.block)
    for key in keys:
        await testbed.advance_time()
        registered = await chain.register(key, key.address, keccak(key.address), _STAKE_WEI)
        testbed.register_gas.append(registered.gas_used)
