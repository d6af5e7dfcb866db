"""The gateway's database: its jobs, its callers' idempotency keys, the list of uploads, and what it has spent.

Their files are in the spool.
"""

import logging
import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import msgspec

from edgora.adapters.disk.sqlite_files import open_database
from edgora.client.tools import DiskFull
from edgora.foundation.decoding import prepared
from edgora.gateway.catalogue import Upload
from edgora.gateway.jobs.job import JobRecord
from edgora.gateway.spool import Folder, Spool
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Refused
from edgora.wire.market.transactions import LongOffer, Offer

_log = logging.getLogger("edgora.gateway")

_FORMAT = 2
"""Format 1 has no digests, and fewer fields of `JobRecord`. Its records are read as they are."""
_TABLES = f"""
CREATE TABLE IF NOT EXISTS owner (address BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS jobs (number INTEGER PRIMARY KEY, record BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS keys (key TEXT PRIMARY KEY, digest TEXT NOT NULL, job TEXT NOT NULL, ended_ms INTEGER);
CREATE INDEX IF NOT EXISTS keys_by_end ON keys (ended_ms);
CREATE TABLE IF NOT EXISTS uploads (record BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS spent (one INTEGER PRIMARY KEY, wei TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS holds (task BLOB PRIMARY KEY, is_long INTEGER NOT NULL, offer BLOB NOT NULL, fee TEXT NOT NULL);
PRAGMA user_version = {_FORMAT};
"""


class NoFolder(Refused):
    """A gateway's folder cannot be made, or another gateway has it."""

    def __init__(self, detail: str) -> None:
        super().__init__(detail, field="folder", fix="give another --folder")


class KeyUse(NamedTuple):
    """The request that first came with a key, and its job. This outlasts a job that is deleted."""

    digest: str
    job: str


