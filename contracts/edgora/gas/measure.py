"""What each call of the contract costs in gas, measured on anvil (contracts.md 10).

Inputs are seeded, block times are fixed and keys are derived, so the table is the same every time. It is committed as
`contracts/edgora/contracts/gas.json`, and a test compares the two exactly.

Every figure is the gas of a receipt, except `check_*`. Those are metered inside an eth_call: a transaction that does
nothing but check would pay the least price of its calldata (EIP-7623) instead of what it used.

The chain must mine each transaction at once. It is left as it was found.
"""

import asyncio
import json
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import NamedTuple

from edgora.adapters.anvil_chain import start_anvil
from edgora.adapters.chain_deploy import deploy_settlement
from edgora.adapters.chain_region import begin_region
from edgora.adapters.contract_chain import interface
from edgora.adapters.rpc_chain import RpcChain
from edgora.crypto.sign import SigningKey
from edgora.gas.certified import Quorum
from edgora.gas.limits import GOALS, MUST, PAPER_GAS, ratios
from edgora.gas.profile import causes
from edgora.ports.chain import Mined
from edgora.wire.eip712 import Domain
from edgora.wire.hashing import keccak
from edgora.wire.ledger import Phase, Vote
from edgora.wire.region import Parameters, region_address
from edgora.wire.settlement import (
    Batch,
    Exit,
    Line,
    LockLine,
    Payload,
    Section,
    ServerRow,
    Voucher,
    certificate_arguments,
    encode_payload,
    epoch_arguments,
    exact_quorum,
    line_amount,
    lock_key,
    market_address,
    payload_hash,
)

__all__ = ["GOALS", "MUST", "PAPER_GAS", "gas_json", "measure_gas", "measure_on_fresh_anvil", "ratios"]

_TIME_S = 2_000_000_000
_RECEIPTS = 256
_LAMBDA_BPS = 1_000
_EXIT_DELAY_S = 7_200
_STAKE = 10**18
_GENESIS = keccak(b"edgora gas table")
_CONSORTIUM_ID = 7


class _Draw:
    """Seeded integers, equal in every Python."""

    def __init__(self, seed: str) -> None:
        self._seed = seed.encode()
        self._count = 0

    def below(self, limit: int) -> int:
        self._count += 1
        return int.from_bytes(keccak(self._seed + self._count.to_bytes(8, "big")), "big") % limit

    def line(self, servers: int) -> Line:
        """A task of 10^7 .. 10^10 fuel at 10^3 .. 10^5 gwei/Mfuel."""
        fuel = 10 ** (7 + self.below(3)) * (1 + self.below(9)) + self.below(10**6)
        return Line(self.below(servers), self.below(servers), fuel, 1_000 + self.below(99_000))

    def rows(self, servers: int) -> tuple[ServerRow, ...]:
        return tuple(ServerRow(id, 1_000 + self.below(60_000), 500 + self.below(60_000)) for id in range(servers))


class _Case(NamedTuple):
    """A settle to measure: so many tasks of so many UEs, or from so many locks."""

    name: str
    tasks: int = 0
    ues: int = 0
    locks: int = 0
    remainder: int = 0
    """Wei that each lock keeps."""


_CASES = (
    _Case("settle_1", 1, 1),
    _Case("settle_10x10", 10, 10),
    _Case("settle_100x100", 100, 100),
    _Case("settle_100x10", 100, 10),
    _Case("settle_1000x10", 1_000, 10),
    _Case("settle_1_lock", locks=1),
    _Case("settle_10_locks", locks=10),
    _Case("settle_100_locks", locks=100),
    _Case("settle_100_locks_with_remainders", locks=100, remainder=10**15),
)


