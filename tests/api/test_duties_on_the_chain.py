"""Duties towards the chain: servers register, settle batches in turns, give locks back, and slash who voted twice."""

import asyncio
import re
from typing import Any

import pytest
from msgspec.structs import asdict, replace

from api.devices import TestUe
from api.world import ADVERT, PARAMS, Platform
from edgora.crypto.proof import check_receipt_proof
from edgora.crypto.sign import SigningKey
from edgora.deploy.operate import doctor
from edgora.ports.chain import NeverAccepted
from edgora.ports.consensus import EvidenceView
from edgora.wire.chain.settlement import lock_key
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import RuleRefused, TooLarge
from edgora.wire.ledger.blocks import Kind, Phase, Vote
from edgora.wire.ledger.members import EpochRecord
from edgora.wire.ledger.pbft import Evidence, Offence, SignedVote
from edgora.wire.market.gas import PricedParams
from edgora.wire.market.terms import LongAdvert
from edgora.wire.market.transactions import TaskState

pytestmark = pytest.mark.asyncio(loop_scope="module")


async def test_registration_follows_the_genesis_order_and_adverts_commit_a_tip(platform: Platform) -> None:
    assert [platform.chain.registered[key.address] for key in platform.signing] == [0, 1, 2, 3]
    first: dict[bytes, LongAdvert] = {}
    for tx, receipt in platform.ordered(Kind.ADVERT):
        if not receipt.code:
            first.setdefault(tx.tx.sender, decode(tx.tx.payload, LongAdvert))
    assert len(first) == len({advert.tip for advert in first.values()}) == 4
    assert all(advert.tip is not None for advert in first.values())


