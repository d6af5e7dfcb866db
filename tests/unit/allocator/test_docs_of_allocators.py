"""docs/papers.md names exactly the solvers that the registry has."""

import re
from pathlib import Path

import pytest

from edgora.allocator import papers, registry

PAGE = (Path(__file__).parents[3] / "docs" / "papers.md").read_text().partition("## Solvers")[2].partition("## ")[0]


@pytest.mark.parametrize("problem", papers.names())
def test_the_table_has_every_solver_by_its_name(problem: str) -> None:
    [row] = [line for line in PAGE.splitlines() if line.startswith(f"| [{problem}](")]
    named = set(re.findall(r"`([\w-]+)`", row.split("|", 3)[3]))
    assert named == set(registry.problem(problem).solvers)
