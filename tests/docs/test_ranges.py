"""A new run of a benchmark never hides an earlier one."""

import runpy
from pathlib import Path

widened = runpy.run_path(str(Path(__file__).parents[2] / "docs/ranges.py"))["widened"]


def test_each_figure_becomes_the_range_of_all_runs():
    old = "| work of 2.9 s | 980–1,200 | 7 |  |\n| 50 | 3 | 1 | 1 |\n| 500 | 9 | 1 | 1 |"
    new = "| added | 1 | 2 | 3 |\n| work of 3.1 s | 95.5 | 7 |  |\n| 50 | 4 | 1 | 1 |\n| 500 | 10 | 1 | 1 |"
    assert widened(old, new).splitlines() == [
        "| added | 1 | 2 | 3 |",
        "| work of 3.1 s | 95.5–1,200 | 7 |  |",
        "| 50 | 3–4 | 1 | 1 |",
        "| 500 | 9–10 | 1 | 1 |",
    ]
