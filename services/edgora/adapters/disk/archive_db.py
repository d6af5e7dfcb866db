"""`ports.archive_store` in SQLite: the records of past tasks, rounds and batches. It is for one caller in one thread.

Its content can be rebuilt from the blocks that are stored. Saves are therefore not fsynced, and a damaged file is
recreated. Above its size limit, the oldest records go (observing.md).
"""

import sqlite3
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from edgora.adapters.disk.damage import DamageGuard, rebuild_if_damaged
from edgora.adapters.disk.sqlite_files import open_database, used_bytes
from edgora.ports.archive_store import ArchiveRecord, RecordKind
from edgora.ports.store import HISTORY_BYTES, history_shares
from edgora.wire.errors import Broken

_FILTER_LABELS = ("ue", "kernel", "state", "executor", "source", "server")
"""The labels that a query can filter by, most selective first. `server` matches a task's source or executor."""
_SCHEMA = """
CREATE TABLE IF NOT EXISTS tasks (
    number INTEGER PRIMARY KEY, key BLOB NOT NULL UNIQUE, data BLOB NOT NULL,
    ue BLOB, kernel BLOB, source INTEGER, executor INTEGER, state INTEGER
);
CREATE INDEX IF NOT EXISTS by_ue ON tasks (ue, number);
CREATE INDEX IF NOT EXISTS by_kernel ON tasks (kernel, number);
CREATE INDEX IF NOT EXISTS by_state ON tasks (state, number);
CREATE TABLE IF NOT EXISTS rounds (number INTEGER PRIMARY KEY, key BLOB NOT NULL UNIQUE, data BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS batches (number INTEGER PRIMARY KEY, key BLOB NOT NULL UNIQUE, data BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS work_rounds (number INTEGER PRIMARY KEY, key BLOB NOT NULL UNIQUE, data BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS audits (number INTEGER PRIMARY KEY, key BLOB NOT NULL UNIQUE, data BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS chain_txs (number INTEGER PRIMARY KEY, key BLOB NOT NULL UNIQUE, data BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS transfers (number INTEGER PRIMARY KEY, key BLOB NOT NULL UNIQUE, data BLOB NOT NULL, ue BLOB);
CREATE INDEX IF NOT EXISTS transfers_by_ue ON transfers (ue, number);
CREATE TABLE IF NOT EXISTS standing (one INTEGER PRIMARY KEY CHECK (one = 1), data BLOB NOT NULL);
"""
"""One table for each kind of record. The only row of `standing` holds the caller's summary of all saved records."""
_MAX_NUMBER = 2**63 - 1
"""SQLite's largest integer."""
_MAX_DROPPED = 1_024
"""The most records of a kind that a save drops beyond those that it adds. Saves run on the event loop."""

_Row = tuple[int | bytes | None, ...]


def _open_database(path: Path | None) -> sqlite3.Connection:
    database = open_database(path, "NORMAL")
    try:
        database.executescript(_SCHEMA)
    except BaseException:
        database.close()
        raise
    return database


def _group_by_statement(
    records: Iterable[tuple[RecordKind, ArchiveRecord]],
) -> Mapping[tuple[RecordKind, tuple[str, ...]], Sequence[_Row]]:
    """Group the records by table and label names, so that each group needs one SQL statement."""
    groups = defaultdict[tuple[RecordKind, tuple[str, ...]], list[_Row]](list)
    for kind, record in records:
        groups[kind, tuple(record.labels)].append((record.number, record.key, record.data, *record.labels.values()))
    return groups


