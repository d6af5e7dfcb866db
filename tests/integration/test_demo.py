"""`edgora demo`: the whole platform in a minute, and a report that adds up (or says what does not)."""

import asyncio
import os
import shlex
import shutil
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

import msgspec
import pytest
from pyarrow import parquet
from typer.testing import CliRunner

from edgora.allocator.outcomes import STAGES
from edgora.cli import app
from edgora.deploy.reports.money import Money
from edgora.deploy.reports.rounds import RoundLine
from edgora.deploy.reports.run import Latency, Report
from edgora.kernels import names
from edgora.lab.demo.loop_lag import mean_lag_ms
from edgora.lab.experiments.sweep import report_metrics
from edgora.ue.miner import MinedSlot
from support.checks.columns import unexplained
from support.checks.first_curl import OWN_PAGE, assert_allocator_solves, assert_own_page_is_admitted, printed_urls
from support.platforms import web
from support.platforms.waiting import until

DEMO_KERNELS = {"sobel", "blur", "matmul", "hashpuzzle", "nftcheck"}


STEADY = (
    "fleet.patience_ms=900000",
    "market.file_ms=600000",
    "market.draw_ms=60000",
    "market.audit_bps=0",
    "plan.expired=0",
    "fleet.rate_per_s=10",
    "fleet.mining.slot_ms=100",
    "market.batch_ms=300",
)
"""Deadlines that no busy machine misses. Audits have little time, and a task that is to expire has less: test_faults and
test_bad_input have them."""


def run_demo(scenario: str, *settings: str) -> tuple[int, dict[str, Any], str]:
    """Exit status, the JSON document on stdout, and what went to stderr."""
    arguments = [part for setting in (*STEADY, *settings) for part in ("--set", setting)]
    done = CliRunner().invoke(app, ["demo", "--scenario", scenario, "--json", *arguments], catch_exceptions=False)
    return done.exit_code, msgspec.json.decode(done.stdout), done.stderr


def good(status: int, report: dict[str, Any], said: str) -> None:
    assert report["problems"] == []
    assert (status, report["good"]) == (0, True), said[-2000:]


def stage(report: dict[str, Any], name: str) -> dict[str, Any]:
    found: dict[str, Any] = next(row for row in report["latency_ms"] if row["stage"] == name)
    return found


def check_tasks(report: dict[str, Any], tasks: int, refunds: int) -> None:
    assert report["tasks"] == tasks
    assert report["settled"] == tasks - refunds
    assert report["refunded"] == report["refunds_planned"] == refunds
    assert report["verified"] == tasks - refunds, "each output was recomputed without the sandbox"
    assert len(report["records"]) == tasks
    assert Counter(record["state"] for record in report["records"]) == {"SETTLED": tasks - refunds, "REFUNDED": refunds}
    assert all(record["amount"] == 0 for record in report["records"] if record["state"] == "REFUNDED")
    assert all(record["fuel_used"] > 0 for record in report["records"] if record["state"] == "SETTLED")


def check_money(report: dict[str, Any]) -> None:
    money = report["money"]
    assert len(money["checks"]) >= 4
    assert all(ledger == chain for ledger, chain in money["checks"].values())
    rewards = sum(miner["reward_gwei"] for miner in report["miners"]) * 10**9  # of work rounds, from the pool's account
    assert money["charged"] - rewards == money["executors"] + money["sources"] > 0
    assert money["deposited"] == money["charged"] + money["returned_or_free"]
    paid = sum(told["amount"] for told in [*report["records"], *report["mined"]])
    assert paid == money["charged"] - rewards


def check_latencies(report: dict[str, Any], tasks: int) -> None:
    for name in ("admit", "open", "allocate", "execute", "deliver", "receipt", "settle", "total"):
        row = stage(report, name)
        assert 0 <= row["p50"] <= row["p99"], row
        assert row["what"]
        assert 0 < row["tasks"] <= tasks
    assert stage(report, "total")["p99"] > stage(report, "deliver")["p50"]


