"""One suite for every implementation of `ports.chain.Chain`, on anvil over JSON-RPC and on py-evm in this process.

`make test-slow` runs it under the rules of `chain.other_chains` too.
"""

import asyncio
import socket
import threading
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace
from typer.testing import CliRunner

from chain.certify import Quorum, certify, quorum_of
from chain.other_chains import OTHER_CHAINS, other_chain
from edgora.adapters.chain.anvil_chain import Anvil, find_anvil, start_anvil
from edgora.adapters.chain.chain_deploy import check_deployment, deploy_settlement, read_deployment, write_deployment
from edgora.adapters.chain.contract_chain import PAYOUT_GAS_LIMIT, ContractChain
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.cli import app
from edgora.crypto.sign import SigningKey
from edgora.deploy.setup.chain import anvil_arguments
from edgora.deploy.setup.run_folder import read_genesis
from edgora.ports.chain import Chain, FoundFact
from edgora.wire.chain.facts import EndScheduled
from edgora.wire.chain.settlement import (
    Exit,
    Line,
    LockLine,
    Payload,
    Section,
    ServerRow,
    Voucher,
    line_amount,
    lock_key,
    market_address,
    split,
)
from edgora.wire.encoding.codec import from_u96
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import Conflict, NotFound, Refused, RuleRefused, TooLarge, Unavailable, WireError
from edgora.wire.ledger.blocks import Phase, Vote
from edgora.wire.ledger.members import Handover, Member, members_hash
from edgora.wire.ledger.pbft import SignedVote
from edgora.wire.market import transactions as facts

GENESIS = keccak(b"chain port genesis")
DEPLOYER, RELAYER, UE = (SigningKey.derived(label) for label in ("port deployer", "port relayer", "port ue"))
LEDGER = Domain.ledger(7, GENESIS)
QUORUM = quorum_of(4, LEDGER)
SETTINGS = (QUORUM.addresses, 7, GENESIS, 1_000, 60, 10**18, 120)
MONEY = 10**21
FUNDED = [DEPLOYER, RELAYER, UE, *QUORUM.keys]


class Clock:
    """Time that passes when somebody sleeps; starts where anvil cannot be."""

    def __init__(self) -> None:
        self.now = 2_000_000_000.0

    def __call__(self) -> float:
        return self.now

    async def sleep(self, seconds: float) -> None:
        self.now += seconds
        await asyncio.sleep(0)


@pytest.fixture(scope="module")
def other_url() -> Iterator[Callable[[str], str]]:
    """Starts a chain when a test first asks for it."""
    with ExitStack() as running:
        yield cache(lambda name: running.enter_context(other_chain(name)))


@pytest.fixture(scope="module")
def anvil():
    if find_anvil() is None:
        yield None
        return
    with start_anvil() as running:
        yield running


class Bench:
    """A chain, and how to move its time."""

    def __init__(self, chain: ContractChain, clock: Clock | None) -> None:
        self.chain = chain
        self._clock = clock
        self._remote = chain if isinstance(chain, RpcChain) else None

    async def pass_time(self, seconds: int) -> None:
        if self._clock is not None:
            self._clock.now += seconds
            await self.chain.latest()
        elif self._remote is not None:
            await self._remote.rpc("evm_increaseTime", seconds)
            await self._remote.rpc("evm_mine")


@pytest.fixture(params=["anvil", "evm", *OTHER_CHAINS])
async def bench(
    request: pytest.FixtureRequest, anvil: Anvil | None, other_url: Callable[[str], str]
) -> AsyncIterator[Bench]:
    market = market_address(DEPLOYER.address)
    if request.param == "evm":
        from edgora.adapters.chain.evm_chain import (
            EvmChain,  # seconds, which only this process of the test run has to spend
        )

        clock = Clock()
        funded = {key.address: MONEY for key in FUNDED}
        inside = EvmChain(market, funded, clock=clock, sleep=clock.sleep)
        yield Bench(inside, clock)
        await inside.close()
        return
    url = (anvil and anvil.url) if request.param == "anvil" else other_url(request.param)
    if url is None:
        pytest.skip(f"no {request.param}")
    chain = RpcChain(url, market)
    snapshot = await chain.rpc("evm_snapshot")
    for key in FUNDED:
        await chain.set_balance(key.address, MONEY)
    yield Bench(chain, None)
    await chain.rpc("evm_revert", snapshot)
    await chain.close()


