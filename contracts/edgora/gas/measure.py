"""Measures the gas of each contract call on a development chain (contracts.md 10).

Inputs are seeded, block times are fixed and keys are derived, so the table is the same every time. The table is
committed as `contracts/edgora/contracts/gas.json`, and a test requires a fresh measurement to match it exactly.

Each figure is the gas used by one transaction, with two exceptions. A `more_*` figure is the extra gas over `settle_1`.
A `check_*` figure is metered inside an eth_call, because a transaction that only checks would pay the calldata floor
price (EIP-7623) instead of the gas that it used.

A UE is a user. It pays for a task by voucher (from its deposit) or by lock (from money locked for that task).
The relayer is an account that sends transactions for others. A region is one consortium's part of a shared contract.

The chain must mine each transaction at once. Its state is restored afterwards.
"""

import asyncio
import json
from collections.abc import Mapping, Sequence
from itertools import groupby, starmap
from typing import NamedTuple

from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.adapters.chain.chain_region import ensure_region
from edgora.adapters.chain.contract_abi import interface
from edgora.crypto.sign import SigningKey
from edgora.gas.batches import PAID_SERVERS, BatchSize
from edgora.gas.limits import BUDGETS
from edgora.gas.stakes import measure_stakes
from edgora.gas.testbed import (
    BLOCK_RECEIPTS,
    EXIT_DELAY_S,
    START_TIME_S,
    Testbed,
    check_usable,
    contract_parameters,
    open_testbed,
)
from edgora.wire.chain.region import Move
from edgora.wire.chain.settlement import (
    Batch,
    Exit,
    Line,
    LockLine,
    Payload,
    Section,
    ServerRow,
    Voucher,
    certificate_arguments,
    epoch_arguments,
    exact_quorum,
    line_amount,
    lock_key,
    market_address,
)
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Phase, Vote

__all__ = ["BUDGETS", "gas_json", "measure_batches", "measure_gas", "measure_on_fresh_anvil"]

_VALID_UNTIL_S = START_TIME_S + 86_400
"""The expiry of vouchers, locks and signed exits: a day after the start, later than any measurement."""


class _SeededRandom:
    """Seeded random integers that are the same in every Python version."""

    def __init__(self, seed: str) -> None:
        self._seed = seed.encode()
        self._count = 0

    def below(self, limit: int) -> int:
        self._count += 1
        return int.from_bytes(keccak(self._seed + self._count.to_bytes(8, "big")), "big") % limit

    def line(self, servers: int) -> Line:
        """Return a batch's line for a random task of 10^7 to 10^10 fuel, priced at 10^3 to 10^5 gwei/Mfuel."""
        fuel = 10 ** (7 + self.below(3)) * (1 + self.below(9)) + self.below(10**6)
        return Line(
            receiver=self.below(servers), executor=self.below(servers), fuel=fuel, price=1_000 + self.below(99_000)
        )

    def rows(self, servers: int) -> tuple[ServerRow, ...]:
        """Return a row for each server, with a random desired and actual latency."""
        return tuple(ServerRow(id, 1_000 + self.below(60_000), 500 + self.below(60_000)) for id in range(servers))


class _Case(NamedTuple):
    """A settlement to measure: `tasks` tasks that `ues` UEs pay by voucher, or `locks` tasks paid by lock."""

    name: str
    tasks: int = 0
    ues: int = 0
    locks: int = 0
    remainder: int = 0
    """The wei left in each lock after its task is paid."""


def _by_voucher(tasks: int, ues: int) -> _Case:
    """The name seeds the inputs, so a sweep has the figures of the table wherever both have a batch."""
    return _Case("settle_1" if tasks == 1 else f"settle_{tasks}x{ues}", tasks, ues)


_SINGLE_TASK = _by_voucher(1, 1)
_CASES = (
    _SINGLE_TASK,
    *starmap(_by_voucher, ((5, 5), (10, 10), (100, 100), (100, 10), (1_000, 10), (2_000, 100))),
    _Case("settle_1_lock", locks=1),
    _Case("settle_5_locks", locks=5),
    _Case("settle_10_locks", locks=10),
    _Case("settle_100_locks", locks=100),
    _Case("settle_100_locks_with_remainders", locks=100, remainder=10**15),
)


