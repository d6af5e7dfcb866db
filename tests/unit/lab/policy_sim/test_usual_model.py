"""Groups, clocks, powers, noise, stations, batteries and links, against values worked by hand."""

import math
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import msgspec
import pytest

from edgora.allocator.outcomes import RunOutcome
from edgora.allocator.registry import PolicyError
from edgora.city.choices import Decision
from edgora.deploy.load import Load
from edgora.deploy.scenario import Scenario, load, parse
from edgora.lab.policy_sim import run_virtual
from edgora.wire.errors import Refused

EDGE = {"speed": "5 GHz", "slots": 8}
CLOUD = {"speed": "10 GHz", "slots": 40, "radio": False}
RADIO = {"path_loss": {"model": "power-law", "reference_gain": 1.5e-11, "exponent": 0}, "noise_w": "-100 dBm"}
"""At 100 mW the signal is 15 times the noise, so 10 MHz carry 40 Mbit/s."""
FRAMES = {"model": "frames", "per_s": 2}
both = pytest.mark.parametrize("platform", ["ideal", "market"])


@pytest.fixture(autouse=True)
def _in_scratch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def own(monkeypatch: pytest.MonkeyPatch) -> Any:
    def named(**methods: Any) -> str:
        monkeypatch.setitem(sys.modules, "own_model", SimpleNamespace(it=SimpleNamespace(**methods)))
        return "own_model:it"

    return named


def study(tasks: int = 1, work: Any = None, **tables: Any) -> Scenario:
    arrivals = {"model": "bursts", "size": tasks, "within_s": 0}
    usual: dict[str, Any] = {
        "city": {"seconds": 1},
        "fleet": {"bandwidth_hz": "10 MHz", "power_w": "20 dBm"} | ({} if "groups" in tables else {"ues": 1}),
        "device": {"speed": "1 GHz", "kappa": 1e-27},
    }
    workload = {"arrivals": arrivals, "fuel": "100 Mcycles", "input_bytes": "100 kB", **(work or {})}
    merged = {name: table | tables.get(name, {}) for name, table in usual.items()}
    return parse({"platform": "ideal", "enforce": True, "servers": [EDGE], "workloads": [workload], **tables, **merged})


def run(tasks: int = 1, work: Any = None, **tables: Any) -> RunOutcome:
    return run_virtual(study(tasks, work, **tables))


@both
@pytest.mark.parametrize(
    ("policy", "work", "energy"),
    [
        ("here", {}, {}),
        ("edge", {"input_bytes": "1 MB"}, {}),
        ("edge", {"output_bytes": "1 MB"}, {}),
        ("edge", {}, {"idle_w": 0.3}),
    ],
)
def test_a_battery_gives_no_more_than_it_has(platform: str, policy: str, work: Any, energy: Any) -> None:
    city = RADIO | {"battery_j": 0.01, "energy": energy}
    outcome = run(1, work, platform=platform, device={"policy": policy}, city=city)
    assert [(task.reason, task.latency_ms) for task in outcome.tasks] == [("BATTERY_EMPTY", None)]
    assert outcome.device_energy_j <= 0.01 + 1e-15


@both
@pytest.mark.parametrize("policy", ["any", "cloud"])
@pytest.mark.parametrize("large", ["input_bytes", "output_bytes"])
def test_a_link_carries_no_more_than_its_rate(platform: str, policy: str, large: str) -> None:
    servers = [EDGE | {"ask": 99, "uplink": "8 Mbit/s"}, CLOUD | {"uplink": "8 Mbit/s"}]
    work = {"input_bytes": 1, large: "100 kB"}
    outcome = run(20, work, platform=platform, servers=servers, device={"policy": policy}, city={"rate_bits_s": 1e10})
    latencies = sorted(task.latency_ms or 0 for task in outcome.tasks)
    assert all(latency >= 100 * count for count, latency in enumerate(latencies, 1))
    assert latencies[-1] < (2_020 if platform == "ideal" else 3_000)


@pytest.mark.parametrize(("platform", "expected_ms"), [("ideal", [20, 220]), ("market", [21, 622])])
def test_a_policy_is_told_the_delay_to_a_far_server(platform: str, expected_ms: list[int], own: Any) -> None:
    seen = []

    def propose(instance: Any, _budget_s: float) -> list[int]:
        seen.append(1000 * instance.time[:2, 0])
        return [1]

    (task,) = run(platform=platform, servers=[EDGE, CLOUD | {"delay_ms": 100.5}], policy=own(propose=propose)).tasks
    assert seen[0] == pytest.approx(expected_ms)
    assert task.run_ms + task.download_ms == pytest.approx(expected_ms[1], abs=1 if platform == "ideal" else 150)


