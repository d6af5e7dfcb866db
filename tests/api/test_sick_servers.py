"""When a server stops selling, when a client leaves it, and who is spared. All times are virtual."""

import asyncio

import httpx2
import pytest

from api.sickness import (
    CHEAPEST,
    COMPOSE,
    FIRST,
    MODULE,
    SELLER,
    Platform,
    clock,
    full_disk,
    slow_disk,
    slow_peer,
    slow_rest,
    slow_worker,
    stale,
)
from edgora.client import Program
from edgora.deploy.scenario import load
from edgora.lab.platform_sim.network import PACED
from edgora.wire.errors import NoQuorum
from edgora.wire.market import events
from edgora.wire.tasks.files import MAX_CHUNK_BYTES

pytestmark = pytest.mark.asyncio


async def trouble_of(platform, node):
    return (await platform.clients[node].get("/v1/status")).json()["sales_trouble"]


def has_anybody_withdrawn(platform):
    return any(event.advert.capacity <= 1 for event in platform.events(events.AdvertFiled))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sicken", "degree", "reason"),
    [
        (slow_worker, 20, "of the processor time that it sells"),
        (slow_disk, 2, "a small write takes 2 s"),
        (full_disk, 0, "No space left on device"),
        (stale, 5, "applies blocks 5 s late"),
    ],
)
async def test_a_sick_server_withdraws_and_says_why(sicken, degree, reason):
    async with Platform() as platform:
        user = await platform.funded_user()
        await sicken(platform, CHEAPEST, degree)
        call = await platform.call(user)
        assert not call.error
        assert sicken is not full_disk or call.seconds < 2
        await platform.until(lambda: platform.withdrawn() == [CHEAPEST], 15)
        assert reason in await trouble_of(platform, CHEAPEST)


@pytest.mark.slow
@pytest.mark.parametrize("change", ["it recovers", "another stops"])
async def test_it_sells_again_once_it_can_or_must(change):
    async with Platform() as platform:
        await slow_worker(platform, CHEAPEST, 20)
        await platform.call(await platform.funded_user())
        await asyncio.sleep(30)
        assert platform.withdrawn() == [CHEAPEST]
        await (slow_worker(platform, CHEAPEST, 1) if change == "it recovers" else platform.nodes[1].drain())
        await platform.until(lambda: CHEAPEST not in platform.withdrawn(), 25)


@pytest.mark.slow
async def test_a_peer_that_turns_slow_cures_no_sick_server():
    async with Platform() as platform:
        await slow_worker(platform, CHEAPEST, 20)
        await platform.call(await platform.funded_user())
        await platform.until(lambda: platform.withdrawn() == [CHEAPEST], 30)
        await slow_worker(platform, 1, 8)
        await asyncio.sleep(150)
        assert platform.withdrawn() == [CHEAPEST]


@pytest.mark.slow
async def test_a_server_that_has_withdrawn_still_passes_its_users_tasks_on():
    async with Platform() as platform:
        own = await platform.funded_user(nearest=CHEAPEST)
        await platform.call(own)
        await slow_worker(platform, CHEAPEST, 20)
        await platform.call(await platform.funded_user())
        assert platform.ledger.market.server(CHEAPEST).has_withdrawn
        call = await platform.call(own, source=CHEAPEST)
        assert (call.error, call.servers[0], call.seconds < 3) == ("", 1, True)
        for only_given in (False, True):
            await platform.call(await platform.funded_user(nearest=CHEAPEST, urls=1, only_given_nodes=only_given))
            assert (platform.events(events.TaskOpened)[-1].offer.source == CHEAPEST) == only_given


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sicken", "degree", "nodes"),
    [
        (slow_worker, 20, range(4)),
        (slow_disk, 2, range(4)),
        (stale, 3, range(4)),
        (slow_rest, 2, range(4)),
        (slow_rest, 2, range(3)),
        (slow_peer, 4, [FIRST]),
        (clock, 7, [CHEAPEST]),
    ],
)
async def test_nobody_withdraws_or_is_left_for_what_most_share_or_a_source_causes(sicken, degree, nodes):
    async with Platform() as platform:
        told = []
        user = await platform.funded_user(urls=1, on_progress=told.append)
        for node in nodes:
            await sicken(platform, node, degree)
        assert not (await platform.call(user)).error
        await asyncio.sleep(15)
        assert not has_anybody_withdrawn(platform)
        assert not [step for step in told if "asking other nodes" in step.sentence]


async def test_a_task_that_sleeps_makes_no_server_withdraw():
    async with Platform() as platform:
        run = platform.runners[CHEAPEST].run

        async def sleep_first(job):
            job.progress.stage = "running"
            await asyncio.sleep(25 if job.runtime else 0)
            return await run(job)

        platform.runners[CHEAPEST].run = sleep_first
        assert (await platform.call(await platform.funded_user())).seconds > 25
        assert not has_anybody_withdrawn(platform)


