"""One list of files, saved in the ways that spreadsheets save them, for every reader of tables."""

import gzip
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from edgora.allocator import registry
from edgora.allocator.formats.traces import read_trace
from edgora.city.columns import read_column
from edgora.city.tracks import read_tracks
from edgora.client.amounts import parse_bytes
from edgora.deploy.scenario import load
from edgora.gas.batches import read_csv
from edgora.reading.tables import read_whole
from edgora.wire.errors import Refused


class Reader(NamedTuple):
    """A kind of table. Its headings are those of a name, the number that is read, and further columns, of which the first holds 5."""

    headings: str
    read: Callable[[Path], list[float]]


def instance(path: Path):
    return registry.problem("mta").load_instance(path.read_bytes())


def stations(path: Path) -> list[float]:
    (scenario := path.with_name("city.toml")).write_text(2 * f"[[servers]]\nfile = '{path}'\n")
    return [server.delay_ms for server in load(scenario, []).servers[:2]]


READERS = {
    "instance": Reader("task,value,weight,room,server", lambda path: instance(path).value.max(axis=0).tolist()),
    "tasks": Reader("name,fuel,price,phone", lambda path: read_column(str(path), "fuel", None).tolist()),
    "trace": Reader("app,end_timestamp,duration,func", lambda path: (read_trace(path).values + 5).tolist()),
    "positions": Reader(
        "user,time,x,y",
        lambda path: [t[0, 0] + found.zero_s for found in [read_tracks(path, None, 1)] for t in found.tracks],
    ),
    "stations": Reader("name,delay_ms,x,y", stations),
}
READERS["gas"] = Reader("name,gas,tasks,users,validators", lambda path: list(read_csv(path).values()))


def table(reader: Reader, first: str = "900.5", second: str = "1200", separator: str = ",", more: str = "") -> str:
    """The further columns differ between the rows, so that those are two places and two sizes of batches."""
    headings = reader.headings.split(",")
    rows = [headings, ["Zoë", first, "5", "5", "5"], ["€uro", second, "5", "700", "6"]]
    return "".join(separator.join(row[: len(headings)]) + "\n" for row in rows) + more


SAVED: dict[str, Callable[[Reader], str | bytes]] = {
    "plain": table,
    "semicolons": lambda r: table(r, separator=";"),
    "tabs": lambda r: table(r, separator="\t"),
    "decimal comma": lambda r: table(r, "900,5", separator=";"),
    "quoted decimal comma": lambda r: table(r, '"900,5"', "1.200"),
    "thousands with a point": lambda r: table(r, "900,5", "1.200", ";"),
    "thousands with a comma": lambda r: table(r, "900.5", "1,200", "\t"),
    "quoted thousands": lambda r: table(r, "900.5", '"1,200"'),
    "both marks": lambda r: table(r, "900,50", "1.200,00", ";"),
    "thousands with a space": lambda r: table(r, "900,5", "1\u202f200", ";"),
    "thousands in Switzerland": lambda r: table(r, "900.5", "1'200", ";"),
    "byte order mark": lambda r: table(r).encode("utf-8-sig"),
    "UTF-16": lambda r: table(r, separator="\t").encode("utf-16"),
    "Windows-1252": lambda r: table(r).encode("cp1252"),
    "CRLF": lambda r: table(r).replace("\n", "\r\n"),
    "CR": lambda r: table(r).replace("\n", "\r"),
    "title": lambda r: f"Plan of May, second draft\n\n{table(r)}",
    "empty rows": lambda r: ",,,\n" + table(r).replace("\n", "\n\n,,,\n"),
    "a cell of two lines": lambda r: table(r).replace("Zoë", '"Zoë\nB."'),
    "spaces": lambda r: table(r, separator=", "),
    "sep=": lambda r: "sep=|\n" + table(r, separator="|"),
    "capitals": lambda r: table(r).upper(),
    "totals": lambda r: table(r, more="Total,2100.5,10\n"),
    "mean and totals": lambda r: table(r, more="Average,1050\nGrand Total (2 rows),2100.5\n"),
    "joined files": lambda r: table(r).replace("€uro", f"\ufeff{r.headings}\n€uro"),
    "gzip": lambda r: gzip.compress(table(r).encode()),
    "all at once": lambda r: gzip.compress(
        f"sep=;\nMai;;\n{table(r, '900,5', '1.200', ';', 'Summe;2.100,5')}".replace("\n", "\r\n").encode("utf-16")
    ),
}
FAULTY: dict[str, tuple[Callable[[Reader], str | bytes], str]] = {
    "a bad cell": (lambda r: table(r, second="N/A"), "line 3: {column} is 'N/A'"),
    "a failed formula": (lambda r: table(r, second="#DIV/0!"), "line 3: {column} is '#DIV/0!'"),
    "an open point": (lambda r: table(r, "900", "1.200", ";"), "line 3: {column} is '1.200', which may be 1200 or 1.2"),
    "an open comma": (
        lambda r: table(r, "900", "1,200", "\t"),
        "line 3: {column} is '1,200', which may be 1200 or 1.2",
    ),
    "subtotals": (lambda r: table(r).replace("€uro", "Total,2100.5\n€uro"), "line 3 is a row of totals among"),
    "wrong totals": (lambda r: table(r, more="Total,77\n"), "line 4 is called 'Total', but does not add up"),
    "an open quote": (lambda r: table(r).replace("€uro", '"€uro'), "a quote that is never closed"),
    "two stray quotes": (lambda r: table(r).replace("Zoë", '"Zoë').replace("€uro", '"€uro"'), "line 2 has a quote"),
    "cut gzip": (lambda r: gzip.compress(table(r).encode())[:-9], "cannot be read"),
    "a workbook": (lambda _: b"PK\x03\x04" + bytes(100), "is a workbook"),
    "UTF-16 without its mark": (lambda r: table(r).encode("utf-16-le"), "without a byte order mark"),
}


