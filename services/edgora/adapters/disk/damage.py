"""What becomes of a damaged file: a database that can be rebuilt is, and anything else stops the node for good.

Damage that is met while the node runs leaves a mark beside the file and stops the node, whose caches no longer match
the file. The next start rebuilds it.
"""

import logging
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

from edgora.adapters.disk.sqlite_files import open_unchecked
from edgora.wire.errors import Broken

_log = logging.getLogger(__name__)
_CHECKED_BYTES = 64 * 2**20
"""A file up to this size is checked whole at each start. Reading a larger one would delay every start."""
_SINGLE_STEPS = 4_096
"""So many unreadable rows in a row are skipped one by one. Then the steps double."""
_MAX_ROWID = 2**63 - 1


def is_damage(error: BaseException | None) -> bool:
    """Whether SQLite has found its file damaged. A full disk, a lock or a denied access is no damage."""
    code = getattr(error, "sqlite_errorcode", 0) & 0xFF  # the other bits refine the code
    return code in {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB}


def is_passing(error: BaseException | None) -> bool:
    """Whether an error is about the disk's state, such as a lack of space or a lock, and not about a file's content."""
    if isinstance(error, sqlite3.OperationalError):
        return getattr(error, "sqlite_errorcode", 0) != sqlite3.SQLITE_ERROR  # a plain error is a missing table, say
    return isinstance(error, OSError)


def _beside(path: Path, suffix: str) -> Path:
    return path.with_name(path.name + suffix)


def _find_damage(path: Path) -> str:
    if (mark := _beside(path, ".rebuild")).exists():
        return mark.read_text(errors="replace") or "it is marked as damaged"
    try:
        with closing(open_unchecked(path)) as database:
            database.execute("SELECT count(*) FROM sqlite_master").fetchone()
            if path.stat().st_size > _CHECKED_BYTES:
                return ""
            (verdict,) = database.execute("PRAGMA integrity_check(1)").fetchone()
    except UnicodeDecodeError:  # SQLite's message quotes the damaged schema
        return "its schema is not text"
    except sqlite3.DatabaseError as error:
        # These queries are right, so a plain error is about the file too, such as an unknown format.
        if not is_damage(error) and getattr(error, "sqlite_errorcode", 0) != sqlite3.SQLITE_ERROR:
            raise Broken(f"{path} cannot be opened: {error}", fix="check its owner, and the disk's space") from error
        return str(error)
    return "" if verdict == "ok" else str(verdict)


def rebuild_if_damaged(path: Path | None, rescue: Callable[[Path, Path], None] | None = None) -> None:
    """Remove a damaged database before it is opened, or replace it by what `rescue(damaged, new)` can copy."""
    if path is None:
        return
    if path.exists() and (cause := _find_damage(path)):
        _log.warning("a damaged file is rebuilt", extra={"path": str(path), "detail": cause})
        new = _beside(path, ".new")
        if rescue is not None:
            new.unlink(missing_ok=True)
            rescue(path, new)
        for suffix in ("-wal", "-shm"):
            _beside(path, suffix).unlink(missing_ok=True)
        if rescue is None:
            path.unlink()
        else:
            new.replace(path)
    _beside(path, ".rebuild").unlink(missing_ok=True)


def readable_rows(path: Path, table: str) -> Iterator[list[Any]]:
    """Yield the rows of a damaged table that can still be read."""
    query, after, failures = f"SELECT rowid, * FROM {table} WHERE rowid > ? ORDER BY rowid LIMIT 1", 0, 0
    with closing(open_unchecked(path)) as database:
        with suppress(sqlite3.DatabaseError):
            database.execute("PRAGMA writable_schema = ON")  # SQLite then reads a file that has lost its end
        while after < _MAX_ROWID:
            try:
                row = database.execute(query, (after,)).fetchone()
            except sqlite3.DatabaseError, UnicodeDecodeError:
                row = (after,)
            if row is None:
                return
            if row[0] > after:
                (after, *values), failures = row, 0
                yield values
            else:
                failures += 1
                after += 2 ** max(0, failures - _SINGLE_STEPS)


class DamageGuard:
    """A context for each use of a database that can be rebuilt. From the first damage on, it raises Broken.

    A request that meets the damage only fails. It is a duty's next use of the file that stops the node.
    """

    def __init__(self, path: Path | None) -> None:
        self._path, self._cause = path, ""

    def __enter__(self) -> None:
        if self._cause:
            raise self.report(self._cause)

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if is_damage(error):
            raise self.report(str(error)) from error

    def report(self, cause: str) -> Broken:
        """Mark the file as damaged, and return the error to raise."""
        if self._path is not None and not self._cause:
            _beside(self._path, ".rebuild").write_text(cause)
        self._cause = cause
        name = "a database" if self._path is None else self._path.name  # a client may get this message
        return Broken(f"{name} is damaged: {cause}", fix="the node rebuilds it when it is started again")
