"""Every node says which algorithm decided what, and how that compares with its paper's baseline."""

import asyncio
import json
from contextlib import asynccontextmanager
from functools import partial

import httpx2
import pytest
import pytest_asyncio
from msgspec.structs import replace

from api.test_allocators import ASK, GREEDY_GWEI, OPTIMUM_GWEI, ROOM, SPEED, AtOnce, contest, get
from api.test_api_refusals import refused
from api.world import PARAMS, Platform
from edgora.allocator import registry
from edgora.allocator.allocd import node_routes
from edgora.allocator.allocd.app import Metrics, create_app
from edgora.allocator.allocd.jobs.redecide import redecide
from edgora.allocator.allocd.planner import Planner
from edgora.allocator.allocd.worker import AllocatorWorker, WorkerStatus
from edgora.allocator.comparisons import describe_answer
from edgora.allocator.fleet.radio_plan import fallback_plan, solve_plan
from edgora.allocator.live import propose_grants
from edgora.node.host.settings import AdvertSettings
from edgora.outbound.clients import async_http_client
from edgora.ports.bus import DECISIONS_TOPIC
from edgora.wire.market.transactions import OfferFlag
from edgora.wire.market.work import WorkParams
from unit.allocator.plan_world import request

pytestmark = pytest.mark.asyncio(loop_scope="module")


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def platform():
    adverts = [AdvertSettings(ask=ASK if i == 0 else 1_000, speed=SPEED, slots=10, capacity=ROOM) for i in range(4)]
    async with Platform(params=replace(PARAMS, file_ms=400_000), adverts=adverts) as running:
        yield running


async def describe(*arguments):
    return describe_answer(*arguments)


@asynccontextmanager
async def allocators(platform, policies):
    engines = {node: AtOnce(registry.policy("mta", name, seed=7)) for node, name in policies.items()}
    worker = partial(AllocatorWorker, platform.bus, now_ms=platform.clock.now_ms, describe=describe)
    running = [asyncio.ensure_future(worker(node, engine).run()) for node, engine in engines.items()]
    yield
    for each in running:
        each.cancel()
    await asyncio.gather(*running, return_exceptions=True)


async def plan(platform, ue, policy, solve=solve_plan, first_server=0):
    """Plan four servers for this device and two others."""

    async def at_once(asked):
        return solve(asked)

    asked = request(policy, users=3, servers=4)
    servers = tuple(replace(server, id=first_server + server.id) for server in asked.servers)
    asked = replace(asked, users=(replace(asked.users[0], ue=ue.address), *asked.users[1:]), servers=servers)
    return asked, await Planner(platform.bus, at_once, now_ms=platform.clock.now_ms).plan(asked)


async def other_solvers(platform, paper):
    """What each solver that a visitor is offered makes of the paper's newest instance."""
    [decision, *_] = (await get(platform, f"/v1/papers/{paper}/decisions?instance=true"))["items"]
    bodies = {name: json.dumps({"decision": decision, "solver": name}) for name in decision["instance"]["solvers"]}
    return {name: json.loads(redecide(body.encode()))["value"] for name, body in bodies.items()}


async def bound_task(platform, ue, server):
    """Settle a task that only this server may run."""
    draft = ue.long(source=server, fine_price=2_000_000)
    draft.offer = replace(draft.offer, flags=draft.offer.flags | OfferFlag.AT_SOURCE)
    task = await draft.submit()
    await platform.until(lambda: platform.state(task) == "SETTLED")
    return task


async def test_a_paper_lists_the_rounds_that_it_won_beside_its_baseline(platform):
    async with allocators(platform, {0: "exact", 1: "greedy"}):
        found = await contest(platform)
    for node in range(4):
        [decision] = (await get(platform, "/v1/papers/mta/decisions", node))["items"]  # greedy's proposal has lost
        assert (decision["algorithm"], decision["number"]) == ("exact", found.round["round"])
        assert (decision["value"], decision["baseline"], decision["baseline_value"]) == (
            OPTIMUM_GWEI,
            "greedy",
            GREEDY_GWEI,
        )
        assert {p["task"] for p in decision["placements"] if p["server"] == 0} == found.served
        assert decision["is_contested"] is False, "only one server takes these prices"
        assert (await get(platform, "/v1/papers/mta/decisions?contested=true", node))["items"] == []
        [paper] = (await get(platform, "/v1/papers", node))["items"]
        [tally] = paper.pop("tallies")
        assert paper == {"name": "mta", "newest": decision}
        assert (tally["algorithm"], tally["better"], tally["uncontested"]) == ("exact", 1, 1)
        assert tally["sums"][-1] == {"decisions": 1, "value": OPTIMUM_GWEI, "baseline_value": GREEDY_GWEI}
        won, left_over = [
            (await get(platform, f"/v1/tasks/{task}/why", node))["decided_by"] for task in found.tasks[1::-1]
        ]
        assert (won["server"]["algorithm"], won["server"]["paper"]) == ("exact", "mta")
        assert (left_over["server"]["algorithm"], left_over["server"]["paper"]) == ("greedy", None)
        assert won["share"]["algorithm"] is won["clock"]["algorithm"] is None
    values = await other_solvers(platform, "mta")
    assert (max(values.values()), values["exact"], values["greedy"]) == (OPTIMUM_GWEI, OPTIMUM_GWEI, GREEDY_GWEI)