@dataclass
class _Bench:
    """A contract whose validators are registered as servers, on a chain whose time we set."""

    chain: RpcChain
    quorum: Quorum
    domain: Domain
    chain_id: int
    relayer: SigningKey
    deploy_gas: int = 0
    register_gas: list[int] = field(default_factory=list)
    """The first server also opens the counters' word."""
    now_s: int = _TIME_S
    table: dict[str, int] = field(default_factory=dict)
    profile: dict[str, dict[str, int]] | None = None
    """By measurement: gas by cause. None if nobody asked for it."""

    async def note(self, name: str, mined: Mined) -> None:
        """Keep what a transaction cost, and why."""
        self.table[name] = mined.gas_used
        if self.profile is not None:
            plain = {"disableStack": True, "disableMemory": True, "disableStorage": True}
            trace = await self.chain.rpc("debug_traceTransaction", "0x" + mined.tx_hash.hex(), plain)
            self.profile[name] = causes(trace, mined.gas_used)

    async def gas_of(self, number: int) -> int:
        """Of the one transaction in a block."""
        block = await self.chain.rpc("eth_getBlockByNumber", hex(number), False)
        return int(block["gasUsed"], 16)

    async def tick(self, seconds: int = 10) -> None:
        """Fix the time of the next block."""
        self.now_s += seconds
        await self.chain.rpc("evm_setNextBlockTimestamp", self.now_s)

    async def fund(self, address: bytes, wei: int = 10**24) -> None:
        await self.chain.rpc("anvil_setBalance", "0x" + address.hex(), hex(wei))

    def certified(self, batch_id: int, task_root: bytes, payload: bytes) -> Batch:
        return Batch(self.chain_id, self.chain.market, batch_id, task_root, payload_hash(payload))

    async def settle(self, payload: Payload, *, links: int = 0) -> Mined:
        """Certify and settle as batch 1; the receipt is the last but one of 256."""
        packed, root = encode_payload(payload), keccak(b"edgora gas tasks")
        proof = self.quorum.settlement(
            self.certified(1, root, packed), receipts=_RECEIPTS, leaf=_RECEIPTS - 2, links=links
        )
        await self.tick()
        return await self.chain.settle(self.relayer, 1, root, packed, proof)

    @asynccontextmanager
    async def untouched(self) -> AsyncIterator[None]:
        """What happens inside is undone."""
        snapshot, now = await self.chain.rpc("evm_snapshot"), self.now_s
        try:
            yield
        finally:
            await self.chain.rpc("evm_revert", snapshot)
            self.now_s = now


def _parameters(keys: Sequence[SigningKey], genesis: bytes = _GENESIS) -> Parameters:
    addresses = tuple(key.address for key in keys)
    return Parameters(addresses, _CONSORTIUM_ID, genesis, _LAMBDA_BPS, _EXIT_DELAY_S, _STAKE, 2 * _EXIT_DELAY_S)


@asynccontextmanager
async def _deployed(url: str, validators: int, *, region: bool = False) -> AsyncIterator[_Bench]:
    """A contract with so many validators, each with a stake. It is removed from the chain afterwards.

    region: of a shared contract, which the deployer brings.
    """
    deployer = SigningKey.derived(f"gas deployer {validators}")
    keys = tuple(SigningKey.derived(f"gas validator {index}") for index in range(validators))
    place = market_address(deployer.address)
    chain = RpcChain(url, region_address(place, _parameters(keys)) if region else place)
    chain_id = await chain.chain_id()
    bench = _Bench(
        chain=chain,
        quorum=Quorum(keys, Domain.ledger(_CONSORTIUM_ID, _GENESIS)),
        domain=Domain.market(chain_id, chain.market, _GENESIS),
        chain_id=chain_id,
        relayer=SigningKey.derived("gas relayer"),
    )
    try:
        async with bench.untouched():
            await _set_up(bench, deployer, region=region)
            yield bench
    finally:
        await chain.close()


async def _set_up(bench: _Bench, deployer: SigningKey, *, region: bool) -> None:
    chain, keys = bench.chain, bench.quorum.keys
    for key in (deployer, bench.relayer, *keys):
        await bench.fund(key.address)
    await bench.tick()
    parameters = _parameters(keys)
    if region:
        deployment = await begin_region(chain, deployer, market_address(deployer.address), parameters)
        bench.table["share"] = await bench.gas_of(deployment.block - 1)
    else:
        deployment = await deploy_settlement(chain, deployer, *parameters)
    bench.deploy_gas = await bench.gas_of(deployment.block)
    for key in keys:
        await bench.tick()
        registered = await chain.register(key, key.address, keccak(key.address), _STAKE)
        bench.register_gas.append(registered.gas_used)


async def _ue(bench: _Bench, number: int) -> SigningKey:
    key = SigningKey.derived(f"gas ue {number}")
    await bench.fund(key.address)
    await bench.tick()
    await bench.chain.deposit_for(key, key.address, 10**20)
    return key


def _section(bench: _Bench, key: SigningKey, lines: Sequence[Line]) -> Section:
    cap = sum(map(line_amount, lines)) + 10**17
    voucher = Voucher(cap, _TIME_S + 86_400)
    return Section(key.sign(voucher.digest(bench.domain)), voucher.cap, voucher.valid_until, tuple(lines))


