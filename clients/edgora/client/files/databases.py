"""SQLite databases among a task's files. Their newest rows may be in a journal, so SQLite itself copies them."""

import os
import sqlite3
import tempfile
import weakref
from collections.abc import Mapping
from contextlib import closing, suppress
from pathlib import Path
from urllib.parse import quote

from edgora.wire.errors import Refused

Error = sqlite3.Error
# The formats are those of https://www.sqlite.org/fileformat2.html.
MAGIC = b"SQLite format 3\0"
JOURNAL_SUFFIXES = ("-wal", "-shm", "-journal")
_WAL_MAGIC = (bytes.fromhex("377f0682"), bytes.fromhex("377f0683"))
_JOURNAL_MAGIC = (bytes.fromhex("d9d505f920a163d7"), bytes(8))
"""A rollback journal begins with zeros until it is first flushed."""
_MODE_OFFSET, _WAL_MODE, _ROLLBACK_MODE = 18, b"\2\2", b"\1\1"
_SMALLEST_PAGE = 512
_LOCK_TIMEOUT_S = 2


def _header(path: str | Path) -> bytes | None:
    with suppress(OSError):
        if Path(path).is_file():
            with Path(path).open("rb") as file:
                return file.read(_MODE_OFFSET + 2)
    return None


def _has_whole_pages(path: Path) -> bool:
    with suppress(OSError, ValueError):
        return (size := path.stat().st_size) > 0 and size % _SMALLEST_PAGE == 0 and path.is_file()
    return False


def has_journal(path: Path) -> bool:
    """Whether a file has a journal of SQLite beside it.

    The file itself is not opened: closing it would release the locks that this process's connections hold on it.
    """
    if not _has_whole_pages(path):
        return False
    path = path.resolve()
    log = _header(f"{path}-wal")
    if log is not None and (log.startswith(_WAL_MAGIC) if log else Path(f"{path}-shm").exists()):
        return True
    return (_header(f"{path}-journal") or b"").startswith(_JOURNAL_MAGIC)


def is_journal(path: Path) -> bool:
    """Whether a file belongs to the database beside it."""
    return path.name.endswith(JOURNAL_SUFFIXES) and has_journal(path.parent / path.name.rpartition("-")[0])


def is_in_wal_mode(path: Path) -> bool:
    """Whether a file without a journal is a database that needs a write-ahead log, which the sandbox's SQLite lacks."""
    header = (_has_whole_pages(path) and _header(path)) or b""
    return header.startswith(MAGIC) and header.endswith(_WAL_MODE)


class Snapshot:
    """A database's committed rows in one temporary file, which is removed with this object. Raises Refused."""

    def __init__(self, database: Path) -> None:
        descriptor, name = tempfile.mkstemp(prefix="edgora-", suffix=".sqlite")
        os.close(descriptor)
        self.path = Path(name)
        weakref.finalize(self, self.path.unlink, missing_ok=True)
        # In a folder that cannot be written, SQLite could not make its log.
        is_frozen = not (has_journal(database) or os.access(database.parent, os.W_OK))
        try:
            _backup(sqlite_uri(database, "immutable=1" if is_frozen else "mode=rw"), sqlite_uri(self.path))
        except sqlite3.Error as error:
            fix = "end its open transaction, or close the program that uses it"
            raise Refused(f"the database {database} cannot be sent: {error}", field="file", fix=fix) from None
        with self.path.open("r+b") as file:
            file.seek(_MODE_OFFSET)
            file.write(_ROLLBACK_MODE)


def restore(database: Path, content: bytes) -> None:
    """Give a database new content in one transaction, which its open connections see. Raises sqlite3.Error."""
    with tempfile.TemporaryDirectory(prefix="edgora-") as folder:
        (source := Path(folder, "new")).write_bytes(content)
        _backup(sqlite_uri(source), sqlite_uri(database))


def merge_journals(files: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return a task's files as they would be had it closed its databases. Raises sqlite3.Error."""
    merged = dict(files)
    for name, content in files.items():
        suffixes = [suffix for suffix in JOURNAL_SUFFIXES if name + suffix in merged]
        if not (suffixes and content.startswith(MAGIC)):
            continue
        journals = {suffix: merged.pop(name + suffix) for suffix in suffixes}
        if journals.get("-journal", b"").endswith(_JOURNAL_MAGIC[0]):  # SQLite would delete the file that it names
            raise sqlite3.DatabaseError("a journal refers to another file")
        most_bytes = len(content) + sum(map(len, journals.values()))
        if _size_before(journals.get("-journal", b"")) > most_bytes:
            raise sqlite3.DatabaseError("a journal names more pages than there are")
        with tempfile.TemporaryDirectory(prefix="edgora-") as folder:
            for suffix, data in {**journals, "": content}.items():
                Path(folder, f"database{suffix}").write_bytes(data)
            with closing(sqlite3.connect(path := Path(folder, "database"))) as connection:
                connection.execute("pragma schema_version").fetchall()  # the first read applies the journal
            if path.stat().st_size > most_bytes:
                raise sqlite3.DatabaseError("a journal names more pages than there are")
            merged[name] = path.read_bytes()
    return merged


def _size_before(journal: bytes) -> int:
    """The size to which a rollback journal would bring its database: its count of pages, times their size."""
    return int.from_bytes(journal[16:20]) * int.from_bytes(journal[24:28])


def sqlite_uri(path: Path, query: str = "mode=rw") -> str:
    """`as_uri` would make a host of a Windows share's server, which SQLite refuses."""
    return f"file:{quote(os.fsencode(path.absolute()), safe='')}?{query}"


def _backup(source_uri: str, target_uri: str) -> None:
    def stop_if_locked(status: int, _remaining: int, _total: int) -> None:
        if status in {sqlite3.SQLITE_BUSY, sqlite3.SQLITE_LOCKED}:  # Python would try again for ever
            raise sqlite3.OperationalError("database is locked")

    with (
        closing(sqlite3.connect(source_uri, timeout=_LOCK_TIMEOUT_S, uri=True)) as source,
        closing(sqlite3.connect(target_uri, timeout=_LOCK_TIMEOUT_S, uri=True)) as target,
    ):
        source.backup(target, progress=stop_if_locked)
