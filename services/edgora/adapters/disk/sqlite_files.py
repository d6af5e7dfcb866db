"""Opens the SQLite files that a node or a gateway writes."""

import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Literal

from edgora.wire.errors import Broken


def open_database(path: Path | None, synchronous: Literal["NORMAL", "FULL"]) -> sqlite3.Connection:
    """Open or create a database with a write-ahead log, in autocommit mode, for any thread. None is one in memory.

    With FULL a commit is on the disk when it returns. With NORMAL a power cut may lose the newest commits.
    """
    database = sqlite3.connect(path or ":memory:", isolation_level=None, check_same_thread=False)
    try:
        # On macOS a plain fsync leaves data in the drive's cache. This covers checkpoints too; other systems ignore it.
        database.execute("PRAGMA fullfsync = ON")
        database.execute("PRAGMA journal_mode = WAL")
        database.execute(f"PRAGMA synchronous = {synchronous}")
    except BaseException:
        database.close()
        raise
    return database


def open_unchecked(path: Path) -> sqlite3.Connection:
    """Open a database that may be damaged, to read it. Nothing is read before the first query."""
    database = sqlite3.connect(path)
    database.execute("PRAGMA fullfsync = ON")  # closing may copy a write-ahead log into the file
    return database


@contextmanager
def frozen_database(path: Path) -> Iterator[Callable[[Path], None]]:
    """Yield a function that saves the database to a new file as it was on entry, whatever has been written since.

    No writer waits for it. Raises Broken if the database cannot be read or saved.
    """

    def save_to(target: Path) -> None:
        target.touch(0o600)
        with closing(sqlite3.connect(target)) as copy:
            copy.execute("PRAGMA synchronous = OFF")  # an fsync of the whole file would stall a log on the same disk
            database.backup(copy)

    try:
        with closing(
            sqlite3.connect(f"{path.absolute().as_uri()}?mode=ro", uri=True, isolation_level=None)
        ) as database:
            database.execute("BEGIN")
            database.execute("SELECT count(*) FROM sqlite_master").fetchone()  # the first read fixes the moment
            yield save_to
    except sqlite3.Error as error:
        raise Broken(f"{path} cannot be copied: {error}") from error


def used_bytes(database: sqlite3.Connection) -> int:
    """Return the size of a database without its free pages, which SQLite fills before the file grows."""
    query = "SELECT (page_count - freelist_count) * page_size FROM pragma_page_count, pragma_freelist_count, pragma_page_size"
    size: int = database.execute(query).fetchone()[0]
    return size
