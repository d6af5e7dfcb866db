"""Every flow that sends a transaction pays once, whichever of its calls to the chain goes wrong, and however.

A flow that fails or is killed is run again, as its user or its node does. In the end all balances and nonces are those
of one clean run. EDGORA_TEST_SEED draws other delays and garbles.
"""

import asyncio
import os
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from contextlib import suppress
from pathlib import Path
from random import Random
from types import SimpleNamespace as Stub
from typing import NamedTuple

import pytest

from chain.certify import certify, quorum_of
from chain.unreliable import FAULTS, GARBLES, SEND, Direct, Unreliable
from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.adapters.chain.chain_deploy import deploy_settlement
from edgora.adapters.chain.chain_region import ensure_region
from edgora.adapters.chain.payments import Payer
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.crypto.sign import SigningKey
from edgora.node.chain.exits import ExitRelay
from edgora.node.chain.registration import Registration
from edgora.node.chain.reward_pool import RewardPool
from edgora.node.serving.development import Faucet
from edgora.wire import rest
from edgora.wire.chain.region import ContractParameters
from edgora.wire.chain.settlement import Exit, Line, Payload, Section, ServerRow, Voucher, market_address
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import EdgoraError, Unavailable
from edgora.wire.ledger.blocks import Phase, Vote
from edgora.wire.ledger.members import Handover, Member, members_hash
from edgora.wire.ledger.pbft import SignedVote
from support.plugins.sizes import sized

SEED = os.environ.get("EDGORA_TEST_SEED", "0")
GENESIS = keccak(b"once")
QUORUM = quorum_of(4, Domain.ledger(7, GENESIS))
TERMS = ContractParameters(QUORUM.addresses, 7, GENESIS, 1_000, 60, 10**18, 120)
KEYS = DEPLOYER, USER, LEAVER, OWNER, RETIRED, NEW = [SigningKey.derived(f"once {number}") for number in range(6)]
NODE = QUORUM.keys[0]
MARKET = market_address(DEPLOYER.address)
DOMAIN = Domain.market(31337, MARKET, GENESIS)
START_S = 1_800_000_000
FAR_S = START_S + 50_000
READ_FAULTS = ["lost", "delayed", "repeated", "garbled", "killed"]
"""A read changes nothing, so the other faults are the same as one of these."""
EXPIRED = keccak(b"expired offer")


def batch(number: int):
    voucher = Voucher(10**17, FAR_S)
    section = Section(USER.sign(voucher.digest(DOMAIN)), voucher.cap, FAR_S, (Line(0, 1, 10**6, 50),))
    return certify(QUORUM, 31337, MARKET, number, Payload((ServerRow(0, 5, 6), ServerRow(4, 7, 8)), (section,)))


async def prepare(url: str) -> None:
    """Make a contract on which each flow has something to do."""
    chain = RpcChain(url, MARKET)
    for key in (*KEYS, *QUORUM.keys):
        await chain.rpc("anvil_setBalance", "0x" + key.address.hex(), hex(10**20))
    await deploy_settlement(chain, DEPLOYER, *TERMS)
    for key in (*QUORUM.keys, OWNER, RETIRED):
        await chain.register(key, key.address, bytes(32), 10**18)
    for key in (USER, LEAVER):
        await chain.deposit_for(key, key.address, 10**18)
    await chain.settle(NODE, *batch(1))
    await chain.open(USER, EXPIRED, (await chain.latest()).time_s + 1_000, 10**15)
    await chain.transact(LEAVER, "requestExit")
    await chain.transact(RETIRED, "unbond", 5)
    await chain.rpc("evm_increaseTime", 10_000)
    await chain.rpc("evm_mine")
    await chain.rpc("evm_setAutomine", False)
    await chain.close()


@pytest.fixture(scope="module")
def anvil() -> Iterator[Direct]:
    if find_anvil() is None:
        pytest.skip("no anvil")
    # Without a base fee that moves, gas costs the same in every run.
    with start_anvil(timestamp_s=START_S, arguments=("--base-fee", "0")) as running:
        asyncio.run(prepare(running.url))
        direct = Direct(running.url)
        yield direct
        direct.close()