async def deployed(bench: Bench) -> ContractChain:
    await deploy_settlement(bench.chain, DEPLOYER, *SETTINGS)
    for key in QUORUM.keys:
        await bench.chain.register(key, key.address, keccak(key.address), 10**18)
    return bench.chain


async def all_facts(chain: Chain) -> list[FoundFact]:
    return list(await chain.events(0, (await chain.latest()).number))


async def test_deployment_is_idempotent_and_known_again(bench: Bench, tmp_path: Path) -> None:
    chain = bench.chain
    assert await chain.code_hash(chain.market) is None
    first = await deploy_settlement(chain, DEPLOYER, *SETTINGS)
    second = await deploy_settlement(chain, DEPLOYER, *SETTINGS)
    assert first.block > 0
    assert (await chain.creation(chain.market)).block == first.block
    assert await chain.creation(b"\7" * 20) is None, "the newest block has the creation of another contract"
    assert (second.block, second.code_hash, second.address) == (first.block, first.code_hash, "0x" + chain.market.hex())
    path = tmp_path / "deployment.json"
    write_deployment(path, first)
    assert read_deployment(path) == first
    await check_deployment(chain, first)
    assert await chain.validators() == QUORUM.addresses
    assert (await chain.head()).epoch == 0


async def test_other_parameters_at_the_same_address_are_refused(bench: Bench) -> None:
    await deploy_settlement(bench.chain, DEPLOYER, *SETTINGS)
    with pytest.raises(Conflict, match="code hash"):
        await deploy_settlement(bench.chain, DEPLOYER, *SETTINGS[:3], 2_000, *SETTINGS[4:])


async def test_used_deployer_is_refused(bench: Bench) -> None:
    await bench.chain.deploy(DEPLOYER, bytes(1))
    with pytest.raises(Conflict, match="fresh key"):
        await deploy_settlement(bench.chain, DEPLOYER, *SETTINGS)


async def test_parameters_that_the_constructor_refuses_name_the_rule(bench: Bench) -> None:
    with pytest.raises(RuleRefused) as refused:
        await deploy_settlement(bench.chain, DEPLOYER, QUORUM.addresses[:3], *SETTINGS[1:])
    assert refused.value.rule == "ConsortiumBadValidators"


async def test_a_contract_that_burns_gas_when_it_is_paid_burns_little_of_ours(bench: Bench) -> None:
    chain = await deployed(bench)
    market, offer = chain.market, keccak(b"offer")
    # Hands calls on to the market, and counts to 65,536 when it is paid: 2 million gas.
    count, hand_on = "5f5b60010180620100001160055700", f"5b365f5f375f5f365f3473{market.hex()}5af1603a575f5ffd5b00"
    code = bytes.fromhex("36601357" + count + hand_on)
    burner = (await chain.deploy(RELAYER, bytes((0x60, len(code))) + bytes.fromhex("8060095f395ff3") + code)).contract
    assert burner is not None
    chain.market = burner
    await chain.open(UE, offer, (await chain.latest()).time_s + 100, 10**16)
    await chain.transact(UE, "requestExit")
    chain.market = market
    await chain.deposit_for(RELAYER, burner, 10**16)
    await bench.pass_time(max(101, SETTINGS[4] + 1))
    before = await chain.balance(RELAYER.address)
    for pay in (chain.refund(RELAYER, burner, offer), chain.finish_exit(RELAYER, burner)):
        with pytest.raises(RuleRefused):
            await pay
    assert before - await chain.balance(RELAYER.address) <= 2 * PAYOUT_GAS_LIMIT * 2 * 10**9
    assert (await chain.lock_of(lock_key(burner, offer))).amount == (await chain.account(burner)).balance == 10**16