@both
@pytest.mark.parametrize("policy", ["greedy-global", "associated", "exact"])
def test_a_solver_places_a_task_that_bids_exactly_the_ask(platform: str, policy: str) -> None:
    assert run(1, {"price": 20}, platform=platform, policy=policy).figures()["missed"] == 0


@pytest.mark.parametrize("deadline", ["16.7 ms", [16.7, 16.7], {"model": "choice", "values": ["16700 us"]}])
def test_a_deadline_keeps_its_fraction(deadline: Any) -> None:
    for fuel, is_missed in ((16.6e6, False), (16.8e6, True)):
        (task,) = run(1, {"deadline_ms": deadline, "fuel": fuel}, device={"policy": "here"}).tasks
        assert (task.deadline_ms, task.missed) == (16.7, is_missed)


@both
def test_a_policy_chooses_its_clock(platform: str, own: Any) -> None:
    policy = own(decide=lambda task: Decision("here", speed=task.speed / 2))
    (task,) = run(platform=platform, device={"policy": policy}).tasks
    assert (task.latency_ms, task.device_energy_j) == pytest.approx((200, 1e-27 * 1e8 * 5e8**2))


def test_a_policy_chooses_its_power_and_meets_what_it_estimated(own: Any) -> None:
    views = []

    def decide(task: Any) -> Decision:
        views.append(task.using(power_w=0.02))
        return Decision("edge", power_w=0.02)

    (task,) = run(1, {"output_bytes": "100 kB"}, device={"policy": own(decide=decide)}, city=RADIO).tasks
    assert (task.upload_ms, task.download_ms) == pytest.approx((40, 20))
    assert task.device_energy_j == pytest.approx(0.02 * 0.04 + 0.1 * 0.02) == views[0].estimate_j("edge")
    assert task.latency_ms == pytest.approx(views[0].estimate_ms("edge"))


def test_greedy_takes_the_slowest_clock_in_time_where_energy_is_dear() -> None:
    device = {"policy": {"model": "greedy", "speeds": [1, 0.5, 0.25]}, "joule_cost": 50}
    assert run(1, {"deadline_ms": 250}, device=device, city={"rate_bits_s": 1e3}).tasks[0].latency_ms == 200


@pytest.mark.parametrize(
    ("answer", "tables", "words"),
    [
        (Decision("here", speed=2e9), {}, "at most 1,000,000,000"),
        (Decision("edge", power_w=math.nan), {}, "power_w = nan"),
        (Decision("edge", power_w=0.01), {"city": {"rate_bits_s": 1e6}}, "city.rate_bits_s"),
        (Decision("here", speed=1), {"fleet": {"allocation": "tcr:gucaa"}}, "fleet.allocation"),
    ],
)
def test_a_clock_or_power_that_cannot_hold_ends_the_run(answer: Decision, tables: Any, words: str, own: Any) -> None:
    with pytest.raises(PolicyError, match=words):
        run(device={"policy": own(decide=lambda _: answer)}, **tables)


def test_the_density_of_noise_and_a_servers_kappa_count() -> None:
    city = {"path_loss": RADIO["path_loss"], "noise_dbm_per_hz": "-170 dBm/Hz"}
    outcome = run(1, {"output_bytes": 0}, city=city, servers=[EDGE | {"kappa": 1e-28}])
    assert (outcome.tasks[0].upload_ms, outcome.server_energy_j) == pytest.approx((20, 1e-28 * 1e8 * 5e9**2))
    assert load(Path("headsets"), ["device.kappa=1e-27"]).fleet.planning.compute_w == pytest.approx(3.375)


