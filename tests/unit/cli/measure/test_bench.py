"""`edgora bench` says what it needs before it starts anything."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.cli import app


@pytest.mark.parametrize(
    ("arguments", "fix"),
    [
        (["ledger", "--against", "etcd"], "apt-get install etcd-server"),
        (["recovery", "--against", "etcd"], "apt-get install etcd-server"),
        (["ledger", "--causes"], "pip install py-spy"),
        (["spine", "--clients", "1", "--causes"], "pip install py-spy"),
    ],
)
def test_a_missing_program(arguments: list[str], fix: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "")
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))
    said = CliRunner().invoke(app, ["bench", *arguments, "--json"])
    assert said.exit_code == 2
    assert fix in said.stdout


@pytest.mark.slow
@pytest.mark.parametrize(
    ("words", "option"),
    [
        ("--part paired --seconds 3", "--seconds"),
        ("--part paired --quick --turns 5", "--turns"),
        ("--part limits --quick", "--quick"),
        ("--part data --long-items 2", "--long-items"),
        ("--part link --items 2", "--items"),
        ("--part crowds --turns 5", "--turns"),
    ],
)
def test_an_option_that_a_part_would_ignore_is_refused(words: str, option: str) -> None:
    said = CliRunner().invoke(app, ["bench", "calls", *words.split(), "--json"])
    assert said.exit_code == 2
    assert f"{option} has no effect" in said.stdout


@pytest.mark.slow
def test_the_gaps_of_solvers_are_measured_against_a_proven_bound() -> None:
    words = Path(sys.executable).with_name("edgora"), "bench", "solvers", "--only", "mta", "--seeds", "2", "--json"
    theirs, ours = json.loads(subprocess.check_output(words))["solvers"]
    assert (theirs["solver"], ours["solver"], ours["is_proven"]) == ("qlearning", "priced", True)
    assert 0 <= ours["gap_percent"] < 5 < theirs["gap_percent"] < 50
