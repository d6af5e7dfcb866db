"""The journal on disk: what survives, what it takes over from released clients, and what it forgets."""

import errno
import fcntl
import json
import resource
import shutil
import signal
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from edgora import Journal, MemoryJournal, Refused
from edgora.client.tasks.records import RETENTION_MS, Record, all_with, newest_with, unfinished
from edgora.foundation.systems import lock_file

TASK = bytes(range(32))
BY_VOUCHER = {"submission": '{"offer": {"deadline_ms": 5}, "voucher": {}}'}
BY_LOCK = {"submission": '{"offer": {"deadline_ms": 5}}'}


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "my home?" / "ue.journal"


def task(number: int) -> bytes:
    return number.to_bytes(32)


def line(task: bytes, stage: str, **fields: Any) -> bytes:
    return json.dumps({"task": f"0x{task.hex()}", "stage": stage, **fields}).encode() + b"\n"


def released_client_notes(path: Path, *lines: bytes) -> None:
    path.parent.mkdir(exist_ok=True)
    with path.open("ab") as file:
        file.writelines(lines)


def python(path: Path, code: str) -> int:
    start = "import os, sys; from edgora import Journal; path = sys.argv[1]\n"
    return subprocess.run([sys.executable, "-c", start + code, path], check=False).returncode


@pytest.mark.parametrize(("stage", "fields"), [("signed", {}), ("delivered", {"closed": True, "returned": True})])
def test_what_no_node_could_tell_again_is_flushed(path: Path, monkeypatch, stage: str, fields: dict) -> None:
    """A kill cannot show that, so SQLite is asked."""
    connect, opened = sqlite3.connect, []
    monkeypatch.setattr(sqlite3, "connect", lambda *args, **how: opened.append(connect(*args, **how)) or opened[-1])
    (journal := Journal(path)).note(TASK, stage, fields)
    assert opened[-1].execute("PRAGMA synchronous").fetchone() == (2,)  # FULL
    journal.close()