@both
def test_groups_differ_and_send_only_while_they_are_there(platform: str) -> None:
    groups = [
        {"name": "slow", "count": 2, "speed": ["250 MHz", "500 MHz"], "policy": "here"},
        {"name": "guests", "count": 1, "arrive_s": 2, "stay_s": "3 s"},
    ]
    outcome = run(1, {"arrivals": FRAMES}, platform=platform, groups=groups, city={"seconds": 8})
    guests = [task for task in outcome.tasks if task.group == "guests"]
    assert [(task.user, task.arrival_ms // 500, task.offloaded) for task in guests] == [(2, n, 1) for n in range(4, 10)]
    assert len({round(task.local_ms, 3) for task in outcome.tasks if task.group == "slow"}) == 2
    assert 200 < (outcome.figures()["slow.latency_mean_ms"] or 0) < 400


def test_an_absent_phone_takes_no_band_and_no_energy_and_a_group_has_its_own_tasks_and_ways() -> None:
    groups = [{"name": "a", "count": 1}, {"name": "b", "count": 3, "arrive_s": 2, "stay_s": 1, "mobility": "drive"}]
    tables = RADIO | {"seconds": 5, "energy": {"idle_w": 1}}
    city = study(1, {"arrivals": FRAMES, "group": "b"}, groups=groups, city=tables).build_city()
    assert [city.rate(0, at_ms) for at_ms in (1_999, 2_000, 3_000)] == pytest.approx([40e6, 10e6, 40e6])
    assert [city.batteries().left_j(ue, 5_000) for ue in (0, 1)] == [39_995, 39_999]
    assert {job.ue for job in city.jobs} == {1, 2, 3}
    assert (city.positions(0) != city.positions(3_000)).any(axis=1).tolist() == [False, True, True, True]


@both
@pytest.mark.parametrize("policy", ["here", "edge"])
def test_a_phone_that_has_left_gets_no_result(platform: str, policy: str) -> None:
    groups = [{"name": "a", "count": 1, "stay_s": 0.03, "policy": policy}]
    assert [task.reason for task in run(platform=platform, groups=groups, city=RADIO).tasks] == ["DEVICE_LEFT"]


@pytest.mark.parametrize("file", ["fcd.xml", "fcd.csv"])
def test_the_cars_of_sumo_send_only_on_the_road(file: str) -> None:
    rows = [(t, f"v{t // 4}", 20 * (t % 4)) for t in range(12)]
    steps = "".join(f'<timestep time="{t}"><vehicle id="{car}" x="{x}" y="200"/></timestep>' for t, car, x in rows)
    Path("fcd.xml").write_text(f"<fcd-export>{steps}</fcd-export>")
    lines = "".join(f"{t};{car};{x};200\n" for t, car, x in rows)
    Path("fcd.csv").write_text(f"timestep_time;vehicle_id;vehicle_x;vehicle_y\n{lines}")

    def senders(**settings: Any) -> set[tuple[int, float]]:
        city = {"seconds": 12, "mobility": {"file": file, **settings}}
        return {
            (t.user, t.arrival_ms // 4_000) for t in run(1, {"arrivals": FRAMES}, city=city, fleet={"ues": 2}).tasks
        }

    assert senders() == senders(from_s=4) == {(0, 0), (1, 1)}
    assert len(senders(present="always")) == 6
    kernels = Load(load(None, [f"city.mobility={file}", "fleet.ues=3"])).arrivals
    assert {arrival.at_ms // 4_000 - arrival.ue for arrival in kernels} == {0}


@pytest.mark.parametrize(
    ("heading", "first", "last", "settings"),
    [
        ("time", 0, 60_000, {"time_unit": "ms"}),
        ("frame", 0, 1_500, {"time_unit": "40 ms", "columns": {"time": "frame"}}),
        ("elapsedMillis", 0, 60_000, {"columns": {"time": 1}}),
        ("minutes", 0, 1, {"columns": {"time": 1}}),
        ("time", 20240517145930, 20240517150030, {}),
    ],
)
def test_positions_may_have_times_in_other_units(heading: str, first: int, last: int, settings: Any) -> None:
    Path("p.csv").write_text(f"{heading},x,y\n{first},0,500\n{last},120,500\n")
    city = study(city={"mobility": {"file": "p.csv", **settings}}).build_city()
    assert city.position(0, 30_000) == pytest.approx((60, 500))


def test_times_that_may_not_be_seconds_are_converted_or_named() -> None:
    Path("p.csv").write_text("time,x,y,at,startHours\n0,0,500,1700000000000,0\n60000,120,500,1700000000500,1\n")
    assert "time_unit" in study(city={"mobility": "p.csv"}).build_city().reading
    assert [task.arrival_ms for task in run(1, {"arrivals": {"file": "p.csv", "column": "at"}}).tasks] == [0, 500]
    with pytest.raises(Refused, match="'startHours' seems to have a unit"):
        run(1, {"arrivals": {"file": "p.csv", "column": "startHours"}})


def write_stations() -> None:
    """A grid of 70 stations, each listed twice, and a user at the foot of each of the first 30, in another order."""
    places = [f"{-37.82 + n // 10 / 1000:.3f},{144.95 + n % 10 / 1000:.3f}\n" for n in range(70)]
    Path("sites.csv").write_text("SITE_ID,LATITUDE,LONGITUDE\n" + "".join(f"{n},{p}" for n, p in enumerate(2 * places)))
    Path("users.csv").write_text("Latitude,Longitude\n" + "".join(places[7 * n % 30] for n in range(30)))


def test_stations_and_users_lie_on_one_map() -> None:
    write_stations()
    scenario = study(servers=[EDGE | {"file": "sites.csv"}, CLOUD], city={"mobility": "users.csv"}, fleet={"ues": 30})
    assert (scenario.sellers, scenario.servers[10].y_m, scenario.fleet.area_m) == (71, 111.19, 791)
    assert scenario.build_city().all_serving(0).tolist() == [7 * n % 30 for n in range(30)]
    assert run_virtual(scenario).figures()["missed"] == 0
    with pytest.raises(Refused, match="71 servers"):
        Load(scenario)


@pytest.mark.parametrize("corner_m", [0, -1000, 5_812_000])
def test_stations_in_metres_stand_among_the_phones_wherever_their_map_begins(corner_m: int) -> None:
    Path("sites.csv").write_text(f"x,y\n{corner_m},{corner_m}\n{corner_m + 300},{corner_m + 200}\n")
    scenario = study(servers=[EDGE | {"file": "sites.csv"}])
    assert ([(s.x_m, s.y_m) for s in scenario.servers], scenario.fleet.area_m) == ([(0, 0), (300, 200)], 300)
    assert study(servers=[EDGE | {"file": "sites.csv"}], city={"mobility": "sites.csv"}).servers[0].x_m == corner_m


def test_a_count_takes_a_growing_sample_or_the_nearest_and_a_stored_scenario_needs_no_file() -> None:
    write_stations()
    few, more, near = (
        study(platform="market", servers=[EDGE | {"file": "sites.csv", **keys}], groups=[{"name": "a", "count": 2}])
        for keys in ({"count": 3}, {"count": 6}, {"count": 3, "near": [-37.817, 144.955]})
    )
    assert set(few.servers) < set(more.servers)
    assert [(round(server.x_m), server.y_m) for server in near.servers] == [(0, 0), (88, 0), (176, 0)]
    Path("sites.csv").unlink()
    assert parse(msgspec.json.decode(msgspec.json.encode(more))) == more
    assert run_virtual(more).figures()["missed"] == 0


@pytest.mark.parametrize(
    ("tables", "words"),
    [
        ({"servers": [{"file": "sites.csv"}], "platform": "market"}, "70 servers"),
        ({"servers": [{"file": "sites.csv", "count": 71}]}, "servers.0.count is 71"),
        ({"servers": [{"file": "sites.csv", "x_m": 1}]}, "servers.0.x_m"),
        ({"servers": [{"file": "absent.csv"}]}, "absent.csv cannot be read"),
        ({"servers": [{"kappa": 1e-27}]}, "kappa needs a speed"),
        ({"groups": [{"name": "a", "count": 2}], "fleet": {"ues": 1}}, "the groups have 2"),
        ({"groups": 2 * [{"name": "a", "count": 2}]}, "two groups"),
        ({"groups": [{"name": "a", "count": 1, "speed": {"model": "choice", "values": [0]}}]}, "groups.0.speed is 0"),
        ({"groups": [{"name": n, "count": 1, "mobility": f"{n}.csv"} for n in ("users", "sites")]}, "own middle"),
        ({"work": {"group": "b"}}, "no group"),
        ({"city": {"step_ms": "16.7 ms"}}, "step_ms`, which is 16.7"),
        ({"city": {"noise_w": 1e-9}, "fleet": {"allocation": "tcr:gucaa"}}, "need a density"),
    ],
)
def test_what_cannot_hold_is_refused(tables: Any, words: str) -> None:
    write_stations()
    with pytest.raises(Refused, match=words):
        run(**tables)
