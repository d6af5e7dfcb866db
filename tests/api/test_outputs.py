"""After a call, the outputs are as they would be at home, or else untouched. A server gets files as they are now."""

import logging
import mmap
import os
import random
import shutil
import sqlite3
import struct
import warnings
from contextlib import closing
from pathlib import Path

import pandas as pd
import pyarrow as pa
import pytest

from api.file_uses import NEED_NO_CONTENT, WAYS, insert, perform, rotate
from api.test_environments import science, start  # noqa: F401 - a fixture
from edgora import Program, Refused
from edgora.client.files.places import Places
from support.plugins.sizes import covering, sized
from support.runtimes.science import MARKS
from virtual import Virtual

pytestmark = MARKS
in_both = pytest.mark.parametrize("runtime", ["sandbox", "native"])
BOTH = {"files": "data", "outputs": "data"}


@pytest.fixture(scope="module")
def edge(science):  # noqa: F811 - the fixture
    with Virtual() as platform, platform.client() as client:
        start(platform, lambda listed: science.runtime in listed)
        yield client


@pytest.fixture(autouse=True)
def log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return fill()


def fill(folders=("data",)):
    shutil.rmtree("data", ignore_errors=True)
    for folder in folders:
        Path(folder).mkdir(parents=True)
        Path(folder, "log").write_text("old\n")
        Path(folder, "empty").touch()
        insert(f"{folder}/log", "old")
    return Path("data/log")


def rows(path):
    with closing(sqlite3.connect(path)) as database:
        return [text for (text,) in database.execute("select text from lines")]


def contents():
    paths = Path("data").rglob("*")
    return {str(each): each.is_dir() or (rows(each) if each.suffix == ".db" else each.read_bytes()) for each in paths}


def compare(edge, named_steps, **options):
    """Return whether the call was refused. Either way, nothing is lost."""
    steps = [(WAYS[name], path) for name, path in named_steps]
    fill(folders := {Path(path).parent for _, path in steps})
    before = contents()
    at_home = perform(steps), contents()
    fill(folders)
    try:
        away = edge.call(perform, steps, outputs="data", **options), contents()
    except Refused as error:
        refusal = error
    else:
        assert away == at_home, named_steps
        return False
    assert (contents(), len(refusal.value)) == (before, len(steps)), named_steps
    assert "files=['data/" in refusal.fix
    return True


@in_both
def test_every_way_to_open_a_file_ends_as_at_home(edge, runtime):
    def steps(names, files=("log", "empty", "new")):
        return [(name, f"data/{name}/{file}") for name in sorted(names) for file in files]

    edge = edge.limited(runtime=runtime)
    assert not compare(edge, steps(WAYS), files="data")
    assert not compare(edge, steps(NEED_NO_CONTENT) + steps(WAYS, ["new"]))


@pytest.mark.parametrize(("name", "runtime"), covering(sorted(WAYS.keys() - NEED_NO_CONTENT), ["native", "sandbox"]))
def test_a_way_that_needs_the_content_of_an_unsent_file_is_refused(edge, name, runtime):
    assert compare(edge.limited(runtime=runtime), [(name, f"data/{name}/log")])


@in_both
def test_so_does_any_series_of_them(edge, runtime):
    for seed in range(sized(2, 300)):
        draw = random.Random(seed)
        steps = [(draw.choice(list(WAYS)), f"data/{draw.choice(['log', 'new'])}") for _ in range(5)]
        assert not compare(edge, steps, files="data", runtime=runtime), seed
        with warnings.catch_warnings(action="error"):
            compare(edge, steps, runtime=runtime)


@in_both
def test_a_refusal_has_the_paid_result_also_for_an_absolute_path(edge, runtime, log):
    with pytest.raises(Refused, match="reads or updates 'data/log'") as refused:
        edge.call(WAYS["count_if_readable"], log.absolute(), "new\n", outputs=log.absolute(), runtime=runtime)
    with pytest.raises(Refused, match="reads or updates 'data/log'") as refused:
        edge.call(WAYS["a"], log, "new\n", outputs=".", runtime=runtime)
    assert (refused.value.files, log.read_text()) == ({"data/log": b"new\n"}, "old\n")


def test_a_c_library_may_replace_a_file_but_not_extend_or_read_it_unsent(edge, log):
    def write(mode, *, reads=False):
        size = len(pa.OSFile("data/log").read()) if reads else 0
        with pa.OSFile("data/log", mode) as file:
            file.write(b"%d" % size)

    for mode, reads in ("ab", False), ("wb", True):
        with pytest.raises(Refused, match="data/log"):
            edge.call(write, mode, reads=reads, outputs="data")
    assert log.read_text() == "old\n"
    edge.call(write, "wb", outputs="data")
    assert log.read_text() == "0"
    edge.call(lambda: pd.DataFrame({"a": [1]}).to_parquet(log), outputs="data")
    assert pd.read_parquet(log).a.tolist() == [1]