class ArchiveDb:
    """Records are found by `key`, and listed by `number`. Listings can filter by a record's labels."""

    def __init__(self, path: Path | None, history_bytes: int = HISTORY_BYTES) -> None:
        """If `path` is None, the database is kept in memory."""
        self._max_bytes = history_shares(history_bytes)[1]
        rebuild_if_damaged(path)
        self._db, self._guard = _open_database(path), DamageGuard(path)

    def _execute(self, query: str, *values: object) -> list[Any]:
        with self._guard:
            return self._db.execute(query, values).fetchall()

    def scratch(self) -> "ArchiveDb":
        return ArchiveDb(None)

    def report_damage(self, cause: str) -> Broken:
        return self._guard.report(cause)

    def get(self, kind: RecordKind, key: bytes) -> bytes | None:
        rows = self._execute(f"SELECT data FROM {kind} WHERE key = ?", key)
        return bytes(rows[0][0]) if rows else None

    def list_newest(
        self, kind: RecordKind, below: int | None, limit: int, labels: Mapping[str, int | bytes] = {}
    ) -> Sequence[tuple[int, bytes]]:
        conditions = ["number < ?"]
        values: list[int | bytes] = [_MAX_NUMBER if below is None else below]
        for rank, label in enumerate(sorted(labels, key=_FILTER_LABELS.index)):
            columns = ("source", "executor") if label == "server" else (label,)
            no_index = "+" if rank else ""  # a unary plus keeps SQLite from using a less selective label's index
            any_column = " OR ".join(f"{no_index}{column} = ?" for column in columns)
            conditions.append(f"({any_column})")
            values += [labels[label]] * len(columns)
        query = f"SELECT number, data FROM {kind} WHERE {' AND '.join(conditions)} ORDER BY number DESC LIMIT ?"
        return [(number, bytes(data)) for number, data in self._execute(query, *values, limit)]

    def keys_naming(self, kind: RecordKind, part: bytes, newest: int, limit: int) -> Sequence[bytes]:
        is_recent = f"number > (SELECT max(number) FROM {kind}) - ?"
        query = f"SELECT key FROM {kind} WHERE {is_recent} AND instr(data, ?) ORDER BY number DESC LIMIT ?"
        return [bytes(key) for (key,) in self._execute(query, newest, part, limit)]

    def save(
        self, records: Iterable[tuple[RecordKind, ArchiveRecord]], summary: bytes, *, renumbers: bool = False
    ) -> None:
        try:
            self._save(records, summary, renumbers)
        except sqlite3.OperationalError as error:
            raise Broken(
                f"the archive of tasks cannot be written: {error}",
                fix="free some space on the disk; the node goes on where it was when it starts again",
            ) from error

    def _save(self, records: Iterable[tuple[RecordKind, ArchiveRecord]], summary: bytes, renumbers: bool) -> None:
        with self._guard, self._db:
            self._db.execute("BEGIN")
            changes_before = self._db.total_changes
            for (kind, labels), rows in _group_by_statement(records).items():
                if renumbers:
                    self._db.executemany(f"DELETE FROM {kind} WHERE key = ?", [(row[1],) for row in rows])
                names = ("number", "key", "data", *labels)
                assignments = ", ".join(f"{name} = excluded.{name}" for name in names)
                self._db.executemany(  # REPLACE would rewrite every index entry and take twice as long
                    f"INSERT INTO {kind} ({', '.join(names)}) VALUES ({', '.join('?' * len(names))})"
                    f" ON CONFLICT (number) DO UPDATE SET {assignments} ON CONFLICT (key) DO UPDATE SET {assignments}",
                    rows,
                )
            self._db.execute("INSERT OR REPLACE INTO standing VALUES (1, ?)", (summary,))
            if used_bytes(self._db) > self._max_bytes:
                self._drop_oldest(self._db.total_changes - changes_before + _MAX_DROPPED)

    def _drop_oldest(self, at_most: int) -> None:
        """Drop the same share of each kind, so that all kinds reach about equally far back."""
        used = used_bytes(self._db)
        for kind in RecordKind:
            first, last = self._db.execute(
                f"SELECT (SELECT min(number) FROM {kind}), (SELECT max(number) FROM {kind})"
            ).fetchone()
            if first is not None:
                excess = -(-(last - first) * (used - self._max_bytes) // used)  # rounded up
                self.delete_below(kind, first + min(excess, at_most))

    def delete_below(self, kind: RecordKind, below: int) -> None:
        self._execute(f"DELETE FROM {kind} WHERE number < ?", below)

    def summary(self) -> bytes | None:
        rows = self._execute("SELECT data FROM standing")
        return bytes(rows[0][0]) if rows else None

    def close(self) -> None:
        self._db.close()
