"""The usual offloading study, against formulas and times worked by hand: queues, devices, graphs, units and reasons."""

import math
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import gymnasium
import msgspec
import numpy as np
import pytest
from gymnasium.utils.env_checker import check_env

from edgora.allocator.outcomes import STAGES, RunOutcome
from edgora.allocator.registry import PolicyError
from edgora.deploy.scenario import Scenario, load, parse
from edgora.lab.experiments.sweep import ScenarioWork
from edgora.lab.policy_sim import VirtualRun, run_virtual
from edgora.lab.policy_sim.device_env import DeviceAgent
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import TaskState
from support.plugins.sizes import sized

EDGE = {"speed": "5 GHz", "slots": 1, "uplink": "80 Mbit/s"}
CLOUD = {**EDGE, "speed": "20 GHz", "radio": False, "delay_ms": "50 ms", "ask": 30}
SIZES = {"fuel": "1 Gcycles", "input_bytes": "1 MB", "output_bytes": "100 kB"}
both = pytest.mark.parametrize("platform", ["ideal", "market"])


def at_once(tasks: int = 1, **workload: Any) -> dict[str, Any]:
    return {"arrivals": {"model": "bursts", "size": tasks, "within_s": 0}, **SIZES, "deadline_ms": "5 s", **workload}


def study(*workloads: Any, device: Any = "any", city: Any = None, **tables: Any) -> Scenario:
    """A task takes 1,000 ms on the phone, 200 at the edge and 50 in the cloud; on each link 100 up and 10 down."""
    usual = {"platform": "ideal", "enforce": True, "servers": [EDGE, CLOUD], "fleet": {"ues": 1}}
    return parse(
        {
            **usual,
            "device": {"policy": device, "speed": "1 GHz", "compute_w": "2 W"},
            "city": {"seconds": 1, "rate_bits_s": "80 Mbit/s", **(city or {})},
            "workloads": workloads or [at_once()],
            **tables,
        }
    )


def run(*workloads: Any, **tables: Any) -> RunOutcome:
    return run_virtual(study(*workloads, **tables))


@pytest.fixture
def own(monkeypatch: pytest.MonkeyPatch) -> Any:
    def named(**methods: Any) -> str:
        monkeypatch.setitem(sys.modules, "own_device", SimpleNamespace(it=SimpleNamespace(**methods)))
        return "own_device:it"

    return named


def erlang_wait(servers: int, load: float) -> float:
    offered = servers * load
    waits = offered**servers / math.factorial(servers) / (1 - load)
    return waits / (waits + sum(offered**k / math.factorial(k) for k in range(servers))) / (servers - offered)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("servers", "fuel", "wait_s"),
    [
        pytest.param(1, 1e9, 0.6 / (2 * 0.4), id="M/D/1"),
        pytest.param(1, {"model": "exponential", "mean": 1e9}, 0.6 / 0.4, id="M/M/1"),
        *sized([], [pytest.param(4, {"model": "exponential", "mean": 1e9}, erlang_wait(4, 0.6), id="M/M/4")]),
    ],
)
def test_ideal_waits_are_those_of_queueing_theory(servers: int, fuel: Any, wait_s: float) -> None:
    tables = {
        "platform": "ideal",
        "servers": [{"speed": "1 GHz", "slots": 1}] * servers,
        "city": {"seconds": "24 h"},
        "workloads": [{"arrivals": {"rate_per_s": 0.6 * servers}, "fuel": fuel}],
    }
    figures = run_virtual(parse(tables)).figures()
    assert figures["queue_ms"] == pytest.approx(1000 * wait_s, rel=0.05)
    assert (figures["utilisation"], figures["throughput_per_s"]) == pytest.approx((0.6, 0.6 * servers), rel=0.02)