async def test_a_node_pays_out_to_an_address_that_the_chain_has_never_seen(bench: Bench) -> None:
    """A user without coins, whose new account costs 183,600 gas under Amsterdam's rules."""
    chain, user = await deployed(bench), SigningKey.derived("a user without coins")
    await chain.deposit_for(RELAYER, user.address, 10**16)
    order = Exit(0, (await chain.latest()).time_s + 1_000)
    signature = user.sign(order.digest(Domain.market(await chain.chain_id(), chain.market, GENESIS)))
    await chain.request_exit_for(RELAYER, user.address, order.valid_until, signature)
    await bench.pass_time(61)
    await chain.finish_exit(RELAYER, user.address)
    assert await chain.balance(user.address) == 10**16


async def test_chain_facts_of_a_whole_life(bench: Bench) -> None:
    """Every call once, and the facts that the ledger is told, in chain order."""
    chain = await deployed(bench)
    offer, spare = keccak(b"offer"), keccak(b"spare")
    chain_id = await chain.chain_id()
    domain = Domain.market(chain_id, chain.market, GENESIS)
    await chain.deposit_for(RELAYER, UE.address, 10**18)
    now = (await chain.latest()).time_s
    await chain.open(UE, offer, now + 1_000, 10**16)
    await chain.open(UE, spare, now + 1_000, 5)
    line = Line(0, 1, 10**6, 50)
    voucher = Voucher(10**17, now + 1_000)
    good = Section(UE.sign(voucher.digest(domain)), voucher.cap, voucher.valid_until, (line,))
    poor = SigningKey.derived("poor")
    bad = Section(poor.sign(voucher.digest(domain)), voucher.cap, voucher.valid_until, (line,))
    keys = [lock_key(UE.address, offer), keccak(b"no such lock")]
    payload = Payload((ServerRow(0, 5, 6), ServerRow(1, 7, 8)), (good, bad), tuple(LockLine(key, line) for key in keys))
    batch = certify(QUORUM, chain_id, chain.market, 1, payload, receipts=3, leaf=1, links=1)
    settled = await chain.settle(RELAYER, *batch)
    amount = line_amount(line)
    fee, rest = split(amount, 1_000)
    assert (await chain.earned(1)) == (2 * rest, 7, 8, 2)
    assert (await chain.earned(0)).balance == 2 * fee
    assert (await chain.account(UE.address))[:2] == (10**18 - amount, amount)
    assert await chain.lock_of(keys[0]) == (10**16 - amount, 0)
    assert (await chain.head()).batch_id == 1
    await chain.refund(RELAYER, UE.address, offer)
    exit_ = Exit(0, now + 1_000)
    signature = UE.sign(exit_.digest(domain))
    await chain.transact(RELAYER, "requestExitFor", UE.address, exit_.valid_until, signature)
    when = (await chain.account(UE.address)).exit_at_s
    await bench.pass_time(61)
    await chain.transact(RELAYER, "finishExit", UE.address)
    await chain.transact(UE, "requestExit")
    before = await chain.balance(poor.address)
    await chain.transact(QUORUM.keys[1], "withdraw", 1, poor.address)
    await chain.transfer(RELAYER, poor.address, 7)
    assert await chain.balance(poor.address) == before + 2 * rest + 7
    await chain.transact(QUORUM.keys[0], "setMeta", 0, keccak(b"meta"))
    members = tuple(Member(address, 3 - i, b"link key %d" % i) for i, address in enumerate(QUORUM.addresses[::-1]))
    handover = Handover(*QUORUM.hand_over(127, QUORUM.addresses[::-1], members_hash(members)), members)
    assert handover.is_consistent()
    await chain.advance_epoch(RELAYER, handover)
    assert await chain.validators() == QUORUM.addresses[::-1]
    await chain.transact(QUORUM.keys[3], "unbond", 3)
    with pytest.raises(RuleRefused, match="ConsortiumStakeLocked"):
        await chain.transact(QUORUM.keys[3], "withdrawStake", 3)
    asked = await chain.ending()
    header = replace(QUORUM.header(128), epoch=1, time_ms=1000 * asked.requested_at_s)
    next_quorum = Quorum(QUORUM.keys[::-1], QUORUM.domain, 1)
    await chain.answer_end(RELAYER, header, next_quorum.certificate(header, signers=range(4)))
    assert (asked.ends_at_s > 0, await chain.ending()) == (True, (2, asked.requested_at_s, 0, 0, 0))
    hashes = keccak(b"a"), keccak(b"b")
    votes = [(b, QUORUM.keys[2].sign(Vote(2, 0, 0, 9, b).digest(LEDGER))) for b in hashes]
    await chain.transact(RELAYER, "slash", 2, 0, 0, 9, *votes[0], *votes[1])
    server = await chain.server(2)
    assert server is not None
    assert (server.stake, server.signer) == (0, QUORUM.addresses[2])

    found = await all_facts(chain)
    kinds = [type(one.fact.fact) for one in found]
    assert kinds == [
        *[facts.ServerRegistered] * 4,
        facts.Deposited,
        facts.OfferOpened,
        facts.OfferOpened,
        facts.BatchSettled,
        facts.OfferRefunded,
        facts.ExitRequested,
        facts.Exited,
        facts.ExitRequested,
        facts.ServerMetaChanged,
        facts.EpochAdvanced,
        facts.ServerUnbonding,
        EndScheduled,
        EndScheduled,
        facts.ServerSlashed,
    ]
    by_kind = {type(one.fact.fact): one for one in found}
    batch_fact = by_kind[facts.BatchSettled]
    assert batch_fact.fact.fact == facts.BatchSettled(
        1, batch.task_root, (2 * amount).to_bytes(12, "big"), (poor.address,), (keys[1],)
    )
    assert (batch_fact.block_number, batch_fact.fact.block_hash) == (settled.block_number, settled.block_hash)
    assert batch_fact.fact.tx_index == settled.tx_index
    assert await chain.mined_at(settled.block_hash, settled.tx_index) == settled
    assert await chain.mined_at(settled.block_hash, 99) is await chain.mined_at(bytes([7]) * 32, 0) is None
    block = await chain.block(settled.block_number)
    assert block is not None
    assert block.hash == settled.block_hash
    assert by_kind[facts.ServerMetaChanged].fact.fact == facts.ServerMetaChanged(0, keccak(b"meta"))
    assert by_kind[facts.EpochAdvanced].fact.fact == facts.EpochAdvanced(1, 128)
    assert by_kind[facts.OfferRefunded].fact.fact == facts.OfferRefunded(
        offer, UE.address, (10**16 - amount).to_bytes(12, "big")
    )
    assert [one.fact.fact for one in found[-3:-1]] == [EndScheduled(1, asked.ends_at_s), EndScheduled(2, 0)]
    assert found[9].fact.fact == facts.ExitRequested(UE.address, when)
    assert from_u96(by_kind[facts.Exited].fact.fact.wei) == 10**18 - amount
    registered = [one.fact.fact for one in found[:4]]
    assert sorted(fact.id for fact in registered) == [0, 1, 2, 3]
    half = [one for one in found if one.block_number <= settled.block_number]
    assert list(await chain.events(0, settled.block_number)) == half
    assert list(await chain.events(settled.block_number + 1, found[-1].block_number)) == found[len(half) :]


