"""Blob storage on disk. Small blobs are rows of one SQLite file; larger ones are files, in one folder per storage area.

A durable file costs two fsyncs and a millisecond of CPU time. A durable row costs one fsync and a third of that time.
After a crash, a blob is either complete or absent.
"""

import os
import sqlite3
import threading
import time
from collections import OrderedDict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Any

from edgora.adapters.disk.damage import DamageGuard, readable_rows, rebuild_if_damaged
from edgora.adapters.disk.durable import write_file
from edgora.adapters.disk.sqlite_files import open_database
from edgora.foundation.fsync import write_atomically
from edgora.ports.blobs import StorageArea, Stored

GIB = 1024**3
DEFAULT_QUOTA: Mapping[StorageArea, int] = {
    StorageArea.MODULES: GIB,
    StorageArea.INPUTS: 4 * GIB,
    StorageArea.RESULTS: 3 * GIB,
    StorageArea.CALLS: GIB,
    StorageArea.LOGS: GIB,
}
"""The disk quota for each kind of blob, in bytes. A node divides its own disk limit in these proportions."""
MAX_ROW_OCTETS = 64 * 1024
"""Blobs of up to this many bytes are stored as rows. Stores from earlier releases hold them as files."""
_RECENT_ROWS = 128
_SCHEMA = (
    "CREATE TABLE IF NOT EXISTS small (room TEXT, key BLOB, stored_ms INTEGER, data BLOB, PRIMARY KEY (key, room))"
)


def _rescue(damaged: Path, new: Path) -> None:
    """Copy the blobs that can still be read. Others bring the rest again, but an input that auditors need may be here."""
    rows = (row for row in readable_rows(damaged, "small") if list(map(type, row)) == [str, bytes, int, bytes])
    new.touch(0o600)
    with closing(open_database(new, "FULL")) as database, database:
        database.execute("BEGIN")
        database.execute(_SCHEMA)
        database.executemany("INSERT OR REPLACE INTO small VALUES (?, ?, ?, ?)", rows)


class _Connection:
    """One connection to the SQLite file that holds the small blobs."""

    def __init__(self, path: Path, guard: DamageGuard) -> None:
        self._lock, self._guard = threading.Lock(), guard
        self._durable: bool | None = None
        """The `durable` mode that the connection is set to; None before the first write."""
        path.touch(0o600)
        self._db = open_database(path, "FULL")
        self._db.execute(_SCHEMA)

    def read(self, query: str, *values: object) -> list[Any]:
        with self._lock, self._guard:
            return self._db.execute(query, values).fetchall()

    @contextmanager
    def transaction(self, *, durable: bool) -> Iterator[sqlite3.Connection]:
        """Unless `durable` is set, its commit waits for the disk only when SQLite checkpoints its WAL."""
        with self._lock, self._guard:
            if durable is not self._durable:  # setting the pragmas every time would cost a third of a write
                self._db.execute(f"PRAGMA synchronous = {'FULL' if durable else 'NORMAL'}")
                # A checkpoint waits for the disk, so writes that are not durable trigger one far less often.
                self._db.execute(f"PRAGMA wal_autocheckpoint = {1_000 if durable else 16_000}")  # in pages
                self._durable = durable
            with self._db:
                self._db.execute("BEGIN")
                yield self._db

    def close(self) -> None:
        with self._lock:
            self._db.close()