@pytest.mark.slow
@pytest.mark.parametrize(("sicken", "degree"), [(slow_rest, 2), (clock, 7)])
async def test_only_given_nodes_keeps_a_client_with_its_sick_node(sicken, degree):
    async with Platform() as platform:
        await sicken(platform, FIRST, degree)
        user = await platform.funded_user(urls=1, only_given_nodes=True)
        call = await platform.call(user)
        assert "a clock is ahead" in call.error if sicken is clock else not call.error
        assert user.session.nodes == platform.urls[:1]


async def test_a_client_that_shares_its_nodes_wrong_clock_leaves_that_node():
    async with Platform() as platform:
        await clock(platform, FIRST, 7)
        true, platform.clock = platform.clock, platform.clocks[FIRST]
        user, platform.clock = platform.user_of(urls=1), true
        assert not (await platform.call(user)).error


@pytest.mark.slow
async def test_the_error_names_a_lost_quorum():
    async with Platform() as platform:
        user = await platform.funded_user()
        await platform.call(user)
        for node in (1, 2):
            await platform.kill(node)
        with pytest.raises(NoQuorum, match="3 are needed"):
            await user.run(Program(MODULE, fuel_limit=2 * 10**9))


async def test_a_clock_that_is_set_back_uses_up_nobodys_requests():
    async with Platform() as platform:
        for seconds in (0, -120):
            await clock(platform, FIRST, seconds)
            assert (await platform.clients[FIRST].get("/healthz")).status_code == 200


@pytest.mark.slow
async def test_the_default_price_reaches_past_a_server_that_comes_last():
    params = load(None, ["market.audit_bps=0"]).market_params()  # an audit would take a server's only core
    async with Platform(seconds=5, cores=1, params=params) as platform:
        user = await platform.funded_user()
        await asyncio.gather(platform.call(user), platform.reboot(CHEAPEST, 8))
        await asyncio.sleep(2)
        assert [(each.id, each.live) for each in await user.servers() if each.last] == [(CHEAPEST, True)]
        calls = await asyncio.gather(*map(platform.call, [await platform.funded_user() for _ in range(2)]))
        assert {call.servers[0] for call in calls} == {1, 2}


@pytest.mark.slow
async def test_an_idle_seller_comes_last_only_after_a_long_outage():
    async with Platform(sellers=1) as platform:
        for seconds, is_last in ((10, False), (65, True)):
            await platform.reboot(SELLER, seconds)
            await asyncio.sleep(2)
            assert (await platform.user().servers())[SELLER].last == is_last


@pytest.mark.slow
@pytest.mark.parametrize("lies", [False, True])
async def test_a_stopped_seller_is_judged_with_an_earlier_auditors_input(lies):
    settings = ("audit_bps=10000", "exit_delay_s=1800", "margin_ms=20000", "audit_max_ms=60000")
    params = load(None, [f"market.{setting}" for setting in settings]).market_params()
    async with Platform(sellers=1, seconds=5, params=params) as platform:
        if lies:
            platform.runners[SELLER].output = lambda: b"no"
        assert (
            await platform.call(await platform.funded_user(verify=False, servers="any"), source=SELLER)
        ).servers == (SELLER,)
        await asyncio.sleep(1)
        drawn = platform.events(events.AuditDrawn)[-1]
        staying, leaving = (auditor.server for auditor in drawn.auditors)
        for node in (SELLER, leaving):
            await platform.kill(node)
        while platform.state(drawn.offer_id, staying) == "DONE":
            await platform.ledger.changed.wait()
        assert platform.ledger.market.server(SELLER).disputed == lies


@pytest.mark.parametrize("addresses", [1, 40])
async def test_health_checks_answer_during_large_uploads(addresses):
    async def trickle():
        while True:
            yield bytes(16_000)
            await asyncio.sleep(1)

    async with Platform() as platform:
        for number in range(40):
            url, headers = (
                f"{platform.urls[0]}/v1/files/0x{number:064x}/chunks/0",
                {"content-length": str(4 * MAX_CHUNK_BYTES)},
            )
            request = httpx2.Request("PUT", url, headers=headers, content=trickle(), extensions={PACED: True})
            platform.beside(
                platform.network.transport(f"127.0.0.{1 + number % addresses}").handle_async_request(request)
            )
        await asyncio.sleep(2)
        for path in ("/healthz", "/readyz", "/v1/status"):
            assert (await platform.clients[0].get(path)).status_code == 200


@pytest.mark.slow
@pytest.mark.parametrize(("verify", "most_s"), [(False, 15), (None, 2 * 15)], ids=["unchecked", "each task twice"])
async def test_under_the_policy_of_compose_a_call_does_not_wait_behind_maps(verify, most_s):
    async def mapping(user):
        async for _ in user.map(Program(MODULE, fuel_limit=10**10), [b"%d" % n for n in range(30)]):
            pass

    async with Platform(seconds=5, cores=1, params=COMPOSE.market_params()) as platform:
        platform.run_policy_of_compose()
        for _ in range(4):
            platform.beside(mapping(await platform.funded_user(verify=verify)))
        await asyncio.sleep(12)
        call = await platform.call(await platform.funded_user(), verify=verify)
        assert (call.error, call.seconds < most_s) == ("", True), call
        assert {event.policy for event in platform.events(events.RoundClosed)} == {COMPOSE.policy}
