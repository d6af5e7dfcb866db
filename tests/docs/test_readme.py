"""The README is short, and its figures are those of the pages that say how they were measured."""

import json
import re
from pathlib import Path

import pytest

from edgora import __version__
from edgora.allocator.allocd.jobs.short_work import solve
from edgora.contracts import gas_table

ROOT = Path(__file__).parents[2]
README, BENCHMARKS = ((ROOT / page).read_text() for page in ("README.md", "docs/benchmarks.md"))
FIGURE = r"(?<![\w.])[-+]?\d+(?:[.,]\d+)*"


def table(page: str, head: str) -> list[list[str]]:
    _head, _rule, *rows = page[page.index(head) :].partition("\n\n")[0].splitlines()
    return [[cell.strip() for cell in row.split("|")[1:-1]] for row in rows]


def results_of(paper: str) -> dict[str, list[float]]:
    """By measure: the baseline, the paper's algorithm and our solver. docs/papers.md gives the last two as differences."""
    found, name = {}, ""
    for first, measure, *cells in table((ROOT / "docs/papers.md").read_text(), "| paper | measure | its baseline"):
        if (name := first or name) == paper:
            baseline, *differences = (float(re.search(FIGURE, cell)[0]) for cell in cells)
            found[measure] = [round(baseline + difference, 3) for difference in (0, *differences)]
    return {measure: values for measure, values in found.items() if not re.search("as planned|reputation", measure)}


def test_it_has_at_most_1400_words():
    assert len(README.split()) <= 1_400


@pytest.mark.parametrize("paper", ["mta", "tcr", "dpe", "baas", "privacy"])
def test_a_papers_row_has_its_measured_result_beside_its_baselines_and_names_its_code(paper):
    (row,) = (row for row in table(README, "| paper |") if row[0] == paper)
    expected = [
        figure
        for baseline, own, optimum in results_of(paper).values()
        for figure in (own, baseline, *([optimum] if paper == "mta" else []))
    ]
    _, _, own_setting, market, code = row
    assert [float(figure) for figure in re.findall(FIGURE, market)] == expected
    findings = (ROOT / f"docs/reference/papers/{paper}.md").read_text()
    assert all(re.search(rf"\b{figure}( ± [\d.]+)? %", findings) for figure in re.findall(FIGURE, own_setting))
    assert (ROOT / code.strip("`") / "__init__.py").exists()
    board = (ROOT / "clients/edgora/board/static/js/papers/texts.js").read_text()
    assert f'measured: "In the paper\'s setting: {own_setting}. On this market: {market}"'.lower() in board.lower()


@pytest.mark.slow
@pytest.mark.parametrize(("solver", "said"), [("greedy", "`greedy` earns {}"), ("exact", "the optimum is {}")])
def test_q_learnings_answer_stands_beside_what_other_solvers_earn(solver, said):
    answer = json.loads(solve("mta", json.dumps({"solver": solver}).encode(), Path()))
    assert said.format(int(answer["objective"])) in README


def test_its_speeds_and_costs_stand_in_the_manual():
    rest = {row[0]: row for row in table(BENCHMARKS, "| a request | median ms | 99th percentile | a second")}
    assert f"median of {rest['tasks, 1 caller'][1]} ms for one caller" in README
    assert f"32 callers together get {rest['tasks, 32 callers'][3]} a second" in README
    full, alone = f"{round(gas_table()['settle_2000x100'] / 2_000):,}", f"{gas_table()['settle_1']:,}"
    assert f"a measured {full} gas a task. A lone task takes {alone}," in (ROOT / "docs/gas.md").read_text()
    assert f"a measured {full} gas a task for 2,000 tasks of 100 users, and {alone} for a task alone" in README


def test_the_benchmarks_are_of_this_release():
    assert set(re.findall(r"version (\d+\.\d+\.\d+)", BENCHMARKS)) == {__version__}