class Disk(dict[str, bytes]):
    """What outlasts a process: a node's journal, and a person's folder."""

    put = dict.__setitem__
    folder: Path


class Flow(NamedTuple):
    run: Callable[[RpcChain, Disk], Awaitable[object]]
    done: str = "never said"
    """What the flow is told if it is run again when its work is done."""


def command(key: SigningKey, function: str, *arguments: object, wei: int = 0, done: str = "never said") -> Flow:
    """The steps of `ContractSession.transact`."""

    async def run(chain: RpcChain, disk: Disk) -> None:
        payer = Payer(chain, key, disk.folder)
        await payer.pay(await payer.prepare_bill(function, *arguments, wei=wei))

    return Flow(run, done)


async def deposit(chain: RpcChain, disk: Disk) -> None:
    payer = Payer(chain, USER, disk.folder)
    paid = await payer.pay(await payer.prepare_bill("depositFor", USER.address, wei=10**17), keep_saved=True)
    await chain.account(USER.address)
    await payer.delete_saved(paid)


async def deploy(chain: RpcChain, _: Disk) -> int:
    return (await deploy_settlement(chain, NEW, *TERMS)).block > 0


async def region(chain: RpcChain, _: Disk) -> int:
    return (await ensure_region(chain, NEW, market_address(NEW.address), TERMS)).block > 0


async def faucet(chain: RpcChain, disk: Disk) -> None:
    order = rest.FaucetOrder(address="0x" + USER.address.hex(), wei="5")
    await Faucet(chain, DEPLOYER, 10**18, lambda: 0, journal=disk).give(order, "an id")


async def pool(chain: RpcChain, _: Disk) -> None:
    await RewardPool(Stub(), chain, Stub(key=DEPLOYER), Stub(fixed_gwei=5, line_gwei=1)).refill()


def registration(key: SigningKey, index: int) -> Flow:
    async def run(chain: RpcChain, _: Disk) -> None:
        genesis = Stub(chain_id=31337, is_development=True, market_address=MARKET, min_stake_gwei=10**9)
        genesis.contract_parameters, genesis.deployer = TERMS, DEPLOYER.address
        member = Stub(genesis=genesis, signer=key, index=index, market=Stub(server=lambda _: None))
        duty = Registration(member, chain, keccak(b"key document"), None)
        if not await duty._try():
            raise Unavailable(duty.says)

    return Flow(run)


async def relayed_exit(chain: RpcChain, _: Disk) -> None:
    order = rest.ExitOrder(valid_until_s=FAR_S, signature="0x" + USER.sign(Exit(0, FAR_S).digest(DOMAIN)).hex())
    await ExitRelay(chain, NODE, 0, lambda: 0).announce("0x" + USER.address.hex(), order)


async def relayed_withdrawal(chain: RpcChain, _: Disk) -> None:
    await ExitRelay(chain, NODE, 0, lambda: 0).pay_out("0x" + LEAVER.address.hex())


BATCH = batch(2)
VOTES = [
    SignedVote(vote, QUORUM.keys[1].sign(vote.digest(QUORUM.domain)))
    for vote in (Vote(Phase.COMMIT, 0, 3, 9, keccak(block)) for block in (b"one", b"another"))
]
MEMBERS = tuple(Member(address, 3 - i, b"link key") for i, address in enumerate(QUORUM.addresses[::-1]))
HANDOVER = Handover(*QUORUM.hand_over(127, QUORUM.addresses[::-1], members_hash(MEMBERS)), MEMBERS)
FLOWS = {
    "wallet deposit": Flow(deposit),
    "wallet exit": command(USER, "requestExit"),
    "wallet withdraw": command(LEAVER, "finishExit", LEAVER.address),
    "submit --pay lock": command(USER, "open", keccak(b"offer"), FAR_S, wei=10**15),
    "server register": command(NEW, "register", NEW.address, bytes(32), wei=10**18),
    "server meta": command(OWNER, "setMeta", 4, keccak(b"keys")),
    "server withdraw": command(OWNER, "withdraw", 4, OWNER.address),
    "server unbond": command(OWNER, "unbond", 4),
    "server stake": command(RETIRED, "withdrawStake", 5),
    "deploy": Flow(deploy),
    "deploy a region": Flow(region),
    "faucet": Flow(faucet),
    "reward pool": Flow(pool),
    "registration": registration(NEW, 6),
    "key document": registration(OWNER, 4),
    "relayed exit": Flow(relayed_exit),
    "relayed withdrawal": Flow(relayed_withdrawal, "the deposit of 0 ether"),
    "settling": Flow(lambda chain, _: chain.settle(NODE, *BATCH), "SettlementOutOfOrder"),
    "refund": Flow(lambda chain, _: chain.refund(NODE, USER.address, EXPIRED), "TaskMarketOfferUnknown"),
    "evidence": Flow(lambda chain, _: chain.slash(NODE, *VOTES), "the contract refused"),
    "epochs": Flow(lambda chain, _: chain.advance_epoch(NODE, HANDOVER), "the contract refused"),
}


