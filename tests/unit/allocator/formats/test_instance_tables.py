"""Instances from spreadsheets: the same instance as from JSON, or a message that names line, column and fix."""

import io
from pathlib import Path

import msgspec
import pytest
from pyarrow import csv, parquet
from typer.testing import CliRunner

from edgora.allocator import papers, registry
from edgora.allocator.formats.spreadsheets import read_csv, to_csv
from edgora.cli import app
from edgora.wire.errors import Refused


@pytest.mark.parametrize("problem", papers.names())
def test_a_table_is_the_same_instance(problem: str) -> None:
    room = registry.problem(problem)
    stored = room.dump_instance(room.draw(2**62 + 1, {}))  # a seed with more digits than a float has
    table = to_csv(msgspec.json.decode(stored))
    for data in (stored.decode().encode("utf-16"), table.encode()):
        assert room.dump_instance(room.load_instance(data)) == stored
    file = io.BytesIO()
    parquet.write_table(csv.read_csv(io.BytesIO(table.encode())), file)
    assert room.dump_instance(room.load_instance(file.getvalue())) == stored


ROWS = (
    "price,size,deadline,origin,capacity,freq,arch,theta,bandwidth,power,gain,fee,noise\n9,12,8,0,363,1,0,7,9,8,1,0,1\n"
)


@pytest.mark.parametrize(("heading", "cell"), [("Notes", "12"), ("my comment", "3rd shift")])
def test_a_column_of_remarks_is_named_and_skipped(heading: str, cell: str, caplog: pytest.LogCaptureFixture) -> None:
    headings, row = ROWS.splitlines()
    instance = registry.problem("mta").load_instance(f"{heading},{headings}\n,{row}\n{cell},5,10,2,0\n".encode())
    assert instance.price.tolist() == [9.0, 5.0]
    assert heading in caplog.text


def test_a_table_by_hand_needs_the_lists_only() -> None:
    instance = registry.problem("mta").load_instance((ROWS + "5,10,2,0\n").encode())
    assert (instance.n, instance.m, instance.price.tolist()) == (1, 2, [9.0, 5.0])


@pytest.mark.parametrize(
    ("text", "detail", "fix"),
    [
        (ROWS.replace("theta", "thetas"), "line 1: thetas is not a field", "perhaps theta"),
        (
            ROWS.replace("noise", "price").replace(",1\n", ",5\n"),
            "line 1: there are two columns price",
            "leave one out",
        ),
        (ROWS.replace("noise", "price.1"), "line 1: price.1 is not a field", "perhaps price"),
        (ROWS.replace("noise", "params"), "line 1: params is not a field", ""),
        (ROWS.replace("noise", "price[0]"), "line 1: price[0] is not a field", "perhaps price"),
        (ROWS + "5,,2,0\n6,7,8,0\n", "line 3: size has an empty cell", ""),
        ("a,b\n1,2\n", "no line names its columns", "price"),
        ("PAR1 and no more", "not a complete Parquet file", ""),
        ("x" * 200_000, "line 1 is no row of a table", ""),
        ('{"problem": "mta",\n "version": 1,,}', "line 2", ""),
    ],
)
def test_a_mistake_names_line_column_and_fix(text: str, detail: str, fix: str) -> None:
    with pytest.raises(Refused) as refused:
        registry.problem("mta").load_instance(text.encode())
    assert detail in refused.value.detail
    assert fix in (refused.value.fix or "")


def test_a_longer_column_of_a_matrix_is_not_cut_off() -> None:
    class Grid(msgspec.Struct):
        gain: list[list[int]]

    with pytest.raises(Refused, match=r"line 1: gain\[1\] has 2 values"):
        read_csv(b"gain[0],gain[1]\n1,2\n,3\n", Grid, "grid")


def test_the_command_line_draws_and_solves_tables(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for command in (
        "draw mta --set n=2 --set m=4 --out city.csv",
        "solve mta --instance city.csv --solver greedy --out plan.json",
        "score mta --instance city.csv --solution plan.json",
    ):
        done = CliRunner().invoke(app, command.split())
        assert done.exit_code == 0, done.output
    assert (tmp_path / "city.csv").read_text().startswith("seed,params.n")


def test_a_link_stays_and_the_file_that_it_names_is_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    (tmp_path / "far").mkdir()
    (tmp_path / "far/city.csv").write_text("an older one")
    (tmp_path / "city.csv").symlink_to("far/city.csv")
    done = CliRunner().invoke(app, ["draw", "mta", "--set", "n=2", "--set", "m=4", "--out", "city.csv"])
    assert done.exit_code == 0, done.output
    assert (tmp_path / "city.csv").is_symlink()
    assert (tmp_path / "far/city.csv").read_text().startswith("seed,params.n")
