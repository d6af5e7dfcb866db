"""An experiment's further tables and their plots, its remarks, keys in step, and the reference of its columns."""

import csv
import json
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from edgora.allocator.experiment import Results, SweepGrid, run_pieces
from edgora.allocator.experiment.pieces import UNKNOWN, Detailed
from edgora.allocator.experiment.runs import detailed
from edgora.allocator.experiment.sweeps import Experiment
from edgora.allocator.experiment.table_plots import TABLE_PLOTS
from edgora.allocator.outcomes import STAGES, RunOutcome, TaskOutcome
from edgora.lab.experiments.sweep import ScenarioWork
from edgora.wire.errors import Refused
from support.checks.columns import unexplained


class Given:
    name, default_figures = "given", ()

    def __init__(self, run: Callable[[Any, int], Any], *inputs: object) -> None:
        self.run, self._inputs = run, inputs

    def checked_inputs(self, settings: Any) -> object:
        return [dict(settings), *self._inputs]


def results_of(run: Callable[[Any, int], Any], swept: Any, out: Path) -> Results:
    grid = SweepGrid({}, swept, range(2))
    return Results(grid, run_pieces(Given(run), grid, out).pieces)


def rows(file: Path) -> list[dict[str, str]]:
    return list(csv.DictReader(file.read_text().splitlines()))


def piece(*latencies_ms: float | None, **fields: Any) -> Detailed:
    tasks = [
        TaskOutcome(task=k, user=0, workload="w", arrival_ms=k, deadline_ms=9, latency_ms=ms, run_ms=ms or 0, graph=0)
        for k, ms in enumerate(latencies_ms)
    ]
    return detailed(RunOutcome(policy="", tasks=tasks, rounds=0, rounds_decided=0, **fields), "real", {}, tasks=False)


def test_a_given_works_tables_are_written_after_their_settings_even_if_their_columns_differ(tmp_path: Path) -> None:
    work = Given(lambda settings, _: Detailed({}, {}, {"own": {settings["x"]: [1, 2]}}))
    finished = Experiment("any", SweepGrid({}, {"x": ["a", "b"]}, range(1)), tmp_path, work=work).run({})
    assert "own.csv" in finished.files
    assert (tmp_path / "own.csv").read_text().split() == ["x,seed,a,b", "a,0,1,", "a,0,2,", "b,0,,1", "b,0,,2"]


def test_a_piece_stored_without_tables_still_counts(tmp_path: Path) -> None:
    work, grid, stored = Given(lambda *_: {"y": 1}), SweepGrid({}, {}, range(1)), tmp_path / "pieces.jsonl"
    run_pieces(work, grid, tmp_path)
    stored.write_text(json.dumps({k: v for k, v in json.loads(stored.read_text()).items() if k != "tables"}))
    assert run_pieces(work, grid, tmp_path).added_count == 0


def test_a_piece_with_an_unknown_input_is_reused_only_on_request(tmp_path: Path) -> None:
    work, grid = Given(lambda *_: {"y": 1}, {"platform": UNKNOWN}), SweepGrid({}, {}, range(1))
    assert [run_pieces(work, grid, tmp_path, resume=asked).added_count for asked in (False, False, True)] == [1, 1, 0]


def test_a_remark_is_made_once_with_the_runs_that_had_it(tmp_path: Path) -> None:
    results = results_of(lambda s, seed: {"remark": "Slow." * (s["x"] + seed > 2)}, {"x": [1, 2, 3]}, tmp_path)
    assert results.remarks() == ["Slow. That holds for 1 run with x=2; 2 runs with x=3."]


@pytest.mark.parametrize(
    ("scenario", "time", "settings"),
    [
        ("rush", "virtual", {"city.seconds": 6, "city.warmup_s": 1}),
        ("headsets", "ideal", {"city.seconds": 1, "city.warmup_s": 0}),
        pytest.param("papers", "virtual", {}, marks=pytest.mark.slow),
    ],
)
def test_stages_add_up_to_the_latency_of_the_tasks_and_every_column_is_explained(
    scenario: str, time: Any, settings: dict[str, Any], tmp_path: Path
) -> None:
    grid = SweepGrid(settings, {}, range(1))
    [run] = run_pieces(ScenarioWork(scenario, time, tasks=True), grid, tmp_path).pieces
    results = Results(grid, [run])
    results.write_csv(tmp_path)
    assert unexplained(rows(tmp_path / "results.csv")[0].keys() - settings.keys(), "Figures") == []
    assert unexplained(run.tasks, "Columns of tasks") == []
    tasks = zip(run.tasks["arrival_ms"], run.tasks["latency_ms"], strict=True)
    latencies = [ms for at_ms, ms in tasks if ms is not None and at_ms >= 1000 * settings.get("city.warmup_s", 0)]
    [axis] = TABLE_PLOTS["stages"]("", [], {"all": [run.tables["stages"]]}).axes
    assert max(bar.get_x() + bar.get_width() for bar in axis.patches) == pytest.approx(sum(latencies) / len(latencies))
    assert 1 < len(axis.patches) <= len(STAGES)