def books(anvil: Direct) -> list[str]:
    accounts = ["0x" + key.address.hex() for key in (*KEYS, NODE)]
    nonces = [anvil("eth_getTransactionCount", account, "latest") for account in accounts]
    return nonces + [anvil("eth_getBalance", account, "latest") for account in (*accounts, "0x" + MARKET.hex())]


async def outcome(anvil: Direct, flow: Flow, way: Unreliable) -> tuple[object, list[str]]:
    """Run a flow until it has ended well. Return its result and the books, and undo it."""
    snapshot, disk, result = anvil("evm_snapshot"), Disk(), None
    with tempfile.TemporaryDirectory() as folder:
        disk.folder = Path(folder)
        try:
            for runs_left in range(4, -1, -1):
                chain = way.connect()
                running, killed = asyncio.ensure_future(flow.run(chain, disk)), asyncio.create_task(way.killed.wait())
                await asyncio.wait((running, killed), return_when=asyncio.FIRST_COMPLETED)
                running.cancel()
                killed.cancel()
                await chain.close()
                try:
                    with suppress(asyncio.CancelledError):
                        result = await running
                        break
                except EdgoraError as error:
                    if flow.done in error.detail:
                        break
                    if not runs_left:
                        raise
            way.settle()
            return result if isinstance(result, bool) else None, books(anvil)
        finally:
            way.settle()
            anvil("evm_revert", snapshot)


async def check(anvil: Direct, name: str, faults_of: Callable[[str], list[str]]) -> None:
    """`faults_of` says which faults to try on a call of a method."""
    flow, rng = FLOWS[name], Random(f"{SEED} {name}")
    ways = [Unreliable(anvil, MARKET, "", -1, rng, slow=slow) for slow in (False, True)]
    clean = await outcome(anvil, flow, ways[0])
    assert clean[1] != books(anvil)
    assert await outcome(anvil, flow, ways[1]) == clean
    for at, method in enumerate(ways[1].calls):
        for fault in faults_of(method):
            same_call = ways[0].calls[: at + 1] == ways[1].calls[: at + 1]
            way = Unreliable(anvil, MARKET, fault, at, rng, slow=not same_call or rng.random() < 0.5)
            try:
                assert await outcome(anvil, flow, way) == clean
            except BaseException as error:
                error.add_note(f"call {at}, {method}: {way.fault}. All calls: {way.calls}")
                raise


@pytest.mark.slow
@pytest.mark.parametrize("name", FLOWS)
async def test_a_flow_pays_once_whatever_befalls_its_send(anvil: Direct, name: str) -> None:
    await check(anvil, name, lambda method: list(FAULTS) if method == SEND else [])


async def test_a_deposit_is_made_once_whatever_is_answered_to_its_send_or_for_its_receipt(anvil: Direct) -> None:
    calls = SEND, "eth_getTransactionReceipt"
    await check(anvil, "wallet deposit", lambda method: list(GARBLES) if method in calls else [])


@pytest.mark.slow
@pytest.mark.timeout(300)
@pytest.mark.parametrize("name", sized(["settling"], list(FLOWS)))
async def test_a_flow_pays_once_whatever_befalls_any_of_its_calls(anvil: Direct, name: str) -> None:
    await check(anvil, name, lambda method: [*FAULTS, *GARBLES] if method == SEND else READ_FAULTS)
