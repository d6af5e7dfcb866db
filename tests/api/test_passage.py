"""Nodes bring a ledger under old rules to the working version, and do nothing else until it holds."""

import asyncio
from contextlib import AsyncExitStack, asynccontextmanager
from unittest import mock

import pytest

from api.test_api_refusals import refused
from api.test_simulated_platform import ORDER
from edgora.lab.platform_sim import SimulatedPlatform
from edgora.node.duties.passage import pass_to_working_rules
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.ledger.blocks import Kind, SignedTx, Tx, Upgrade
from edgora.wire.versions import WORKING_VERSION

pytestmark = pytest.mark.asyncio


def kinds_under_old_rules(platform):
    upgrades = platform.ledger.executor.upgrades
    blocks = (
        stored.block
        for height, stored in platform.ledger.store.blocks.items()
        if upgrades.version_at(height) < WORKING_VERSION
    )
    return {Kind(signed.tx.kind) for block in blocks for signed in block.txs}


@asynccontextmanager
async def short_of_a_quorum(**options):
    """Nodes 2 and 3 vote but approve nothing, as those of 0.9.0 would, until they are started again."""

    async def pass_unless_held_back(member):
        await (asyncio.Event().wait() if member.index in {2, 3} else pass_to_working_rules(member))

    async with AsyncExitStack() as stack:
        with mock.patch("edgora.node.api_node.pass_to_working_rules", pass_unless_held_back):
            platform = await stack.enter_async_context(SimulatedPlatform(version=3, live=False, **options))
            await asyncio.sleep(60)
        assert platform.ledger.market.version == 3
        yield platform


async def post_tx(platform, index, kind, payload, lane):
    key, follower = platform.signing[index], platform.nodes[0].follower
    tx = Tx(kind, key.address, lane, follower.next_seq(key.address, lane), follower.height + 100, payload)
    signed = SignedTx(tx, key.sign(tx.digest(platform.genesis.ledger_domain())))
    return await platform.clients[0].post(
        "/v1/tx", content=encode(signed), headers={"content-type": "application/msgpack"}
    )


@pytest.mark.parametrize("version", range(1, WORKING_VERSION))
async def test_validators_approve_exactly_the_working_version_and_then_serve(version):
    async with SimulatedPlatform(version=version, strangers=1) as platform:
        assert (await platform.user().compute(ORDER)).output == b"olleh"
        assert platform.ledger.market.version == WORKING_VERSION
        approvals = [signed.tx for signed, _ in platform.ordered(Kind.RECONFIG)]
        assert {decode(tx.payload, Upgrade) for tx in approvals} == {Upgrade(WORKING_VERSION, 0)}
        assert sorted(tx.sender for tx in approvals) == sorted(key.address for key in platform.signing[:4])
        assert kinds_under_old_rules(platform) == {Kind.NOOP, Kind.RECONFIG}


async def test_a_ledger_under_the_working_rules_gets_no_approval():
    async with SimulatedPlatform(version=WORKING_VERSION) as platform:
        assert platform.ordered(Kind.RECONFIG) == []


@pytest.mark.slow
async def test_without_a_quorum_a_node_serves_reads_refuses_tasks_and_makes_no_blocks():
    async with short_of_a_quorum() as platform:
        node, height = platform.clients[0], platform.ledger.head.height
        await asyncio.sleep(600)
        assert platform.ledger.head.height == height
        status = (await node.get("/v1/status")).json()
        assert (status["selling"], list(status["troubles"])) == (False, ["sales_trouble"])
        assert "follows version 3 of the rules" in status["sales_trouble"]
        assert not (await node.get("/v1/consortium")).json()["can_vote"]
        assert (await node.get("/v1/servers")).is_success
        answer = await post_tx(platform, 2, Kind.TASK, b"", lane=0)
        assert "new tasks need version 10" in refused(answer, 503, "unavailable", "rules")["detail"]

        await platform.reboot(2, 1)
        assert (await platform.user().compute(ORDER)).output == b"olleh"
        assert (await node.get("/v1/consortium")).json()["can_vote"]


@pytest.mark.parametrize("earlier", [Upgrade(7, 0), Upgrade(WORKING_VERSION, 10**6), Upgrade(WORKING_VERSION + 1, 0)])
async def test_another_pending_approval_is_replaced(earlier):
    async with short_of_a_quorum() as platform:
        assert (await post_tx(platform, 2, Kind.RECONFIG, encode(earlier), lane=Kind.RECONFIG)).is_success
        assert platform.ledger.executor.upgrades.approvals[platform.signing[2].address] == earlier
        await platform.reboot(2, 1)
        await platform.until(lambda: platform.ledger.market.version == WORKING_VERSION, 60)


async def test_a_newcomer_registers_before_it_knows_the_rules():
    """Validators link only with registered servers, so a newcomer to an old genesis would never see the new rules."""
    async with short_of_a_quorum(strangers=1) as platform:
        assert await platform.chain.server_of(platform.signing[4].address) == 4
        duties = (await platform.clients[4].get("/v1/status")).json()["duties"]
        assert "was not found" in duties["creation"], "it has searched, and the simulated chain shows no creation"


async def test_a_node_without_blocks_does_not_take_the_rules_of_the_genesis_for_the_ledgers():
    platform = SimulatedPlatform(version=3, strangers=1, live=False)
    platform.ledger.frozen = True
    async with platform:
        await asyncio.sleep(60)
        status = (await platform.clients[4].get("/v1/status")).json()
        assert status["follower_height"] == 0
        assert status["sales_trouble"].startswith("the ledger does not know its registration")
