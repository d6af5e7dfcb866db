"""Servers that sell their processor: what they advertise, and runs that are watched, stopped, verified or slow."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any
from unittest import mock

import pytest
import pytest_asyncio
from msgspec.structs import replace

from api.world import PARAMS, Platform
from edgora.lab.platform_sim.echo_runner import SPIN_SPEED
from edgora.node.host.settings import AdvertSettings, TaskSettings
from edgora.ports.faults import Lie
from edgora.wire.market.events import SlowRunJudged
from edgora.wire.market.terms import DEFAULT_CREDIT
from edgora.wire.market.transactions import OfferFlag
from edgora.wire.tasks.runtimes import CLASSIC, WASI

pytestmark = pytest.mark.asyncio(loop_scope="module")

SPEED = 2 * SPIN_SPEED
MINUTE_OF_FUEL = 60 * SPEED
ADVERT = AdvertSettings(cores=2, memory="4GiB", ask="0.05", valid_ms=3_000_000)
NEWER = {CLASSIC: "newer echo", WASI: "newer echo"}


def selling(**how: Any) -> Platform:
    return Platform(params=replace(PARAMS, credit0=DEFAULT_CREDIT), adverts=(ADVERT,) * 4, core_speed=SPEED, **how)


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def platform() -> AsyncIterator[Platform]:
    async with selling(settings={"tasks": TaskSettings(seconds=300, files="1GB")}) as running:
        yield running


@pytest.fixture(autouse=True)
def _honest_servers(platform: Platform) -> None:
    platform.lies.clear()
    for runner in platform.runners:
        runner.cpu_ms = 0
        runner.begun.clear()
        runner.released.clear()


async def get(platform: Platform, path: str, node: int = 0) -> Any:
    answer = await platform.clients[node].get(path)
    assert answer.status_code == 200, answer.text
    return answer.json()


async def running_on(platform: Platform, task: str) -> int:
    await platform.until(lambda: platform.state(task) == "ASSIGNED")
    return int((await get(platform, f"/v1/tasks/{task}"))["executor"])


async def ended(platform: Platform, task: str, node: int = 0) -> Any:
    await platform.until(lambda: platform.state(task, node) in {"SETTLED", "REFUNDED"})
    return await get(platform, f"/v1/tasks/{task}", node)


async def faults(platform: Platform) -> list[tuple[int, int]]:
    return [
        (s["reputation"]["late"], s["reputation"]["disputed"]) for s in (await get(platform, "/v1/servers"))["items"]
    ]


async def restart(platform: Platform, index: int, engines: dict[str, str]) -> None:
    await platform.nodes[index].stop()
    platform.engines[index] = engines
    await platform.add_node(index)
    await platform.until(lambda: dict(platform.ledger.market.terms(index).runtimes) == engines)
    await platform.until(lambda: all(node.follower.height == platform.ledger.head.height for node in platform.nodes))


async def test_an_advert_has_the_measured_speed_and_what_the_operator_set(platform: Platform) -> None:
    advert = (await get(platform, "/v1/servers/2"))["advert"]
    terms = advert["terms"]
    assert (advert["speed"], advert["slots"], terms["cores"], terms["memory_mib"]) == (SPEED, 16, 2000, 4096)
    assert (terms["fine_ask"], advert["ask"]) == (50, 1), "clients of whole prices pay the next one"
    assert (terms["limits"]["run_ms"], terms["limits"]["file_bytes"]) == (300_000, 10**9)
    assert terms["runtimes"] == {CLASSIC: "echo", WASI: "echo"}
    assert {runtime["engine"] for runtime in (await get(platform, "/v1/info"))["runtimes"]} == {"echo"}


async def test_any_node_tells_how_far_a_run_is_and_a_cancel_pays_for_that_much(platform: Platform) -> None:
    draft = (await platform.funded_ue()).long(args=b"spin", fuel_limit=MINUTE_OF_FUEL)
    task = await draft.submit()
    executor = await running_on(platform, task)
    seen = []
    for node in range(4):
        await asyncio.sleep(1)
        seen.append(await get(platform, f"/v1/tasks/{task}/progress", node))
    assert {(p["stage"], p["server"], p["fuel_limit"]) for p in seen} == {("running", executor, MINUTE_OF_FUEL)}
    assert [p["fuel"] - seen[0]["fuel"] for p in seen] == pytest.approx([0, 1e9, 2e9, 3e9], abs=SPIN_SPEED // 4)

    assert (await draft.cancel()).json()["cancelling"]
    end = await ended(platform, task)
    used = end["result"]["fuel_used"]
    assert end["result"]["code"] == "CANCELLED"
    assert seen[-1]["fuel"] <= used <= seen[-1]["fuel"] + SPIN_SPEED
    assert int(end["amount"]) == 100 * used
    assert (await get(platform, f"/v1/tasks/{task}/progress"))["stage"] == "ended"
    assert await faults(platform) == [(0, 0)] * 4


async def test_short_tasks_pass_long_ones_that_fill_every_core(platform: Platform) -> None:
    ue = await platform.funded_ue()
    drafts = [ue.long(args=b"spin", fuel_limit=MINUTE_OF_FUEL) for _ in range(9)]
    tasks = [await draft.submit() for draft in drafts]
    await platform.until(lambda: sum(platform.state(task) == "ASSIGNED" for task in tasks) == 8)
    short = await ended(platform, await ue.submit())
    assert short["result"]["code"] == "OK"
    assert sorted(platform.state(task) for task in tasks) == ["ASSIGNED"] * 8 + ["OPEN"]
    for draft in reversed(drafts):
        assert (await draft.cancel()).status_code == 200
    for task in tasks:
        await ended(platform, task)


async def test_a_run_is_stopped_at_its_seconds_and_an_auditor_repeats_the_stop(platform: Platform) -> None:
    task = await (await platform.funded_ue()).long(args=b"spin", fuel_limit=MINUTE_OF_FUEL, run_ms=3_000).submit()
    end = await ended(platform, task)
    assert (end["state"], end["result"]["code"], end["result"]["fuel_used"]) == ("SETTLED", "SLOW", 3 * SPIN_SPEED)
    assert len(end["confirmed_by"]) == 1
    assert await faults(platform) == [(0, 0)] * 4


async def test_a_short_offer_that_is_stopped_gets_a_code_that_every_client_knows(platform: Platform) -> None:
    draft = (await platform.funded_ue()).sealed(args=b"spin", fuel_limit=SPEED, price=1, flags=OfferFlag.AUDITABLE)
    with mock.patch("edgora.lab.platform_sim.echo_runner.SPIN_SPEED", 4_000):
        end = await ended(platform, await draft.submit())
    assert (end["state"], end["result"]["code"], len(end["confirmed_by"])) == ("SETTLED", "WALL", 1)
    assert draft.open_result(await get(platform, f"/v1/tasks/{end['id']}/result")) == b""
    assert await faults(platform) == [(0, 0)] * 4


async def test_a_run_that_is_kept_from_beginning_makes_no_server_late(platform: Platform) -> None:
    draft = (await platform.funded_ue()).long(args=b"queue", deadline_ms=platform.clock.now_ms() + 30_000)
    end = await ended(platform, await draft.submit())
    assert (end["reopened"], end["result"]["code"], end["amount"]) == (1, "UNAVAILABLE", "0")
    assert await faults(platform) == [(0, 0)] * 4


async def test_a_verified_result_is_held_back_until_another_server_has_it_too(platform: Platform) -> None:
    draft = (await platform.funded_ue()).long(data=b"abc", args=b"hang", verify=True)
    task = await draft.submit()
    executor = await running_on(platform, task)
    platform.runners[executor].released.set()
    await platform.until(lambda: platform.state(task) == "DONE")
    assert (await get(platform, f"/v1/tasks/{task}/delivery?timeout_ms=1000"))["result"] is None
    assert (await platform.clients[executor].get(f"/v1/tasks/{task}/result")).status_code == 404
    progress = await get(platform, f"/v1/tasks/{task}/progress")
    assert (progress["stage"], progress["done"], progress["total"]) == ("verifying", 1, 2)

    waiting = asyncio.create_task(get(platform, f"/v1/tasks/{task}/delivery?timeout_ms=10000"))
    for runner in platform.runners:
        runner.released.set()
    delivery = await waiting
    assert delivery["result"] is not None
    assert [proof["kind"] for proof in delivery["proofs"]["confirmations"]] == ["receipt", "tx"]
    (auditor,) = delivery["task"]["confirmed_by"]
    assert auditor != executor
    assert int((await ended(platform, task))["amount"]) == 2 * 100 * 2_000, "1,003 fuel are paid as 2,000, twice"


async def test_a_run_that_all_find_slow_is_paid_for_its_time(platform: Platform) -> None:
    for runner in platform.runners:
        runner.cpu_ms = 4_000
    end = await ended(platform, await (await platform.funded_ue()).long(fuel_limit=MINUTE_OF_FUEL).submit())
    assert (end["state"], end["result"]["code"], end["result"]["fuel_used"]) == ("SETTLED", "OK", 1_005)
    # 4 s are worth 2 Gfuel. Less the fuel, and the 125 Mfuel that any run may need, that is paid to two servers.
    assert int(end["amount"]) == 2 * 100 * 1_874_999_000
    assert await faults(platform) == [(0, 0)] * 4


async def test_a_server_that_stops_in_mid_run_runs_the_task_again_without_harm(platform: Platform) -> None:
    task = await (await platform.funded_ue()).long(args=b"hang", fuel_limit=MINUTE_OF_FUEL).submit()
    executor = await running_on(platform, task)
    await platform.runners[executor].begun.wait()
    await platform.nodes[executor].stop()
    await asyncio.sleep(10)
    assert (await get(platform, f"/v1/tasks/{task}/progress", (executor + 1) % 4))["stage"] == "unknown"
    await platform.add_node(executor)
    platform.runners[executor].released.set()
    end = await ended(platform, task, executor)
    assert (end["state"], end["executor"], end["offer"]["long"]["runtime"]) == ("SETTLED", executor, WASI)
    assert await faults(platform) == [(0, 0)] * 4


async def test_an_executor_that_alone_finds_a_run_slow_makes_the_user_pay_the_fuel_only(platform: Platform) -> None:
    task = await (await platform.funded_ue()).long(args=b"hang", fuel_limit=MINUTE_OF_FUEL).submit()
    platform.runners[await running_on(platform, task)].cpu_ms = 4_000
    for runner in platform.runners:
        runner.released.set()
    assert int((await ended(platform, task))["amount"]) == 100 * 2_000
    assert platform.events(SlowRunJudged)[-1].refuted
    assert 'edgora_slow_runs_total{verdict="refuted"} 1.0' in (await platform.clients[0].get("/metrics")).text


async def test_a_false_result_of_a_verified_task_is_never_served(platform: Platform) -> None:
    task = await (await platform.funded_ue()).long(args=b"hang", verify=True).submit()
    executor = await running_on(platform, task)
    platform.lies[executor] = Lie.FALSE_SEAL
    waiting = asyncio.create_task(get(platform, f"/v1/tasks/{task}/delivery?timeout_ms=20000"))
    for runner in platform.runners:
        runner.released.set()
    delivery = await waiting
    assert (delivery["result"], delivery["task"]["state"], delivery["task"]["amount"]) == (None, "REFUNDED", "0")
    assert (await faults(platform))[executor][1] == 1


@pytest.mark.slow
async def test_servers_move_to_another_engine_one_by_one_and_say_where_they_stand() -> None:
    async with selling() as platform:
        ue = await platform.funded_ue()
        begun = await ue.long(args=b"hang", fuel_limit=MINUTE_OF_FUEL).submit()
        first = await running_on(platform, begun)
        second, third, last = (index for index in range(4) if index != first)
        await restart(platform, first, NEWER)
        trouble = (await get(platform, "/v1/status", first))["engine_trouble"]
        assert "this node runs newer echo and the consortium echo" in trouble
        assert trouble in (await get(platform, "/readyz", first))["detail"]
        assert "edgora_engine_trouble 1.0" in (await platform.clients[first].get("/metrics")).text
        assert not (await get(platform, "/v1/status", second))["engine_trouble"]
        for index in (second, third, last):
            platform.runners[index].released.set()
        assert (await ended(platform, begun))["state"] == "SETTLED"
        assert not platform.runners[first].jobs

        await restart(platform, second, NEWER)
        waiting = await ue.long().submit()
        await asyncio.sleep(5)
        progress = await get(platform, f"/v1/tasks/{waiting}/progress")
        assert progress["stage"] == "waiting"
        assert "engine" in progress["sentence"]

        await restart(platform, third, NEWER)
        end = await ended(platform, waiting)
        assert end["state"] == "SETTLED"
        assert end["executor"] != last
        assert await faults(platform) == [(0, 0)] * 4