def check_columns(report: Report) -> None:
    """The reference explains the columns of a live experiment, and none of its spans has the name of a stage."""
    assert report.outcome is not None
    figures = report.outcome.figures()
    assert unexplained([*figures, *report_metrics(report)], "Figures") == []
    assert {f"{span.stage}_ms" for span in report.latency_ms}.isdisjoint(figures)
    assert sum(figures[stage] for stage in STAGES) == pytest.approx(figures["latency_mean_ms"])


def check_privacy(report: dict[str, Any]) -> None:
    """A UE with hash puzzles decided slot by slot; its policy stands beside three others on the same data."""
    slots, lines = report["mined"], {line["policy"]: line for line in report["privacy"]}
    assert list(lines) == ["ddqn-vec", "NO", "EO", "myopic"]
    assert len(slots) == lines["ddqn-vec"]["slots"] == lines["NO"]["slots"] == 5
    puzzlers = {record["ue"] for record in report["records"] if record["kernel"] == "hashpuzzle"}
    assert {slot["ue"] for slot in slots} <= puzzlers
    for slot in slots:
        assert slot["verified"] or slot["puzzle_kb"] == 0, slot
        assert (slot["task"] is not None, slot["amount"] > 0) == (slot["sent"], slot["sent"])
    for name in ("privacy", "cost", "energy_mj", "latency_ms", "reward"):
        mean = sum(slot[name] for slot in slots) / len(slots)
        assert lines["ddqn-vec"][name] == pytest.approx(mean)
    assert (lines["NO"]["sent"], lines["EO"]["sent"]) == (0, 1)


def check_rounds(report: dict[str, Any]) -> None:
    assert report["rounds"]
    for row in report["rounds"]:
        assert row["greedy"] <= row["value"] <= row["optimum"]
        assert row["proven"], "HiGHS proves rounds of this size"
        assert row["why"], "the reason of the choice"
        asked = row["proposals"] or row["refused"] or row["late"] or row["skipped"]
        assert asked or row["bound"] is not None, "nobody proposed, and nobody said why"
        assert (row["winner"] == "greedy") == (row["winner_server"] is None)
    assert sum(row["value"] for row in report["rounds"]) == report["utility"] <= report["optimum"]
    assert sum(report["policies"].values()) == len(report["rounds"])


def check_papers(report: dict[str, Any]) -> None:
    """All five took part in the one run."""
    won = report["policies"].get("exact", 0)  # luck: baas may come first with the same plans, and then greedy wins
    assert set(report["papers"]) == {"tcr", "dpe", "baas", "privacy", *(["mta"] if won else [])}
    assert [wave["policy"] for wave in report["waves"]][:2] == ["tcr:priced", "dpe:priced"], "planners take turns"
    assert [wave["why"] for wave in report["waves"]] == [""] * len(report["waves"])
    planned = [int(report["papers"][paper].split()[0]) for paper in ("tcr", "dpe")]
    assert sum(planned) == sum(wave["tasks"] for wave in report["waves"]) == report["settled"]
    puzzles = [slot["sent"] for slot in report["mined"] if slot["puzzle_kb"]]
    assert report["papers"]["privacy"] == f"{sum(puzzles)} of {len(puzzles)} puzzles sent"
    assert not won or report["papers"]["mta"].startswith(f"{won} of {len(report['rounds'])} rounds")
    assert all(miner["granted"] > 0 for miner in report["miners"])
    wins = sum(miner["wins"] for miner in report["miners"])  # luck: there may be none
    assert f"; {wins} work rounds won" in report["papers"]["baas"]


def test_all_papers_run_at_once_and_every_balance_adds_up() -> None:
    """As it runs where no anvil is installed: tests/e2e/test_wheel.py."""
    status, report, said = run_demo("papers", "fleet.tasks=7", "fleet.mining.slots=5", "fleet.planning.tasks=3")
    good(status, report, said)
    check_tasks(report, 7, 1)
    assert set(report["kernels"]) == DEMO_KERNELS <= set(names())
    check_money(report)
    check_privacy(report)
    check_latencies(report, 7 + sum(slot["sent"] for slot in report["mined"]))
    check_rounds(report)
    check_papers(report)
    check_columns(msgspec.convert(report, Report))
    assert report["gas"]["per_settled_task"] > 5_000
    assert report["gas"]["settled_batches"] == report["gas"]["batches"] >= 1
    assert report["gas"]["settle_total"] == pytest.approx(
        report["gas"]["settle_mean"] * report["gas"]["settled_batches"], rel=0.01
    )
    [reason] = [record["reason"] for record in report["records"] if record["state"] == "REFUNDED"]
    assert "cancelled by its device" in reason
    assert "nodes live on" in said