async def test_two_votes_in_one_place_cost_the_stake(bench: Bench) -> None:
    chain, liar = await deployed(bench), QUORUM.keys[1]
    votes = [Vote(Phase.COMMIT, 0, 3, 9, keccak(block)) for block in (b"one", b"another")]
    first, second = (SignedVote(vote, liar.sign(vote.digest(QUORUM.domain))) for vote in votes)
    with pytest.raises(RuleRefused) as refused:
        await chain.slash(RELAYER, first, first)
    assert refused.value.rule == "ConsortiumNoFault"
    before = await chain.server(1)
    await chain.slash(RELAYER, first, second)
    fined = await chain.server(1)
    assert before is not None
    assert fined is not None
    assert fined.stake == 0
    assert await chain.burnt_wei() == before.stake * 9 // 10, "who proved it has the rest"


async def test_refusals_carry_the_contracts_name_for_them(bench: Bench) -> None:
    chain = await deployed(bench)
    with pytest.raises(RuleRefused) as refused:
        await chain.refund(RELAYER, UE.address, keccak(b"none"))
    assert refused.value.rule == "TaskMarketOfferUnknown"
    with pytest.raises(RuleRefused) as refused:
        await chain.register(QUORUM.keys[0], UE.address, bytes(32), 10**18)
    assert refused.value.rule == "ConsortiumSignerTaken"
    chain_id = await chain.chain_id()
    late = certify(QUORUM, chain_id, chain.market, 2, Payload())
    with pytest.raises(RuleRefused) as refused:
        await chain.settle(RELAYER, *late)
    assert refused.value.rule == "SettlementOutOfOrder"
    assert await chain.server(9) is None
    assert await chain.server_of(UE.address) is None
    assert await chain.offered_id(UE.address, 10**18) == 4