async def test_a_task_that_a_plan_placed_is_credited_to_the_plan(platform):
    ue = await platform.funded_ue()
    asked, made = await plan(platform, ue, "dpe:priced")
    share = made.of(ue.address)
    task = await bound_task(platform, ue, share.server)
    before = (await get(platform, f"/v1/tasks/{task}/why"))["decided_by"]
    assert before["server"]["sentence"] == f"its device chose server {share.server}, by no plan that is known here"

    followed = {"task": task, "paper": "dpe", "algorithm": "dpe:priced", "share": 0.75, "server": share.server}
    await plan(platform, ue, "tcr:gucaa")  # too late for this task
    for node, client in enumerate(platform.clients):
        assert (await client.post("/v1/dev/decisions", json={"tasks": [followed]})).status_code == 204
        why = await get(platform, f"/v1/tasks/{task}/why", node)
        assert {(credit["algorithm"], credit["paper"]) for credit in why["decided_by"].values()} == {
            ("dpe:priced", "dpe")
        }
        assert "75 %" in why["decided_by"]["share"]["sentence"]
        assert f"{share.speed:,} fuel/s" in why["decided_by"]["clock"]["sentence"]
        reasons = {other["reason"]["sentence"] for other in why["choice"]["alternatives"]}
        assert reasons == {f"the task may run only on server {share.server}"}
        [decision] = (await get(platform, "/v1/papers/dpe/decisions", node))["items"]
        assert decision["value"] == made.objective
        assert decision["baseline_value"] == solve_plan(replace(asked, policy="dpe:gucaa")).objective < made.objective

    elsewhere = await bound_task(platform, ue, (await plan(platform, ue, "dpe:gucaa"))[1].of(ue.address).server ^ 1)
    assert (await get(platform, f"/v1/tasks/{elsewhere}/why"))["decided_by"]["clock"]["algorithm"] is None


async def test_no_fallback_no_trial_and_no_nonsense_counts_as_a_papers_work(platform):
    ue = await platform.funded_ue()
    await platform.bus.publish(DECISIONS_TOPIC, b'{"paper": 7}')
    await plan(platform, ue, "tcr:rucaa", first_server=65_000)
    _, made = await plan(platform, ue, "tcr:dashf", partial(fallback_plan, reason="no time"))
    task = await bound_task(platform, ue, made.of(ue.address).server)
    clock = (await get(platform, f"/v1/tasks/{task}/why"))["decided_by"]["clock"]
    assert (clock["algorithm"], "equal shares" in clock["sentence"]) == (None, True)
    listed = (await get(platform, "/v1/papers/tcr/decisions"))["items"]
    assert not {"tcr:rucaa", "tcr:dashf"} & {decision["algorithm"] for decision in listed}


async def test_a_fleet_reports_slots_only_and_only_on_a_development_chain(platform):
    node = platform.clients[1]
    slot = {"paper": "privacy", "algorithm": "DRLO", "kind": "slot", "time_ms": 5, "measure": "reward", "value": -2.5}
    slots = [slot | {"number": number} for number in (0, 1, 1, 2)]
    forged = await node.post("/v1/dev/decisions", json={"decisions": [slots[0], slots[1] | {"kind": "plan"}]})
    refused(forged, 400, "bad_request", "decisions[1].kind")
    refused(await node.get("/v1/papers/privacy/decisions"), 404, "not_found", "path.paper")
    await node.post("/v1/dev/decisions", json={"decisions": slots})
    first = await get(platform, "/v1/papers/privacy/decisions?limit=2", 1)
    second = await get(platform, f"/v1/papers/privacy/decisions?limit=2&cursor={first['cursor']}", 1)
    assert [decision["number"] for decision in first["items"] + second["items"]] == [2, 1, 0]
    async with Platform(settings={"development": False}, live=False) as real:
        assert (await real.clients[0].post("/v1/dev/decisions", json={"decisions": slots})).status_code == 404


