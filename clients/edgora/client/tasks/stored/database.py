"""One SQLite file that threads, processes and forked children share. Its failures are raised as Refused."""

import errno
import os
import sqlite3
import threading
import weakref
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from edgora.client.files.databases import sqlite_uri
from edgora.foundation.systems import around_fork, is_on_network, lock_file
from edgora.wire.errors import NoSpace, Refused

_BUSY_S = 60
_FIXES = {
    sqlite3.SQLITE_FULL: "free some space on its disk",
    sqlite3.SQLITE_IOERR: "free some space on its disk",
    sqlite3.SQLITE_BUSY: "end the process that keeps it locked",
    sqlite3.SQLITE_CORRUPT: "move the file away to start anew",
    sqlite3.SQLITE_NOTADB: "move the file away to start anew",
}


class DiskFull(Refused):
    """This machine's disk is full. Unlike NoSpace, which is a server's, it is no reason to ask another node."""

    code, status = NoSpace.code, NoSpace.status


@contextmanager
def writing(what: object, field: str) -> Iterator[None]:
    """Raise an OSError as DiskFull if that is its cause, and else as Refused."""
    try:
        yield
    except OSError as error:
        if error.errno in {errno.ENOSPC, errno.EDQUOT}:
            raise DiskFull(f"{what}: {error.strerror}", field=field, fix=_FIXES[sqlite3.SQLITE_FULL]) from None
        raise Refused(f"{what}: {error.strerror}", field=field) from None


class Database:
    """It connects when it is used, also after `close`. `prepare` makes the tables."""

    def __init__(self, journal: Path, prepare: Callable[["Database"], None]) -> None:
        self.journal, self.path = journal, Path(f"{journal}.sqlite")
        self._prepare = prepare
        self._connection: sqlite3.Connection | None = None
        self._has_log = self._is_locked = False
        self.mutex = threading.RLock()
        with _REGISTRY:
            _DATABASES.add(self)

    def run(self, statement: str, values: Sequence[object] = ()) -> list[Any]:
        """Execute a statement, and return all its rows."""
        with self.connected() as connection:
            return connection.execute(statement, values).fetchall()

    @contextmanager
    def transaction(self, *, flush: bool = False) -> Iterator[None]:
        """Write all or nothing. It survives the process; with `flush`, a power cut too."""
        # Before 3.51.3, SQLite can lose commits if one connection writes while another moves the log into the file, which
        # a commit does after it has dropped SQLite's own lock. Any client of this journal may have such a version.
        with self.connected() as connection, self._locked():
            connection.rollback()  # Ctrl-C may have struck between the last one's statements
            connection.execute(f"PRAGMA synchronous = {'NORMAL' if self._has_log and not flush else 'FULL'}")
            with connection:
                connection.execute("BEGIN IMMEDIATE")
                yield

    @contextmanager
    def connected(self) -> Iterator[sqlite3.Connection]:
        """Keep other threads out."""
        with self.mutex, writing(f"journal {self.journal}", "journal"):
            try:
                yield self._connection or self._connect()
            except sqlite3.DatabaseError as error:
                code = getattr(error, "sqlite_errorcode", 0) & 0xFF
                kind = DiskFull if code in {sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR} else Refused
                raise kind(f"journal {self.path}: {error}", field="journal", fix=_FIXES.get(code)) from None

    @contextmanager
    def _locked(self) -> Iterator[bool]:
        """Keep other clients' writes out, inside `connected`. Yield False on a drive that has no locks.

        Released clients take this lock too. If it is held already, a second descriptor would wait for the first.
        """
        if self._is_locked:
            yield True
            return
        descriptor = os.open(self.journal, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            with suppress(OSError):
                self._is_locked = lock_file(descriptor)
            yield self._is_locked
        finally:
            self._is_locked = False
            os.close(descriptor)

    def _connect(self) -> sqlite3.Connection:
        self.path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        with self._locked() as has_locks:  # SQLite does not wait for others when it changes a file's mode
            # An existing file is not opened here: closing it would drop the locks of all this process's connections.
            with suppress(FileExistsError):
                self.path.touch(0o600, exist_ok=False)
            uri = sqlite_uri(self.path, "" if has_locks else "nolock=1")
            connection = sqlite3.connect(uri, timeout=_BUSY_S, isolation_level=None, check_same_thread=False, uri=True)
            self._disconnect = weakref.finalize(self, connection.close)
            self._disconnect.atexit = False  # an exit handler may still cancel a task
            self._connection = connection
            try:
                connection.execute("PRAGMA fullfsync = ON")  # see `edgora.foundation.fsync`
                # A write-ahead log saves most flushes, but needs memory that all its users share.
                wanted = "WAL" if has_locks and not is_on_network(self.path) else "TRUNCATE"
                self._has_log = connection.execute(f"PRAGMA journal_mode = {wanted}").fetchone() == ("wal",)
                connection.execute(f"PRAGMA journal_size_limit = {2**23}")
                self._prepare(self)
            except BaseException:
                self.close()
                raise
        return connection

    def close(self) -> None:
        with self.mutex:
            if self._connection is not None:
                self._connection = None
                self._disconnect()


_DATABASES = weakref.WeakSet[Database]()
_REGISTRY = threading.Lock()
_FORKING = ExitStack()


def _before_fork() -> None:
    """A child would believe that it has its parent's locks, and damage the file."""
    _REGISTRY.acquire()
    for database in list(_DATABASES):
        _FORKING.enter_context(database.mutex)
        database.close()


def _after_fork() -> None:
    _FORKING.close()
    _REGISTRY.release()


around_fork(_before_fork, _after_fork)
