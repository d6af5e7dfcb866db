"""What an experiment reports: a run's figures, differences paired by seed, digits, plots, and the files of `sweep`."""

import csv
import json
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from edgora.allocator.experiment import Results, SweepGrid, run_pieces, sweep
from edgora.allocator.experiment.tables import TextTable, latex, markdown, with_interval
from edgora.allocator.learn.problem import Statistic
from edgora.allocator.outcomes import RunOutcome, TaskOutcome
from edgora.cli import app


def test_the_figures_of_a_run() -> None:
    fates = [(0, 100), (0, 300), (1, 200), (1, 1_001), (2, None)]
    tasks = [
        TaskOutcome(task=k, user=user, workload="w", arrival_ms=0, deadline_ms=1_000, latency_ms=ms, value_gwei=2**k)
        for k, (user, ms) in enumerate(fates)
    ]
    figures = RunOutcome(policy="p", tasks=tasks, rounds=5, rounds_decided=4).figures()
    assert (figures["missed_share"], figures["utility"], figures["latency_p50_ms"]) == (0.4, 7, 250)
    assert (figures["fairness"], figures["rounds_undecided"]) == (1.5**2 / (3 * 1.25), 1)


class Noisy:
    """Seeds differ far more than policies do; `b` is always a little above `a`, and `c` only sometimes above `b`."""

    name, default_figures = "noisy", ()

    def checked_inputs(self, settings: Any) -> object:
        return dict(settings)

    def run(self, settings: Any, seed: int) -> dict[str, float]:
        own = {"a": 0.0, "b": (2.0, 2.1, 1.9)[seed], "c": (9.0, 0.0, 0.0)[seed]}[settings["policy"]]
        return {"energy_j": (1.0, 10.0, 100.0)[seed] + own}


@pytest.fixture
def results(tmp_path: Path) -> Results:
    grid = SweepGrid({}, {"policy": ["a", "b", "c"]}, range(3))
    return Results(grid, run_pieces(Noisy(), grid, tmp_path).pieces)


def test_differences_are_paired_by_seed(results: Results) -> None:
    means, differences = results.tables("noisy", ["energy_j"])
    assert means.rows[0] == ["a", "40 ± 140", "3"]
    assert differences.rows == [["b", "+2.00 ± 0.25", "3"], ["c", "+3 ± 13", "3"]]  # t = 4.303; 0.1 / sqrt(3)
    assert results.order("energy_j") == "c ~ b > a"


def test_one_seed_gives_no_order(tmp_path: Path) -> None:
    grid = SweepGrid({}, {"policy": ["a", "b"]}, range(1))
    assert Results(grid, run_pieces(Noisy(), grid, tmp_path).pieces).order("energy_j") == ""


def test_a_plot_has_units_no_line_between_categories_and_nothing_below_zero(results: Results) -> None:
    [axis] = results.drawing("noisy", results.lines(["energy_j"])).axes
    points, _, [bars] = axis.containers[0]
    assert (axis.get_xlabel(), axis.get_ylabel(), points.get_linestyle()) == ("policy", "energy (J)", "None")
    assert [bar[0][1] for bar in bars.get_segments()] == [0, 0, 0]
    assert axis.get_ylim()[0] == 0


@pytest.mark.parametrize(
    ("mean", "half", "text"),
    [
        (0.52777, 0.01234, "0.528 ± 0.012"),
        (123_456.7, 2_345.0, "123,500 ± 2,300"),
        (-0.0001, 0.0996, "0.00 ± 0.10"),
        (28.0, 0.0, "28"),
        (0.123456, None, "0.1235"),
    ],
)
def test_a_mean_has_the_digits_of_its_interval(mean: float, half: float | None, text: str) -> None:
    assert with_interval(Statistic(mean, *((None, None) if half is None else (mean - half, mean + half)))) == text


def test_names_stay_text_in_tables() -> None:
    table = TextTable("50 % of $x", ["a|b", "gain"], [[r"my_own:\input{x}", "-1 ± 2"]], keys=1)
    assert markdown(table).splitlines()[2:] == [
        r"| a\|b | gain |",
        "| --- | ---: |",
        r"| my\_own:\\input{x} | -1 ± 2 |",
    ]
    assert r"\caption{50 \% of \$x}" in latex(table)
    assert r"my\_own:\textbackslash{}input\{x\} & $-$1 $\pm$ 2 \\" in latex(table)


@pytest.mark.slow
def test_sweep_writes_what_the_command_writes(tmp_path: Path) -> None:
    ours, theirs = tmp_path / "python", tmp_path / "command"
    policies = {"policy": ["random", "greedy"]}
    sweep("rush", {"city.seconds": 3}, policies, range(1, 3), ours, time="virtual", tasks=True, show=["utility"])
    command = "experiment rush --time virtual --set city.seconds=3 --sweep policy=random,greedy --seeds 1..2 --tasks"
    done = CliRunner().invoke(app, [*command.split(), "--show", "utility", "--json", "--out", str(theirs)])
    files = {*json.loads(done.stdout)["files"], "pieces.jsonl"}
    assert (
        {file.name for file in ours.iterdir()}
        == files
        >= {"results.pdf", "results.parquet", "stages.pdf", "latency.png"}
    )
    for name in (*(f"results.{kind}" for kind in ("md", "tex", "pdf")), "tasks.csv"):
        assert (ours / name).read_bytes() == (theirs / name).read_bytes(), name
    runs, tasks = (
        list(csv.DictReader((ours / name).read_text().splitlines())) for name in ("results.csv", "tasks.csv")
    )
    assert len(runs) == 4
    for run in runs:
        own = [task["missed"] for task in tasks if (task["policy"], task["seed"]) == (run["policy"], run["seed"])]
        assert float(run["missed_share"]) == own.count("true") / len(own)
        assert run["rounds_decided"] == run["rounds"] != "0"