@pytest.mark.parametrize(
    ("answer", "executor", "latency_ms", "joules"),
    [
        ("here", None, 1_000, 2),
        ("edge", 0, 310, 0.021),
        ("any", 0, 310, 0.021),
        ("cloud", 1, 110 + 110 + 100 + 50, 0.021),
        (("edge", 0.9), 0, 279, 0.2 + 0.0189),
        ((np.int64(1), np.float32(0.5)), 1, 500, 1 + 0.0105),
    ],
)
def test_a_task_goes_where_its_phone_says(own: Any, answer: Any, executor: Any, latency_ms: int, joules: float) -> None:
    seen = []
    policy = own(decide=lambda task: seen.append(task) or answer)
    [ideal], [market] = (run(device=policy, platform=platform).tasks for platform in ("ideal", "market"))
    option = answer if isinstance(answer, tuple) else (answer,)
    assert (ideal.latency_ms, ideal.device_energy_j) == pytest.approx((latency_ms, joules))
    assert (seen[0].estimate_ms(*option), seen[0].estimate_j(*option)) == pytest.approx((latency_ms, joules))
    assert market.latency_ms > latency_ms or executor is None
    for task in (ideal, market):
        assert (task.executor, task.reason) == (executor, "IN_TIME")
        assert sum(getattr(task, stage) for stage in STAGES) == pytest.approx(task.latency_ms)


def test_a_phone_sees_its_queues_and_its_battery(own: Any) -> None:
    seen = []
    run(at_once(2), device=own(decide=lambda task: seen.append(task) or ("edge", 0.5)), city={"battery_j": 10})
    second = seen[1]
    assert (second.queue_ms, second.radio_queue_ms, *second.backlog_ms, second.battery) == pytest.approx(
        (500, 50, 100, 0, 0.899)
    )


@pytest.mark.parametrize(
    "answer", [None, 2, -1, True, "fog", 0.5, ("edge", 2), ("edge", math.nan), ("here", 0.5), [0, 1]]
)
def test_an_answer_that_is_no_place_ends_the_run(own: Any, answer: Any) -> None:
    with pytest.raises(PolicyError, match="own_device:it failed at task 0"):
        run(device=own(decide=lambda _: answer))


def test_a_task_that_cannot_be_split_is_not(own: Any) -> None:
    with pytest.raises(PolicyError, match="not splittable"):
        run(at_once(splittable=False), device=own(decide=lambda _: ("edge", 0.5)))


def test_on_an_ideal_platform_a_policy_orders_the_queue(own: Any) -> None:
    tasks = [at_once(deadline_ms=ms, input_bytes=0, output_bytes=0) for ms in (900, 900, 450)]
    assert [task.latency_ms for task in run(*tasks, servers=[EDGE]).tasks] == [200, 400, None]
    assert not any(task.missed for task in run(*tasks, servers=[EDGE], policy="deadline").tasks)
    never = own(propose=lambda view, _: view.table.rejected())
    assert all(task.executor is None for task in run(*tasks, policy=never).tasks)


def test_the_tasks_of_a_graph_wait_for_each_other(own: Any) -> None:
    steps = [{"name": name, "after": list(after), **SIZES} for name, after in (("b", "a"), ("c", "a"), ("d", "bc"))]
    policy = own(decide=lambda task: "here" if task.workload == "b" else "edge")
    outcome = run(at_once(name="a"), *steps, device=policy)
    assert [task.latency_ms for task in outcome.tasks] == pytest.approx([310, 1_310, 620, 1_620])
    assert outcome.figures()["graph_latency_mean_ms"] == pytest.approx(1_620)
    hurried = run(at_once(name="a", deadline_ms=700), *steps, device=policy)
    assert [task.reason for task in hurried.tasks] == ["IN_TIME", "DEVICE_TOO_SLOW", "IN_TIME", "WAITED_FOR_PARENT"]
    assert hurried.figures()["graph_missed_share"] == 1


