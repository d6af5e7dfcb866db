"""The README is short, and its figures are those of the pages that say how they were measured."""

import csv
import json
import re
from pathlib import Path
from statistics import fmean

import pytest

from edgora import __version__
from edgora.allocator.allocd.jobs.short_work import solve
from edgora.allocator.reproduce.page import RESULTS
from edgora.contracts import gas_table

ROOT = Path(__file__).parents[2]
README, BENCHMARKS = ((ROOT / page).read_text() for page in ("README.md", "docs/benchmarks.md"))
PAPERS = ("mta", "tcr", "dpe", "baas", "privacy")
FIGURE = r"(?<![\w.])[-+]?\d+(?:[.,]\d+)*"


def table(page: str, head: str) -> list[list[str]]:
    _head, _rule, *rows = page[page.index(head) :].partition("\n\n")[0].splitlines()
    return [[cell.strip() for cell in row.split("|")[1:-1]] for row in rows]


def row_of(paper: str) -> list[str]:
    (row,) = (row for row in table(README, "| paper |") if row[0].startswith(f"[{paper}]"))
    return row


def stored(item: str, column: str, **cells: object) -> float:
    """The mean over the matching rows of a stored result of `edgora reproduce`."""
    with (ROOT / RESULTS / f"{item}.csv").open(encoding="utf-8") as file:
        rows = [row for row in csv.DictReader(file) if all(row[key] == str(cell) for key, cell in cells.items())]
    return fmean(float(row[column]) for row in rows)


def lead(item: str, column: str, method: str, baseline: str, **cells: object) -> float:
    return 100 * (stored(item, column, method=method, **cells) / stored(item, column, method=baseline, **cells) - 1)


def measured(paper: str) -> list[float]:
    """The figures of a paper's verdict, rounded as the README has them."""
    if paper == "mta":
        size = {"panel": "tasks", "x": 50, "reading": "capacity checked"}
        return [round(lead("mta.fig2", "utility", "Q-learning, authors' program", "greedy", **size), 1)]
    if paper == "tcr":
        return [round(lead("tcr.fig6", "tcr", "dashf", "gucro", profile="delegate"))]
    if paper == "dpe":
        return [round(lead("dpe.fig5", "dpe", "daur", "gucro", x="half, share free"))]
    if paper == "baas":
        said = json.loads((ROOT / RESULTS / "baas.training.json").read_bytes())["paragraph"]
        own, baseline = re.search(r"double DQN scores ([\d.]+) and Q-learning (\d\.\d+)", said).groups()
        return [round(100 * float(own)), 100, round(100 * float(baseline))]
    printed = json.loads((ROOT / RESULTS / "privacy.observer.json").read_bytes())["printed"]
    guessed = {row["what"].partition(":")[0]: float(row["ours"].split()[0]) for row in printed}
    return [guessed["DRLO"], guessed["random"]]


def test_it_has_at_most_1400_words():
    assert len(README.split()) <= 1_400


@pytest.mark.parametrize("paper", PAPERS)
def test_a_papers_row_has_its_title_and_the_figures_of_the_stored_results(paper):
    name, _, _, verdict = row_of(paper)
    assert [float(figure) for figure in re.findall(FIGURE, verdict)] == measured(paper)
    assert "*" + name.split("*")[1].removesuffix("…") in (ROOT / "docs/papers.md").read_text()


@pytest.mark.parametrize("paper", PAPERS)
def test_the_board_has_the_same_question_and_verdict(paper):
    texts = (ROOT / "clients/edgora/board/static/js/papers/texts.js").read_text()
    board = dict(re.findall(r'(\w+): "(.*?)",', texts.partition(f"\n  {paper}: {{")[2].partition("\n  },")[0]))
    _, question, _, verdict = row_of(paper)
    assert (question, verdict) == (board["question"], f"**{board['verdict']}** {board['measured']}.")


@pytest.mark.slow
@pytest.mark.parametrize(("solver", "said"), [("greedy", "`greedy` earns {}"), ("exact", "the optimum is {}")])
def test_q_learnings_answer_stands_beside_what_other_solvers_earn(solver, said):
    answer = json.loads(solve("mta", json.dumps({"solver": solver}).encode(), Path()))
    assert said.format(int(answer["objective"])) in (ROOT / "docs/first_request.md").read_text()


def test_its_speeds_and_costs_stand_in_the_manual():
    _, checked, unchecked, *_ = next(
        iter(table(BENCHMARKS, "| median of three runs | Edgora | with `verify=False` | Dask | Ray"))
    )
    assert f"a median of {float(checked):.0f} ms, and an unchecked one {float(unchecked):.0f} ms" in README
    full, alone = f"{round(gas_table()['settle_2000x100'] / 2_000):,}", f"{gas_table()['settle_1']:,}"
    assert f"a measured {full} gas a task. A lone task takes {alone}," in (ROOT / "docs/gas.md").read_text()


def test_the_benchmarks_are_of_this_release():
    this, *_ = re.findall(r"^## (\d+\.\d+\.\d+)$", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    assert set(re.findall(r"version (\d+\.\d+\.\d+)", BENCHMARKS)) == {this} == {__version__}