async def test_a_ledgers_larger_certificate_is_cut_to_a_quorum(bench: Bench) -> None:
    chain = await deployed(bench)
    chain_id = await chain.chain_id()
    batch = certify(QUORUM, chain_id, chain.market, 1, Payload((ServerRow(0, 1, 1),)))
    every = QUORUM.certificate(batch.proof.headers[-1], signers=range(4))
    assert len(every.signatures) == 4
    proof = type(batch.proof)(batch.proof.receipt, 0, (), batch.proof.headers, every)
    await chain.settle(RELAYER, 1, batch.task_root, batch.payload, proof)
    assert (await chain.head()).batch_id == 1


async def test_the_chain_says_what_a_batch_takes_and_whether_it_fits(bench: Bench) -> None:
    chain = await deployed(bench)
    payload = Payload(tuple(ServerRow(server, 1, 1) for server in range(4)))
    chain_id = await chain.chain_id()
    first, second = (certify(QUORUM, chain_id, chain.market, number, payload) for number in (1, 2))
    estimate = await chain.settle_gas(*first)
    assert await chain.gas_cap() == 2**24
    if not isinstance(chain, RpcChain):
        assert estimate is None
        return
    mined = await chain.settle(RELAYER, *first)
    assert estimate == pytest.approx(mined.gas_used, rel=0.03)
    assert await chain.settle_gas(*first, mined.block_number - 1) == estimate
    if await chain.is_ganache():  # its blocks' gas limit cannot change
        return
    block_gas_limit = (await chain.rpc("eth_getBlockByNumber", "latest", False))["gasLimit"]
    try:
        await chain.rpc("evm_setBlockGasLimit", hex(60_000))
        await chain.rpc("evm_mine")
        assert await chain.gas_cap() == 60_000
        with pytest.raises(Refused) as refused:
            await chain.settle(RELAYER, *second)
        assert isinstance(refused.value, TooLarge) or refused.value.rule == "OutOfGas"
    finally:
        await chain.rpc("evm_setBlockGasLimit", block_gas_limit)  # a snapshot does not restore it


async def test_the_block_time_is_what_usually_passes(bench: Bench) -> None:
    chain = bench.chain
    await chain.latest()
    for seconds in (3_600, 12, 13, 12):  # it stood still for an hour
        await bench.pass_time(seconds)
        await chain.latest()
    assert 12_000 <= chain.block_ms < 13_000


async def test_many_sends_of_one_key_at_once_take_a_nonce_each(bench: Bench) -> None:
    chain = await deployed(bench)
    sent = await asyncio.gather(*(chain.deposit_for(RELAYER, UE.address, wei) for wei in range(1, 9)))
    assert len({mined.tx_hash for mined in sent}) == 8
    assert (await chain.account(UE.address)).balance == 36


# ---- what is special to one --------------------------------------------------------------------------------------------


async def test_evm_mines_what_waits_together_and_never_ahead_of_wall_time() -> None:
    from edgora.adapters.chain.evm_chain import EvmChain

    clock = Clock()
    chain = EvmChain(
        market_address(DEPLOYER.address), {key.address: MONEY for key in FUNDED}, clock=clock, sleep=clock.sleep
    )
    await deploy_settlement(chain, DEPLOYER, *SETTINGS)
    sent = await asyncio.gather(*(chain.deposit_for(key, UE.address, 1) for key in QUORUM.keys))
    assert len({mined.block_number for mined in sent}) == 1
    assert [mined.tx_index for mined in sent] == [0, 1, 2, 3]
    for _ in range(3):
        await chain.deposit_for(RELAYER, UE.address, 1)
        newest = await chain.latest()
        assert newest.time_s <= clock.now
    blocks = [await chain.block(number) for number in range(newest.number + 1)]
    times = [block.time_s for block in blocks if block is not None]
    assert times == sorted(set(times))
    assert await chain.block(newest.number + 1) is None
    clock.now += 5
    assert (await chain.latest()).time_s == int(clock.now), "time passes although nobody sends"
    assert (await chain.latest()).number == newest.number + 1
    clock.now += 5
    seen = await asyncio.gather(*(chain.latest() for _ in range(4)))  # as the servers of one process ask
    assert {(block.number, block.time_s) for block in seen} == {(newest.number + 2, int(clock.now))}
    await chain.close()


