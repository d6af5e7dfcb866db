"""A damaged database is rebuilt if it can be. Otherwise the node says what to do, and is not restarted."""

import random
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from edgora.adapters.disk.archive_db import ArchiveDb
from edgora.adapters.disk.blob_files import BlobFiles
from edgora.adapters.disk.journal_db import JournalDb
from edgora.adapters.disk.sqlite_store import SqliteStore
from edgora.adapters.disk.wal_files import WalFiles
from edgora.node.host.process import run_main
from edgora.node.view.archive import Archive
from edgora.ports.archive_store import ArchiveRecord, RecordKind
from edgora.ports.blobs import StorageArea
from edgora.wire.errors import Broken

PAGE = 4096
KEYS = [b"%032d" % number for number in range(40)]


def damages(path: Path) -> Iterator[int]:
    """Overwrite each page of a sound file in turn, and at last cut off its end."""
    sound = path.read_bytes()
    for start in range(0, len(sound), PAGE):
        path.write_bytes(sound[:start] + random.Random(start).randbytes(PAGE) + sound[start + PAGE :])
        yield start
    path.write_bytes(sound[:-PAGE])
    yield len(sound)


def fill_archive(path: Path) -> None:
    with closing(ArchiveDb(path)) as archive:
        archive.save([(RecordKind.TASKS, ArchiveRecord(key, int(key), key * 9)) for key in KEYS], b"no summary")


def test_an_archive_and_a_journal_start_empty_wherever_the_damage_is(tmp_path: Path) -> None:
    fill_archive(tmp_path / "archive")
    for _ in damages(tmp_path / "archive"):
        with closing(Archive(ArchiveDb(tmp_path / "archive"))) as archive:
            assert (archive.height, list(archive.tasks.newest())) == (0, [])
    with closing(JournalDb(tmp_path / "journal")) as journal:
        journal.put("cursor", b"7")
    for _ in damages(tmp_path / "journal"):
        with closing(JournalDb(tmp_path / "journal")) as journal:
            assert journal.get("cursor") is None
            journal.put("cursor", b"8")


def test_blobs_outside_the_damage_are_kept(tmp_path: Path) -> None:
    with closing(BlobFiles(tmp_path)) as blobs:
        for key in KEYS:
            blobs.put(StorageArea.INPUTS, key, key * 28, durable=False)  # four to a page
    for start in damages(tmp_path / "small.sqlite"):
        with closing(BlobFiles(tmp_path)) as blobs:
            kept = sum(blobs.get(StorageArea.INPUTS, key) == key * 28 for key in KEYS)
            assert kept >= len(KEYS) - 5 or start < 2 * PAGE, "only the schema and the table's root take all with them"
            blobs.put(StorageArea.INPUTS, KEYS[0], b"again")


def test_damage_in_a_large_file_stops_its_use_until_the_next_start(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("edgora.adapters.disk.damage._CHECKED_BYTES", 0)
    fill_archive(path := tmp_path / "archive")
    next(start for start in damages(path) if start == PAGE)
    with closing(ArchiveDb(path)) as archive:
        for use in (lambda: archive.get(RecordKind.TASKS, KEYS[0]), lambda: archive.save([], b"")):
            with pytest.raises(Broken, match="archive is damaged"):
                use()
    fill_archive(path)
    with closing(ArchiveDb(path)) as archive:
        assert archive.get(RecordKind.TASKS, KEYS[0]), "it is rebuilt only once"


def test_bytes_that_only_the_archive_can_tell_from_sound_ones(tmp_path: Path) -> None:
    fill_archive(path := tmp_path / "archive")
    with closing(ArchiveDb(path)) as store, pytest.raises(Broken, match="summary"):
        Archive(store)
    with closing(ArchiveDb(path)) as store:
        archive = Archive(store)
        fill_archive(path)
        with pytest.raises(Broken, match="a record of tasks"):
            archive.task(KEYS[0])


@pytest.mark.parametrize("name", ["blocks.sqlite", f"wal/{0:020d}.wal"])
def test_damaged_votes_or_blocks_are_kept_and_end_the_node_for_good(name: str, tmp_path: Path, capsys) -> None:
    (tmp_path / "wal").mkdir()
    (tmp_path / f"wal/{9:020d}.wal").touch()
    (tmp_path / name).write_bytes(b"x" * PAGE)

    async def start() -> None:
        SqliteStore(tmp_path / "blocks.sqlite", bytes(32)).close()
        WalFiles(tmp_path / "wal")

    assert run_main(start) == 2
    assert f"move {tmp_path} away" in capsys.readouterr().err
    assert (tmp_path / name).read_bytes() == b"x" * PAGE