async def _funded_ue(testbed: Testbed, number: int) -> SigningKey:
    key = SigningKey.derived(f"gas ue {number}")
    await testbed.fund(key.address)
    await testbed.advance_time()
    await testbed.chain.deposit_for(key, key.address, 10**20)
    return key


def _section(testbed: Testbed, key: SigningKey, lines: Sequence[Line]) -> Section:
    """Return the part of a batch in which the UE with `key` pays for `lines` by voucher."""
    cap = sum(map(line_amount, lines)) + 10**17  # the voucher allows more than this batch takes
    voucher = Voucher(cap, _VALID_UNTIL_S)
    return Section(key.sign(voucher.digest(testbed.market_domain)), voucher.cap, voucher.valid_until, tuple(lines))


async def _case_payload(testbed: Testbed, case: _Case) -> Payload:
    """Make the deposits and open the locks that `case` needs, and return the payload of its batch."""
    rng = _SeededRandom(case.name)
    servers = 1 if case.tasks + case.locks == 1 else PAID_SERVERS
    sections = []
    for number, tasks in enumerate(BatchSize(case.tasks, case.ues).tasks_by_user):
        key = await _funded_ue(testbed, number)
        sections.append(_section(testbed, key, [rng.line(servers) for _ in range(tasks)]))
    locks = []
    for number in range(case.locks):
        ue = SigningKey.derived("gas lock ue")
        await testbed.fund(ue.address)
        line = rng.line(servers)
        offer = keccak(b"gas offer" + bytes([number]))
        await testbed.advance_time()
        # Without a remainder the lock is emptied, as when a task runs to its limit. Zeroing storage refunds gas.
        await testbed.chain.open(ue, offer, _VALID_UNTIL_S, line_amount(line) + case.remainder)
        locks.append(LockLine(lock_key(ue.address, offer), line))
    return Payload(rng.rows(servers), tuple(sections), tuple(locks))


async def _measure_case(testbed: Testbed, case: _Case, name: str) -> int:
    """Settle the batch of `case` and undo that. Record its gas under `name`, and return it."""
    async with testbed.revert_afterwards():
        await testbed.record_gas(name, await testbed.settle(await _case_payload(testbed, case)))
    return testbed.table[name]


async def _measure_settles(testbed: Testbed) -> None:
    for case in _CASES:
        await _measure_case(testbed, case, case.name)
    async with testbed.revert_afterwards():
        payload = await _case_payload(testbed, _SINGLE_TASK)
        # A link is a further block header in the settlement's proof.
        gas_with_link = (await testbed.settle(payload, links=1)).gas_used
        testbed.table["more_link"] = gas_with_link - testbed.table["settle_1"]


async def _measure_market(testbed: Testbed) -> None:
    """Measure the calls of UEs and of servers' owners: deposits, locks, exits and withdrawals."""
    chain = testbed.chain
    ue = SigningKey.derived("gas market ue")
    await testbed.fund(ue.address)
    await testbed.advance_time()
    await testbed.record_gas("deposit_first", await chain.deposit_for(testbed.relayer, ue.address, 10**19))
    await testbed.advance_time()
    await testbed.record_gas("deposit_later", await chain.deposit_for(testbed.relayer, ue.address, 10**19))
    offer = keccak(b"gas offer")
    await testbed.advance_time()
    await testbed.record_gas("open", await chain.open(ue, offer, testbed.now_s + 600, 10**16))
    async with testbed.revert_afterwards():
        await testbed.advance_time(601)  # past the lock's expiry
        await testbed.record_gas("refund", await chain.refund(ue, ue.address, offer))
    await testbed.advance_time(601)
    await testbed.record_gas("refund_by_another", await chain.refund(testbed.relayer, ue.address, offer))
    async with testbed.revert_afterwards():
        await testbed.advance_time()
        await testbed.record_gas("request_exit", await chain.transact(ue, "requestExit"))
        async with testbed.revert_afterwards():
            await testbed.advance_time(EXIT_DELAY_S)
            await testbed.record_gas("finish_exit", await chain.transact(ue, "finishExit", ue.address))
        await testbed.advance_time(EXIT_DELAY_S)
        await testbed.record_gas(
            "finish_exit_by_another", await chain.transact(testbed.relayer, "finishExit", ue.address)
        )
    async with testbed.revert_afterwards():
        exit_ = Exit(nonce=0, valid_until=_VALID_UNTIL_S)
        signature = ue.sign(exit_.digest(testbed.market_domain))
        await testbed.advance_time()
        relayed = await chain.transact(testbed.relayer, "requestExitFor", ue.address, exit_.valid_until, signature)
        await testbed.record_gas("request_exit_for", relayed)
    async with testbed.revert_afterwards():
        await testbed.settle(await _case_payload(testbed, _SINGLE_TASK))  # server 0 earns something to withdraw
        owner = testbed.quorum.keys[0]
        await testbed.advance_time()
        await testbed.record_gas("withdraw", await chain.transact(owner, "withdraw", 0, owner.address))


