"""A study accounts for every row of a file and for every miss."""

import copy
from pathlib import Path

import numpy as np
import pytest

from edgora.allocator.privacy.env import MinersEnv
from edgora.city.columns import read_column
from edgora.city.notes import forget_warnings
from edgora.deploy.scenario import parse
from edgora.lab.policy_sim import VirtualRun, run_virtual
from edgora.lab.policy_sim.device_env import DeviceEnv
from edgora.wire.errors import Refused
from support.samples.traders import Steps

both = pytest.mark.parametrize("platform", ["ideal", "market"])
FILE = {"file": "tasks.csv", "column": "time"}
EDGE = {"speed": "1 GHz", "slots": 1, "ask": 2}
FAR = EDGE | {"radio": False, "ask": 1}


@pytest.fixture(autouse=True)
def _afresh(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    forget_warnings()


def study(workload, tasks=1, **tables):
    usual = {
        "arrivals": {"model": "bursts", "size": tasks, "within_s": 0, "every_s": 99},
        "fuel": 1e8,
        "deadline_ms": 5_000,
    }
    return parse(
        {"platform": "ideal", "enforce": True, "servers": [EDGE, FAR], "workloads": [usual | workload]} | tables
    )


def reasons(scenario):
    return [task.reason for task in run_virtual(scenario).tasks]


def test_each_row_is_used_or_left_out_for_a_reason(caplog):
    Path("tasks.csv").write_text("time,phone\n1,0\n2,1\n7,1\n8,0\n25,0\n30,0\nTotal,2\n")
    groups = [{"name": "stays", "count": 1}, {"name": "leaves", "count": 1, "stay_s": 5}]
    outcome = run_virtual(study({"arrivals": FILE | {"sender": "phone"}}, groups=groups))
    assert [(task.arrival_ms, task.user) for task in outcome.tasks] == [(1000, 0), (2000, 1), (8000, 0)]
    assert [outcome.figures()[f"rows_{what}"] for what in ("read", "used", "left_out")] == [7, 3, 4]
    assert "tasks.csv has 7 rows: 3 used; 2 left out because city.seconds is 20 (set it to 31" in caplog.text
    assert "1 left out because their phone is absent" in caplog.text
    assert "1 left out as a row of totals (line 8)" in caplog.text
    with pytest.raises(Refused, match="has 1 in column 'phone'"):
        run_virtual(study({"arrivals": FILE | {"sender": "phone"}, "ues": [0, 0]}))


@pytest.mark.parametrize("arrivals", [FILE, "tasks.csv"])
@pytest.mark.parametrize(("first", "seconds"), [(0, 51), (30, 81), (500, 51)])
def test_the_advised_length_takes_in_all_rows(arrivals, first, seconds):
    Path("tasks.csv").write_text(f"time\n{first}\n{first + 50}\n")
    [note] = study({"arrivals": arrivals}).build_city().notes
    assert f"set it to {seconds} for all" in note
    assert (f"second {first} is the start" in note) == bool(first)
    assert len(study({"arrivals": arrivals}, city={"seconds": seconds}).build_city().jobs) == 2


@pytest.mark.parametrize(("tasks", "said"), [(2, "2 used; 1 left out"), (5, "3 used. They are repeated for 5 tasks")])
def test_a_file_of_sizes_is_accounted_for_too(tasks, said):
    Path("tasks.csv").write_text("time\n1\n2\n3\n")
    [note] = study({"input_bytes": FILE, "output_bytes": FILE}, tasks).build_city().notes
    assert said in note


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ('x,parents\n1.250,"1,2"', [1.25]),
        ("x;version\n1,250;1.2", [1.25]),
        ("x;y\n1.250;1,5", [1250]),
        ("n;x\na;1,200\nb;7", [1.2, 7]),
        ("n,x\na,1.200\nb,1 200\nc,1'200.5", [1.2, 1200, 1200.5]),
        ("n\tx\n0.5\t1,200", [1200]),
        ('n,x\na,"1,200"', "may be 1200 or 1.200"),
        ('n,x\na,"12,00.5"', "is not a number"),
        ("n,x\na,1\nSubtotal,1\nb,2", "line 3 is a row of totals"),
    ],
)
def test_numbers_of_spreadsheets_are_read_where_they_are_unambiguous(text, expected):
    Path("tasks.csv").write_text(text)
    if isinstance(expected, str):
        with pytest.raises(Refused, match=expected):
            read_column("tasks.csv", "x", None)
    else:
        assert read_column("tasks.csv", "x", None).tolist() == expected