@both
@pytest.mark.parametrize(
    ("workload", "tables", "reason", "key"),
    [
        ({"fuel": 2e11}, {}, "SERVER_TOO_SLOW", "servers.N.speed"),
        ({}, {"city": {"rate_bits_s": 1e6}}, "RADIO_TOO_SLOW", "city.rate_bits_s"),
        ({"fuel": 6e9}, {"device": "here"}, "DEVICE_TOO_SLOW", "device.speed"),
        ({"fuel": 15e9}, {"device": "edge"}, "NO_FREE_SLOT", "servers.N.slots"),
        ({"price": 5}, {}, "PRICE_TOO_LOW", "workloads.N.price"),
        ({"price": 25}, {"device": "cloud"}, "PRICE_TOO_LOW", "workloads.N.price"),
        ({}, {"city": {"battery_j": 0.001}}, "BATTERY_EMPTY", "city.battery_j"),
    ],
)
def test_a_run_that_misses_most_tasks_names_the_key(
    platform: str, workload: Any, tables: Any, reason: str, key: str
) -> None:
    outcome = run(at_once(3, **workload), platform=platform, **tables)
    assert outcome.tasks[-1].reason == reason
    assert key in outcome.why


@pytest.mark.parametrize(
    ("workload", "tables", "key"),
    [
        ({"deadline_ms": 400}, {}, "market.slack_ms (150)"),
        ({}, {"market": {"credit0": 5e8}}, "market.credit0 (500,000,000)"),
        ({"input_bytes": "20 MB"}, {}, "workloads.N.input_bytes"),
        ({}, {"fleet": {"deposit_gwei": 1}}, "fleet.deposit_gwei"),
    ],
)
def test_what_only_the_market_stops_is_named(workload: Any, tables: Any, key: str) -> None:
    assert key in run(at_once(**workload), platform="market", **tables).why
    assert not run(at_once(**workload), **tables).why


@both
@pytest.mark.parametrize(("servers", "slots"), [(1, 16), (2, 3), (7, 1)])
def test_every_slot_of_any_number_of_servers_works(platform: str, servers: int, slots: int) -> None:
    tasks = at_once(servers * slots, fuel=15e9, input_bytes=100, output_bytes=8)  # there is no time for a second turn
    scenario = study(tasks, servers=[{**EDGE, "slots": slots}] * servers, platform=platform)
    assert not any(task.missed for task in run_virtual(scenario).tasks)
    assert parse(msgspec.json.decode(msgspec.json.encode(scenario))) == scenario, "as a run folder keeps it"


@pytest.mark.parametrize(
    ("workload", "tables"),
    [
        (
            at_once(deadline_ms={"model": "choice", "values": [1_000]}, input_bytes=8, output_bytes=8),
            {"platform": "market", "policy": "deadline"},
        ),
        (at_once(fuel=2e10), {"platform": "market", "servers": [{**EDGE, "speed": 1e6}, {**EDGE, "speed": 5e10}]}),
        (
            at_once(8, input_bytes=8, deadline_ms=1_500),
            {"servers": [{"slots": 8}], "virtual": {"processor_speed": 1e9}},
        ),
    ],
)
def test_no_default_stops_what_the_stated_servers_can_do(workload: Any, tables: Any) -> None:
    assert {task.reason for task in run(workload, **tables).tasks} == {"IN_TIME"}


def test_compared_kinds_of_time_have_the_same_servers(tmp_path: Path) -> None:
    file = tmp_path / "slow.toml"
    file.write_text('servers = [{ speed = "0.5 GHz", slots = 16 }]\ncity.seconds = 5\nworkloads = [{ fuel = 1e9 }]')
    work = ScenarioWork(str(file), keys=["platform"])
    rows = [work.run({"platform": platform}, 1).figures for platform in ("ideal", "market")]
    assert [(row["time"], row["compute_ms"]) for row in rows] == [("ideal", 2_000), ("virtual", 2_000)]


