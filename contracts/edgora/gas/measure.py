"""Measures the gas of each contract call on anvil (contracts.md 10).

Inputs are seeded, block times are fixed and keys are derived, so the table is the same every time. The table is
committed as `contracts/edgora/contracts/gas.json`, and a test requires a fresh measurement to match it exactly.

Each figure is the gas used by one transaction, with two exceptions. A `more_*` figure is the extra gas over `settle_1`.
A `check_*` figure is metered inside an eth_call, because a transaction that only checks would pay the calldata floor
price (EIP-7623) instead of the gas that it used.

The chain must mine each transaction at once. Its state is restored afterwards.
"""

import asyncio
import json
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from edgora.adapters.anvil_chain import start_anvil
from edgora.adapters.chain_region import begin_region
from edgora.adapters.contract_abi import interface
from edgora.crypto.sign import SigningKey
from edgora.gas.limits import BUDGETS, GOALS, PAPER_GAS, ratios
from edgora.gas.testbed import EXIT_DELAY_S, RECEIPTS, TIME_S, Testbed, open_testbed, parameters_of
from edgora.wire.hashing import keccak
from edgora.wire.ledger import Phase, Vote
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
    epoch_arguments,
    exact_quorum,
    line_amount,
    lock_key,
    market_address,
)

__all__ = ["BUDGETS", "GOALS", "PAPER_GAS", "gas_json", "measure_gas", "measure_on_fresh_anvil", "ratios"]


class _SeededRandom:
    """Seeded random integers that are the same in every Python version."""

    def __init__(self, seed: str) -> None:
        self._seed = seed.encode()
        self._count = 0

    def below(self, limit: int) -> int:
        self._count += 1
        return int.from_bytes(keccak(self._seed + self._count.to_bytes(8, "big")), "big") % limit

    def line(self, servers: int) -> Line:
        """Return a random task of 10^7 to 10^10 fuel, priced at 10^3 to 10^5 gwei/Mfuel."""
        fuel = 10 ** (7 + self.below(3)) * (1 + self.below(9)) + self.below(10**6)
        return Line(self.below(servers), self.below(servers), fuel, 1_000 + self.below(99_000))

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


_SINGLE_TASK = _Case("settle_1", tasks=1, ues=1)
_CASES = (
    _SINGLE_TASK,
    _Case("settle_10x10", tasks=10, ues=10),
    _Case("settle_100x100", tasks=100, ues=100),
    _Case("settle_100x10", tasks=100, ues=10),
    _Case("settle_1000x10", tasks=1_000, ues=10),
    _Case("settle_1_lock", locks=1),
    _Case("settle_10_locks", locks=10),
    _Case("settle_100_locks", locks=100),
    _Case("settle_100_locks_with_remainders", locks=100, remainder=10**15),
)


async def _funded_ue(bench: Testbed, number: int) -> SigningKey:
    key = SigningKey.derived(f"gas ue {number}")
    await bench.fund(key.address)
    await bench.tick()
    await bench.chain.deposit_for(key, key.address, 10**20)
    return key


def _section(bench: Testbed, key: SigningKey, lines: Sequence[Line]) -> Section:
    """Return the part of a batch in which the UE with `key` pays for `lines` by voucher."""
    cap = sum(map(line_amount, lines)) + 10**17
    voucher = Voucher(cap, TIME_S + 86_400)
    return Section(key.sign(voucher.digest(bench.domain)), voucher.cap, voucher.valid_until, tuple(lines))


