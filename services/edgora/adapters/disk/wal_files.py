"""The replica's write-ahead log in files (ledger.md 12). `ledger.storage.wal` defines the format; this module does the I/O.

A process locks its data directory, so two instances of a validator cannot run on the same directory. Segments are
preallocated at full size, so the sync after an append flushes only data, not metadata. The directory is synced when a
segment is created or deleted. After a write or sync fails, `WalFiles` refuses all further ones: the content of the disk
is unknown until the next start reads it.
"""

import os
import threading
from collections.abc import Sequence
from itertools import pairwise
from pathlib import Path

from edgora.adapters.disk.durable import preallocate, write_file
from edgora.foundation.fsync import sync, sync_directory
from edgora.foundation.systems import lock_file
from edgora.ledger.storage.wal import SEGMENT_OCTETS, Write, scan
from edgora.ports.store import Unrepairable
from edgora.wire.errors import Broken, Conflict
from edgora.wire.ledger.pbft import WalRecord

_SUFFIX = ".wal"
_LOG_COMPLETE_FILE = "begun"
"""A marker file. It distinguishes a log that is still empty from a log that was lost, and may name an epoch."""


def mark_log_complete(folder: Path, epoch: int = 0) -> None:
    """Durably mark that this directory's log holds everything that its validator signs from this epoch on."""
    folder.mkdir(parents=True, exist_ok=True)
    if epoch or not is_log_complete(folder):
        write_file(folder / _LOG_COMPLETE_FILE, str(epoch or "").encode())


def first_complete_epoch(folder: Path) -> int:
    """Return the epoch of the last `mark_log_complete`, or 0. Raises Unrepairable if the mark is damaged."""
    path = folder / _LOG_COMPLETE_FILE
    try:
        return int(path.read_bytes() or 0) if path.exists() else 0
    except ValueError:
        raise Unrepairable(path, "it names no epoch") from None


def is_log_complete(folder: Path) -> bool:
    """Return whether this directory's log holds everything that its validator has signed (ledger.md 12)."""
    return (folder / _LOG_COMPLETE_FILE).exists()


class DataDirectory:
    """An exclusive lock on a directory, held until `close` or until the process ends."""

    def __init__(self, path: Path) -> None:
        """Create and lock the directory. Raises Conflict if another instance holds the lock."""
        path.mkdir(parents=True, exist_ok=True)
        self.path = path
        self._lock_descriptor = os.open(path / "lock", os.O_RDWR | os.O_CREAT, 0o600)
        if not lock_file(self._lock_descriptor, wait=False):
            holder_pid = os.pread(self._lock_descriptor, 32, 0).decode(errors="replace").strip()
            os.close(self._lock_descriptor)
            raise Conflict(
                f"data directory {path} is in use by process {holder_pid or 'unknown'}",
                fix="one validator key runs once: stop the other process, never copy a data directory to a second node",
            )
        os.ftruncate(self._lock_descriptor, 0)
        os.pwrite(self._lock_descriptor, str(os.getpid()).encode(), 0)

    def close(self) -> None:
        """Release the lock. This is idempotent."""
        if self._lock_descriptor >= 0:  # -1 once closed
            os.close(self._lock_descriptor)
            self._lock_descriptor = -1