async def _measure_slash(testbed: Testbed) -> None:
    """Measure slashing a validator that voted for two different blocks at one height."""
    accused = testbed.quorum.keys[1]
    epoch, view, height = 0, 3, 77
    hashes = (keccak(b"gas block a"), keccak(b"gas block b"))
    digests = [Vote(Phase.COMMIT, epoch, view, height, block).digest(testbed.quorum.domain) for block in hashes]
    first, second = [(block, accused.sign(digest)) for block, digest in zip(hashes, digests, strict=True)]
    arguments = (Phase.COMMIT, epoch, view, height, *first, *second)
    async with testbed.revert_afterwards():
        await testbed.advance_time()
        slashed = await testbed.chain.transact(testbed.relayer, "slash", *arguments)
        await testbed.record_gas("slash", slashed)


async def _measure_epoch(testbed: Testbed, name: str) -> None:
    """Measure handing the contract over to the validators of the next epoch."""
    # Reverse the same servers: they are registered and staked, yet the contract must store a new validator list.
    next_validators = testbed.quorum.addresses[::-1]
    params_hash = keccak(b"gas params")
    header, certificate = testbed.quorum.hand_over(height=2_047, following=next_validators, params_hash=params_hash)
    async with testbed.revert_afterwards():
        await testbed.advance_time()
        exact = exact_quorum(certificate, len(next_validators))
        arguments = epoch_arguments(header, exact, next_validators, params_hash)
        await testbed.record_gas(name, await testbed.chain.transact(testbed.relayer, "advanceEpoch", *arguments))


async def _measure_region(testbed: Testbed) -> None:
    """Measure beginning a region, settling in it, and moving a deposit to another region."""
    chain = testbed.chain
    testbed.table["begin"] = testbed.deploy_gas
    for case in _CASES:
        if case.name in {"settle_1", "settle_1000x10"}:
            await _measure_case(testbed, case, f"region_{case.name}")
    async with testbed.revert_afterwards():
        shared_contract = market_address(SigningKey.derived("gas deployer 4").address)  # see `open_testbed`
        neighbour = await ensure_region(
            chain, testbed.relayer, shared_contract, contract_parameters(testbed.quorum.keys, keccak(b"gas neighbour"))
        )
        ue = await _funded_ue(testbed, 0)
        async with testbed.revert_afterwards():
            signature = ue.sign(Move(0, _VALID_UNTIL_S, neighbour.market).digest(testbed.market_domain))
            await testbed.advance_time()
            relayed = await chain.request_move_for(
                testbed.relayer, ue.address, neighbour.market, _VALID_UNTIL_S, signature
            )
            await testbed.record_gas("request_move_for", relayed)
        await testbed.advance_time()
        await testbed.record_gas("request_move", await chain.transact(ue, "requestMove", neighbour.market))
        await testbed.advance_time(EXIT_DELAY_S)
        await testbed.record_gas("finish_move", await chain.transact(testbed.relayer, "finishExit", ue.address))


def _meter_code(market: bytes) -> bytes:
    """Return EVM code that forwards its calldata to `market` and returns the gas of that call.

    The code first touches `market`, so that the call finds the address warm.

    PUSH20 market EXTCODESIZE POP | CALLDATASIZE 0 0 CALLDATACOPY | GAS | 0 0 CALLDATASIZE 0 PUSH20 market GAS
    STATICCALL | GAS | SWAP1 PUSH1 ok JUMPI 0 0 REVERT | JUMPDEST SWAP1 SUB 0 MSTORE 32 0 RETURN
    """
    head = bytes.fromhex("73") + market + bytes.fromhex("3b50365f5f375a5f5f365f73") + market
    tail = bytes.fromhex("5afa5a90")
    ok_offset = len(head) + len(tail) + 6  # `PUSH1 ok JUMPI 0 0 REVERT` takes six bytes
    return head + tail + bytes((0x60, ok_offset)) + bytes.fromhex("575f5ffd5b90035f5260205ff3")


