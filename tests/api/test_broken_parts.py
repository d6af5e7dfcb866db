"""A node names a broken part within 30 s, and only while it is broken."""

import asyncio
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from api.world import PARAMS, Platform
from edgora import order_for_kernel
from edgora.allocator.allocd.crew import Crew
from edgora.contracts import gas_table
from edgora.ports.bus import PolicyNotice
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.market.votes import Preference


async def broken_after(platform, seconds):
    await asyncio.sleep(seconds)
    return (await platform.clients[1].get("/v1/status")).json()["broken"]


async def compute(user):
    return (await user.compute(order_for_kernel("spin", b"", {"rounds": 1000}))).task


async def funded(platform):
    await (user := platform.user()).fund(10**17)
    return user


async def pay(platform, user):
    task = await compute(user)
    await platform.until(lambda: platform.state(task) == "SETTLED")


async def refuse(*_, **__):
    raise Unavailable("connection refused")


async def hang(*_, **__):
    await asyncio.sleep(40)
    await refuse()


@pytest.fixture
async def start_allocator():
    """Starts node 1's allocator, whose policies propose nothing. The policy `exact` cannot be loaded."""

    def worker(assignment):
        async def run():
            if assignment.policy == "exact":
                raise Refused("highspy is not installed")
            await asyncio.Future()

        return SimpleNamespace(run=run, status=SimpleNamespace(engine_ready=False))

    def start(platform):
        tasks.append(asyncio.create_task(Crew(platform.bus, 1, worker, policy="greedy", floor_bps=0).run()))
        return tasks[-1]

    tasks = []
    yield start
    for task in tasks:
        task.cancel()
    await asyncio.wait(tasks)


def with_service():
    return Platform(settings={"redis_url": "redis://bus.test"})


@pytest.mark.parametrize("fault", [refuse, hang])
@pytest.mark.parametrize(("part", "calls"), [("chain", ["latest"]), ("bus", ["take", "publish"])])
async def test_a_service_that_is_away_or_hangs(part, calls, fault, start_allocator, monkeypatch):
    async with with_service() as platform:
        start_allocator(platform)
        assert await broken_after(platform, 30) == {}
        with monkeypatch.context() as patch:
            for call in calls:
                patch.setattr(getattr(platform, part), call, fault)
            assert (await broken_after(platform, 29)).keys() == {part}
        assert await broken_after(platform, 30) == {}


async def test_an_allocator_that_ends_on_an_idle_platform(start_allocator):
    async with with_service() as platform:
        allocator = start_allocator(platform)
        assert await broken_after(platform, 30) == {}
        allocator.cancel()
        assert (await broken_after(platform, 29)).keys() == {"allocator"}
        start_allocator(platform)
        assert await broken_after(platform, 6) == {}


@pytest.mark.parametrize(("policy", "cause"), [("exact", "highspy is not installed"), ("my:Policy", "is not run")])
async def test_a_preferred_policy_that_cannot_run(policy, cause, start_allocator, monkeypatch):
    async with with_service() as platform:
        start_allocator(platform)
        monkeypatch.setattr(platform.duty(1, "policies"), "_wanted", lambda: PolicyNotice(Preference(policy, 0)))
        said = (await broken_after(platform, 29))["policy"]
        assert policy in said
        assert cause in said


@pytest.mark.slow
async def test_a_preferred_policy_that_proposes_nothing():
    async with Platform(params=replace(PARAMS, prefer="qlearning", floor_bps=0)) as platform:
        user = await funded(platform)
        await compute(user)
        assert await broken_after(platform, 1) == {}
        await compute(user)
        assert "qlearning has not answered the last 2 rounds" in (await broken_after(platform, 1))["policy"]


async def test_payments_that_the_chain_does_not_take(monkeypatch):
    async with Platform() as platform:
        with monkeypatch.context() as patch:
            patch.setattr(platform.chain, "settle", refuse)
            await compute(await funded(platform))
            await platform.until(platform.ledger.market.batch)
            assert "batch 1 has been unpaid" in (await broken_after(platform, 29))["payments"]
        assert await broken_after(platform, 10) == {}


async def test_a_lost_quorum_is_not_blamed_on_the_chain(monkeypatch):
    async with Platform() as platform:
        with monkeypatch.context() as patch:
            patch.setattr(platform.chain, "settle", refuse)
            await compute(await funded(platform))
            await platform.until(platform.ledger.market.batch)
            for node in (2, 3):
                await platform.kill(node)
        assert await broken_after(platform, 60) == {}
        for node in (2, 3):
            await platform.add_node(node)
        assert await broken_after(platform, 0) == {}, "the batch is old, but has had no time to be paid"


@pytest.mark.parametrize("part", ["chain", "payments"])
async def test_a_chain_that_has_lost_a_payment_is_named_with_the_way_out(part):
    """Nodes of earlier releases went on after such a rollback, so only the contract's count of batches shows it."""
    async with Platform() as platform:
        await pay(platform, user := await funded(platform))
        assert await broken_after(platform, 5) == {}
        chain = platform.chain
        chain.dev.batch_id -= 1
        if part == "chain":
            chain.number = chain.found.pop().block_number - 1
        else:
            await compute(user)
            await platform.until(platform.ledger.market.batch)
        said = (await broken_after(platform, 29))[part]
        assert "lost the payment of batch 1" in said
        assert "docker compose down --volumes" in said


async def test_a_ledger_without_tasks_comes_to_rest_and_wakes_at_once():
    async with Platform(params=replace(PARAMS, margin_ms=20_000)) as platform:
        await pay(platform, user := await funded(platform))
        await asyncio.sleep(30)
        height = platform.ledger.store.height()
        assert await broken_after(platform, 120) == {}
        assert platform.ledger.store.height() == height
        began_ms = platform.clock.now_ms()
        await user.submit(order_for_kernel("spin", b"", {"rounds": 1000}))
        assert platform.clock.now_ms() - began_ms < 1_000
        assert platform.ledger.market.chain_seen_ms() >= began_ms


async def test_the_simulated_chain_charges_the_contracts_gas():
    async with Platform() as platform:
        await pay(platform, await funded(platform))
        batch = (await platform.clients[0].get("/v1/batches/1")).json()
        assert batch["gas_used"] == pytest.approx(gas_table()["settle_1"], rel=0.2)
