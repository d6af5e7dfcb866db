"""`edgora gas --sweep` measures batches as the reviewed table does, and `--check` finds those that have grown."""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.cli import app
from edgora.contracts import gas_table

needs_anvil = pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found")
HEAD = "tasks,users,validators,gas\n"


def gas(*words: object) -> tuple[int, str]:
    done = CliRunner().invoke(app, ["gas", *map(str, words)], catch_exceptions=False)
    return done.exit_code, done.stdout if "--json" in words else " ".join(done.output.split())


@pytest.mark.slow
@needs_anvil
def test_a_sweep_has_the_figures_of_the_table_and_names_what_it_leaves_out(tmp_path: Path) -> None:
    code, text = gas("--sweep=tasks=1,5,7", "--sweep=users=1,5", "--out", tmp_path, "--json")
    found, table = json.loads(text), gas_table()
    used = {(row["tasks"], row["users"]): row["gas"] for row in found["rows"]}
    assert (code, used[1, 1], used[5, 5]) == (0, table["settle_1"], table["settle_5x5"])
    assert used[5, 1] < used[7, 1] < used[5, 5] < used[7, 5] - 500, "the two tasks that do not divide are paid too"
    assert list(found["left_out"]) == ["tasks=1 users=5 validators=4"]
    assert f"\n5,5,4,{used[5, 5]},{round(used[5, 5] / 5)}\n" in (tmp_path / "gas.csv").read_text()
    assert {file.name for file in tmp_path.iterdir()} == {"gas.csv", "gas.png", "gas.svg", "gas.pdf"}


@needs_anvil
def test_a_check_fails_only_for_rows_that_have_grown_beyond_the_tolerance(tmp_path: Path) -> None:
    table, file = gas_table(), tmp_path / "gas.csv"
    with_13 = table["settle_1"] + table["more_13_validators"]
    file.write_text(f"{HEAD}1,1,4,{table['settle_1'] - 1_000}\n1,1,13,{with_13}\n5,5,4,9999999\n")
    code, text = gas("--check", file, "--tolerance=1")
    assert (code, text.count("grown:")) == (1, 1)
    assert "grown: tasks=1 users=1 validators=4" in text
    assert gas("--check", file, "--tolerance=2", "--sweep=tasks=1")[0] == 0


@pytest.mark.parametrize(
    ("words", "rows", "said"),
    [
        ("--sweep=locks=1", "", "tasks, users or validators"),
        ("--sweep=tasks=1,x", "", "whole numbers"),
        ("--sweep=tasks=0", "", "at least one user"),
        ("--sweep=validators=3,65", "", "4 to 64 validators"),
        ("--sweep=tasks=256 --sweep=users=1", "", "255 tasks of one user"),
        ("--sweep=tasks=2000,1000000000000", "", "122,880 bytes"),
        ("--sweep=tasks=1 --profile", "", "a table of their own"),
        ("--out=.", "", "add --sweep"),
        ("--check=gas.csv --tolerance=nan", "1,1,4,5", "percentage"),
        ("--check=gas.csv", "", "no table"),
        ("--check=gas.csv", "1,1", "line 2: validators is"),
        ("--check=gas.csv", "1,1,4,5\n1,2,4,5", "tasks=1 users=2"),
        ("--check=gas.csv --sweep=tasks=2", "1,1,4,5", "no row for tasks=2"),
        ("--check=gas.csv --out=.", "1,1,4,5", "would overwrite"),
    ],
)
def test_what_cannot_be_measured_is_refused_by_name(words, rows, said, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("gas.csv").write_text(HEAD + rows)
    code, text = gas(*words.split())
    assert code == 2
    assert said in text
