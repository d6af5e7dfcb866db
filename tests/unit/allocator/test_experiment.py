"""`edgora experiment`: every combination once, nothing twice, whatever cuts it off; and a table that says where it is from."""

import csv
import json
import time
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import click.testing
import pytest
from pyarrow import parquet
from typer.testing import CliRunner

from edgora.adapters.workers.selection import open_workers
from edgora.allocator.experiment import Piece, ProblemWork, Results, SweepGrid, SweepProgress, run_pieces, sweep
from edgora.cli import app
from edgora.wire.errors import Refused, Unavailable


def edgora(*arguments: object) -> click.testing.Result:
    result = CliRunner().invoke(app, [str(argument) for argument in arguments])
    assert result.exception is None or isinstance(result.exception, SystemExit), result.exception
    return result


class Sums:
    """Work whose figure is known, and that can be cut off."""

    name, default_figures = "sums", ("sum",)

    def __init__(self, *, cut_at: int = 10**9) -> None:
        self.ran: list[tuple[object, int]] = []
        self._cut_at = cut_at

    def checked_inputs(self, settings: Mapping[str, object]) -> object:
        return dict(settings)

    def run(self, settings: Mapping[str, Any], seed: int) -> dict[str, Any]:
        if len(self.ran) == self._cut_at:
            raise KeyboardInterrupt
        self.ran.append((settings["x"], seed))
        if settings["x"] == 13:
            raise Unavailable("no luck today")
        return {"sum": settings["x"] + seed, "none": None}


PLAN = SweepGrid({"y": 1}, {"x": [10, 20]}, range(3))


