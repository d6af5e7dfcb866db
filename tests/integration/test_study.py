"""A scenario for study on the live platform: its policy alone decides, and its servers are as slow as it says.

Times are checked from below only, and rounds are long, so that a busy machine changes nothing.
"""

import asyncio
import os
from pathlib import Path
from typing import Any, ClassVar

import pytest
from rich.console import Console

from edgora.allocator.allocd.engine import WARM_UP_ROUND, ProcessEngine
from edgora.allocator.outcomes import STAGES
from edgora.allocator.registry import PolicyError
from edgora.deploy.reports.run import Report
from edgora.deploy.scenario import parse
from edgora.lab.demo import run_scenario

pytestmark = pytest.mark.timeout(300)


class FarAway:
    """Sends the tasks that pay well to the cloud, and no others anywhere."""

    seen: ClassVar[list[Any]] = []

    def propose(self, instance: Any, budget_s: float) -> Any:
        self.seen.append((instance.server_position, instance.user_position, instance.battery, instance.energy))
        plan = instance.table.rejected()
        plan[(instance.price > 50) & instance.table.feasible[3]] = 3
        return plan


class Broken:
    def propose(self, instance: Any, budget_s: float) -> Any:
        return instance.no_such_field


class Once:
    def times(self, seconds: float, ues: int, rng: object) -> Any:
        return [(0.0, ue) for ue in range(ues)]


def run(policy: str) -> Report:
    server = {"speed": 100_000, "uplink": 4_000, "x_m": 100.0}
    tasks = {"arrivals": f"{__name__}:Once", "fuel": 150_000, "input_bytes": 6_000, "desired_ms": 1_000}
    tables = {
        "policy": f"{__name__}:{policy}",
        "enforce": True,
        "market": {"proposal_ms": 8_000, "batch_ms": 1_000, "audit_bps": 0},
        "work": {"pace_ms": 500},
        "servers": [server, server, server, {**server, "radio": False, "delay_ms": 100, "x_m": 9_000.0}],
        "fleet": {"ues": 2},
        "city": {"mobility": "walk", "battery_j": 10.0},
        "workloads": [
            {**tasks, "name": "dear", "ues": [0, 0], "price": 60, "deadline_ms": 200_000},
            {**tasks, "name": "cheap", "ues": [1, 1], "price": 30, "deadline_ms": 22_000},
        ],
    }
    return asyncio.run(run_scenario(parse(tables), None, Console(quiet=True)))


def test_one_policy_on_slow_servers() -> None:
    report = run("FarAway")
    assert report.problems == []
    assert report.outcome is not None
    dear, cheap = sorted(report.outcome.tasks, key=lambda task: task.user)
    assert report.outcome.rounds_decided == report.outcome.rounds > 0
    assert (cheap.executor, cheap.missed) == (None, True), "three servers were idle, and the policy said no"
    assert (dear.executor, dear.missed, dear.value_gwei) == (3, False, pytest.approx(0.15 * (60 - 20), abs=0.001))
    [running] = [stage.p50 for stage in report.latency_ms if stage.stage == "execute"]
    assert running >= 1_500 + 1_400 + 200  # forwarding, most of the fuel, and asking for the input
    assert dear.energy_j == pytest.approx(1.5 * 20, rel=0.1)  # seconds in a slot, and watts of one
    assert [miner.reputation < 0.7 for miner in report.miners] == [False, False, False, True]
    servers, users, battery, energy = FarAway.seen[0]
    assert (servers[3, 0], energy[3, 0]) == (9_000, pytest.approx(30))
    assert ((users >= 0) & (users <= 400)).all()
    assert ((battery > 0.9) & (battery < 1)).all()


class ByName:
    def decide(self, task: Any) -> Any:
        return {"read": "here", "find": ("edge", 0.5), "match": "cloud", "draw": "edge"}[task.workload]


def test_a_graph_in_gigahertz_runs_where_its_phone_says() -> None:
    steps = [
        {"name": "read", "arrivals": f"{__name__}:Once", "deadline_ms": "200 s"},
        {"name": "find", "after": ["read"]},
        {"name": "match", "after": ["read"]},
        {"name": "draw", "after": ["find", "match"], "channel": True},
    ]
    tables = {
        "enforce": True,
        "market": {"batch_ms": 1_000},
        "servers": [{"speed": "50 GHz", "slots": 4}, {"speed": "100 GHz", "radio": False, "ask": 30}],
        "fleet": {"ues": 1},
        "device": {"policy": f"{__name__}:ByName", "speed": "40 GHz"},
        "workloads": [{**step, "fuel": "40 Gcycles"} for step in steps],
    }
    report = asyncio.run(run_scenario(parse(tables), None, Console(quiet=True)))
    assert report.problems == []
    assert [record.state for record in report.records] == ["LOCAL", "SETTLED", "SETTLED", "ANSWERED"]
    read, find, match, draw = tasks = report.outcome.tasks
    assert [(task.executor, task.reason) for task in tasks] == [(server, "IN_TIME") for server in (None, 0, 1, 0)]
    assert [task.compute_ms for task in tasks] == pytest.approx([0, 400, 400, 800], rel=0.1)
    assert read.latency_ms == 1_000
    assert draw.parents_ms >= max(find.latency_ms, match.latency_ms) > 1_400
    for task in tasks:
        assert task.run_ms >= 0.9 * task.compute_ms
        assert sum(getattr(task, stage) for stage in STAGES) == pytest.approx(task.latency_ms)


def test_a_failure_ends_the_run_with_its_traceback() -> None:
    with pytest.raises(PolicyError, match=r"(?s)failed in round 1: AttributeError.*return instance.no_such_field"):
        run("Broken")


async def test_a_policy_fails_alike_in_a_process_of_its_own(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "broken.py").write_text("class Policy:\n    def propose(self, instance, budget_s):\n        1 / 0\n")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    engine = ProcessEngine("broken:Policy", sole=True)
    await engine.start()
    try:
        with pytest.raises(PolicyError, match=r"(?s)ZeroDivisionError.*broken.py\", line 3"):
            await engine.solve(WARM_UP_ROUND, 200_000)
    finally:
        await engine.close()