class Store:
    """It is in memory if `path` is None. Raises Refused if another gateway has it open, or if it is not `owner`'s."""

    def __init__(self, path: Path | None, spool: Spool, owner: bytes) -> None:
        self._path, self._spool = path, spool
        self._encoder = msgspec.json.Encoder(enc_hook=self._encoded)
        with self._reading():
            if path is not None and not path.exists():  # closing an open one would drop this process's lock
                path.touch(0o600)
            self._database = open_database(path, "FULL")
            try:
                self._prepare(owner)
            except BaseException:
                self.close()
                raise

    def close(self) -> None:
        self._database.close()

    def job_numbers(self) -> list[int]:
        with self._reading():
            return [number for (number,) in self._database.execute("SELECT number FROM jobs ORDER BY number")]

    def job(self, number: int) -> tuple[JobRecord, bool]:
        """Return a job, and whether its files have their lengths."""
        return self._read("SELECT record FROM jobs WHERE number = ?", JobRecord, number)[0]

    def uploads(self) -> list[Upload]:
        """Return the uploads that are intact. This reads all their files."""
        intact = []
        for upload, is_whole in self._read("SELECT record FROM uploads", Upload):
            if is_whole and upload.folder.is_intact():
                intact.append(upload)
            else:
                _log.warning("an upload is damaged on the disk; upload it again", extra={"upload": upload.path.name})
        return intact

    def key_use(self, key: str) -> KeyUse | None:
        row = self._database.execute("SELECT digest, job FROM keys WHERE key = ?", (key,)).fetchone()
        return None if row is None else KeyUse(*row)

    def spending(self) -> tuple[int, list[tuple[bytes, Offer, int]]]:
        """Return what ended tasks have cost, and each other task with its offer and its highest fee."""
        with self._reading():
            spent = sum(int(wei) for (wei,) in self._database.execute("SELECT wei FROM spent"))
            rows = self._database.execute("SELECT task, is_long, offer, fee FROM holds")
            return spent, [
                (task, decode(data, LongOffer if long else Offer), int(fee)) for task, long, data, fee in rows
            ]

    def save_hold(self, task: bytes, offer: Offer, fee: int) -> None:
        with self._writing() as database:
            row = task, isinstance(offer, LongOffer), encode(offer), str(fee)
            database.execute("REPLACE INTO holds VALUES (?, ?, ?, ?)", row)

    def save_spent(self, wei: int, settled: Sequence[bytes]) -> None:
        with self._writing() as database:
            database.execute("REPLACE INTO spent VALUES (1, ?)", (str(wei),))
            database.executemany("DELETE FROM holds WHERE task = ?", [(task,) for task in settled])

    def save(self, job: JobRecord, digest: str | None = None) -> None:
        """`digest` is that of a new request with a key. The key is flushed, so that it survives a power cut."""
        with self._writing(flush=digest is not None) as database:
            database.execute("REPLACE INTO jobs VALUES (?, ?)", (job.number, self._encoder.encode(job)))
            if digest is not None:
                database.execute("REPLACE INTO keys VALUES (?, ?, ?, NULL)", (job.key, digest, job.id))
            elif job.key is not None and job.ended_ms is not None:
                database.execute("UPDATE keys SET ended_ms = ? WHERE key = ?", (job.ended_ms, job.key))

    def save_uploads(self, uploads: Sequence[Upload]) -> None:
        with self._writing() as database:
            database.execute("DELETE FROM uploads")
            database.executemany("INSERT INTO uploads VALUES (?)", [(self._encoder.encode(one),) for one in uploads])

    def forget(self, number: int) -> None:
        with self._writing() as database:
            database.execute("DELETE FROM jobs WHERE number = ?", (number,))

    def forget_keys(self, ended_before_ms: int) -> None:
        with self._writing() as database:
            database.execute("DELETE FROM keys WHERE ended_ms < ?", (ended_before_ms,))

    def _prepare(self, owner: bytes) -> None:
        database = self._database
        database.isolation_level = "DEFERRED"  # a `with` block is one transaction
        database.execute("PRAGMA locking_mode = EXCLUSIVE")  # from the first write on
        if (found := database.execute("PRAGMA user_version").fetchone()[0]) > _FORMAT:
            detail = f"{self._path} has format {found}, and this release reads {_FORMAT}"
            raise Refused(detail, field="folder", fix="upgrade Edgora")
        database.executescript(f"BEGIN; {_TABLES} COMMIT;")
        with database:
            database.execute("INSERT INTO owner SELECT ? WHERE NOT EXISTS (SELECT 1 FROM owner)", (owner,))
        if (known := database.execute("SELECT address FROM owner").fetchone()[0]) != owner:
            detail = f"{self._path} has the jobs of 0x{known.hex()}, and the key is 0x{owner.hex()}"
            raise Refused(detail, field="folder", fix="use that key, or another --folder")

    def _encoded(self, value: Folder | Path) -> object:
        if isinstance(value, Folder):
            return value.path.name, value.digests.copy()  # a thread may be adding one
        return str(value.relative_to(self._spool.root)), _size_of(value)

    def _read[T](self, query: str, kind: type[T], *values: object) -> list[tuple[T, bool]]:
        """Files are not flushed, so a power cut may have left them short."""
        damaged: list[Path] = []

        def decoded(wanted: type, value: Any) -> Folder | Path:
            if wanted is Folder:
                return self._spool.adopt(value, {}) if isinstance(value, str) else self._spool.adopt(*value)
            path, size = self._spool.root / value[0], value[1]
            if size is None or _size_of(path) != size:
                damaged.append(path)
            return Path(path)

        found = []
        with self._reading():
            for (record,) in self._database.execute(query, values):
                damaged.clear()
                found.append((msgspec.json.decode(record, type=prepared(kind), dec_hook=decoded), not damaged))
        return found

    @contextmanager
    def _reading(self) -> Iterator[None]:
        try:
            yield
        except (sqlite3.Error, msgspec.DecodeError, OSError) as error:
            if getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_BUSY:
                raise NoFolder(f"another gateway uses {self._path}") from None
            raise Refused(
                f"{self._path} cannot be read: {error}", field="folder", fix="give another --folder"
            ) from None

    @contextmanager
    def _writing(self, *, flush: bool = False) -> Iterator[sqlite3.Connection]:
        try:
            self._database.execute(f"PRAGMA synchronous = {'FULL' if flush else 'NORMAL'}")
            with self._database:
                yield self._database
        except sqlite3.OperationalError as error:
            raise DiskFull(f"the gateway cannot write to its disk: {error}", fix="free some disk space") from None


def _size_of(path: Path) -> int | None:
    try:
        return path.stat().st_size
    except OSError:
        return None
