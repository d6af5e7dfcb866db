"""`edgora demo --paper`: a short form of each paper's system, on the real ledger and contract."""

from pathlib import Path
from typing import Any

import msgspec
import pytest
from PIL import Image
from typer.testing import CliRunner

from edgora.cli import app
from edgora.cli.operate.summary import format_paper
from edgora.deploy.scenario import load
from edgora.lab.demo.one_paper import PaperRun
from edgora.lab.policy_sim import run_virtual
from integration.test_manual import FIGURE, assert_shown
from support.plugins.sizes import sized
from support.samples.live_policies import AWAITED_ROUNDS

pytestmark = pytest.mark.timeout(300)

STEADY = ("fleet.patience_ms=900000", "market.file_ms=600000", "market.batch_ms=300", "fleet.ues=3")
"""Deadlines that no busy machine misses, and few devices."""


def demo(paper: str, out: Path, *settings: str) -> dict[str, Any]:
    words = [word for setting in (*STEADY, *settings) for word in ("--set", setting)]
    command = ["demo", "--paper", paper, "--out", str(out), "--repeats", "2", "--json", *words]
    done = CliRunner().invoke(app, command, catch_exceptions=False)
    run: dict[str, Any] = msgspec.json.decode(done.stdout)
    assert done.exit_code == 0, run.get("error") or run["report"]["problems"]
    return run


def check(run: dict[str, Any], key: str, rivals: list[str], *settings: str) -> str:
    """Check what all papers have in common, and return the text that a user sees."""
    report = run["report"]
    assert report["settled"] == report["verified"] == report["tasks"] > 0
    assert report["gas"]["settled_batches"] >= 1
    assert Image.open(run["plot"]).width > 400
    scenario = load(Path(f"paper-{run['paper']}"), [*STEADY, *settings, f"{key}={rivals[1]}"])
    baseline = run_virtual(scenario).figures()
    for comparison in run["comparisons"]:
        rows = comparison["rows"]
        expected = [("real", rivals[0]), *(("virtual", rival) for rival in rivals)]
        assert [(row["time"], row["algorithm"]) for row in rows] == expected
        assert rows[2]["value"] == baseline[comparison["figure"]]
        assert rows[2]["difference"] == pytest.approx(rows[2]["mean"] - rows[1]["mean"])
    lines = format_paper(msgspec.convert(run, PaperRun))
    assert all(len(line) <= 80 for line in lines if not line.startswith("Plot:"))
    if run["paper"] == "dpe":  # the page has the figures of the full scenario
        assert_shown("docs/papers.md", "\n".join(lines), varying=FIGURE)
    return " ".join(" ".join(lines).split())


def test_mta_is_decided_by_q_learning(tmp_path: Path) -> None:
    burst = 'workloads.0.arrivals={"model": "bursts", "size": 5, "within_s": 0}'
    short = (*AWAITED_ROUNDS, burst, "city.seconds=2", "workloads.0.deadline_ms=600000", "workloads.0.fuel=100000")
    run = demo("mta", tmp_path, *short)
    text = check(run, "policy", ["qlearning-explore", "greedy", "exact"], *short)
    assert "mta qlearning-explore gave tasks to servers" in text
    earned_gwei = run["report"]["utility"] / 1e9
    assert run["comparisons"][0]["rows"][0]["value"] == pytest.approx(earned_gwei)
    assert f"real time qlearning-explore, the paper's {earned_gwei:.4g}" in text


def test_in_baas_one_double_dqn_places_tasks_and_grants_hash_power(tmp_path: Path) -> None:
    short = (*AWAITED_ROUNDS, "fleet.tasks=10", "work.pace_ms=300")
    run = demo("baas", tmp_path, *short)
    text = check(run, "policy", ["baas:ddqn", "baas:qlearning", "baas:priced"], *short)
    assert "baas ddqn gave tasks to servers" in text
    assert "baas ddqn granted hash power" in text
    assert set(run["report"]["grants"]) == {"", "baas:ddqn"}, "nobody can propose grants for the first race"


