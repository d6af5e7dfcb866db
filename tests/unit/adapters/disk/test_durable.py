"""The log and the blobs on systems that lack what Linux has."""

import errno
import fcntl
import os
from pathlib import Path

import pytest

from edgora.adapters.disk.blob_files import BlobFiles
from edgora.adapters.disk.durable import describe_durability
from edgora.adapters.disk.wal_files import WalFiles
from edgora.ports.blobs import StorageArea
from edgora.wire.errors import Broken
from edgora.wire.ledger.pbft import WalAccepted

SEGMENT = 4096
RECORD = WalAccepted(0, 0, 1, bytes(32), b"\x1b" * 65)


@pytest.fixture
def mac(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """This system without what macOS lacks, and with its way to empty the drive's cache. Lists what was synced."""
    monkeypatch.delattr(os, "fdatasync")
    monkeypatch.delattr(os, "posix_fallocate")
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


def test_what_a_sync_outlasts_is_said(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(fcntl, "F_FULLFSYNC", raising=False)
    assert describe_durability() == "by fdatasync, which outlasts a power cut"
    monkeypatch.delattr(os, "fdatasync")
    assert "may be lost" in describe_durability()
