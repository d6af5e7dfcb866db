"""With `learn=true`, the papers' networks follow the outcomes that they are told, even against the paper's model."""

import asyncio
from pathlib import Path

import msgspec
import numpy as np
import pytest

from edgora.allocator import papers, registry
from edgora.allocator.fleet.mining import PlayedSlot, SlotObservation
from edgora.allocator.learn.problem import ignore_progress, never_stop
from edgora.allocator.live import LiveRound
from edgora.allocator.policies import policy_runner
from edgora.deploy.scenario import load
from edgora.lab.policy_sim import VirtualRun
from edgora.ue.miner import mine
from edgora.ue.plan import Mining
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.market.experience import EndedTask, Experience
from edgora.wire.market.transactions import LiveServer, OpenTask, RoundInstance

LIBRARIES = ["numpy", pytest.param("torch", marks=[pytest.mark.slow, pytest.mark.tools("torch")])]
SERVERS = tuple(LiveServer(i, 10**6 * (8 - i), 10**9, 1, 1, 10**9, 0, 10**9, 0) for i in range(4))
TASK = OpenTask(bytes(32), bytes(20), 0, 10**7, 10, 100, 100, 2_000, 10**6, ())


@pytest.fixture(scope="module")
def quick_network(tmp_path_factory: pytest.TempPathFactory) -> str:
    """A network for live rounds with a short warm-up, which it keeps when it learns live."""
    settings = {"profile": "wired", "U": 1, "M": 4, "slots": 640, "warm_slots": 16, "batch": 16, "rate": 0.01}
    settings |= {"weights": "shared", "library": "numpy", "hidden": [16]}
    out = tmp_path_factory.mktemp("network")
    return registry.learning("baas").train("ddqn", out, 0, settings, ignore_progress, never_stop).policy


def servers_chosen(options: dict[str, object], slow_server: int | None, rounds: int = 200) -> list[int]:
    """Play rounds of one task. The slow server takes ten times as long as it advertises."""
    policy, chosen, ended = policy_runner("baas:ddqn", 0, options), [], ()
    for number in range(rounds):
        task = msgspec.structs.replace(TASK, offer_id=number.to_bytes(32))
        live = LiveRound(RoundInstance(number, 0, 0, (task,), SERVERS), experience=Experience(number, ended, ()))
        chosen.append(server := int(policy.propose(live, 60.0).plan[0]))
        run_ms = int(live.time_ms[server, 0]) * (10 if server == slow_server else 1)
        ended = (EndedTask(task.offer_id, server, task.fuel_limit, run_ms, run_ms, missed=False),)
    return chosen


@pytest.mark.parametrize("library", LIBRARIES)
def test_baas_leaves_a_server_that_is_slower_than_it_advertises(library, quick_network):
    pytest.importorskip(library)
    [favourite] = set(servers_chosen({"file": quick_network}, slow_server=0, rounds=5))
    assert set(servers_chosen({"file": quick_network}, favourite, rounds=30)) == {favourite}
    learning = servers_chosen({"file": quick_network, "learn": True, "library": library}, favourite)
    assert learning[-50:].count(favourite) <= 10


def test_baas_begins_with_the_shipped_weights():
    assert servers_chosen({"learn": True, "library": "numpy"}, None, rounds=20).count(0) >= 15


@pytest.mark.parametrize("library", LIBRARIES)
@pytest.mark.parametrize("is_sending_slow", [False, True])
def test_privacy_learns_which_choice_is_slow(library, is_sending_slow):
    pytest.importorskip(library)
    miner = papers.load_part("privacy", "mining").create_miner(f"DRLO learn=true library={library}", 0.5)
    rng = np.random.default_rng(0)
    seen = [SlotObservation(miner.draw_new_kb(rng), 0.0, channel_good=n % 4 < 2, load_level=0) for n in range(201)]
    for number in range(200):
        is_sent = number % 2 == 0
        miner.learn(PlayedSlot(seen[number], is_sent, 2_000 * (is_sent == is_sending_slow), False, seen[number + 1]))
    assert sum(miner.should_offload(each) == is_sending_slow for each in seen) <= 20


def test_a_failed_puzzle_costs_as_much_as_one_at_the_deadline():
    miner = papers.load_part("privacy", "mining").create_miner("EO", 0.5)
    seen = SlotObservation(100.0, 0.0, channel_good=True, load_level=0)
    modelled = miner.payoff(seen, offloaded=True)
    assert miner.met_reward(PlayedSlot(seen, True, modelled.latency_ms)) == pytest.approx(modelled.reward)
    failed, late = PlayedSlot(seen, True, 1.0, has_failed=True), PlayedSlot(seen, True, 15_000.0)
    assert miner.met_reward(failed) == miner.met_reward(late) < modelled.reward


def test_a_virtual_phone_meets_the_time_of_a_server_that_slows_down():
    changes = {
        "fleet.mining.policy": "EO",
        "fleet.mining.ues": 1,
        "fleet.mining.slots": 2,
        "fleet.mining.slot_ms": 5_000,
    }
    run = VirtualRun(load(Path("paper-privacy"), changes))
    for server in range(4):
        run.slow_down(server, 3_000, at_s=4)
    run.finish()
    before, after = run.miners.played
    assert after.met_ms > 3 * before.met_ms
    assert before.next_observation == after.observation


class _Offline:
    """A device on which every puzzle fails."""

    def fade(self, share: float) -> None: ...

    async def load(self) -> float:
        return 0.0

    async def send(self, puzzle: object) -> object:
        raise Unavailable("offline")


def test_a_live_device_tells_its_policy_how_each_slot_ended():
    miner, told = papers.load_part("privacy", "mining").create_miner("EO", 0.5), []
    miner.learn = told.append
    slots = asyncio.run(mine(Mining(policy="EO", slots=3, slot_ms=10), miner, 0, 1, _Offline(), asyncio.Event()))
    assert [(each.observation.new_kb, each.next_observation.new_kb, each.has_failed) for each in told[:1]] == [
        (slots[0].new_kb, slots[1].new_kb, True)
    ]


@pytest.mark.parametrize(
    ("name", "field"),
    [
        ("baas:exact learn=true", "learn"),
        ("baas:qlearning learn=true", "learn"),
        ("baas:ddqn learn=true profile=paper", "learn"),
        ("baas:ddqn learn=often", "learn"),
        ("baas:ddqn library=torch", "library"),
        ("baas:ddqn learn=true library=jax", "library"),
        ("RLO learn=true", "learn"),
        ("DRLO rate=1", "rate"),
    ],
)
def test_a_policy_that_cannot_learn_so_is_refused(name, field):
    miners = papers.load_part("privacy", "mining")
    with pytest.raises(Refused) as refusal:
        policy_runner(name, 0, {}) if name.startswith("baas") else miners.create_miner(name, 0.5)
    assert refusal.value.field == field