class BlobFiles:
    """`ports.blobs.Blobs` in a folder. Any thread may read while one thread writes."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        for area in StorageArea:
            area_folder = folder / area
            area_folder.mkdir(parents=True, exist_ok=True)
            for unfinished in area_folder.glob("*.*"):  # only unfinished files have a suffix
                unfinished.unlink()
        path = folder / "small.sqlite"
        rebuild_if_damaged(path, _rescue)
        guard = DamageGuard(path)
        # With two connections, a listing never waits for a write's fsync.
        self._writer = _Connection(path, guard)
        self._reader = _Connection(path, guard)
        self._recent = OrderedDict[tuple[StorageArea, bytes], bytes]()
        """The rows in use. A task asks for its own ten times, and each write empties SQLite's cache for the reader."""
        self._changing = threading.Lock()
        """Keeps those in step with the table."""
        self._gathered: dict[tuple[StorageArea, bytes], bytes] | None = None
        """The rows that wait for the end of `together`."""

    def _path(self, area: StorageArea, key: bytes) -> Path:
        return self._folder / area / key.hex()

    def put(self, area: StorageArea, key: bytes, data: bytes, *, durable: bool = True) -> None:
        # The key may exist in the other form, as a file or as a row. That copy is deleted last.
        if len(data) > MAX_ROW_OCTETS:
            if durable:
                write_file(self._path(area, key), data)
            else:
                write_atomically(self._path(area, key), data, flush=False, suffix=".new")
            self._delete_row(area, key)
        elif self._gathered is None:
            self._write_rows({(area, key): bytes(data)}, durable=durable)
        else:
            self._gathered[area, key] = bytes(data)

    @contextmanager
    def together(self, *, durable: bool) -> Iterator[None]:
        rows = self._gathered = {}
        try:
            yield
        finally:
            self._gathered = None
        self._write_rows(rows, durable=durable)

    def _write_rows(self, rows: Mapping[tuple[StorageArea, bytes], bytes], *, durable: bool) -> None:
        now_ms = time.time_ns() // 1_000_000
        with self._changing:
            with self._writer.transaction(durable=durable) as database:
                values = [(*name, now_ms, data) for name, data in rows.items()]
                database.executemany("INSERT OR REPLACE INTO small VALUES (?, ?, ?, ?)", values)
            for name, data in rows.items():
                self._remember(name, data)
        for area, key in rows:
            with suppress(FileNotFoundError):
                os.unlink(f"{self._folder}/{area}/{key.hex()}")  # noqa: PTH108 - a Path costs as much as the row

    def _remember(self, name: tuple[StorageArea, bytes], data: bytes) -> None:
        self._recent[name] = data
        if len(self._recent) > _RECENT_ROWS:
            self._recent.popitem(last=False)

    def _row(self, area: StorageArea, key: bytes) -> bytes | None:
        if (recent := self._recent.get((area, key))) is not None:
            return recent
        with self._changing:
            for (data,) in self._reader.read("SELECT data FROM small WHERE key = ? AND room = ?", key, area):
                self._remember((area, key), data)
                return bytes(data)
        return None

    def get(self, area: StorageArea, key: bytes) -> bytes | None:
        if (row := self._row(area, key)) is not None:
            return row
        try:
            return self._path(area, key).read_bytes()
        except FileNotFoundError:
            return None

    def read(self, area: StorageArea, key: bytes, offset: int, count: int) -> bytes | None:
        try:
            with self._path(area, key).open("rb") as file:
                file.seek(offset)
                return file.read(count)
        except FileNotFoundError:
            row = self.get(area, key)
            return None if row is None else row[offset : offset + count]

    def has(self, area: StorageArea, key: bytes) -> bool:
        return self.size_of(area, key) is not None

    def size_of(self, area: StorageArea, key: bytes) -> int | None:
        if (row := self._row(area, key)) is not None:
            return len(row)
        try:
            return self._path(area, key).stat().st_size
        except FileNotFoundError:
            return None

    def delete(self, area: StorageArea, key: bytes) -> None:
        self._delete_row(area, key)
        self._path(area, key).unlink(missing_ok=True)

    def _delete_row(self, area: StorageArea, key: bytes) -> None:
        with self._changing, self._writer.transaction(durable=False) as database:
            database.execute("DELETE FROM small WHERE key = ? AND room = ?", (key, area))
            self._recent.pop((area, key), None)

    def all(self, area: StorageArea) -> Iterable[Stored]:
        for row in self._reader.read("SELECT key, length(data), stored_ms FROM small WHERE room = ?", area):
            yield Stored(*row)
        for file in sorted((self._folder / area).iterdir()):
            with suppress(FileNotFoundError):  # it was deleted meanwhile
                if not file.suffix:  # a file with a suffix is still being written
                    status = file.stat()
                    yield Stored(bytes.fromhex(file.name), status.st_size, status.st_mtime_ns // 1_000_000)

    def close(self) -> None:
        self._writer.close()
        self._reader.close()