async def _case_payload(bench: _Bench, case: _Case) -> Payload:
    """The batch of a case, with every deposit and lock that it draws on."""
    draw = _Draw(case.name)
    servers = 1 if case.tasks + case.locks == 1 else 4
    sections = []
    for number in range(case.ues):
        key = await _ue(bench, number)
        sections.append(_section(bench, key, [draw.line(servers) for _ in range(case.tasks // case.ues)]))
    locks = []
    for number in range(case.locks):
        ue = SigningKey.derived("gas lock ue")
        await bench.fund(ue.address)
        line, offer = draw.line(servers), keccak(b"gas offer" + bytes([number]))
        await bench.tick()
        # Used up exactly, as a task that runs to its limit does: clearing the word earns the EVM's refund.
        await bench.chain.open(ue, offer, _TIME_S + 86_400, line_amount(line) + case.remainder)
        locks.append(LockLine(lock_key(ue.address, offer), line))
    return Payload(draw.rows(servers), tuple(sections), tuple(locks))


async def _measure_settles(bench: _Bench) -> None:
    for case in _CASES:
        async with bench.untouched():
            payload = await _case_payload(bench, case)
            await bench.note(case.name, await bench.settle(payload))
    async with bench.untouched():
        payload = await _case_payload(bench, _CASES[0])
        linked = (await bench.settle(payload, links=1)).gas_used
        bench.table["more_link"] = linked - bench.table["settle_1"]


async def _measure_market(bench: _Bench) -> None:
    """Deposits, locks, exits, withdrawals: the calls of UEs and of servers' owners."""
    chain, note = bench.chain, bench.note
    ue = SigningKey.derived("gas market ue")
    await bench.fund(ue.address)
    await bench.tick()
    await note("deposit_first", await chain.deposit_for(bench.relayer, ue.address, 10**19))
    await bench.tick()
    await note("deposit_later", await chain.deposit_for(bench.relayer, ue.address, 10**19))
    offer = keccak(b"gas offer")
    await bench.tick()
    await note("open", await chain.open(ue, offer, bench.now_s + 600, 10**16))
    async with bench.untouched():
        await bench.tick(601)
        await note("refund", await chain.refund(ue, ue.address, offer))
    await bench.tick(601)
    await note("refund_by_another", await chain.refund(bench.relayer, ue.address, offer))
    async with bench.untouched():
        await bench.tick()
        await note("request_exit", await chain.transact(ue, "requestExit"))
        async with bench.untouched():
            await bench.tick(_EXIT_DELAY_S)
            await note("finish_exit", await chain.transact(ue, "finishExit", ue.address))
        await bench.tick(_EXIT_DELAY_S)
        await note("finish_exit_by_another", await chain.transact(bench.relayer, "finishExit", ue.address))
    async with bench.untouched():
        exit_ = Exit(0, _TIME_S + 86_400)
        signature = ue.sign(exit_.digest(bench.domain))
        await bench.tick()
        carried = await chain.transact(bench.relayer, "requestExitFor", ue.address, exit_.valid_until, signature)
        await note("request_exit_for", carried)
    async with bench.untouched():
        await bench.settle(await _case_payload(bench, _CASES[0]))
        owner = bench.quorum.keys[0]
        await bench.tick()
        await note("withdraw", await chain.transact(owner, "withdraw", 0, owner.address))


async def _measure_slash(bench: _Bench) -> None:
    accused = bench.quorum.keys[1]
    hashes = (keccak(b"gas block a"), keccak(b"gas block b"))
    votes = [Vote(Phase.COMMIT, 0, 3, 77, block).digest(bench.quorum.domain) for block in hashes]
    pair = [(block, accused.sign(digest)) for block, digest in zip(hashes, votes, strict=True)]
    async with bench.untouched():
        await bench.tick()
        slashed = await bench.chain.transact(bench.relayer, "slash", Phase.COMMIT, 0, 3, 77, *pair[0], *pair[1])
        await bench.note("slash", slashed)


async def _measure_epoch(bench: _Bench, name: str) -> None:
    # The same servers in another order: registered, staked, and a new page all the same.
    following, params = bench.quorum.addresses[::-1], keccak(b"gas params")
    header, certificate = bench.quorum.hand_over(2_047, following, params)
    async with bench.untouched():
        await bench.tick()
        exact = exact_quorum(certificate, len(following))
        arguments = epoch_arguments(header, exact, following, params)
        await bench.note(name, await bench.chain.transact(bench.relayer, "advanceEpoch", *arguments))


async def _measure_region(bench: _Bench) -> None:
    """What a region costs, and what its calls cost more than those of a consortium's own contract."""
    chain, note = bench.chain, bench.note
    bench.table["begin"] = bench.deploy_gas
    for case in _CASES:
        if case.name in {"settle_1", "settle_1000x10"}:
            async with bench.untouched():
                settled = await bench.settle(await _case_payload(bench, case))
                await note(f"region_{case.name}", settled)
    async with bench.untouched():
        place = market_address(SigningKey.derived("gas deployer 4").address)
        other = await begin_region(
            chain, bench.relayer, place, _parameters(bench.quorum.keys, keccak(b"gas neighbour"))
        )
        ue = await _ue(bench, 0)
        await bench.tick()
        await note("request_move", await chain.transact(ue, "requestMove", other.market))
        await bench.tick(_EXIT_DELAY_S)
        await note("finish_move", await chain.transact(bench.relayer, "finishExit", ue.address))


def _meter(market: bytes) -> bytes:
    """Code that calls the contract with its own calldata and returns the gas that the call took; the address is warm.

    PUSH20 market EXTCODESIZE POP | CALLDATASIZE 0 0 CALLDATACOPY | GAS | 0 0 CALLDATASIZE 0 PUSH20 market GAS
    STATICCALL | GAS | SWAP1 PUSH1 ok JUMPI 0 0 REVERT | JUMPDEST SWAP1 SUB 0 MSTORE 32 0 RETURN
    """
    head = bytes.fromhex("73") + market + bytes.fromhex("3b50365f5f375a5f5f365f73") + market
    tail = bytes.fromhex("5afa5a90")
    target = len(head) + len(tail) + 6
    return head + tail + bytes((0x60, target)) + bytes.fromhex("575f5ffd5b90035f5260205ff3")


async def _measure_check(bench: _Bench) -> int:
    """Certificate and receipt check of one task's audit: everything but the task's own path, which is empty."""
    leaf = keccak(b"gas task")
    batch = Batch(bench.chain_id, bench.chain.market, 1, leaf, keccak(b"gas payload"))
    proof = bench.quorum.settlement(batch, receipts=_RECEIPTS, leaf=_RECEIPTS - 2)
    data = interface().call("verifyTask", 1, leaf, batch.payload_hash, certificate_arguments(proof), leaf, 0, 1, [])
    meter = "0x" + keccak(b"gas meter")[12:].hex()
    call = {"to": meter, "data": "0x" + data.hex(), "gas": hex(10**6)}
    overrides = {meter: {"code": "0x" + _meter(bench.chain.market).hex()}}
    answer: str = await bench.chain.rpc("eth_call", call, "latest", overrides)
    return int(answer, 16)


async def measure_gas(anvil_url: str, profile: dict[str, dict[str, int]] | None = None) -> dict[str, int]:
    """The whole table, by the names of MUST. The chain's time must lie before 2033.

    profile: takes the gas of each transaction by cause; anvil must run with --steps-tracing.
    """
    async with _deployed(anvil_url, 4) as bench:
        bench.profile = profile
        table = bench.table
        table["deploy"] = bench.deploy_gas
        table["register"], table["register_first"] = bench.register_gas[-1], bench.register_gas[0]
        await _measure_market(bench)
        await _measure_settles(bench)
        table["check_4"] = await _measure_check(bench)
        await _measure_epoch(bench, "advance_epoch_4")
        await _measure_slash(bench)
    async with _deployed(anvil_url, 4, region=True) as bench:
        table |= bench.table
        bench.table, bench.profile = table, profile
        await _measure_region(bench)
    async with _deployed(anvil_url, 13) as bench:
        bench.table, bench.profile = table, profile
        async with bench.untouched():
            more = (await bench.settle(await _case_payload(bench, _CASES[0]))).gas_used
            table["more_13_validators"] = more - table["settle_1"]
        table["check_13"] = await _measure_check(bench)
        await _measure_epoch(bench, "advance_epoch_13")
    return table


def measure_on_fresh_anvil(profile: dict[str, dict[str, int]] | None = None) -> dict[str, int]:
    """The table of an anvil started for it. Raises Unavailable if there is none."""
    with start_anvil(arguments=() if profile is None else ("--steps-tracing",)) as anvil:
        return asyncio.run(measure_gas(anvil.url, profile))


def gas_json(table: Mapping[str, int]) -> str:
    """The table as it is committed."""
    return json.dumps(dict(table), indent=1) + "\n"
