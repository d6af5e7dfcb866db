"""Many servers, changing asks, copies of a city, files of stations, and numpy's values."""

import copy
import math
import tracemalloc
from pathlib import Path
from typing import Any

import gymnasium
import msgspec
import numpy as np
import pytest

from edgora.allocator import registry
from edgora.allocator.experiment import sweep
from edgora.allocator.live import LiveRound
from edgora.city import city, steps
from edgora.client.limits import Limits
from edgora.deploy.scenario import Scenario, load, parse
from edgora.lab.benchmarks.policies import Edf
from edgora.lab.benchmarks.virtual import CITY, DECIDERS, bench_deciders, scenario_of
from edgora.lab.policy_sim.run import VirtualRun
from edgora.wire.errors import Refused

MOVING = {"mobility": "drive", "shadowing": "log-normal", "fading": "rician"}


def ideal(**tables: Any) -> Scenario:
    return parse({"platform": "ideal", "workloads": [{}], **tables})


@pytest.mark.slow
def test_the_benchmark_gives_every_policy_the_same_tasks() -> None:
    rows = list(bench_deciders(CITY._replace(servers=4, phones=20, rate_per_s=20)))
    assert [(row.case, row.tasks, row.missed) for row in rows] == [(name, rows[0].tasks, 0) for name in DECIDERS]


@pytest.mark.parametrize("capacity", [{}, {"capacity": 500_000}])
def test_the_arrays_of_a_round_agree_with_its_instance(capacity: dict[str, int]) -> None:
    servers = [{"speed": 10**6 * (1 + n), "ask": 10 + n, "delay_ms": 9 * n, "slots": 1, **capacity} for n in range(20)]
    work = {"arrivals": {"rate_per_s": 150}, "fuel": [10**5, 3 * 10**6], "deadline_ms": [300, 900], "price": [12, 40]}
    run: Any = VirtualRun(ideal(servers=servers, workloads=[work], policy="agent", city={"seconds": 1}))
    while instance := run.next_round():
        quick, read = LiveRound(instance, run.survey), LiveRound(msgspec.structs.replace(instance), run.survey)
        for name in ("ok", "worth", "weight", "room", "time"):
            assert np.array_equal(getattr(quick, name), getattr(read, name))
        run.propose(quick.allocation(Edf().propose(quick, 1), None, "agent", 0))
        run._platform.set_ask(instance.round % 20, 10_000 + 77 * instance.round)
    served = [task for task in run.ended if task.executor is not None]
    assert 50 < len(served) < run.tasks
    assert all(task.latency_ms - task.download_ms < task.deadline_ms + 1 for task in served)


@pytest.mark.parametrize("policy", ["", "greedy-global"])
@pytest.mark.parametrize(("server", "ask", "fate"), [(1, 30_000, (1, "IN_TIME")), (0, 50_000, (None, "PRICE_TOO_LOW"))])
def test_a_waiting_task_meets_a_new_ask_at_once(policy: str, server: int, ask: int, fate: object) -> None:
    Path("times.csv").write_text("time\n0\n0.01\n")
    servers = [{"speed": 10**6, "slots": 1, "ask": ask} for ask in (10, 90)]
    run: Any = VirtualRun(ideal(servers=servers, workloads=[{"arrivals": "times.csv"}], policy=policy))
    run._timeline.at(500, run._platform.set_ask, server, ask)
    waiting = max(run.finish().tasks, key=lambda task: task.queue_ms)
    assert (waiting.executor, waiting.reason) == fate
    assert waiting.arrival_ms + waiting.upload_ms + waiting.queue_ms == pytest.approx(500)


def seen(one: city.City, at_ms: int) -> object:
    return one.positions(at_ms).tolist(), one.gains(at_ms).tolist(), one.rate(3, at_ms), one.handovers(at_ms)


def test_blocks_and_forgotten_steps_change_nothing(monkeypatch: pytest.MonkeyPatch) -> None:
    whole = ideal(city=MOVING).build_city()
    monkeypatch.setattr(steps, "_BLOCK_LINKS", 12)
    monkeypatch.setattr(city, "_KEPT_BYTES", 1)
    small = ideal(city=MOVING).build_city()
    for at_ms in (15_000, 2_000, 2_000, 9_000, 0):
        assert seen(small, at_ms) == seen(whole, at_ms)


@pytest.mark.slow
def test_walking_phones_never_need_a_matrix_of_all_links() -> None:
    scenario = scenario_of(CITY._replace(phones=2_200, mobility="walk"))
    scenario = msgspec.structs.replace(scenario, city=msgspec.structs.replace(scenario.city, shadowing="none"))
    walking = scenario.build_city()
    tracemalloc.start()
    walking.handovers(500)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert peak < 8 * 2_200 * 1_000 / 2