def written(folder: Path, content: str | bytes) -> Path:
    (path := folder / "table.csv").write_bytes(content.encode() if isinstance(content, str) else content)
    return path


@pytest.mark.parametrize("kind", READERS)
def test_every_way_to_save_a_table_gives_the_clean_result(tmp_path: Path, kind: str) -> None:
    reader = READERS[kind]
    found = {way: reader.read(written(tmp_path, save(reader))) for way, save in SAVED.items()}
    assert found == {way: [900 if kind == "gas" else 900.5, 1200] for way in SAVED}


@pytest.mark.parametrize("kind", READERS)
def test_every_fault_is_refused_with_its_cause(tmp_path: Path, kind: str) -> None:
    reader = READERS[kind]
    for save, cause in FAULTY.values():
        with pytest.raises(Refused) as refused:
            reader.read(written(tmp_path, save(reader)))
        assert cause.format(column=reader.headings.split(",")[1]) in refused.value.detail


def test_a_number_far_below_decides_what_a_point_means(tmp_path: Path) -> None:
    assert read_column(str(written(tmp_path, "n;x\n" + "a;1.200\n" * 5000 + "b;0,5")), "x", None)[0] == 1200


@pytest.mark.parametrize("number", [2, 4], ids=["the count", "the mean"])
def test_a_sum_that_is_another_figure_of_its_column_is_not_skipped(tmp_path: Path, number: int) -> None:
    with pytest.raises(Refused, match="does not add up"):
        read_column(str(written(tmp_path, f"name,fuel\nsort,1\nblur,7\nsum,{number}")), "fuel", None)


def test_a_trace_may_have_an_app_called_sum_but_no_time_without_a_date(tmp_path: Path) -> None:
    path = written(tmp_path, "app,func,end_timestamp,duration\nsum,f,10,1\nb,g,20,1")
    assert read_trace(path).values.tolist() == [9, 19]
    path = written(tmp_path, "app,func,end_timestamp,duration\na,f,10,1\nb,g,20,1\nTotal,2,30,2")
    assert read_trace(path).values.tolist() == [9, 19]
    with pytest.raises(Refused, match="line 2: time is '23:59:58', which has no date"):
        read_trace(written(tmp_path, "time\n23:59:58\n00:00:01"))


def test_an_instance_in_json_may_have_gzip_too(tmp_path: Path) -> None:
    problem = registry.problem("tcr")
    document = problem.dump_instance(problem.draw(1, {}))
    assert problem.dump_instance(problem.load_instance(gzip.compress(document))) == document


def test_degrees_have_no_thousands(tmp_path: Path) -> None:
    assert read_trace(written(tmp_path, "lat;lon\n48.137;11.575")).values.tolist() == [[48.137, 11.575]]


@pytest.mark.parametrize(
    ("heading", "cells", "is_skipped"),
    [
        ("allowed", ("no", "yes"), False),
        ("allowed", ("not on Mondays", ""), False),
        ("priority", ("high", "low"), False),
        ("latency", ("5 ms", "9 ms"), False),
        ("Notes", ("no", "12"), True),
        ("runs on", ("server y", ""), False),
    ],
)
def test_only_remarks_are_skipped(tmp_path: Path, heading: str, cells: tuple[str, str], is_skipped: bool) -> None:
    path = written(tmp_path, f"task,server,value,weight,room,{heading}\nt,a,9,1,1,{cells[0]}\nt,b,1,1,1,{cells[1]}")
    if is_skipped:
        assert instance(path).n == 2
    else:
        with pytest.raises(Refused, match=f"{heading} is not a field"):
            instance(path)


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("task,server,value,weight,room\n{},a,9,1,1\n{},b,1,1,1", lambda path: instance(path).m),
        ("user,time,x,y\n{},0,0,0\n{},0,5,5", lambda path: len(read_tracks(path, None, 1).tracks)),
    ],
    ids=["instance", "positions"],
)
def test_only_plain_spellings_are_one_name(tmp_path: Path, text: str, count: Callable[[Path], int]) -> None:
    for names in (("North", "north"), ("NEW YORK", "New york")):
        assert count(written(tmp_path, text.format(*names))) == 1
    with pytest.raises(Refused, match="'aB3x' and 'Ab3X'"):
        count(written(tmp_path, text.format("aB3x", "Ab3X")))


def test_options_and_scenarios_read_sizes_alike(tmp_path: Path) -> None:
    def in_scenario(size: str, _field: str) -> object:
        (path := tmp_path / "city.toml").write_text(f'[[workloads]]\ninput_bytes = "{size}"\n')
        return load(path, []).workloads[0].input_bytes

    for parse in (parse_bytes, in_scenario):
        sizes = [parse(size, "size") for size in ("8MB", "8 Mbit", "1,5 kB", "2 KiB", "512m", "1e3 bytes")]
        assert sizes == [8 * 10**6, 10**6, 1500, 2048, 512 * 10**6, 1000]
        for size in ("8Mb", "8 mb", "1Gib"):
            with pytest.raises(Refused, match="could mean bits or bytes"):
                parse(size, "size")


@pytest.mark.parametrize("saved", [bytes, gzip.compress], ids=["plain", "gzip"])
def test_a_table_beyond_its_limit_is_refused_and_not_cut(saved: Callable[[bytes], bytes]) -> None:
    content = saved(b"1,2\n" * 1_000)
    assert len(read_whole(content, "table", "$", 4_000)) == 4_000
    with pytest.raises(Refused, match="has more than 4 kB"):
        read_whole(content, "table", "$", 3_999)