async def test_the_sums_outlast_the_decisions_that_are_kept_and_count_no_repeat(platform):
    slot = {"paper": "delay", "algorithm": "a", "kind": "slot", "time_ms": 5, "measure": "ms", "is_lower_better": True}
    for first in range(0, 600, 40):
        slots = [
            slot | {"number": n, "value": 1, "baseline_value": (0, 1, 2, 4, None)[n % 5]}
            for n in range(first, first + 40)
        ]
        await platform.clients[2].post("/v1/dev/decisions", json={"decisions": slots + slots[:3]})
    [[tally]] = [each["tallies"] for each in (await get(platform, "/v1/papers", 2))["items"] if each["name"] == "delay"]
    assert (tally["better"], tally["equal"], tally["worse"]) == (240, 120, 120)
    assert tally["sums"] == [{"decisions": n, "value": n, "baseline_value": 1.75 * n} for n in range(0, 481, 8)]


async def test_grants_are_listed_once_a_race_has_them():
    async with Platform(work=WorkParams(pace_ms=500, prefer="baas:exact")) as platform:

        class Grants(AtOnce):
            async def solve(self, instance, budget_ms, experience=None):
                return propose_grants(instance, self._policy, 1.0)

        engine = Grants(registry.policy("mta", "baas:exact"))
        running = asyncio.ensure_future(
            AllocatorWorker(platform.bus, 2, engine, role="grants", describe=describe).run()
        )
        ue, state = await platform.funded_ue(), platform.ledger.market.execution.state
        for _ in range(2):
            task = await ue.submit(source=0)
            await platform.until(lambda task=task: platform.state(task) == "SETTLED" and 2 in state.grant_proposals)
        running.cancel()
        race = (await get(platform, "/v1/work"))["items"][0]
        [decision] = (await get(platform, "/v1/papers/baas/decisions"))["items"]  # the next race's are only proposed
        assert (decision["kind"], decision["number"], decision["baseline"]) == (
            "grants",
            race["round"],
            "baas:qlearning",
        )
        assert [{"server": p["server"], "power": p["power"]} for p in decision["placements"]] == race["grants"]
        assert decision["value"] >= decision["baseline_value"] > 0
        [tally] = (await get(platform, "/v1/papers"))["items"][0]["tallies"]
        assert tally["sums"][-1]["value"] == decision["value"]
        assert (await other_solvers(platform, "baas"))["qlearning"] == decision["baseline_value"]


async def test_the_allocator_gives_the_answers_of_the_first_node_that_has_one(platform, monkeypatch):
    task = await bound_task(platform, await platform.funded_ue(), 0)

    async def network(asked):
        if asked.url.host == "down":
            raise httpx2.ConnectError("refused")
        if asked.url.host == "new":
            return httpx2.Response(404, content=(await platform.clients[3].get("/v1/papers/abc/decisions")).content)
        if asked.url.host == "wrong":
            return httpx2.Response(200, text="<script>")
        answer = await platform.clients[3].get(asked.url.raw_path.decode())
        return httpx2.Response(answer.status_code, content=answer.content)

    def allocator(*nodes):
        app = create_app(partial(WorkerStatus, "exact", 0), Metrics("exact", 0), None, None, nodes)
        return httpx2.AsyncClient(transport=httpx2.ASGITransport(app), base_url="http://allocator")

    monkeypatch.setattr(
        node_routes, "async_http_client", partial(async_http_client, transport=httpx2.MockTransport(network))
    )
    good = allocator("http://down", "http://wrong", "http://new", "http://node")
    for path in ("/papers", "/papers?limit=1", f"/tasks/{task}/why"):
        answer, own = (await good.get(path)).json(), await get(platform, f"/v1{path}", 3)
        assert answer | {"height": 0, "time_ms": 0} == own | {"height": 0, "time_ms": 0}
    assert "no decision of xyz" in (await good.get("/papers/xyz/decisions")).json()["detail"]
    assert (await allocator("http://down", "http://wrong").get("/papers")).status_code == 503
    assert "--node URL" in (await allocator().get("/papers")).json()["fix"]