def test_a_copy_of_a_city_goes_on_as_its_original() -> None:
    original = ideal(city=MOVING).build_city()
    original.positions(20_000)
    twin = copy.deepcopy(copy.deepcopy(original))
    assert seen(original, 50_000) == seen(twin, 50_000)


@pytest.fixture(autouse=True)
def _in_scratch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def stations(text: str, **keys: Any) -> Scenario:
    Path("sites.csv").write_text(text)
    return ideal(servers=[{"file": str(Path("sites.csv").absolute()), **keys}])


def test_a_stray_station_is_named_and_changes_nothing(caplog: pytest.LogCaptureFixture) -> None:
    clean = "lat,lon\n" + "".join(f"31.2,{121.4 + n / 100}\n" for n in range(30))
    assert stations(f"{clean}\n22.5,114.1\n") == stations(clean)
    assert "in line 33;" in caplog.text
    assert stations(f"{clean}22.5,114.1\n", strays="keep").sellers == 31


@pytest.mark.parametrize(("west", "east"), [(10, 11), (179.5, -179.5)])
def test_distances_are_true_far_from_the_origin(west: float, east: float) -> None:
    *_, one, other = stations(f"lat,lon\n58,{west}\n58,{east}\n60,{west}\n60,{east}\n").servers
    assert math.dist((one.x_m, one.y_m), (other.x_m, other.y_m)) == pytest.approx(55_597, rel=0.001)
    assert 0 <= one.x_m < other.x_m


def test_columns_describe_servers_or_are_named(caplog: pytest.LogCaptureFixture) -> None:
    found = stations("x;y;Speed (GHz);slots;radio;ask;ram\n0;0;2,5;8;yes;1;4\n300;0;900 MHz;1;FALSE;1;4\n", ask=7)
    assert [(s.speed, s.slots, s.radio, s.ask) for s in found.servers] == [(25e8, 8, True, 7), (9e8, 1, False, 7)]
    assert "not read: 'ram'" in caplog.text
    assert "replace the columns ask" in caplog.text


@pytest.mark.parametrize("row", ["300,0,20,1", "300,0,,1", "300,0,fast,1", "300,0,1 GHz,1.5", "0,0,1 GHz,2"])
def test_a_bad_cell_is_refused_with_its_line(row: str) -> None:
    with pytest.raises(Refused, match=r"(line|and) 3"):
        stations(f"x,y,speed,slots\n0,0,1 GHz,1\n{row}\n")


def test_scenarios_and_limits_take_numpy() -> None:
    given = {"seed": np.int64(3), "city.seconds": np.float32(2.1), "workloads.0.price": np.array([30, 50])}
    assert load(Path("rush"), given) == load(Path("rush"), ["seed=3", "city.seconds=2.1", "workloads.0.price=[30,50]"])
    assert ideal(enforce=np.True_, fleet={"ues": np.uint8(3)}) == ideal(enforce=True, fleet={"ues": 3})
    limits = Limits().tightened({"cores": np.int64(2), "max_price": np.float32(0.1), "verify": np.True_})
    assert limits == Limits(cores=2, max_price=0.1, verify=True)
    with pytest.raises(Refused, match="cannot be nan"):
        load(None, {"city.noise_w": np.float64("nan")})


@pytest.mark.parametrize(("name", "key"), [("MTA", "n"), ("TCR", "M"), ("BaaSFlat", "M"), ("Privacy", "slots")])
def test_environments_take_numpy(name: str, key: str) -> None:
    def first(kind: Any) -> Any:
        return gymnasium.make(f"edgora.allocator.envs:edgora/{name}-v0", **{key: kind(3)}).reset(seed=kind(5))[0]

    assert np.array_equal(first(np.int64), first(int))


@pytest.mark.slow
def test_experiments_take_numpy() -> None:
    three: Any = np.int64(3)
    sizes: Any = np.arange(4, 6)
    mta = registry.problem("mta")
    solution = registry.solve("mta", "greedy", mta.draw(three, {"n": three}), seed=three)
    assert msgspec.json.decode(mta.dump_solution(solution))["seed"] == 3
    assert registry.evaluate("baas", "greedy", sizes, settings={"slots": three}).seeds == (4, 5)
    sweep("mta", {"n": three, "solver": "greedy"}, {"m": sizes}, sizes, "out")
    assert len(Path("out/results.csv").read_text().splitlines()) == 5
    with pytest.raises(Refused, match="seeds are"):
        sweep("mta", {}, {}, 2 * sizes, "out")


def test_a_column_of_radio_standards_does_not_say_who_has_a_radio() -> None:
    assert stations("radio,x,y\nLTE,0,0\nGSM,300,0\n") == stations("x,y\n0,0\n300,0\n")