@pytest.mark.parametrize(("paper", "algorithm"), [("tcr", "dashf"), ("dpe", "daur")])
def test_tasks_meet_the_server_and_the_speed_of_the_papers_plan(tmp_path: Path, paper: str, algorithm: str) -> None:
    tasks = sized(3, 5)
    short = (f"fleet.tasks={tasks}", "fleet.rate_per_s=10")
    run = demo(paper, tmp_path, *short)
    text = check(run, "fleet.allocation", [f"{paper}:{name}" for name in (algorithm, "gucaa", "priced")], *short)
    assert f"{paper} {algorithm} chose server, bandwidth and speed for {tasks} tasks" in text
    plans = run["report"]["plans"]
    assert all(plan["at_source"] == plan["tasks"] and plan["speed_met"] == plan["speed"] for plan in plans)
    assert {plan["server"] for plan in plans} != {3}, "the cheapest server would have got them without a plan, too"
    real, virtual, *_ = run["comparisons"][0]["rows"]
    assert real["value"] == pytest.approx(virtual["value"], rel=0.01), "both kinds of time ask for the same plan"


def test_privacy_is_decided_by_the_deep_q_network(tmp_path: Path) -> None:
    short = ("fleet.tasks=2", "fleet.rate_per_s=10", "fleet.mining.slots=5", "fleet.mining.slot_ms=100")
    run = demo("privacy", tmp_path, *short)
    text = check(run, "fleet.mining.policy", ["DRLO", "RLO", "VI", "blind"], *short)
    assert "share of channels guessed" in text
    assert run["comparisons"][2]["rows"][0]["value"] == run["report"]["privacy"][0]["guessed"] is not None
    slots = run["report"]["mined"]
    assert {slot["sent"] for slot in slots} == {True, False}
    assert all((slot["amount"] > 0) == slot["sent"] for slot in slots)
    assert run["comparisons"][0]["rows"][0]["value"] == pytest.approx(sum(slot["reward"] for slot in slots) / 10)
    assert "privacy DRLO sent" in text


@pytest.mark.parametrize(
    ("algorithm", "settings"),
    [
        ("tcr.dashf.Dashf.solve", ["fleet.allocation=tcr:dashf", "fleet.mining.policy="]),
        ("privacy.mining.PrivacyMiner.should_offload", ["fleet.mining.policy=DRLO"]),
    ],
)
def test_an_algorithm_that_raises_fails_the_demo(monkeypatch: pytest.MonkeyPatch, algorithm, settings) -> None:
    def fail(*_: object, **__: object) -> None:
        raise LookupError("no answer today")

    monkeypatch.setattr(f"edgora.allocator.{algorithm}", fail)
    short = (
        *STEADY,
        "fleet.tasks=1",
        "fleet.ues=1",
        'fleet.kernels={"hashpuzzle": 1}',
        "plan.cancelled=0",
        "plan.expired=0",
    )
    words = [word for setting in (*short, *settings) for word in ("--set", setting)]
    done = CliRunner().invoke(app, ["demo", "--scenario", "paper-privacy", *words], catch_exceptions=False)
    assert done.exit_code == 1
    assert "no answer today" in " ".join(done.output.split())


def test_a_policy_that_misses_every_round_fails_no_demo(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.allocator.allocd.engine.ThreadEngine.busy_ms", lambda _: 1)  # as on a busy machine
    late = ("market.proposal_ms=50", "market.solve_ms=20", "city.seconds=2", "workloads.0.deadline_ms=600000")
    burst = 'workloads.0.arrivals={"model": "bursts", "size": 2, "within_s": 0}'
    run = demo("mta", tmp_path, *late, burst, "workloads.0.fuel=100000")
    assert "NOTE: qlearning-explore decided none of" in " ".join(
        " ".join(format_paper(msgspec.convert(run, PaperRun))).split()
    )
