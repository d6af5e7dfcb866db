"""Allocators compete in rounds, the best proposal wins, and whoever asks hears why (market.md 4).

Greedy is led astray on purpose. Server 0 has room for 100 M fuel and is the only one that the tasks' prices pay for. It
is busy when three tasks arrive, so the next round holds them all:

    60 M at a margin of 10 is worth 600 Gwei, and leaves no room        <- greedy takes it
    50 M at a margin of  9 is worth 450 Gwei, twice: 900 Gwei           <- the optimum
"""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, ClassVar, NamedTuple

import numpy as np
import pytest
import pytest_asyncio
from msgspec.structs import replace

from api.devices import TestUe
from api.world import PARAMS, Platform
from edgora.allocator import registry
from edgora.allocator.allocd.engine import ThreadEngine
from edgora.allocator.allocd.worker import AllocatorWorker
from edgora.allocator.live import propose
from edgora.node.host.settings import AdvertSettings
from edgora.wire.market.transactions import Allocation, Reason, RoundInstance

pytestmark = pytest.mark.asyncio(loop_scope="module")
ROOM, ASK, SPEED = 100_000_000, 10, 20_000_000
GREEDY_GWEI, OPTIMUM_GWEI = 600, 900


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def platform() -> AsyncIterator[Platform]:
    adverts = [AdvertSettings(ask=ASK if i == 0 else 1_000, speed=SPEED, slots=10, capacity=ROOM) for i in range(4)]
    async with Platform(params=replace(PARAMS, file_ms=400_000), adverts=adverts) as running:
        yield running


class AtOnce(ThreadEngine):
    """Answers within the event loop, so that a solver takes none of its time.

    A solver reads the real clock, and on a busy machine the round's budget would cut it short.
    """

    async def solve(self, instance: RoundInstance, budget_ms: int, experience: Any = None) -> Allocation | Reason:
        return propose(instance, self._policy, 60, floor_bps=self._floor_bps, experience=experience)


@asynccontextmanager
async def allocators(platform: Platform, policies: Mapping[int, str]) -> AsyncIterator[None]:
    """These nodes have an allocator."""
    workers = []
    for node, name in policies.items():
        engine = AtOnce(registry.policy("mta", name, seed=7), floor_bps=platform.genesis.market.floor_bps)
        workers.append(AllocatorWorker(platform.bus, node, engine, now_ms=platform.clock.now_ms))
    running = [asyncio.ensure_future(worker.run()) for worker in workers]
    yield
    for each in running:
        each.cancel()
    await asyncio.gather(*running, return_exceptions=True)


class Contest(NamedTuple):
    round: dict[str, Any]
    """The round that decided, as REST shows it."""
    tasks: list[str]

    @property
    def served(self) -> set[str]:
        return {pair["task"] for pair in self.round["pairs"]}


async def contest(platform: Platform) -> Contest:
    """Keep the server busy, offer the three tasks, and let it go."""

    async def offer(ue: TestUe, fuel: int, margin: int, args: bytes = b"") -> str:
        return await ue.submit(fuel_limit=fuel, price=ASK + margin, args=args)

    ue = await platform.funded_ue()
    runner = platform.runners[0]
    blocker = await offer(ue, ROOM, 1, b"hang")
    await platform.until(lambda: platform.state(blocker) == "ASSIGNED")
    tasks = [await offer(ue, 60_000_000, 10), await offer(ue, 50_000_000, 9), await offer(ue, 50_000_000, 9)]
    runner.released.set()
    await platform.until(lambda: all(platform.state(task) == "SETTLED" for task in tasks))
    runner.released.clear()
    decided = min([(await get(platform, f"/v1/tasks/{task}"))["round"] for task in tasks])
    return Contest(await get(platform, f"/v1/allocations/{decided}"), tasks)


async def get(platform: Platform, path: str, node: int = 0) -> Any:
    return (await platform.clients[node].get(path)).json()


def gwei(text: str) -> int:
    return int(text) // 10**9


class Looking:
    """Keeps the rounds that it is shown."""

    seen: ClassVar[list[Any]] = []

    def propose(self, instance: Any, budget_s: float) -> Any:
        self.seen.append(instance)
        return instance.greedy