def test_the_time_left_is_that_of_as_many_mean_pieces(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = 0.0

    class Slow(Sums):
        def run(self, settings: Mapping[str, Any], seed: int) -> dict[str, Any]:
            nonlocal clock
            clock += settings["x"]
            return super().run(settings, seed)

    monkeypatch.setattr(time, "perf_counter", lambda: clock)
    moments: list[SweepProgress] = []
    run_pieces(Slow(), PLAN, tmp_path, moments.append)
    assert [moment.left_s for moment in moments] == [50, 60, 40, 30, 14, 0]


def test_a_run_that_was_cut_off_goes_on_and_ends_as_if_it_had_not_been(tmp_path: Path) -> None:
    moments: list[SweepProgress] = []
    first, second, whole = Sums(cut_at=3), Sums(), Sums()
    begun = run_pieces(first, PLAN, tmp_path / "a", moments.append)
    assert (begun.finished, begun.added_count) == (False, 3)
    assert first.ran == [(10, 0), (20, 0), (10, 1)], "something of every setting comes first"
    assert [(moment.done, moment.total) for moment in moments] == [(1, 6), (2, 6), (3, 6)]
    ended = run_pieces(second, PLAN, tmp_path / "a", moments.append)
    assert (ended.finished, ended.added_count, len(ended.pieces)) == (True, 3, 6)
    assert not set(first.ran) & set(second.ran)
    told = [(piece.settings, piece.seed, piece.figures) for piece in ended.pieces]
    assert told == [
        (p.settings, p.seed, p.figures) for p in run_pieces(whole, PLAN, tmp_path / "b", moments.append).pieces
    ]
    more = Sums()
    run_pieces(more, SweepGrid({"y": 1}, {"x": [20, 30]}, range(3)), tmp_path / "a", moments.append)
    assert {x for x, _ in more.ran} == {30}, "another plan uses what is there"


def test_pieces_of_an_earlier_sweep_count_in_another_order_of_settings(tmp_path: Path) -> None:
    run_pieces(Sums(), SweepGrid({}, {"x": [10, 20], "y": [1, 2]}, range(2)), tmp_path)
    again, plan = Sums(), SweepGrid({"y": 1}, {"x": [10, 20]}, range(3))
    results = Results(plan, run_pieces(again, plan, tmp_path).pieces)
    assert again.ran == [(10, 2), (20, 2)]
    assert [(line.settings, line.value.mean, line.seeds) for line in results.lines(["sum"])] == [
        ({"x": 10}, 11, 3),
        ({"x": 20}, 21, 3),
    ]
    turned = SweepGrid({}, {"y": [1], "x": [10]}, range(4))
    [line] = Results(turned, run_pieces(Sums(), turned, tmp_path).pieces).lines(["sum"])
    assert (line.value.mean, line.seeds) == (11.5, 4)


def test_a_piece_that_was_cut_off_while_it_was_written_is_run_again(tmp_path: Path) -> None:
    run_pieces(Sums(), PLAN, tmp_path, lambda _: None)
    kept = tmp_path / "pieces.jsonl"
    kept.write_bytes(kept.read_bytes()[:-20])
    again = Sums()
    assert len(run_pieces(again, PLAN, tmp_path, lambda _: None).pieces) == 6
    assert len(again.ran) == 1
    assert run_pieces(Sums(cut_at=0), PLAN, tmp_path, lambda _: None).finished, "now all are whole"


def test_a_piece_that_fails_costs_itself_alone_and_is_tried_again(tmp_path: Path) -> None:
    plan = SweepGrid({}, {"x": [13, 14]}, range(2))
    outcome = run_pieces(Sums(), plan, tmp_path, lambda _: None)
    assert outcome.failed == [({"x": 13}, 0, "no luck today"), ({"x": 13}, 1, "no luck today")]
    assert [piece.settings["x"] for piece in outcome.pieces] == [14, 14]
    again = Sums()
    run_pieces(again, plan, tmp_path, lambda _: None)
    assert again.ran == [(13, 0), (13, 1)]


@pytest.mark.slow
def test_text_of_users_stays_text_in_a_drawing(tmp_path: Path) -> None:
    """Neither a formula, nor a name that legends hide, nor a control character."""
    texts = [r"$\frac$", "_hidden", "a\x1b[2Jb", "$x^2$"]

    class Named(Sums):
        def run(self, settings: Mapping[str, Any], seed: int) -> dict[str, Any]:
            return {"$s^2$": seed + len(str(settings["_$n$"]))}

    plan = SweepGrid({}, {"_$n$": texts, "x": [1, 2]}, range(2))
    results = Results(plan, run_pieces(Named(), plan, tmp_path, lambda _: None).pieces)
    results.save_plot(tmp_path, "$n", results.lines(["$s^2$"]))
    drawn = (tmp_path / "results.svg").read_text()
    for text in (r"$\frac$", "_hidden", "a\ufffd[2Jb", "$x^2$", "$s^2$"):
        assert f"<!-- {text} -->" in drawn or f"<!--  {text} -->" in drawn, text
    results.write(tmp_path, {})
    assert set(parquet.read_table(tmp_path / "results.parquet")["_$n$"].to_pylist()) == set(texts)


def test_a_drawing_has_every_curve_in_a_look_of_its_own_and_its_legend_covers_none(tmp_path: Path) -> None:
    plan = SweepGrid({}, {"x": [1, 2], "name": [f"a policy with the number {n}" for n in range(25)]}, range(2))
    results = Results(plan, run_pieces(Sums(), plan, tmp_path, lambda _: None).pieces)
    drawing = results.drawing("many", results.lines(["sum"]))
    drawing.draw_without_rendering()
    (axis,), (legend,) = drawing.axes, drawing.legends
    assert [text.get_text() for text in legend.texts] == plan.swept["name"]
    assert len({(bars[0].get_color(), bars[0].get_linestyle()) for bars in axis.containers}) == 25
    box = legend.get_window_extent()
    assert not box.overlaps(axis.get_tightbbox())
    assert 0 <= box.x0 < box.x1 <= drawing.bbox.x1


def told(pieces: Sequence[Piece]) -> list[object]:
    """All of them but times."""
    return [
        (
            p.key,
            p.settings,
            p.seed,
            {name: value for name, value in p.figures.items() if name not in {"cpu_s", "wall_s"}},
        )
        for p in pieces
    ]


@pytest.mark.slow
@pytest.mark.parametrize("on", ["local:2", pytest.param("ray", marks=pytest.mark.ray)])
def test_other_processes_find_the_same_also_after_they_were_cut_off(on: str, tmp_path: Path) -> None:
    if on == "ray" and find_spec("ray") is None:
        pytest.skip("make test-slow installs Ray")
    plan = SweepGrid({"n": 4}, {"m": [5, 9], "solver": ["greedy", "qlearning"]}, range(4))
    work, moments = ProblemWork("mta"), []

    def note(moment: SweepProgress) -> None:
        moments.append((moment.done, moment.total))
        if len(moments) == 3:
            raise KeyboardInterrupt

    with open_workers(on) as others:
        begun = run_pieces(work, plan, tmp_path / "a", note, others)
        ended = run_pieces(work, plan, tmp_path / "a", note, others)
    assert (begun.finished, begun.added_count, ended.finished, ended.added_count) == (False, 3, True, 13)
    assert moments == [(done, 16) for done in range(1, 17)]
    assert told(ended.pieces) == told(run_pieces(work, plan, tmp_path / "b").pieces)


SWEEP = ("mta", "--set", "n=3", "--sweep", "m=4,6", "--sweep", "solver=greedy,greedy-global", "--seeds", "3..5")


@pytest.mark.slow
def test_the_table_has_every_piece_and_says_where_it_is_from(tmp_path: Path) -> None:
    out = tmp_path / "mta"
    told = json.loads(edgora("experiment", *SWEEP, "--out", out, "--json").stdout)
    table = parquet.read_table(out / "results.parquet")
    rows = table.to_pylist()
    assert {(row["n"], row["m"], row["solver"], row["seed"]) for row in rows} == {
        (3, m, solver, seed) for m in (4, 6) for solver in ("greedy", "greedy-global") for seed in (3, 4, 5)
    }
    about = json.loads(table.schema.metadata[b"edgora"])
    assert about["command"] == f"edgora experiment {' '.join((SWEEP[0], *SWEEP[1:]))} --out {out}"
    assert {"version", "commit", "machine"} <= about.keys()
    assert about["sweep"] == {"m": [4, 6], "solver": ["greedy", "greedy-global"]}
    assert (told["finished"], told["pieces"], told["failed"]) == (True, 12, [])
    line = next(line for line in told["lines"] if line["settings"] == {"m": 4, "solver": "greedy"})
    own = [row["objective"] for row in rows if (row["m"], row["solver"]) == (4, "greedy")]
    assert line["value"]["mean"] == pytest.approx(sum(own) / 3)
    assert line["value"]["low"] < line["value"]["mean"] < line["value"]["high"]
    assert {file.name for file in out.iterdir()} == {*told["files"], "pieces.jsonl"}
    again = edgora("experiment", *SWEEP, "--out", out)
    assert "12 of 12 pieces, 12 of them from earlier" in again.stdout


@pytest.mark.slow
def test_a_policy_that_was_changed_is_run_anew(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    policy = "class Mine:\n    def propose(self, instance, budget_s):\n        return instance.table.rejected()\n"
    Path("swept_policy.py").write_text(policy)
    command = ("experiment", "mta", "--set", "solver=swept_policy:Mine", "--set", "m=3", "--seeds", "1", "--out", "a")
    assert "1 of 1 pieces" in edgora(*command).stdout
    assert "from earlier" not in edgora(*command).stdout, "it may read a file that has changed"
    assert "from earlier" in edgora(*command, "--resume").stdout
    Path("swept_policy.py").write_text(policy + "# better\n")
    assert "from earlier" not in edgora(*command, "--resume").stdout


def test_sweep_returns_no_means_of_the_seeds_that_survived(tmp_path, monkeypatch):
    def fail_once(work, settings, seed):
        return 1 / 0 if seed == 1 else run(work, settings, seed)

    run = ProblemWork.run
    monkeypatch.setattr(ProblemWork, "run", fail_once)
    with pytest.raises(Refused, match=r"1 of 3 pieces failed.*seed 1: ZeroDivisionError"):
        sweep("mta", {"n": 2, "m": 3, "solver": "greedy"}, {}, range(3), tmp_path)
    assert "1 of 3 runs have failed" in (tmp_path / "results.tex").read_text()


@pytest.mark.parametrize(
    ("figures", "remark"),
    [
        (
            {"policy": "edf", "rounds": 7, "rounds_decided": 1, "rounds_undecided": 6},
            "Greedy decided 12 of 14 rounds in place of edf.",
        ),
        ({"status": "time_limit"}, "The solver dashf reached its time limit in 2 of 2 runs."),
        ({"plans_failed": 2}, "A fallback replaced 4 of"),
        ({"policy": "edf", "rounds": 7, "rounds_decided": 7, "rounds_undecided": 0, "status": "optimal"}, None),
    ],
)
def test_tables_and_plots_say_if_a_figure_is_not_the_methods_own(tmp_path, figures, remark):
    class Remarkable(Sums):
        def run(self, settings, seed):
            return super().run(settings, seed) | figures

    grid = SweepGrid({"solver": "dashf"}, {"x": [10]}, range(2))
    results = Results(grid, run_pieces(Remarkable(), grid, tmp_path).pieces)
    texts = [(tmp_path / file).read_text() for file in results.save_tables(tmp_path, "sums", ["sum"])]
    texts.append(results.drawing("sums", results.lines(["sum"])).get_suptitle())
    assert len(results.remarks()) == bool(remark)
    assert [(remark or "over seeds") in text for text in texts] == [True] * 3


@pytest.mark.slow
def test_solve_says_that_its_time_ran_out(tmp_path):
    edgora("draw", "tcr", "--seed", 1, "--out", tmp_path / "i.json")
    solve = ("solve", "tcr", "--instance", tmp_path / "i.json", "--out", tmp_path / "o.json", "--solver")
    assert "reached its time limit" in " ".join(edgora(*solve, "dashf", "--time-limit", 1e-6).stdout.split())
    assert "so far" not in edgora(*solve, "gucaa").stdout


@pytest.mark.slow
def test_learners_are_trained_with_each_seed_and_play_unseen_layouts(tmp_path: Path) -> None:
    small = (
        "--set",
        "U=4",
        "--set",
        "M=2",
        "--set",
        "algo.slots=100",
        "--set",
        "algo.copies=20",
        "--set",
        "play.slots=2",
    )
    command = ("experiment", "baas", *small, "--sweep", "algo=pair-q,qlearning", "--seeds", "1..2", "--out", tmp_path)
    assert edgora(*command).exit_code == 0
    rows = parquet.read_table(tmp_path / "results.parquet").to_pylist()
    assert [(row["algo"], row["seed"]) for row in rows] == [(a, s) for a in ("pair-q", "qlearning") for s in (1, 2)]
    assert all(Path(row["policy"]).is_file() and row["score"] is not None for row in rows)
    assert len({Path(row["policy"]).read_bytes() for row in rows}) == 4
    logs = [Path(row["policy"]).with_name("log.jsonl").read_text().splitlines() for row in rows]
    with (tmp_path / "convergence.csv").open() as file:
        rewards = [float(row["reward"]) for row in csv.DictReader(file)]
    assert rewards == [json.loads(line)["reward"] for log in logs for line in log] != []
    assert "algo=qlearning" in (tmp_path / "convergence.svg").read_text()


@pytest.mark.parametrize(
    ("arguments", "field", "fix"),
    [
        (("chess", "--seeds", "1"), "NAME", "mta"),
        (("mta", "--seeds", "1"), "solver", "--set solver=NAME"),
        (("mta", "--seeds", "1", "--set", "solver=best"), "solver", ""),
        (("mta", "--seeds", "1", "--set", "solver=greedy", "--set", "q=1"), "q", ""),
        (("mta", "--seeds", "1", "--set", "solver=greedy", "--set", "solver.q=1"), "q", ""),
        (("mta", "--seeds", "1", "--set", "solver=greedy", "--sweep", "m=0,x"), "m", ""),
        (("mta", "--seeds", "1", "--set", "solver=greedy", "--sweep", "m="), "m", "--sweep m=1,2,3"),
        (("mta", "--seeds", "1", "--set", "solver=greedy", "--sweep", "m=1,2,1"), "m", "once"),
        (("mta", "--seeds", "1", "--set", "solver=greedy", "--sweep", "m=null,null"), "m", "once"),
        (("mta", "--seeds", "1", "--set", "solver=greedy", "--sweep", "solver=greedy"), "solver", "--set solver"),
        (("mta", "--seeds", "1", "--set", "solver=greedy", "--set", "time_limit_s=0"), "time_limit_s", "above 0"),
        (("mta", "--seeds", "1", "--set", "solver=greedy", "--set", "seed=1"), "seed", "--seeds"),
        (("mta", "--seeds", "0..99999", "--sweep", "solver=greedy,random"), "--sweep", "parts"),
        (("mta", "--seeds", "x", "--set", "solver=greedy"), "--seeds", ""),
        (("mta", "--seeds", "1", "--set", "solver=greedy", "--set", "m=2", "--show", "beauty"), "--show", "objective"),
        (("mta", "--seeds", "1", "--set", "algo=dqn"), "problem", ""),
        (("baas", "--seeds", "1", "--set", "algo=ppo"), "--algo", ""),
        (("baas", "--seeds", "1", "--set", "algo=pair-q", "--set", "algo.q=1"), "q", ""),
        (("baas", "--seeds", "1", "--set", "algo=pair-q", "--set", "play.q=1"), "q", ""),
        (("demo", "--seeds", "1", "--sweep", "fleet.uess=1"), "fleet", ""),
    ],
)
def test_what_is_wrong_is_refused_by_name(tmp_path: Path, arguments: tuple[str, ...], field: str, fix: str) -> None:
    refused = edgora("experiment", *arguments, "--out", tmp_path / "out", "--json")
    assert refused.exit_code == 2, refused.output
    error = json.loads(refused.stdout)["error"]
    assert field in (error["field"] or ""), error
    assert fix in (error["fix"] or ""), error


def test_a_folder_that_cannot_be_used_is_refused(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    refused = edgora("experiment", *SWEEP, "--out", tmp_path / "file")
    assert refused.exit_code == 2
    assert "--out" in refused.stderr