class WalFiles:
    """Implements `ports.log.Log` in a folder of segment files. `append` queues, `write` writes, `flush` also syncs."""

    def __init__(self, folder: Path, segment_octets: int = SEGMENT_OCTETS) -> None:
        """Read the log. Raises Broken, and changes nothing, if there is any damage other than a torn tail."""
        folder.mkdir(parents=True, exist_ok=True)
        self._folder = folder
        self._segment_octets = segment_octets
        segments = sorted((int(path.stem), path) for path in folder.glob("*" + _SUFFIX))
        try:
            recovered = scan([(first_index, path.read_bytes()) for first_index, path in segments], segment_octets)
        except Broken as error:
            raise Unrepairable(folder, error.detail) from error
        self.records: tuple[WalRecord, ...] = recovered.records
        """The records that the log held when it was opened, in order."""
        self._cursor = recovered.cursor
        """Where the next record goes: its segment, offset and index."""
        self._segment_starts = [first_index for first_index, _ in segments]
        """The index of each segment's first record, which is also the segment's name."""
        self._mutex = threading.Lock()
        """Guards `_queued_writes`, `_cursor` and `_segment_starts`. It is never held during disk I/O."""
        self._queued_writes: list[Write] = []
        self._descriptor: int | None = None  # of the last segment, once a write has opened it
        self._has_unsynced_writes = False
        """Whether the open segment has writes that no sync has covered."""
        self._failure_reason = ""  # empty until a write or sync has failed
        self._cut_tail(recovered.torn)
        self._sync_recovered()

    def _cut_tail(self, torn_octets: int) -> None:
        """Remove what a crash left half written: an empty last segment, or `torn_octets` after the last record."""
        cursor = self._cursor
        if self._segment_starts and cursor.segment != self._segment_starts[-1]:
            # The last segment was created and nothing in it became durable.
            self._segment_path(self._segment_starts.pop()).unlink()
            sync_directory(self._folder)
        elif torn_octets and cursor.segment is not None:
            with self._segment_path(cursor.segment).open("r+b") as file:
                file.seek(cursor.offset)
                file.write(bytes(torn_octets))  # zeros, not truncation: the segment keeps its preallocated size
                file.flush()
                sync(file.fileno())

    def _sync_recovered(self) -> None:
        """Sync the log that was just read. The previous process may have died between a write and its sync."""
        if self._segment_starts:
            with self._segment_path(self._segment_starts[-1]).open("r+b") as file:
                sync(file.fileno())
            sync_directory(self._folder)

    @property
    def end(self) -> int:
        with self._mutex:
            return self._cursor.next_index

    def _segment_path(self, first_index: int) -> Path:
        return self._folder / f"{first_index:020d}{_SUFFIX}"

    def append(self, records: Sequence[WalRecord], *, compacted: bool = False) -> int:
        with self._mutex:
            if compacted:  # these records will replace all older segments
                self._cursor.segment = None  # makes `place` start a new segment
            for write in self._cursor.place(records):
                if write.offset == 0:  # it starts a segment
                    self._segment_starts.append(write.segment)
                self._queued_writes.append(write)
            return self._cursor.next_index

    def write(self) -> None:
        self._write_queued(with_sync=False)

    def flush(self) -> int:
        return self._write_queued(with_sync=True)

    def _write_queued(self, *, with_sync: bool) -> int:
        """Write the queued records, and sync them if `with_sync` is set. Return the index after the last record."""
        with self._mutex:
            writes, self._queued_writes = self._queued_writes, []
            end_index = self._cursor.next_index
        if self._failure_reason:
            raise Broken(f"the log is closed for good: {self._failure_reason}")
        try:
            for write in writes:
                self._write_to_segment(write)
                self._has_unsynced_writes = True
            if with_sync and self._has_unsynced_writes and self._descriptor is not None:
                sync(self._descriptor, only_data=True)
                self._has_unsynced_writes = False
        except OSError as error:
            self._failure_reason = str(error)
            raise Broken(f"the log in {self._folder} cannot be made durable: {error}") from error
        return end_index

    def _write_to_segment(self, write: Write) -> None:
        if write.offset == 0:  # it starts a segment
            self._close_segment()
            path = self._segment_path(write.segment)
            descriptor = self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
            preallocate(descriptor, max(self._segment_octets, len(write.data)))
            sync(descriptor)
            sync_directory(self._folder)
        elif self._descriptor is None:  # continue the segment that the previous process wrote
            descriptor = self._descriptor = os.open(self._segment_path(write.segment), os.O_RDWR)
        else:
            descriptor = self._descriptor
        written = os.pwrite(descriptor, write.data, write.offset)
        if written != len(write.data):
            raise OSError(f"{written} of {len(write.data)} bytes were written")

    def _close_segment(self) -> None:
        if self._descriptor is not None:
            sync(self._descriptor, only_data=True)
            os.close(self._descriptor)
            self._descriptor = None

    def drop_before(self, index: int) -> None:
        with self._mutex:
            # A segment ends where the next one begins; the last one is always kept.
            obsolete = [first_index for first_index, end in pairwise(self._segment_starts) if end <= index]
            self._segment_starts = self._segment_starts[len(obsolete) :]
        for first_index in obsolete:
            self._segment_path(first_index).unlink()
        if obsolete:
            sync_directory(self._folder)

    def close(self) -> None:
        """Close the file. Records that were appended but not flushed may be lost, as in a crash."""
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None