async def _measure_check(testbed: Testbed) -> int:
    """Measure the certificate and receipt checks of `verifyTask`, for a task whose Merkle path is empty."""
    leaf = keccak(b"gas task")
    batch = Batch(
        testbed.chain_id, testbed.chain.market, batch_id=1, task_root=leaf, payload_hash=keccak(b"gas payload")
    )
    proof = testbed.quorum.settlement(batch, receipts=BLOCK_RECEIPTS, leaf=BLOCK_RECEIPTS - 2)
    inclusion = (leaf, 0, 1, list[bytes]())  # leaf, index, number of leaves, Merkle path
    data = interface().call(
        "verifyTask", batch.batch_id, leaf, batch.payload_hash, certificate_arguments(proof), *inclusion
    )
    meter = "0x" + keccak(b"gas meter")[12:].hex()
    call = {"to": meter, "data": "0x" + data.hex(), "gas": hex(10**6)}
    overrides = {meter: {"code": "0x" + _meter_code(testbed.chain.market).hex()}}
    answer: str = await testbed.chain.rpc("eth_call", call, "latest", overrides)
    return int(answer, 16)


async def measure_gas(anvil_url: str, profile: dict[str, dict[str, int]] | None = None) -> dict[str, int]:
    """Measure the whole table, which includes every name in BUDGETS. The chain's time must precede START_TIME_S.

    If `profile` is given, it is filled with each transaction's gas by cause. anvil must then run with --steps-tracing.
    """
    await check_usable(anvil_url)
    async with open_testbed(anvil_url, validators=4) as testbed:
        testbed.profile = profile
        table = testbed.table  # the later testbeds write into this table, too
        table["deploy"] = testbed.deploy_gas
        table["register"], table["register_first"] = testbed.register_gas[-1], testbed.register_gas[0]
        await _measure_market(testbed)
        await _measure_settles(testbed)
        table["check_4"] = await _measure_check(testbed)
        await _measure_epoch(testbed, "advance_epoch_4")
        await _measure_slash(testbed)
        await measure_stakes(testbed)
    async with open_testbed(anvil_url, validators=4, region=True) as testbed:
        table |= testbed.table  # the setup has measured "share", the deployment of the shared contract
        testbed.table, testbed.profile = table, profile
        await _measure_region(testbed)
    async with open_testbed(anvil_url, validators=13) as testbed:
        testbed.table, testbed.profile = table, profile
        async with testbed.revert_afterwards():
            gas_with_13 = (await testbed.settle(await _case_payload(testbed, _SINGLE_TASK))).gas_used
            table["more_13_validators"] = gas_with_13 - table["settle_1"]
        table["check_13"] = await _measure_check(testbed)
        await _measure_epoch(testbed, "advance_epoch_13")
    return table


async def measure_batches(url: str, sizes: Sequence[BatchSize]) -> dict[BatchSize, int]:
    """Return the gas of settling each batch, as the first of its contract. None of them may be impossible."""
    await check_usable(url)
    gas = {}
    for validators, group in groupby(sizes, lambda size: size.validators):
        async with open_testbed(url, validators) as testbed:
            for size in group:
                gas[size] = await _measure_case(testbed, _by_voucher(size.tasks, size.users), str(size))
    return gas


def measure_on_fresh_anvil(profile: dict[str, dict[str, int]] | None = None) -> dict[str, int]:
    """Start anvil and measure the table on it. Raises Unavailable if anvil is not installed."""
    with start_anvil(arguments=() if profile is None else ("--steps-tracing",)) as anvil:
        return asyncio.run(measure_gas(anvil.url, profile))


def gas_json(table: Mapping[str, int]) -> str:
    """Format the table as it is committed in gas.json."""
    return json.dumps(dict(table), indent=1) + "\n"
