"""What we store, on systems that lack what Linux has."""

import errno
import fcntl
import os
import re
import sqlite3
from pathlib import Path

import pytest

from edgora.adapters.disk.archive_db import ArchiveDb
from edgora.adapters.disk.blob_files import BlobFiles
from edgora.adapters.disk.durable import describe_durability
from edgora.adapters.disk.journal_db import JournalDb
from edgora.adapters.disk.sqlite_store import SqliteStore
from edgora.adapters.disk.wal_files import WalFiles
from edgora.client.keys.wallet import write_secret_file
from edgora.client.tasks.stored.database import Database
from edgora.deploy.setup.run_folder import write_secret
from edgora.ports.blobs import StorageArea
from edgora.wire.errors import Broken
from edgora.wire.ledger.pbft import WalAccepted

SEGMENT = 4096
RECORD = WalAccepted(0, 0, 1, bytes(32), b"\x1b" * 65)


@pytest.fixture
def mac(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """This system without what macOS lacks, and with its way to empty the drive's cache. Lists what was synced."""
    monkeypatch.delattr(os, "fdatasync", raising=False)
    monkeypatch.delattr(os, "posix_fallocate", raising=False)
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    synced: list[int] = []
    monkeypatch.setattr(fcntl, "fcntl", lambda file, command: synced.append(file) if command == 51 else None)
    return synced


def test_log_and_blobs_are_kept_without_the_calls_of_linux(tmp_path: Path, mac: list[int]) -> None:
    log = WalFiles(tmp_path / "log", SEGMENT)
    log.append([RECORD])
    assert log.flush() == 1
    log.close()
    [segment] = (tmp_path / "log").glob("*.wal")
    assert segment.stat().st_size == SEGMENT
    assert WalFiles(tmp_path / "log", SEGMENT).records == (RECORD,)
    BlobFiles(tmp_path / "blobs").put(StorageArea.INPUTS, bytes(32), b"kept")
    assert BlobFiles(tmp_path / "blobs").get(StorageArea.INPUTS, bytes(32)) == b"kept"
    assert mac
    assert "F_FULLFSYNC" in describe_durability()


@pytest.mark.parametrize(("number", "kept"), [(errno.ENOTSUP, True), (errno.EIO, False)])
def test_a_drive_that_cannot_is_synced_otherwise_and_one_that_fails_is_not(
    tmp_path: Path, mac: list[int], monkeypatch: pytest.MonkeyPatch, number: int, kept: bool
) -> None:
    log = WalFiles(tmp_path, SEGMENT)
    log.append([RECORD])

    def fail(*_: object) -> None:
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(fcntl, "fcntl", fail)
    if kept:
        assert log.flush() == 1
    else:
        with pytest.raises(Broken, match="cannot be made durable"):
            log.flush()
    log.close()


def test_every_database_asks_for_the_sync_that_empties_the_drives_cache(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    opened: dict[str, sqlite3.Connection] = {}
    connect = sqlite3.connect
    monkeypatch.setattr(sqlite3, "connect", lambda path, **more: opened.setdefault(str(path), connect(path, **more)))
    stores = [
        SqliteStore(tmp_path / "blocks", bytes(32)),
        JournalDb(tmp_path / "journal"),
        ArchiveDb(tmp_path / "archive"),
        BlobFiles(tmp_path / "blobs"),
    ]
    writers = [database for path, database in opened.items() if not path.endswith("mode=ro")]
    assert [database.execute("PRAGMA fullfsync").fetchone() for database in writers] == [(1,)] * len(stores)


def test_a_users_key_and_a_nodes_secret_are_whole_when_the_drives_cache_is_emptied(
    tmp_path: Path, mac: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    sizes: list[int] = []
    monkeypatch.setattr(fcntl, "fcntl", lambda file, _command: sizes.append(os.fstat(file).st_size))
    write_secret_file(tmp_path / "user", b"key")
    write_secret(tmp_path / "node", b"secret")
    assert sizes == [3, 6]


def test_a_clients_journal_is_flushed_through_the_drives_cache(tmp_path: Path) -> None:
    database = Database(tmp_path / "journal", lambda _: None)  # a device installs no adapters, so it opens its own
    with database.transaction(flush=True):
        assert (database.run("PRAGMA fullfsync"), database.run("PRAGMA synchronous")) == ([(1,)], [(2,)])
    database.close()


def test_no_other_module_syncs_a_file_or_opens_a_database_by_itself() -> None:
    calls = re.compile(r"os\.f(data)?sync\b|sqlite3\.connect\((?!.*mode=ro)")
    # A guest has no disk. It syncs its standard output to hand over a piece of an answer.
    sources = [path for path in Path(__file__).parents[4].glob("*/edgora/**/*.py") if path.parent.name != "guest"]
    assert {path.name for path in sources if calls.search(path.read_text("utf-8"))} == {
        "fsync.py",
        "sqlite_files.py",
        "database.py",
        "databases.py",  # it copies the user's own
    }


def test_what_a_sync_outlasts_is_said(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    monkeypatch.setattr(os, "fdatasync", os.fsync, raising=False)
    assert describe_durability() == "by fdatasync, which outlasts a power cut"
    monkeypatch.delattr(os, "fdatasync")
    assert "may be lost" in describe_durability()