async def test_a_deposit_from_the_faucet_counts_at_once_and_other_facts_wait(platform: Platform) -> None:
    await asyncio.sleep(5)  # until the registrations are old
    began_ms = platform.clock.now_ms()
    ue = await platform.funded_ue()
    assert platform.clock.now_ms() - began_ms < 500

    began_ms = platform.clock.now_ms()
    platform.chain.put(platform.chain.dev.request_exit(ue.key.address, began_ms // 1000))
    await platform.funded_ue()
    assert platform.clock.now_ms() - began_ms >= 2_000, "facts keep their order, and the exit must be saved first"


async def test_no_node_keeps_sending_a_batch_that_the_contract_has_paid() -> None:
    async with Platform() as platform:
        chain, senders = platform.chain, list[bytes]()

        async def settle_unseen(key: SigningKey, batch_id: int, *_: Any) -> None:
            senders.append(key.address)
            chain.dev.batch_id = batch_id  # paid, and the ledger does not learn of it
            raise RuleRefused("the contract reverted", rule="Reverted")

        chain.settle = settle_unseen
        await (await platform.funded_ue()).submit()
        await platform.until(lambda: bool(senders))
        await asyncio.sleep(60)
    assert len(senders) == len(set(senders))


async def test_on_a_development_chain_too_servers_sell_no_more_speed_than_they_keep() -> None:
    async with Platform(settings={"measured_speed": 3_000_000}, adverts=[ADVERT] * 4) as platform:
        listed = (await platform.clients[0].get("/v1/servers")).json()["items"]
    assert [server["advert"]["speed"] for server in listed] == [3_000_000] * 4, "the settings say 100 M"


@pytest.mark.slow
async def test_a_validator_that_votes_twice_gets_no_more_work_and_loses_its_stake() -> None:
    async with Platform() as platform:
        liar, domain, market = platform.signing[2], platform.genesis.ledger_domain(), platform.ledger.market
        votes = [Vote(Phase.COMMIT, 0, 3, 9, keccak(block)) for block in (b"one", b"another")]
        first, second = (SignedVote(vote, liar.sign(vote.digest(domain))) for vote in votes)
        proof = encode(Evidence(0, Offence.DOUBLE_VOTE, 2, first, second))
        for consensus in platform.consensus:
            consensus.evidence = (EvidenceView(Offence.DOUBLE_VOTE, 2, proof),)
        known = [node.follower.executor.members for node in platform.nodes]
        for members in known:
            members.next_term = EpochRecord(
                1, 10**9, ()
            )  # the contract would not take these validators without their stakes
        await platform.until(lambda: market.conviction(liar.address) is not None)
        await asyncio.sleep(60)  # of idle time, which passes at once
        assert not platform.chain.slashed
        for members in known:
            members.next_term = None
        await platform.until(lambda: bool(platform.chain.slashed))
        assert platform.chain.slashed == [(2, first, second)]
        assert [receipt.code for _, receipt in platform.ordered(Kind.EVIDENCE)] == [0]
        assert [server.id for server in market.servers() if market.is_live(server)] == [0, 1, 3]
        assert market.conviction(liar.address) is not None


@pytest.mark.slow
async def test_batches_are_settled_in_turns_even_if_the_first_is_gone() -> None:
    async with Platform() as platform:
        ue = await platform.funded_ue()
        task = await ue.submit()
        await platform.until(lambda: platform.state(task) == "SETTLED")
        assert [batch for batch, _ in platform.chain.settled] == [1]
        proof = platform.chain.proofs[0]
        assert check_receipt_proof(proof, platform.genesis.addresses, platform.genesis.ledger_domain()) is None
        await platform.nodes[2].stop()
        platform.ledger.handlers.pop(2, None)
        second = await ue.submit(source=0)
        await platform.until(lambda: platform.state(second) == "SETTLED")
        assert [batch for batch, _ in platform.chain.settled] == [1, 2]
        assert platform.chain.settled[1][1] != 2, "it was validator 2's turn, which is gone: another one pays"


@pytest.mark.slow
async def test_who_is_paid_for_settling_waits_until_gas_costs_no_more() -> None:
    params = PricedParams(**{**asdict(PARAMS), "batch_ms": 600_000}, gas_price=1)
    async with Platform(params=params) as platform:
        platform.chain.gas, tried, settle = 1_001, [], platform.chain.settle

        async def noted(key: SigningKey, *batch: Any) -> Any:
            tried.append(platform.chain.registered[key.address])
            return await settle(key, *batch)

        platform.chain.settle = noted
        task = await (await platform.funded_ue()).submit(price=1_000)
        settling = [next(duty for duty in node.duties if duty.name == "settle") for node in platform.nodes]
        await platform.until(lambda: all("until gas is cheaper" in duty.says for duty in settling))
        later = platform.clock.now_ms() + 20_000  # everybody's turn would have come
        await platform.until(lambda: platform.clock.now_ms() > later)
        assert tried == []
        platform.chain.gas = 1_000
        await platform.until(lambda: platform.state(task) == "SETTLED")
        assert tried[0] == 1, "the one whom the task pays; others look later whether it has settled"
        assert platform.chain.settled == [(1, 1)]
        told = (await platform.clients[0].get(f"/v1/tasks/{task}")).json()
        assert int(told["maximum"]) == 10**13 + 103_924 * 1_000
        assert 0 < int(told["settling"]) <= 103_924 * 1_000
        servers = (await platform.clients[0].get("/v1/servers")).json()["items"]
        assert sum(int(server["earned"]) for server in servers) == int(told["amount"]) + int(told["settling"])


@pytest.mark.slow
@pytest.mark.parametrize(
    "obstacle",
    [
        "smaller blocks",
        *(
            pytest.param(name, marks=pytest.mark.slow)
            for name in ("dearer writes", "the pool's limit on bytes", "in unknown words")
        ),
    ],
)
async def test_a_certified_batch_that_the_chain_cannot_take_blocks_no_later_one(obstacle: str) -> None:
    params = PricedParams(**{**asdict(PARAMS), "batch_ms": 5_000}, gas_price=100_000)
    async with Platform(params=params) as platform:
        chain, settle = platform.chain, platform.chain.settle
        ues = [TestUe(platform, f"one of many {number}") for number in range(4)]
        for ue in ues:
            chain.put(chain.dev.deposit(ue.key.address, 10**18))
        await platform.funded_ue()
        await platform.until(lambda: all(platform.ledger.market.account(ue.key.address) for ue in ues))
        chain.gas = 10**9  # too dear, so the certified batch waits
        tasks = [await ue.submit(price=2_000) for ue in ues]
        await platform.until(lambda: len(list(platform.ledger.market.tasks(TaskState.CERTIFIED))) == len(tasks))

        async def at_most_300_bytes(key: SigningKey, batch_id: int, root: bytes, payload: bytes, proof: Any) -> Any:
            if len(payload) > 300:
                raise (NeverAccepted if obstacle == "in unknown words" else TooLarge)("oversized data")
            return await settle(key, batch_id, root, payload, proof)

        match obstacle:
            case "smaller blocks":
                chain.cap = 120_000
            case "dearer writes":
                chain.cost = 2**24 / 120_000
            case _:
                chain.settle = at_most_300_bytes
        chain.gas = 0
        tasks.append(await ues[0].submit(price=2_000))
        await platform.until(lambda: all(platform.state(task) == "SETTLED" for task in tasks))
        first = (await platform.clients[0].get("/v1/batches/1")).json()
        assert (first["reason"]["code"], first["lines"]) == ("TOO_LARGE", 0)
        for ue in ues:
            assert platform.ledger.market.account(ue.key.address).spent == chain.dev.accounts[ue.key.address].spent > 0


@pytest.mark.slow
async def test_nodes_show_the_batch_that_the_chain_paid_though_it_was_withdrawn() -> None:
    params = PricedParams(**{**asdict(PARAMS), "batch_ms": 5_000}, gas_price=100_000)
    async with Platform(params=params) as platform:
        chain, ue = platform.chain, await platform.funded_ue()
        chain.gas = 10**9
        tasks = [await ue.submit(price=2_000) for _ in range(2)]
        await platform.until(lambda: len(list(platform.ledger.market.tasks(TaskState.CERTIFIED))) == len(tasks))
        before, batch = (await platform.clients[0].get("/v1/batches/1")).json(), platform.ledger.market.batch().record
        chain.cap = 50_000
        await platform.until(lambda: platform.ledger.market.batch().record.lines == ())
        chain.put(chain.dev.settle(1, batch.task_root, batch.payload, platform.clock.now_ms() // 1000))
        await platform.until(lambda: all(platform.state(task) == "SETTLED" for task in tasks))
        after = (await platform.clients[0].get("/v1/batches/1")).json()
        assert (after["task_root"], after["lines"], after["state"]) == (before["task_root"], 2, "SETTLED")


async def test_locks_are_refunded_to_their_ue(platform: Platform) -> None:
    ue = await platform.funded_ue()
    now_s = platform.clock.now_ms() // 1000
    platform.chain.put(platform.chain.dev.open(ue.key.address, b"\7" * 32, 10**15, now_s + 20))
    await platform.until(lambda: len(list(platform.ledger.market.locks())) == 1)
    await platform.until(lambda: not list(platform.ledger.market.locks()))
    assert not platform.chain.dev.locks


@pytest.mark.slow
async def test_a_lock_is_refunded_even_if_the_first_validator_is_gone() -> None:
    async with Platform() as platform:
        ue, offer = await platform.funded_ue(), b"\7" * 32
        platform.chain.put(platform.chain.dev.open(ue.key.address, offer, 10**15, platform.clock.now_ms() // 1000 + 20))
        await platform.until(lambda: len(list(platform.ledger.market.locks())) == 1)
        first = int.from_bytes(lock_key(ue.key.address, offer)[:8], "big") % 4
        await platform.nodes[first].stop()
        platform.ledger.handlers.pop(first, None)
        await platform.until(lambda: not platform.chain.dev.locks)


async def doctor_on_the_chain(platform: Platform) -> doctor.Finding:
    findings = await doctor._check_node(platform.clients[0], platform.urls[0], {})
    return next(finding for finding in findings if finding.name.startswith("chain of"))


async def test_a_chain_that_is_away_is_waited_for() -> None:
    params = replace(PARAMS, margin_ms=50_000)
    async with Platform(params=params) as platform:
        ue = await platform.funded_ue()
        platform.chain.down = True
        await platform.until(lambda: not platform.nodes[0].follower.chain_seen(platform.clock.now_ms()))
        info = (await platform.clients[0].get("/v1/info")).json()
        assert info["chain_seen"] is False
        status = (await platform.clients[0].get("/v1/status")).json()
        assert "have not seen the chain" in status["chain_sentence"]
        draft = ue.sealed()
        stored = (await draft.upload()).json()["stored"]
        posting = asyncio.ensure_future(draft.post(stored))
        await platform.until(lambda: "unreachable" in platform.duty(0, "chain_facts").says)
        platform.chain.down = False
        answer = await posting
        assert answer.status_code == 202, answer.text


@pytest.mark.slow
async def test_readyz_doctor_and_metrics_say_when_the_chain_is_not_seen() -> None:
    async with Platform() as platform:
        platform.chain.down = True
        await platform.until(lambda: bool(platform.duty(0, "chain_facts").unseen))
        ready = await platform.clients[0].get("/readyz")
        assert ready.status_code == 503
        assert ready.json()["detail"].startswith("the chain is not seen: the chain is unreachable")
        assert (await doctor_on_the_chain(platform)).verdict == "bad"
        assert re.search(r"^edgora_chain_unseen\S* 1", (await platform.clients[0].get("/metrics")).text, re.MULTILINE)
        platform.chain.down = False
        await platform.until(lambda: "attested" in platform.duty(0, "chain_facts").says)
        assert (await platform.clients[0].get("/readyz")).status_code == 200
        assert (await doctor_on_the_chain(platform)).verdict == "ok"