@pytest.mark.slow
def test_ctrl_c_ends_a_served_demo_without_waiting_for_its_tasks(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its servers settle once in half an hour, so a demo that waited would not end."""
    monkeypatch.setenv("EDGORA_CORS_ORIGINS", f'["{OWN_PAGE}"]')
    settings = (
        "market.batch_ms=1800000",
        "fleet.ues=1",
        "ports.api=0",
        "ports.board=0",
        "ports.gateway=0",
        "ports.allocator=0",
    )
    words = ["demo", "--serve", "--rate", "120", *(part for setting in settings for part in ("--set", setting))]
    command = [sys.executable, "-c", "from edgora.cli import main; main()", *words]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as demo:
        try:
            assert demo.stderr is not None
            urls: dict[str, str] = {}
            while "board" not in urls:
                urls |= printed_urls(next(demo.stderr))
            node = urls["node"]
            assert_own_page_is_admitted(**urls)
            assert_allocator_solves(urls["allocator"])
            # The summary counts no puzzle of a miner, and the first two tasks are refunded.
            until(lambda: len(web.get(f"{node}/v1/tasks").json()["items"]) >= 4)
            demo.send_signal(signal.SIGTERM)  # the same as Ctrl-C, which a runner in the background may ignore
            told, said = demo.communicate()
        finally:
            demo.kill()
    assert (demo.returncode, "still under way" in told) == (0, True), said
    assert "Traceback" not in said


@pytest.mark.parametrize(
    "setting",
    ["fleet.ues=0", "fleet.uess=3", "market.batch=3", 'servers=[{"policy": 7}]', "nonsense", "chain.kind=mainnet"],
)
def test_a_scenario_that_is_wrong_exits_2_and_names_the_field(setting: str) -> None:
    refused = CliRunner().invoke(app, ["demo", "--json", "--set", setting])
    assert refused.exit_code == 2
    assert msgspec.json.decode(refused.stdout)["error"]["field"]
    assert "edgora: " in refused.stderr


# ---- the report's own verdict ------------------------------------------------------------------------------------------------


def a_report(**changes: Any) -> Report:
    fields: dict[str, Any] = {
        "scenario": "x",
        "seed": 1,
        "chain": "evm",
        "wall_s": 1.0,
        "height": 9,
        "tasks": 1,
        "settled": 1,
        "refunded": 0,
        "refunds_planned": 0,
        "verified": 1,
        "kernels": {"spin": 1},
        "latency_ms": [Latency(stage="execute", tasks=1, p50=1.0, p99=1.0, what="")],
        "gas": {"settled_batches": 1.0},
        "rounds": [
            RoundLine(
                round=1,
                tasks=1,
                winner="greedy",
                winner_server=None,
                value=5,
                greedy=5,
                bound=5,
                optimum=5,
                proven=True,
                proposals=1,
                refused=0,
                late=0,
                why="",
                skipped=[],
            )
        ],
        "utility": 5,
        "optimum": 5,
        "policies": {"greedy": 1},
        "records": [],
        "problems": [],
        "money": Money(
            deposited=9,
            charged=4,
            returned_or_free=5,
            executors=3,
            sources=1,
            stakes=0,
            contract_balance=9,
            checks={"all": (9, 9)},
        ),
    }
    return Report(**{**fields, **changes})


def exit_status(report: Report, monkeypatch: pytest.MonkeyPatch, *options: str) -> tuple[int, str]:
    from edgora.lab import demo

    def ready(*_: Any, **__: Any) -> Report:
        return report

    monkeypatch.setattr(demo, "run_demo", ready)
    told = CliRunner().invoke(app, ["demo", *options])
    return told.exit_code, told.stdout


def test_the_summary_says_that_gas_comes_on_top_only_where_it_has_a_price(monkeypatch: pytest.MonkeyPatch) -> None:
    report = a_report()
    assert "Gas comes on top" not in exit_status(report, monkeypatch)[1]
    report.gas["gas_price"] = 1_000_000
    assert "Gas comes on top" in exit_status(report, monkeypatch)[1]


def test_a_problem_makes_it_exit_1(monkeypatch: pytest.MonkeyPatch) -> None:
    fine, text = exit_status(a_report(), monkeypatch)
    assert fine == 0
    assert "1 settled" in text
    bad, text = exit_status(a_report(problems=["task 3 ended neither settled nor refunded"]), monkeypatch)
    assert bad == 1
    assert "PROBLEM: task 3 ended neither settled nor refunded" in text


@pytest.mark.parametrize("problems", [0, 1, 200])
def test_the_report_fits_one_screen_and_verbose_has_the_rest(monkeypatch: pytest.MonkeyPatch, problems: int) -> None:
    records = [
        record(kernel=f"kernel{n % 30}", amount=12_345_678_901_234, seen_ms={"delivered": 500 * (1 + n // 30)})
        for n in range(90)
    ]
    report = a_report(records=records, problems=[f"task {n} went wrong, {'very ' * 30}" for n in range(problems)])
    monkeypatch.chdir(Path(sys.prefix).parent)  # as `make demo`, so that the commands' paths are short
    _, text = exit_status(report, monkeypatch)
    lines = text.splitlines()
    assert len(lines) <= 40
    assert max(map(len, lines)) <= 80
    assert "kernel0 3 1 s 1.5 s 12,350 gwei" in " ".join(text.split())
    assert "sums agree" in text
    assert "edgora demo --serve" in text
    assert ("PROBLEM: task 0" in text) == (problems > 0)
    _, whole = exit_status(report, monkeypatch, "--verbose")
    assert "latency" in whole
    assert whole.count("PROBLEM") == problems


@pytest.mark.parametrize("folder", [Path(sys.prefix).parent, Path(sys.prefix, "bin"), Path(__file__).parent])
def test_a_shell_without_the_environment_finds_the_recommended_commands(monkeypatch, folder) -> None:
    monkeypatch.setenv("PATH", os.defpath)
    monkeypatch.chdir(folder)
    _, text = exit_status(a_report(), monkeypatch)
    lines = text.partition("Try next:\n")[2].splitlines()
    [program] = {shlex.split(line, comments=True)[0] for line in lines}
    assert Path(shutil.which(program)).samefile(Path(sys.prefix, "bin", "edgora"))


def test_sums_that_differ_are_not_said_to_agree(monkeypatch: pytest.MonkeyPatch) -> None:
    money = msgspec.structs.replace(a_report().money, checks={"account 7": (5, 4), "all": (9, 9)})
    _, text = exit_status(a_report(money=money), monkeypatch)
    assert "1 of 2 sums DIFFER" in text
    assert "agree" not in text


def test_an_experiment_runs_the_platform_with_each_setting_and_keeps_the_reports_figures(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    from edgora.lab.experiments import sweep as experiment

    ran: list[tuple[str, int, int]] = []

    async def reported(scenario: Any, **_: object) -> Report:
        ran.append((scenario.name, scenario.fleet.ues, scenario.seed))
        return a_report(utility=scenario.fleet.ues, optimum=4, problems=["x"] * scenario.seed)

    monkeypatch.setattr(experiment, "run_scenario", reported)
    arguments = [
        "experiment",
        "tcr.toml",
        "--sweep",
        "fleet.ues=2,3",
        "--seeds",
        "0..1",
        "--out",
        str(tmp_path),
        "--json",
    ]
    told = msgspec.json.decode(CliRunner().invoke(app, arguments, catch_exceptions=False).stdout)
    assert ran == [("tcr", 2, 0), ("tcr", 3, 0), ("tcr", 2, 1), ("tcr", 3, 1)]
    shares = [line["value"]["mean"] for line in told["lines"] if line["figure"] == "utility_share"]
    assert shares == [0.5, 0.75]
    rows = parquet.read_table(tmp_path / "results.parquet").to_pylist()
    assert [(row["fleet.ues"], row["seed"], row["problems"], row["execute_p50_ms"]) for row in rows] == [
        (2, 0, 0, 1.0),
        (2, 1, 1, 1.0),
        (3, 0, 0, 1.0),
        (3, 1, 1, 1.0),
    ]


def test_an_experiment_keeps_no_run_of_a_machine_that_could_not_keep_up(monkeypatch, tmp_path) -> None:
    from edgora.lab.experiments import sweep as experiment

    lags_ms = [250.0, 251.0, 3.0]

    async def reported(scenario: Any, **_: object) -> Report:
        return a_report(lag_ms=lags_ms.pop(0))

    def kept() -> list[tuple[int, float]]:
        return [(row["seed"], row["lag_ms"]) for row in parquet.read_table(tmp_path / "results.parquet").to_pylist()]

    monkeypatch.setattr(experiment, "run_scenario", reported)
    arguments = ["experiment", "tcr.toml", "--seeds", "0..1", "--out", str(tmp_path)]
    first = CliRunner().invoke(app, arguments)
    assert (first.exit_code, kept()) == (1, [(0, 250.0)])
    assert "this machine did not keep up" in " ".join(first.output.split())
    assert (CliRunner().invoke(app, arguments).exit_code, kept()) == (0, [(0, 250.0), (1, 3.0)])


def test_the_lag_is_the_wait_of_an_event_at_a_random_moment() -> None:
    """Of 4 s, the process computes 2 s without a pause. Half of all events meet that stall, and wait 1 s on average."""
    loop, now_s = asyncio.new_event_loop(), [0.0]
    loop.time = lambda: now_s[0]

    async def stalled() -> float:
        ended = asyncio.Event()
        lagging = asyncio.create_task(mean_lag_ms(ended))
        for step_s in [0.001] * 1000 + [2.0] + [0.001] * 1000:
            await asyncio.sleep(0)
            now_s[0] += step_s
        ended.set()
        now_s[0] += 0.03
        return await lagging

    with closing(loop):
        assert loop.run_until_complete(stalled()) == pytest.approx(500, rel=0.05)


def problems_of(
    records: Sequence[Any], money: Money | None = None, rounds: Sequence[RoundLine] = (), mined: Sequence[Any] = ()
) -> list[str]:
    from edgora.deploy.reports.run import find_problems as found

    return found(records, mined, money or a_report().money, rounds)


def record(**changes: Any) -> Any:
    from edgora.ue.records import TaskRecord

    fields: dict[str, Any] = {
        "number": 3,
        "ue": 1,
        "kernel": "spin",
        "fate": "settle",
        "at_ms": 0,
        "state": "SETTLED",
        "code": "OK",
        "verified": True,
    }
    return TaskRecord(**{**fields, **changes})


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"state": "OPEN"}, "neither settled nor refunded"),
        ({"state": "REFUNDED"}, "was refunded, which was not planned"),
        ({"fate": "cancel"}, "a refund was planned"),
        ({"verified": False}, "a wrong output"),
        ({"verified": None}, "verified None"),
        ({"code": "TRAP"}, "gave TRAP"),
    ],
)
def test_each_kind_of_bad_end_is_a_problem(changes: dict[str, Any], words: str) -> None:
    assert problems_of([record()]) == []
    [problem] = problems_of([record(**changes)])
    assert problem.startswith("task 3")
    assert words in problem


def test_money_and_values_that_cannot_be_are_problems() -> None:
    off = msgspec.structs.replace(a_report().money, checks={"account 7": (5, 4), "all": (9, 9)})
    assert problems_of([], off) == ["account 7: 5 wei by the ledger, 4 on the chain"]
    beyond = msgspec.structs.replace(a_report().rounds[0], value=6)
    assert "above its optimum" in problems_of([], None, [beyond])[0]


def test_a_mined_slot_whose_puzzle_came_to_nothing_is_a_problem() -> None:
    slot = MinedSlot(
        ue=2,
        number=4,
        at_ms=0,
        new_kb=10,
        waiting_kb=0,
        good=True,
        level=0,
        sent=True,
        privacy=0,
        cost=0,
        reward=0,
        energy_mj=1,
        latency_ms=5,
        puzzle_kb=10,
        verified=True,
    )
    assert problems_of([], mined=[slot]) == []
    [problem] = problems_of([], mined=[msgspec.structs.replace(slot, verified=False)])
    assert problem.startswith("slot 4 of mining device 2")