async def test_evm_that_closes_while_it_mines_leaves_nobody_waiting() -> None:
    from edgora.adapters.chain.evm_chain import EvmChain

    mining, closed = threading.Event(), threading.Event()

    class Slow(EvmChain):
        def _mine_batch(self, batch: Any) -> Any:
            mining.set()
            closed.wait()
            return super()._mine_batch(batch)

    chain = Slow(market_address(DEPLOYER.address), {DEPLOYER.address: MONEY})
    sending = asyncio.create_task(chain.deploy(DEPLOYER, b""))
    await asyncio.to_thread(mining.wait)
    await chain.close()
    closed.set()
    with pytest.raises(asyncio.CancelledError):
        await sending


@pytest.fixture
def closed_port() -> Iterator[int]:
    """Bound by us and not listening: every connection is refused."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield held.getsockname()[1]


async def test_unreachable_chain_is_unavailable(closed_port: int) -> None:
    chain = RpcChain(f"http://127.0.0.1:{closed_port}", bytes(20))
    with pytest.raises(Unavailable, match=rf"127\.0\.0\.1:{closed_port}"):
        await chain.latest()
    await chain.close()


async def test_missing_or_broken_deployment_file_names_itself(tmp_path: Path) -> None:
    path = tmp_path / "deployment.json"
    with pytest.raises(NotFound, match=r"deployment\.json"):
        read_deployment(path)
    path.write_text("{}")
    with pytest.raises(WireError, match=r"deployment\.json"):
        read_deployment(path)


def test_anvil_that_cannot_start_says_why(tmp_path: Path, closed_port: int) -> None:
    fake = tmp_path / "anvil"
    fake.write_text("#!/bin/sh\necho no such option >&2\nexit 3\n")
    fake.chmod(0o755)
    with pytest.raises(Unavailable, match="no such option"):
        start_anvil(binary=fake)
    with pytest.raises(Unavailable, match=f"{closed_port} is taken"):
        start_anvil(binary=fake, port=closed_port)
    with pytest.raises(Unavailable, match="missing cannot be started: No such file"):
        start_anvil(binary=tmp_path / "missing")


async def test_a_chain_with_rules_older_than_shanghai_is_refused_before_anything_is_paid() -> None:
    if find_anvil() is None:
        pytest.skip("no anvil")
    with start_anvil(arguments=("--hardfork", "paris")) as old:
        chain = RpcChain(old.url, market_address(DEPLOYER.address))
        with pytest.raises(Refused, match="lacks the instruction PUSH0"):
            await deploy_settlement(chain, DEPLOYER, *SETTINGS)
        assert (await chain.latest()).number == 0
        await chain.close()


async def test_a_local_chain_with_free_gas_charges_nothing_and_still_signs_for_its_own_accounts(tmp_path: Path) -> None:
    if find_anvil() is None:
        pytest.skip("no anvil")
    CliRunner().invoke(app, ["genesis", f"--folder={tmp_path}"])
    with start_anvil(arguments=anvil_arguments(read_genesis(tmp_path))) as free:
        chain = RpcChain(free.url, market_address(DEPLOYER.address))
        sender = (await chain.rpc("eth_accounts"))[0]
        await chain.rpc("eth_sendTransaction", {"from": sender, "to": sender})
        await chain.set_balance(UE.address, 7)
        await chain.transfer(UE, RELAYER.address, 7)
        assert await chain.balance(RELAYER.address) == 7
        await chain.close()