def test_files_beyond_the_stand_ins_are_safe_too(edge, log, monkeypatch):
    monkeypatch.setattr("edgora.client.files.outputs._MAX_STAND_INS", 1)
    for name in "a", "x", "read_and_rewrite", "write_if_missing":
        with pytest.raises(Refused, match="reads or updates 'data/log'"):
            edge.call(perform, [(WAYS[name], "data/log")], outputs="data")
    with pytest.raises(Refused, match="reads or updates 'data/log'"):
        edge.call(lambda: log in log.parent.iterdir() or log.write_text("new"), outputs="data")
    edge.call(WAYS["w"], log, "new", outputs="data")
    assert log.read_text() == "new"


@pytest.mark.parametrize(("name", "path"), [("a", "data/log"), ("read_and_rewrite", "data/new")])
def test_each_call_that_updates_a_common_file_is_saved_once_or_refused(edge, name, path):
    seen = list(range(10_000))

    def note(number):
        if number % 7 == 6:
            seen.reverse()  # a pack would rather find this late, and make some calls again
        way(path, "same\n" if name == "a" else f"same {number}\n")

    way = WAYS[name]
    results = list(edge.map(note, range(30), return_exceptions=True, files="data/log", outputs="data"))
    assert Path(path).read_text().count("same") == results.count(None) < 30
    assert all("another call" in str(each) for each in results if each is not None)


def test_calls_that_only_replace_a_common_file_leave_the_last(edge, log):
    list(edge.map(log.write_text, "abc", outputs="data"))
    assert log.read_text() == "c"


def test_an_executor_updates_a_file_call_after_call(edge, log):
    with edge.executor(files=log, outputs="data") as pool:
        for text in "ab":
            pool.submit(WAYS["a"], log, text).result()
        for text in "cd":
            Path("data/new").write_text("mine")
            pool.submit(WAYS["w"], "data/new", text).result()
    assert (log.read_text(), Path("data/new").read_text()) == ("old\nab", "d")


@pytest.mark.parametrize(("name", "path", "files"), [("a", "log", "data"), ("w", "log", ()), ("w", "new", ())])
def test_a_change_at_home_during_the_call_stays(edge, name, path, files):
    results = edge.map(WAYS[name], [path := Path("data", path)], ["theirs"], files=files, outputs="data")
    path.write_text("mine")
    with pytest.raises(Refused, match="has changed here"):
        list(results)
    assert path.read_text() == "mine"


@in_both
def test_a_file_stays_if_its_new_place_is_not_an_output(edge, runtime, log):
    for function, argument in (rotate, "new"), (os.rename, "elsewhere"), (shutil.move, "/tmp/far"):
        with pytest.raises(Refused, match="may have moved 'data/log'"):
            edge.call(function, log, argument, files=log, outputs=log, runtime=runtime)
    with pytest.raises(Refused, match="removed 'data/log', which stays"):
        edge.call(os.remove, log, outputs="data", runtime=runtime)
    assert log.read_text() == "old\n"


def test_rows_are_not_lost_to_an_exception_an_unsaved_archive_or_a_false_size(edge, log):
    def fail():
        log.write_text(log.read_text()[:1])
        raise KeyError

    def archive():
        Path("archive").write_text(log.read_text()[1:])
        log.write_text("o")

    with pytest.raises(KeyError, match="half written") as raised:
        edge.call(fail, **BOTH)
    assert raised.value.files == {"data/log": b"o"}
    for function in archive, lambda: shutil.copy(log, "tmp/copy") and log.unlink():
        with pytest.raises(Refused, match="may have moved"):
            edge.call(function, **BOTH)
    with pytest.raises(Refused, match="was not sent"):
        edge.call(lambda: log.open("w" if log.stat().st_size > 99 else "a").close(), outputs="data")
    assert log.read_text() == "old\n"


def test_calls_that_each_find_a_file_missing_are_refused_as_they_may_be_counting(edge):
    with pytest.raises(Refused, match="another call has written"):
        list(edge.map(WAYS["write_if_missing"], ["data/new"] * 5, "aaaaa", outputs="data"))
    assert Path("data/new").read_text() == "a"