async def _case_payload(bench: Testbed, case: _Case) -> Payload:
    """Make the deposits and open the locks that `case` needs, and return the payload of its batch."""
    rng = _SeededRandom(case.name)
    servers = 1 if case.tasks + case.locks == 1 else 4
    sections = []
    for number in range(case.ues):
        key = await _funded_ue(bench, number)
        sections.append(_section(bench, key, [rng.line(servers) for _ in range(case.tasks // case.ues)]))
    locks = []
    for number in range(case.locks):
        ue = SigningKey.derived("gas lock ue")
        await bench.fund(ue.address)
        line = rng.line(servers)
        offer = keccak(b"gas offer" + bytes([number]))
        await bench.tick()
        # Without a remainder the lock is emptied, as when a task runs to its limit. Zeroing its word earns a refund.
        await bench.chain.open(ue, offer, TIME_S + 86_400, line_amount(line) + case.remainder)
        locks.append(LockLine(lock_key(ue.address, offer), line))
    return Payload(rng.rows(servers), tuple(sections), tuple(locks))


async def _measure_settles(bench: Testbed) -> None:
    for case in _CASES:
        async with bench.revert_afterwards():
            payload = await _case_payload(bench, case)
            await bench.note(case.name, await bench.settle(payload))
    async with bench.revert_afterwards():
        payload = await _case_payload(bench, _SINGLE_TASK)
        gas_with_link = (await bench.settle(payload, links=1)).gas_used
        bench.table["more_link"] = gas_with_link - bench.table["settle_1"]


async def _measure_market(bench: Testbed) -> None:
    """Measure the calls of UEs and of servers' owners: deposits, locks, exits and withdrawals."""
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
    async with bench.revert_afterwards():
        await bench.tick(601)  # past the lock's expiry
        await note("refund", await chain.refund(ue, ue.address, offer))
    await bench.tick(601)
    await note("refund_by_another", await chain.refund(bench.relayer, ue.address, offer))
    async with bench.revert_afterwards():
        await bench.tick()
        await note("request_exit", await chain.transact(ue, "requestExit"))
        async with bench.revert_afterwards():
            await bench.tick(EXIT_DELAY_S)
            await note("finish_exit", await chain.transact(ue, "finishExit", ue.address))
        await bench.tick(EXIT_DELAY_S)
        await note("finish_exit_by_another", await chain.transact(bench.relayer, "finishExit", ue.address))
    async with bench.revert_afterwards():
        exit_ = Exit(nonce=0, valid_until=TIME_S + 86_400)
        signature = ue.sign(exit_.digest(bench.domain))
        await bench.tick()
        relayed = await chain.transact(bench.relayer, "requestExitFor", ue.address, exit_.valid_until, signature)
        await note("request_exit_for", relayed)
    async with bench.revert_afterwards():
        await bench.settle(await _case_payload(bench, _SINGLE_TASK))  # server 0 earns something to withdraw
        owner = bench.quorum.keys[0]
        await bench.tick()
        await note("withdraw", await chain.transact(owner, "withdraw", 0, owner.address))


async def _measure_slash(bench: Testbed) -> None:
    """Measure slashing a validator that voted for two different blocks at one height."""
    accused = bench.quorum.keys[1]
    epoch, view, height = 0, 3, 77
    hashes = (keccak(b"gas block a"), keccak(b"gas block b"))
    digests = [Vote(Phase.COMMIT, epoch, view, height, block).digest(bench.quorum.domain) for block in hashes]
    first, second = [(block, accused.sign(digest)) for block, digest in zip(hashes, digests, strict=True)]
    async with bench.revert_afterwards():
        await bench.tick()
        slashed = await bench.chain.transact(bench.relayer, "slash", Phase.COMMIT, epoch, view, height, *first, *second)
        await bench.note("slash", slashed)


async def _measure_epoch(bench: Testbed, name: str) -> None:
    # Reverse the same servers: they are registered and staked, yet the contract must store a new validator list.
    next_validators = bench.quorum.addresses[::-1]
    params = keccak(b"gas params")
    header, certificate = bench.quorum.hand_over(2_047, next_validators, params)
    async with bench.revert_afterwards():
        await bench.tick()
        exact = exact_quorum(certificate, len(next_validators))
        arguments = epoch_arguments(header, exact, next_validators, params)
        await bench.note(name, await bench.chain.transact(bench.relayer, "advanceEpoch", *arguments))


async def _measure_region(bench: Testbed) -> None:
    """Measure beginning a region, settling in it, and moving a deposit to another region."""
    chain, note = bench.chain, bench.note
    bench.table["begin"] = bench.deploy_gas
    for case in _CASES:
        if case.name in {"settle_1", "settle_1000x10"}:
            async with bench.revert_afterwards():
                settled = await bench.settle(await _case_payload(bench, case))
                await note(f"region_{case.name}", settled)
    async with bench.revert_afterwards():
        shared_contract = market_address(SigningKey.derived("gas deployer 4").address)  # see `open_testbed`
        neighbour = await begin_region(
            chain, bench.relayer, shared_contract, parameters_of(bench.quorum.keys, keccak(b"gas neighbour"))
        )
        ue = await _funded_ue(bench, 0)
        await bench.tick()
        await note("request_move", await chain.transact(ue, "requestMove", neighbour.market))
        await bench.tick(EXIT_DELAY_S)
        await note("finish_move", await chain.transact(bench.relayer, "finishExit", ue.address))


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


async def _measure_check(bench: Testbed) -> int:
    """Measure the certificate and receipt checks of `verifyTask`, for a task whose Merkle path is empty."""
    leaf = keccak(b"gas task")
    batch = Batch(bench.chain_id, bench.chain.market, 1, leaf, keccak(b"gas payload"))
    proof = bench.quorum.settlement(batch, receipts=RECEIPTS, leaf=RECEIPTS - 2)
    data = interface().call("verifyTask", 1, leaf, batch.payload_hash, certificate_arguments(proof), leaf, 0, 1, [])
    meter = "0x" + keccak(b"gas meter")[12:].hex()
    call = {"to": meter, "data": "0x" + data.hex(), "gas": hex(10**6)}
    overrides = {meter: {"code": "0x" + _meter_code(bench.chain.market).hex()}}
    answer: str = await bench.chain.rpc("eth_call", call, "latest", overrides)
    return int(answer, 16)


async def measure_gas(anvil_url: str, profile: dict[str, dict[str, int]] | None = None) -> dict[str, int]:
    """Measure the whole table, which includes every name in BUDGETS. The chain's time must be before 2033.

    If `profile` is given, it is filled with each transaction's gas by cause. anvil must then run with --steps-tracing.
    """
    async with open_testbed(anvil_url, 4) as bench:
        bench.profile = profile
        table = bench.table
        table["deploy"] = bench.deploy_gas
        table["register"], table["register_first"] = bench.register_gas[-1], bench.register_gas[0]
        await _measure_market(bench)
        await _measure_settles(bench)
        table["check_4"] = await _measure_check(bench)
        await _measure_epoch(bench, "advance_epoch_4")
        await _measure_slash(bench)
    async with open_testbed(anvil_url, 4, region=True) as bench:
        table |= bench.table  # the setup has measured "share"
        bench.table, bench.profile = table, profile
        await _measure_region(bench)
    async with open_testbed(anvil_url, 13) as bench:
        bench.table, bench.profile = table, profile
        async with bench.revert_afterwards():
            gas_with_13 = (await bench.settle(await _case_payload(bench, _SINGLE_TASK))).gas_used
            table["more_13_validators"] = gas_with_13 - table["settle_1"]
        table["check_13"] = await _measure_check(bench)
        await _measure_epoch(bench, "advance_epoch_13")
    return table


def measure_on_fresh_anvil(profile: dict[str, dict[str, int]] | None = None) -> dict[str, int]:
    """Start anvil and measure the table on it. Raises Unavailable if anvil is not installed."""
    with start_anvil(arguments=() if profile is None else ("--steps-tracing",)) as anvil:
        return asyncio.run(measure_gas(anvil.url, profile))


def gas_json(table: Mapping[str, int]) -> str:
    """Format the table as it is committed in gas.json."""
    return json.dumps(dict(table), indent=1) + "\n"


MUST = BUDGETS  # backward compatibility
