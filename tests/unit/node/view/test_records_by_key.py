"""Records of old tasks: few are in memory, all can be read and listed."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from edgora.adapters.disk.archive_db import ArchiveDb
from edgora.node.view.records_by_key import RecordsByKey
from edgora.ports.archive_store import RecordKind
from edgora.wire.errors import Broken


@dataclass(slots=True)
class Task:
    number: int
    state: int = 0


def records(shelf: ArchiveDb) -> RecordsByKey[bytes, Task]:
    return RecordsByKey(
        shelf, RecordKind.TASKS, Task, lambda task: task.number, 2, lambda task: {"state": task.state, "source": 7}
    )


def save(found: RecordsByKey[bytes, Task], shelf: ArchiveDb) -> None:
    shelf.save(found.changed(), b"here")
    found.mark_saved()


def test_what_left_the_memory_is_read_changed_and_listed(tmp_path: Path) -> None:
    shelf = ArchiveDb(tmp_path / "shelf")
    found = records(shelf)
    for number in range(200):
        found[b"%d" % number] = Task(number)
    save(found, shelf)
    oldest = found[b"0"]
    assert oldest == Task(0)
    oldest.state = 5
    save(found, shelf)
    assert found.get(b"200") is None
    shelf.close()

    again = ArchiveDb(tmp_path / "shelf")
    assert again.summary() == b"here"
    assert records(again).peek(b"0") == Task(0, 5)
    assert [number for number, _ in records(again).newest()] == list(range(199, -1, -1))
    assert [number for number, _ in records(again).newest(100, {"state": 5})] == [0]
    assert next(records(again).newest(labels={"server": 8}), None) is None
    again.delete_below(RecordKind.TASKS, 150)
    assert records(again).peek(b"149") is None
    assert records(again).peek(b"150") == Task(150)
    again.close()


def test_a_record_replaces_the_one_with_its_key_or_its_number(tmp_path: Path) -> None:
    shelf = ArchiveDb(tmp_path / "shelf")
    for key, number in ((b"a", 1), (b"b", 2), (b"a", 3), (b"c", 2)):
        found = records(shelf)
        found[key] = Task(number)
        save(found, shelf)
    assert [task for _, task in records(shelf).newest()] == [Task(3), Task(2)]
    assert [records(shelf).peek(key) for key in (b"a", b"b", b"c")] == [Task(3), None, Task(2)]
    shelf.close()


def test_a_full_disk_is_told_and_loses_nothing(tmp_path: Path) -> None:
    shelf = ArchiveDb(tmp_path / "shelf")
    found = records(shelf)
    found[b"0"] = Task(0)
    save(found, shelf)
    [(pages,)] = shelf._db.execute("PRAGMA page_count")
    shelf._db.execute(f"PRAGMA max_page_count = {pages}")
    for number in range(1, 2_000):
        found[b"%d" % number] = Task(number)
    with pytest.raises(Broken, match="cannot be written: database or disk is full") as full:
        save(found, shelf)
    assert "free some space" in (full.value.fix or "")
    shelf.close()
    assert records(ArchiveDb(tmp_path / "shelf")).peek(b"0") == Task(0)


def test_a_damaged_file_is_made_anew(tmp_path: Path) -> None:
    shelf = ArchiveDb(tmp_path / "shelf")
    found = records(shelf)
    found[b"0"] = Task(0)
    save(found, shelf)
    shelf.close()
    path = tmp_path / "shelf"
    path.write_bytes(b"x" * 100 + path.read_bytes()[100:])

    again = ArchiveDb(path)
    assert again.summary() is None
    fresh = records(again)
    fresh[b"1"] = Task(1)
    save(fresh, again)
    assert records(again).peek(b"1") == Task(1)
    again.close()