def test_a_forged_journal_or_report_is_refused():
    journal = bytes.fromhex("d9d505f920a163d7") + struct.pack(">5I", 0, 0, 2**20, 512, 4096) + bytes(1000)
    database = {"data/new": Path("data/log.db").read_bytes(), "data/new-journal": journal}
    for files in database, {".edgora/report": b'{"removed": ["%s"]}' % (b"a/" * 10**6)}:
        with pytest.raises(Refused, match=r"more pages|cannot be read"):
            Places((), "data").save(files, "f")


def test_a_channel_notices_a_row_in_the_log_of_an_open_database(edge):
    with closing(sqlite3.connect("data/log.db", isolation_level=None)) as mine:
        mine.executescript("pragma journal_mode=wal; insert into lines values('a')")
        near = edge.channel(rows, files="data/log.db")
        assert near("data/log.db") == ["old", "a"]
        mine.execute("insert into lines values('b')")
        with pytest.raises(Refused, match=r"log\.db has changed"), near:
            near("data/log.db")


def test_a_namesake_from_elsewhere_does_not_replace_an_output(edge, log):
    Path("log").write_text("mine")
    with pytest.raises(Refused, match="updates 'log'"):
        edge.call(WAYS["a"], "log", "new", files=log.absolute(), outputs="log")
    assert Path("log").read_text() == "mine"


@in_both
def test_open_files_lose_nothing_on_either_side(edge, runtime, log):
    def leave_open():
        logging.root.kept = log.open("a")
        logging.root.kept.write("there\n")

    with log.open("a") as mine:
        edge.call(leave_open, runtime=runtime, **BOTH)
        mine.write("here\n")
    assert log.read_text() == "old\nthere\nhere\n"


def test_a_second_run_keeps_permissions_and_gets_past_hidden_files(edge, log):
    def write(text, hidden):
        log.write_text(text)
        Path("data/.state").write_text(hidden)

    log.chmod(0o600)
    for text in "ab":
        edge.call(write, text, "same", outputs="data")
    assert (log.read_text(), log.stat().st_mode & 0o777) == ("b", 0o600)
    with pytest.raises(Refused, match=r"'data/\.state', and something hidden"):
        edge.call(write, "c", "other", outputs="data")
    assert (log.read_text(), Path("data/.state").read_text()) == ("c", "same")
    edge.call(write, "d", "other", outputs=["data", "data/.state"])
    assert Path("data/.state").read_text() == "other"


@pytest.mark.parametrize(("runtime", "named"), covering(["sandbox", "native"], ["data", "data/log.db"]))
def test_a_database_in_wal_mode_travels_both_ways_while_it_is_open(edge, runtime, named):
    def add(text):
        database = logging.root.kept = sqlite3.connect("data/log.db")
        database.execute("pragma journal_mode=wal")
        with database:
            database.execute("insert into lines values(?)", (text,))

    edge = edge.limited(runtime=runtime)
    with closing(sqlite3.connect("data/log.db", isolation_level=None)) as mine:
        mine.execute("pragma journal_mode=wal")
        for text in "ab":
            mine.execute("insert into lines values(?)", (text,))
            assert edge.call(rows, "data/log.db", files=named)[-1] == text
        edge.call(add, "c", files=named, outputs=named)
        mine.execute("insert into lines values('d')")
    edge.call(add, "e", files=named, outputs=named)
    assert rows("data/log.db") == ["old", *"abcde"]
    with closing(sqlite3.connect("data/log.db")) as mine:
        assert mine.execute("pragma journal_mode").fetchone() == ("wal",)


def test_an_open_transaction_is_neither_sent_nor_overwritten(edge, monkeypatch):
    monkeypatch.setattr("edgora.client.files.databases._LOCK_TIMEOUT_S", 0)
    with closing(sqlite3.connect("data/log.db")) as mine, mine:
        mine.execute("insert into lines values('mine')")
        assert edge.call(rows, "data/log.db", files="data") == ["old"]
        with pytest.raises(Refused, match="locked"):
            edge.call(insert, "data/log", "theirs", **BOTH)
    assert rows("data/log.db") == ["old", "mine"]


def test_the_journal_of_another_database_is_named(edge, log):
    Path("data/log.wal").touch()
    with pytest.raises(Refused, match=r"log\.wal"):
        edge.call(log.read_text, files=log)


def test_a_change_through_a_memory_map_is_sent(edge, log):
    program = Program(b"print(open('data/log').read(3), input())", log, files=log, runtime="python")
    with log.open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped, edge.executor(files=log) as pool:
        for text in b"one", b"two", b"one":
            mapped[:3] = text
            assert edge.call(log.read_bytes, files=log) == pool.submit(log.read_bytes).result() == text + b"\n"
            assert edge.run(program).stdout.split() == [text, text]
            assert [each.stdout.split() for each in edge.map(program, ["x"])] == [[text, text]]