def test_a_phones_speed_can_be_set_under_either_name() -> None:
    assert load(Path("rush"), ["fleet.planning.clock=7 kHz"]).fleet.planning.clock == 7_000
    assert load(Path("papers"), ["device.speed=7e3"]).fleet.planning.clock == 7_000
    with pytest.raises(Refused, match="means the same"):
        study(fleet={"planning": {"clock": 5}})


def test_a_warm_up_counts_in_no_figure() -> None:
    steady = at_once(arrivals={"model": "bursts", "size": 1, "within_s": 0, "every_s": 1})
    figures = run(steady, at_once(2), servers=[EDGE], city={"seconds": 4, "warmup_s": 2}).figures()
    names = ("tasks", "latency_mean_ms", "utilisation", "throughput_per_s", "device_energy_j")
    assert [figures[name] for name in names] == pytest.approx([2, 310, 0.2, 1, 0.042])


@both
def test_a_plan_splits_workloads_and_its_blocks_take_the_servers_time(platform: str) -> None:
    def task(block_fuel_per_bit: float) -> Any:
        planning = {"offload": [0.49, 0.5], "block_fuel_per_bit": block_fuel_per_bit}
        fleet = {"ues": 1, "area_m": 10, "allocation": "tcr:gucaa", "planning": planning}
        return run(at_once(deadline_ms="1 min"), servers=[EDGE], platform=platform, fleet=fleet).tasks[0]

    free, dear = task(1e-6), task(100)
    assert (free.offloaded, free.compute_ms) == pytest.approx(
        (0.5, 200), rel=0.01
    )  # gucaa leaves blocks half the clock
    bits = 4e6 if platform == "ideal" else 4e6 * 4 / 3
    assert dear.compute_ms - free.compute_ms == pytest.approx(1000 * bits * 100 / 2.5e9, rel=0.01)


@pytest.mark.parametrize(
    ("size", "mean", "sd"),
    [
        ({"model": "exponential", "mean": "8 kbit"}, 1_000, 1_000),
        ({"model": "normal", "mean": "1 KiB", "sd": 100}, 1_024, 100),
        ({"model": "log-normal", "mean": "2 kB", "sd": "1 kB"}, 2_000, 1_000),
        ({"model": "choice", "values": [0, "1 kB"], "weights": [1, 4]}, 800, 400),
        ({"model": "scipy", "name": "gamma", "shapes": [4], "scale": "1 kB"}, 4_000, 2_000),
        ({"model": "scipy", "name": "binom", "shapes": [100, 0.5]}, 50, 5),
    ],
)
def test_sizes_follow_their_distribution(size: Any, mean: int, sd: int) -> None:
    sizes = [
        job.input_bytes for job in study({"arrivals": {"rate_per_s": "8 kHz"}, "input_bytes": size}).build_city().jobs
    ]
    assert (np.mean(sizes), np.std(sizes)) == pytest.approx((mean, sd), rel=0.05)


def test_the_columns_of_a_table_stay_together(tmp_path: Path) -> None:
    file = str(tmp_path / "tasks.csv")
    workload = {
        "arrivals": {"file": file, "column": "start", "unit": "ms"},
        "input_bytes": {"file": file, "column": "size (kB)", "unit": "kB"},
        "fuel_per_bit": {"file": file, "column": 3},
    }
    Path(file).write_text("Start;Size (kB);density\n700;1,5;10\n5000;9;9\n200;4;100\n", "utf-8-sig")
    jobs = study(workload).build_city().jobs
    assert [(job.at_ms, job.input_bytes, job.fuel) for job in jobs] == [(200, 4_000, 3_200_000), (700, 1_500, 120_000)]
    with pytest.raises(Refused, match="seems to have a unit"):
        run({"input_bytes": {"file": file, "column": 2}})
    Path(file).write_text("start,size (kB),density\n1,2,3\n4,,6\n")
    with pytest.raises(Refused, match="line 3"):
        run(workload)