def test_the_columns_of_groups_and_graphs_are_explained() -> None:
    assert unexplained([*piece(1, groups=("cars",)).figures, "new_ms"], "Figures") == ["new_ms"]


def test_tasks_without_a_result_stay_in_the_plots() -> None:
    runs = {"some": [piece(900, 10, 20, None, None, warmup_ms=1), piece(30, 30)], "none": [piece(None)]}
    latency, stages = (
        TABLE_PLOTS[name]("", [], {label: [run.tables[name] for run in own] for label, own in runs.items()})
        for name in ("latency", "stages")
    )
    some, none = latency.axes[0].lines
    assert some.get_xydata().tolist() == [[0, 0], [10, 0.125], [20, 0.25], [30, 0.75]]
    assert none.get_xydata().tolist() == [[0, 0], [30, 0]]
    labels = [label.get_text() for label in stages.axes[0].get_yticklabels()]
    assert labels == ["some (25 % without a result)", "none (100 % without a result)"]


def test_a_piece_does_not_grow_with_its_tasks() -> None:
    many = piece(*range(1, 5_001))
    assert len(msgspec.json.encode(many)) < 3_000
    assert dict(zip(*many.tables["latency"].values(), strict=True)).items() >= {2_500: 0.5, 5_000: 1.0}.items()


def test_convergence_has_the_mean_and_the_interval_of_each_step() -> None:
    seeds = [{"slot": [10, 20], "reward": [reward, 5]} for reward in (1, 2, 3)]
    [axis] = TABLE_PLOTS["convergence"]("", [], {"a": seeds}).axes
    assert axis.lines[0].get_xydata().tolist() == [[10, 2], [20, 5]]
    assert axis.collections[0].get_paths()[0].vertices[:, 1].min() == pytest.approx(2 - 4.303 / 3**0.5, abs=1e-3)


def test_keys_in_step_share_an_axis_and_keep_their_columns(tmp_path: Path) -> None:
    swept = {"a,b": [[1, 10], [2, 20]], "c,d": ["x", "y"]}
    results = results_of(lambda s, _: {"sum": s["a"] + s["b"] + 100 * (s["d"] == "y")}, swept, tmp_path)
    results.write_csv(tmp_path)
    found = [" ".join(row[key] for key in "abcd") for row in rows(tmp_path / "results.csv") if row["seed"] == "0"]
    assert found == ["1 10 x x", "1 10 y y", "2 20 x x", "2 20 y y"]
    [axis] = results.drawing("", results.lines(["sum"])).axes
    assert [bars[0].get_xydata().tolist() for bars in axis.containers] == [[[1, 11], [2, 22]], [[1, 111], [2, 122]]]
    assert [line.value.mean for line in results.differences(["sum"])] == [100, 100]


@pytest.mark.parametrize(
    ("swept", "field", "words"),
    [
        ({"a,b": [1], "c,b": [2]}, "b", "swept twice"),
        ({"a,set": [1]}, "set", "both set and swept"),
        ({"a,b": [[1, 2], [3]]}, "a,b", r"the row \[3\] has 1"),
        ({"a,b": [[1, 2], [1, 3]]}, "a", "has 1 twice"),
        ({"a,": [1]}, "a,", "empty key"),
    ],
)
def test_a_faulty_group_is_refused_by_name(swept: Any, field: str, words: str) -> None:
    with pytest.raises(Refused, match=words) as refusal:
        SweepGrid({"set": 1}, swept, range(1))
    assert refusal.value.field == field


def test_rounding_noise_is_no_difference(tmp_path: Path) -> None:
    results = results_of(lambda s, seed: {"y": 0.1 + 0.2 if s["x"] * seed else 0.3}, {"x": [0, 1]}, tmp_path)
    assert results.tables("", ["y"])[1].rows == [["1", "0", "2"]]


@pytest.mark.parametrize("more", [{}, {"x": [1, 2]}])
def test_swept_tables_fit_into_the_plot(more: Any, tmp_path: Path) -> None:
    tables = [{f"a_long_key_{k}_ms": 1000 * n for k in range(6)} for n in range(3)]
    results = results_of(lambda _, seed: {"y": seed}, {"consensus": tables, **more}, tmp_path)
    drawing = results.drawing("tables", results.lines(["y"]))
    with warnings.catch_warnings(action="error"):
        drawing.draw_without_rendering()
    assert all(drawing.bbox_inches.contains(*corner) for corner in drawing.get_tightbbox().corners())
    assert drawing.axes[0].bbox.height > 2 * drawing.dpi