def test_no_other_client_writes_until_a_commit_has_ended(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Old versions of SQLite fail at that too rarely to be seen, so the lock is tried at each commit."""
    connect, was_free = sqlite3.connect, []

    def try_lock(statement: str) -> None:
        if statement == "COMMIT":
            with path.open("rb") as file:
                was_free.append(lock_file(file.fileno(), wait=False))

    def traced(*args: Any, **how: Any) -> sqlite3.Connection:
        connection: sqlite3.Connection = connect(*args, **how)
        connection.set_trace_callback(try_lock)
        return connection

    monkeypatch.setattr(sqlite3, "connect", traced)
    with closing(Journal(path)) as journal:
        for stage in ("signed", "accepted"):
            journal.note(TASK, stage, {})
        assert set(was_free) == {False}
        try_lock("COMMIT")
        assert was_free[-1]


def test_a_database_of_the_first_format_keeps_its_open_maps(path: Path) -> None:
    (journal := Journal(path)).note(TASK, "signed", {"map": "open", "map_key": "key"})
    journal.note(bytes(32), "delivered", {"map": "ended", "map_key": "key", "closed": True})
    before = journal.tasks()
    journal.close()
    with closing(sqlite3.connect(f"{path}.sqlite")) as database:
        database.executescript("DROP TABLE open_maps; PRAGMA user_version = 1")
    assert (Journal(path).tasks(), Journal(path).entries().open_maps("key")) == (before, ["open"])


@pytest.mark.slow
def test_notes_outlast_a_kill_and_only_their_owner_reads_them(path: Path) -> None:
    code = f"""
journal = Journal(path)
journal.note({TASK}, "signed", dict(label="sobel", salt="0x01", height=1))
journal.note({TASK}, "accepted", dict(height=7))
os.kill(os.getpid(), 9)"""
    assert python(path, code) == -signal.SIGKILL
    assert {file.stat().st_mode & 0o777 for file in path.parent.iterdir()} == {0o600}
    assert Journal(path).task(TASK) == {"label": "sobel", "salt": "0x01", "height": 7, "stage": "accepted"}


def test_every_field_comes_back_as_it_was_noted(path: Path) -> None:
    journal, names = Journal(path), [*Record.__optional_keys__, "mine", "number", "remarks", "a]b"]
    for value in ("007", 7, True, [1, "a"], None, 2**63, 0.5, {"a": 1}, "", False, "\0é"):
        journal.note(TASK, "signed", dict.fromkeys(names, value))
        found = journal.task(TASK)
        assert {repr(found[name]) for name in names} == {repr(value)}


def test_searches_agree_with_those_in_memory(path: Path) -> None:
    answers = []
    for journal in (Journal(path), MemoryJournal()):
        for number in (*range(50, 0, -1), 40):
            stage = ("signed", "accepted", "delivered", "settled", "refused")[number % 5]
            journal.note(task(number), stage, {"map": str(number % 2), **BY_VOUCHER})
        entries = journal.entries()
        searched = list(newest_with(entries, "map", "1")), all_with(entries, "stage", "signed")
        left = [unfinished(entries, RETENTION_MS + ms) for ms in (4, 5)]
        assert list(map(len, left)) == [30, 20]
        answers.append((searched, left, list(entries.items()), list(reversed(entries)), entries.get(TASK)))
    assert answers[0] == answers[1]


@pytest.mark.slow
def test_processes_and_threads_write_at_once_also_after_a_fork(path: Path) -> None:
    code = """
from concurrent.futures import ThreadPoolExecutor
journal = Journal(path)
journal.note(b"first", "accepted", {})
children = [os.fork(), os.fork()]
other = Journal(path + "2")  # all four make it at once
with ThreadPoolExecutor(3) as pool:
    list(pool.map(lambda one: one.note(os.urandom(32), "accepted", {}), [journal, other] * 30))
journal.close()
for child in filter(None, children if children[1] else ()):
    os.waitpid(child, 0)"""
    assert python(path, code) == 0
    assert (len(Journal(path).tasks()), len(Journal(Path(f"{path}2")).tasks())) == (121, 120)


def test_a_full_disk_refuses_a_note_and_loses_no_other(path: Path) -> None:
    journal = Journal(path)
    journal.note(TASK, "signed", {"label": "blur"})
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    for room in (10, 0):
        resource.setrlimit(resource.RLIMIT_FSIZE, (Path(f"{path}.sqlite-wal").stat().st_size + room, limits[1]))
        try:
            with pytest.raises(Refused, match="journal") as refused:
                journal.note(TASK, "accepted", {"height": 7})
        finally:
            resource.setrlimit(resource.RLIMIT_FSIZE, limits)
        assert refused.value.fix == "free some space on its disk"
    journal.note(TASK, "settled", {})
    assert Journal(path).task(TASK) == {"label": "blur", "stage": "settled"}


def test_a_drive_without_locks_serves_one_process(path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def no_locks(*_: object) -> None:
        raise OSError(errno.ENOLCK, "No locks available")

    monkeypatch.setattr(fcntl, "flock", no_locks)
    Journal(path).note(TASK, "signed", {})
    assert Journal(path).tasks() == {TASK: {"stage": "signed"}}


def test_a_database_that_is_damaged_or_of_a_later_release_is_refused_and_left_alone(path: Path) -> None:
    Journal(path).close()
    file = Path(f"{path}.sqlite")
    with closing(sqlite3.connect(file)) as database:
        database.execute("PRAGMA user_version = 3")
    for content, fix in ((file.read_bytes(), "upgrade"), (b"something else" * 100, "move the file away")):
        file.write_bytes(content)
        with pytest.raises(Refused, match=r"ue\.journal\.sqlite") as refused:
            Journal(path)
        assert (fix in refused.value.fix, file.read_bytes()) == (True, content)


def test_other_columns_are_another_format(path: Path) -> None:
    """Journals that users have would lack a new field's column: raise the format, and add it in `table.prepare`."""
    Journal(path).close()
    with closing(sqlite3.connect(f"{path}.sqlite")) as database:
        query = "SELECT user_version, count(*) FROM pragma_user_version, pragma_table_info('tasks')"
        assert database.execute(query).fetchone() == (2, 46)


# ---- released clients


def test_a_released_client_goes_on_beside_this_one(path: Path) -> None:
    lines = line(TASK, "signed", label="blur"), line(task(1), "signed")
    released_client_notes(path, lines[0])
    first, second = Journal(path), Journal(path)
    first.note(TASK, "accepted", {"height": 7})
    released_client_notes(path, lines[1])
    expected = {TASK: {"label": "blur", "height": 7, "stage": "accepted"}, task(1): {"stage": "signed"}}
    assert first.tasks() == second.tasks() == expected
    assert path.read_bytes() == b"".join(lines)
    assert Journal(shutil.copytree(path.parent, path.parent.with_name("copy")) / path.name).tasks() == expected
    path.unlink()
    assert first.tasks() == expected
    released_client_notes(path, line(task(2), "signed", label="longer than all before" * 20))
    assert list(first.tasks()) == [*expected, task(2)]


def test_a_line_counts_once_it_is_whole(path: Path) -> None:
    released_client_notes(path, line(TASK, "signed", label="blur"))
    journal = Journal(path)
    for byte in line(TASK, "accepted"):
        assert journal.task(TASK) == Journal(path).task(TASK) == {"label": "blur", "stage": "signed"}
        released_client_notes(path, bytes([byte]))
    assert journal.task(TASK) == {"label": "blur", "stage": "accepted"}


@pytest.mark.parametrize("damaged", [b"{\n", b'{"task": "0x00"}\n', b'{"task": "0x00", "stage": []}\n', b"\xff\n"])
def test_a_damaged_line_is_refused_by_its_number_until_it_is_mended(path: Path, damaged: bytes) -> None:
    released_client_notes(path, line(TASK, "signed", label="blur"), damaged, line(TASK, "accepted"))
    with pytest.raises(Refused, match="line 2"):
        Journal(path)
    path.write_bytes(path.read_bytes().replace(damaged, b""))
    assert Journal(path).tasks() == {TASK: {"label": "blur", "stage": "accepted"}}


@pytest.mark.slow
def test_a_migration_that_is_killed_goes_on(path: Path) -> None:
    tasks = list(map(task, range(3_000)))
    released_client_notes(path, *(line(one, "signed", salt="0x01") for one in tasks))
    released_client_notes(path, *(line(one, "accepted") for one in tasks))
    code = """
import itertools, sqlite3
def connect(*args, real=sqlite3.connect, count=itertools.count(1), **options):
    database = real(*args, **options)
    database.set_trace_callback(lambda sql: sql.startswith({!r}) and next(count) == {} and os.kill(os.getpid(), 9))
    return database
sqlite3.connect = connect
Journal(path)"""
    for moment in (("CREATE INDEX", 3), ("INSERT", 2_000), ("UPDATE lines_read", 1), ("COMMIT", 2)):
        assert python(path, code.format(*moment)) == -signal.SIGKILL
    assert list(Journal(path).tasks().items()) == [(one, {"stage": "accepted", "salt": "0x01"}) for one in tasks]


# ---- retention


@pytest.fixture
def kept_after(monkeypatch: pytest.MonkeyPatch) -> Callable[[Journal, int], set[bytes]]:
    """Lets days pass, and then signs some tasks."""

    def kept(journal: Journal, days: int) -> set[bytes]:
        now_ns = time.time_ns() + days * 86_400 * 10**9
        monkeypatch.setattr(time, "time_ns", lambda: now_ns)
        for _ in range(4):
            journal.note(TASK, "signed", {})
        return set(journal.tasks()) - {TASK}

    return kept


def test_ended_tasks_go_after_30_days_but_never_money_or_work_under_way(path: Path, kept_after) -> None:
    staying = [("locking", {"order": "1"}), ("refused", {"order": "1"}), ("delivered", BY_LOCK), ("refused", BY_LOCK)]
    staying += [("signed", BY_VOUCHER), ("accepted", BY_VOUCHER)]
    going = [("delivered", BY_VOUCHER), ("refused", BY_VOUCHER), ("settled", BY_LOCK), ("refunded", BY_LOCK)]
    journal = Journal(path)
    for number, noted in enumerate(staying + going):
        journal.note(task(number), *noted)
    assert len(kept_after(journal, 29)) == len(staying + going)
    assert kept_after(journal, 2) == kept_after(journal, 3_650) == set(map(task, range(len(staying))))


def test_the_tasks_of_a_map_go_together(path: Path, kept_after) -> None:
    journal = Journal(path)
    for name in ("slow", "waiting", "resumable", "closed"):
        journal.note(name.encode(), "delivered", {"map": name, "closed": name == "closed", **BY_VOUCHER})
    journal.note(b"awaited", "accepted", {"map": "waiting", **BY_VOUCHER})
    journal.note(b"cancelled", "accepted", {"map": "closed", **BY_VOUCHER})
    Path(f"{path}.maps/resumable").mkdir(parents=True)
    kept_after(journal, 20)
    journal.note(b"late", "delivered", {"map": "slow", **BY_VOUCHER})
    assert kept_after(journal, 20) == {b"slow", b"late", b"waiting", b"awaited", b"resumable"}
    assert kept_after(journal, 20) == {b"waiting", b"awaited", b"resumable"}