@pytest.mark.parametrize(
    ("workload", "words"),
    [
        ({"fuel": "5 GHz"}, "workloads.0.fuel is '5 GHz'"),
        ({"input_bytes": "1 Mb"}, "workloads.0.input_bytes is '1 Mb'"),
        ({"input_bytes": "1,500 kB"}, "thousands or decimals"),
        ({"deadline_ms": "0 ms"}, "deadline_ms"),
        ({"fuel": {"mean": 5}}, "names no distribution"),
        ({"fuel": {"model": "scipy", "name": "gama"}}, "no distribution 'gama'"),
        ({"fuel": {"model": "scipy", "name": "gamma"}}, "needs valid"),
        ({"fuel": {"model": "scipy", "name": "norm", "loc": -9}}, "workloads.0.fuel gives"),
        ({"fuel": 5e9, "fuel_per_bit": 3}, "leave one of them out"),
        ({"after": ["tasks"]}, "0 workloads above it"),
    ],
)
def test_what_is_not_understood_is_refused(workload: Any, words: str) -> None:
    with pytest.raises(Refused, match=words):
        run(workload, city={"seconds": 10})


@both
def test_an_episode_is_the_run_of_its_agent_as_a_device_policy(own: Any, platform: str) -> None:
    def act(observation: Any) -> int:
        return int(observation[:, 0].argmin())

    settings = {"platform": platform, "city.seconds": 0.5, "city.warmup_s": 0}
    env = gymnasium.make("edgora.allocator.envs:edgora/Device-v0", settings=settings)
    check_env(env.unwrapped, skip_render_check=True)
    (observation, info), total, is_over = env.reset(seed=3), 0.0, False
    while not is_over:
        observation, reward, is_over, _, info = env.step(act(observation))
        total += reward
    changes = {**settings, "seed": 3, "device.policy": own(decide=DeviceAgent(act).decide)}
    figures = run_virtual(load(Path("headsets"), [f"{key}={value}" for key, value in changes.items()])).figures()
    assert info["figures"] == figures
    assert -total == pytest.approx(figures["cost"] * figures["tasks"])


FRAMES = {
    "channel": True,
    "arrivals": {"model": "frames", "per_s": 10},
    "fuel": 5e7,
    "input_bytes": 9_800,
    "deadline_ms": 30,
}


def test_calls_wait_for_no_block_and_the_market_audits_and_pays_their_packs() -> None:
    servers = [{**EDGE, "slots": 2, "delay_ms": 50}] * 4
    market = {"audit_bps": 10_000, "batch_ms": 1_000}
    whole = VirtualRun(
        study(FRAMES, platform="market", servers=servers, market=market, city={"seconds": 60}, virtual={"call_ms": 2})
    )
    calls = whole.finish().tasks
    assert [task.latency_ms for task in calls] == pytest.approx([1 + 2 + 10] * 600, abs=0.1)
    packs = list(whole.market.tasks())
    paid = [pack for pack in packs if pack.state == TaskState.SETTLED]
    assert 5 <= len(paid) < len(packs) <= 60 / 5
    assert all(pack.audit.number for pack in paid)
    assert not any(server.late or server.disputed or not server.fit for server in whole.market.servers())


def test_a_channel_holds_its_slot() -> None:
    outcome = run(FRAMES, platform="market", servers=[EDGE], fleet={"ues": 3})
    assert sorted(reason for _, reason in {(task.user, task.reason) for task in outcome.tasks}) == [
        "IN_TIME",
        "NO_CHANNEL",
        "NO_CHANNEL",
    ]
    assert "servers.N.slots" in outcome.why


def test_an_unused_pack_frees_its_slot_and_costs_nothing() -> None:
    late = at_once(arrivals={"model": "bursts", "size": 1, "first_s": 39}, channel=True)
    whole = VirtualRun(study(late, platform="market", servers=[EDGE], city={"seconds": 40}))
    [call] = whole.finish().tasks
    assert call.reason == "IN_TIME"
    assert call.order_ms > 100
    assert [account.spent for account in whole.market.accounts()] == [0]
