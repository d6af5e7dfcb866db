"""The policy `adaptive` beside its rivals, and all of them beside the bound."""

from pathlib import Path

import msgspec
import numpy as np
import pytest

from edgora.allocator.allocd.engine import WARM_UP_ROUND
from edgora.allocator.experiment import sweep
from edgora.allocator.outcomes import RunOutcome
from edgora.allocator.sole import SolePolicy
from edgora.deploy.scenario import Scenario, load
from edgora.lab.policy_sim import run_virtual
from edgora.lab.policy_sim.bound import utility_bound
from edgora.wire.errors import Refused
from edgora.wire.market.experience import EndedTask, Experience
from edgora.wire.market.transactions import LiveServer, OpenTask, RoundInstance

RATE = "workloads.0.arrivals.rate_per_s"
LONG_BID_MORE = {"workloads.0.price": [28, 34], "workloads.1.price": [210, 250]}


def scenario(name: str, policy: str, seed: int, settings: dict[str, object]) -> Scenario:
    return load(Path(name), {"policy": policy, "seed": seed, "platform": "ideal", **settings})


def utility(outcome: RunOutcome) -> float:
    return outcome.figures()["utility"] or 0.0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "settings", "loser", "winner"),
    [
        ("rush", {RATE: 5}, "greedy-global", "deadline"),
        ("rush", {RATE: 5, **LONG_BID_MORE}, "deadline", "greedy-global"),
        ("commute", {}, "deadline", "greedy-global"),
    ],
)
def test_adaptive_keeps_up_with_whichever_rule_suits(name: str, settings: dict, loser: str, winner: str) -> None:
    earned = {
        policy: sum(utility(run_virtual(scenario(name, policy, seed, settings))) for seed in (1, 2))
        for policy in (loser, winner, "adaptive")
    }
    assert earned[loser] < 0.97 * earned[winner] <= earned["adaptive"]


@pytest.mark.parametrize("platform", ["ideal", "market"])
def test_a_server_with_a_slowdown_takes_so_many_times_as_long(platform: str) -> None:
    slow = scenario("rush", "random", 1, {"platform": platform, "servers.0.slowdown": 3, "city.seconds": 8})
    ran = [task for task in run_virtual(slow).tasks if task.compute_ms]
    factors = {(t.executor, round(t.compute_ms * slow.server(t.executor).speed / t.fuel / 1000, 6)) for t in ran}
    assert factors == {(0, 3), (1, 1), (2, 1), (3, 1)}
    assert [slow.advert_settings(index).get("slowdown") for index in (0, 1)] == [3, None]


def test_a_scenario_without_a_slowdown_is_stored_as_older_releases_read_it() -> None:
    assert b"slowdown" not in msgspec.json.encode(load(Path("rush")))


def a_round(number: int, servers: tuple[int, ...] = (4, 9)) -> RoundInstance:
    """One task of 1 s that is due in 2.5 s, every 10 s. Server 4 is the cheapest."""
    now_ms = 10_000 * number
    task = OpenTask(bytes([number]) * 32, bytes(20), 9, 10**6, 50, 1, 1, 1, now_ms + 2_500, ())
    return RoundInstance(
        number, now_ms, 0, (task,), tuple(LiveServer(i, 10**6, 10**6, 1, i, 10**9, 0, 10**6, 0) for i in servers)
    )


def ended_after(number: int, server: int, run_ms: int) -> Experience:
    return Experience(number, (EndedTask(bytes([number - 1]) * 32, server, 10**6, run_ms, run_ms, False),), ())


@pytest.mark.parametrize(("run_ms", "chosen"), [(1_000, 4), (3_000, 9)])
def test_adaptive_leaves_a_server_that_proved_too_slow_while_others_come_and_go(run_ms: int, chosen: int) -> None:
    policy = SolePolicy("adaptive")
    assert policy.decide(a_round(1), None).pairs == ((0, 4),)
    assert policy.decide(a_round(2, (9, 12)), None, ended_after(2, 4, run_ms)).pairs == ((0, 9),)
    assert policy.decide(a_round(3, (4, 9, 12)), None).pairs == ((0, chosen),)


def test_a_server_that_was_slow_once_gets_its_work_back() -> None:
    policy, chosen = SolePolicy("adaptive"), [4]
    policy.decide(a_round(1), None)
    for number in range(2, 80):
        ended = ended_after(number, chosen[-1], 3_000 if number == 2 else 1_000)
        chosen += [server for _, server in policy.decide(a_round(number), None, ended).pairs]
    assert chosen == [4] + [9] * 64 + [4] * 14


def test_a_run_that_fails_at_once_makes_no_server_look_quick() -> None:
    policy = SolePolicy("adaptive")
    policy.decide(a_round(1), None)
    policy.decide(a_round(2), None, Experience(2, (EndedTask(bytes([1]) * 32, 4, None, 20, 20, missed=True),), ()))
    policy.decide(a_round(3), None, ended_after(3, 4, 4_000))
    assert policy.decide(a_round(4), None).pairs == ((0, 9),), "with 0.02 s in place of 1 s, it would seem in time"


@pytest.mark.parametrize("part", ["tasks", "servers"])
def test_adaptive_answers_an_empty_round(part: str) -> None:
    assert SolePolicy("adaptive").decide(msgspec.structs.replace(a_round(1), **{part: ()}), None).pairs == ()


@pytest.mark.parametrize("server", [4, 9, 77])
@pytest.mark.parametrize("run_ms", [0, 2**48 - 1])
def test_no_report_of_a_node_makes_adaptive_fail(server: int, run_ms: int) -> None:
    policy = SolePolicy("adaptive")
    policy.decide(WARM_UP_ROUND, None)
    policy.decide(a_round(1), None)
    for number in (2, 3):
        policy.decide(a_round(number), None, ended_after(number, server, run_ms))
    assert policy.decide(a_round(9), None).pairs


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(6))
def test_no_run_earns_more_than_the_bound(seed: int) -> None:
    rng = np.random.default_rng(seed)
    settings = {
        "platform": ("ideal", "market")[seed % 2],
        "city.seconds": 10,
        "city.warmup_s": int(rng.integers(3)),
        "workloads.0.arrivals": {"model": "poisson", "rate_per_s": rng.uniform(0.5, 5)},
        "workloads.0.price": [10, 250],
        f"servers.{rng.integers(4)}.slowdown": rng.uniform(1, 3),
        f"servers.{rng.integers(4)}.slots": 3,
    }
    name = ("rush", "paper-mta", "commute")[seed % 3]
    earned = [utility(run_virtual(scenario(name, p, seed, settings))) for p in ("default", "deadline", "adaptive")]
    assert max(earned) <= utility_bound(scenario(name, "bound", seed, settings)) < 1.5 * max(earned)


@pytest.mark.parametrize(
    ("settings", "time", "field"),
    [
        ({}, "real", "--time"),
        ({"enforce": False}, "virtual", "enforce"),
        ({"device.policy": "here"}, "virtual", "device.policy"),
        ({"servers.0.pricing": "load"}, "virtual", "servers.*.pricing"),
        ({"workloads.0.channel": True}, "virtual", "workloads.*.channel"),
    ],
)
def test_a_bound_that_might_not_hold_is_refused(settings: dict, time: str, field: str, tmp_path: Path) -> None:
    with pytest.raises(Refused) as refusal:
        sweep("rush", {"policy": "bound", **settings}, {}, [1], tmp_path, time=time)
    assert refusal.value.field == field