@both
def test_a_late_upload_frees_the_radio_at_its_deadline(platform):
    Path("tasks.csv").write_text("time,size\n0,500000\n6,100\n")
    workload = {"arrivals": FILE, "input_bytes": FILE | {"column": "size"}}
    large, small = run_virtual(study(workload, platform=platform, fleet={"ues": 1}, city={"rate_bits_s": 1e5})).tasks
    assert (large.reason, large.upload_ms, small.reason) == ("RADIO_TOO_SLOW", 5_000, "IN_TIME")


@both
@pytest.mark.parametrize("policy", ["", "deadline"])
def test_the_least_bid_that_a_phone_sees_is_the_least_that_buys(platform, policy):
    """Forwarding 10 KiB costs 10^9 wei, which is 0.01 gwei for each of 100 Mfuel."""
    tables = {"platform": platform, "policy": policy, "servers": [EDGE | {"forward": 10**8}, FAR]}
    view = VirtualRun(study({}, **tables)).next_task()
    assert (view.least_bid(), view.least_bid("edge"), view.least_bid(1)) == (1.01, 2, 1)
    assert [reasons(study({"price": bid}, **tables)) for bid in (1.009, 1.01)] == [["PRICE_TOO_LOW"], ["IN_TIME"]]


class Idle:
    def propose(self, instance, budget_s):
        return np.full(instance.m, -1)


@both
@pytest.mark.parametrize(
    ("tables", "reason"),
    [
        ({"servers": [EDGE, FAR | {"speed": "1 MHz"}]}, "PRICE_TOO_LOW"),
        ({"servers": [EDGE | {"uplink": 1_000}, FAR], "virtual": {"consensus_bits_s": 1e9}}, "RADIO_TOO_SLOW"),
        ({"policy": f"{__name__}:Idle"}, "LEFT_BY_POLICY"),
    ],
)
def test_a_miss_beside_idle_servers_has_its_cause(platform, tables, reason):
    assert reasons(study({"price": 1.5}, platform=platform, **tables)) == [reason]


@both
def test_a_long_task_loads_its_server_all_the_while_and_a_raised_ask_is_the_cause_of_a_miss(platform):
    server = EDGE | {"pricing": {"model": "support.samples.traders:Steps", "asks": [2, 2, 9, 9, 9, 9, 2]}}
    work = {"fuel": 3e9, "price": 3, "deadline_ms": 8_000}
    assert sorted(reasons(study(work, 2, platform=platform, servers=[server], city={"seconds": 7}))) == [
        "IN_TIME",
        "PRICE_TOO_LOW",
    ]
    loads = [view.load for view in Steps.seen]
    assert loads[2:4] == pytest.approx([1, 1])
    assert platform == "ideal" or sum(loads) == pytest.approx(3)  # the ideal run ends before its next decision


def test_blocks_that_come_sooner_than_the_stated_gap_are_named(caplog):
    consensus = {"block_gap_ms": 2_000, "timeout_ms": 20_000}
    outcome = run_virtual(study({"deadline_ms": 60_000}, platform="market", consensus=consensus))
    assert f"is 2000, but a block came every {outcome.figures()['ledger_interval_ms']:.0f} ms" in caplog.text


def test_copies_and_episodes_of_an_environment_warn_once(caplog):
    Path("tasks.csv").write_text("time\n1\n99\n")
    for seed in range(3):
        DeviceEnv(study({"arrivals": FILE}, chaos={"seconds": 7})).reset(seed=seed)
    assert (caplog.text.count("tasks.csv has"), caplog.text.count("chaos.seconds")) == (1, 1)


def test_unseeded_miners_differ_and_seeded_ones_go_on_alike():
    def start(env, seed=None):
        return np.array(list(env.reset(seed)[0].values())).tolist()

    twin = copy.deepcopy(env := MinersEnv(N=10))
    assert start(env) != start(twin)
    assert [start(env, 1), start(env)] == [start(twin, 1), start(twin)]