async def test_a_node_tells_its_policy_what_has_ended(platform: Platform) -> None:
    async with allocators(platform, {1: f"{__name__}:Looking"}):
        first = await contest(platform)
        await contest(platform)
    ended = {task.id: task for instance in Looking.seen for task in instance.ended}
    assert set(first.tasks) <= set(ended) & {name for instance in Looking.seen for name in instance.task_ids}
    for task in map(ended.get, first.tasks):
        assert (task.server, task.missed) == (0, False)
        assert 0 <= task.run_time <= task.latency
    last = Looking.seen[-1]
    assert last.reputation[0] > 0
    assert np.isfinite(last.delay[1]).all()
    assert np.isnan(last.delay[2, 3])


async def test_a_better_proposal_beats_greedy_and_says_by_how_much(platform: Platform) -> None:
    async with allocators(
        platform, {0: "exact", 1: "greedy-global", 2: "random", 3: "support.samples.live_policies:Best"}
    ):
        found = await contest(platform)
    told = found.round
    assert told["tasks"] == 3
    # Equal values: the first that was ordered. `random` finds this optimum now and then, and may come first.
    assert told["winner"] in {"exact", "support.samples.live_policies:Best", "random"}
    assert (gwei(told["value"]), gwei(told["greedy_value"])) == (OPTIMUM_GWEI, GREEDY_GWEI)
    bound = gwei(told["bound"])
    if told["winner"] == "exact":
        assert bound >= OPTIMUM_GWEI, "on a slow machine it may have no time to prove that nothing is better"
    elif told["winner"] != "random":  # which proves nothing
        assert bound == OPTIMUM_GWEI
    assert told["verdict"]["code"] == "WORTH_MORE"
    assert told["verdict"]["sentence"] == "worth 900 gwei, the built-in greedy 600"
    assert found.served == set(found.tasks[1:])
    by_policy = {p["policy"]: p for p in told["proposals"]}
    assert {"exact", "support.samples.live_policies:Best"} <= set(by_policy)
    assert all(gwei(p["value"]) <= OPTIMUM_GWEI for p in told["proposals"] if p["accepted"])
    assert all(p["reason"]["sentence"] for p in told["proposals"] if not p["accepted"])
    [left_out] = [choice for choice in told["choices"] if choice["server"] is None]
    reasons = {a["server"]: a["reason"] for a in left_out["alternatives"]}
    assert (reasons[0]["code"], reasons[0]["numbers"]) == ("ROOM_TAKEN", [60_000_000, 0])
    assert all(reasons[i]["code"] == "ASK_ABOVE_PRICE" for i in reasons if i)

    # Whatever an allocator did is told by its node.
    for allocation in (await get(platform, "/v1/allocations?limit=50", node=2))["items"]:
        proposed = {p["policy"] for p in allocation["proposals"] if p["validator"] == 2}
        skipped = {s["policy"]: s["reason"] for s in allocation["skipped"]}
        asked = allocation["verdict"]["code"] != "UNBEATABLE"
        assert "random" in proposed or "random" in skipped or "*" in skipped or not asked, allocation
        assert all(reason["sentence"] and reason["code"] not in reason["sentence"] for reason in skipped.values())


async def test_a_round_with_one_obvious_plan_is_greedys_and_says_so(platform: Platform) -> None:
    async with allocators(platform, {0: "exact", 3: "support.samples.live_policies:Best"}):
        task = await (await platform.funded_ue()).submit(price=ASK + 5)
        await platform.until(lambda: platform.state(task) == "SETTLED")
    told = await get(platform, f"/v1/allocations/{(await get(platform, f'/v1/tasks/{task}'))['round']}")
    assert (told["winner"], told["winner_validator"]) == ("greedy", None)
    assert told["verdict"]["code"] == "UNBEATABLE"
    assert (told["proposals"], told["skipped"]) == ([], [])


async def test_a_users_own_policy_wins_alone(platform: Platform) -> None:
    async with allocators(platform, {1: "greedy-global", 3: "support.samples.live_policies:Best"}):
        found = await contest(platform)
    assert (found.round["winner"], found.round["winner_validator"]) == ("support.samples.live_policies:Best", 3)
    assert gwei(found.round["value"]) == OPTIMUM_GWEI
    assert found.served == set(found.tasks[1:])


async def test_without_any_allocator_greedy_goes_on(platform: Platform) -> None:
    found = await contest(platform)
    assert (found.round["winner"], gwei(found.round["value"])) == ("greedy", GREEDY_GWEI)
    assert found.served == {found.tasks[0]}
    assert found.round["proposals"] == []
    assert found.round["verdict"] == {
        "code": "NO_PROPOSAL",
        "subject": "greedy",
        "numbers": [],
        "sentence": "no proposed plan reached the ledger before the round closed",
    }
