"""A node's journal in SQLite: one table of keys and values, for local data such as its audit seed and chain cursor.

A damaged journal starts empty. The node then reads the chain again, and commits to a new audit chain.
"""

import threading
from pathlib import Path

from edgora.adapters.disk.damage import DamageGuard, rebuild_if_damaged
from edgora.adapters.disk.sqlite_files import open_database


class JournalDb:
    """Implements `ports.journal.Journal`. If `path` is None, the journal is kept in memory."""

    def __init__(self, path: Path | None) -> None:
        rebuild_if_damaged(path)
        self._lock, self._guard = threading.Lock(), DamageGuard(path)
        self._db = open_database(path, "FULL")  # a put is on disk when it returns
        self._db.execute("CREATE TABLE IF NOT EXISTS journal (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID")

    def get(self, key: str) -> bytes | None:
        with self._lock, self._guard:
            row = self._db.execute("SELECT value FROM journal WHERE key = ?", (key,)).fetchone()
        return None if row is None else bytes(row[0])

    def put(self, key: str, value: bytes) -> None:
        with self._lock, self._guard:
            self._db.execute("INSERT OR REPLACE INTO journal (key, value) VALUES (?, ?)", (key, value))

    def close(self) -> None:
        with self._lock:
            self._db.close()
