"""`ports.store` in one SQLite file: blocks, receipts, events and snapshots (ledger.md 12).

The consensus process is the only writer. There may be any number of readers, also in other processes. Each block is
stored in one SQLite transaction, so readers see only whole blocks.

Blocks are committed without fsync. After a power cut, the replica executes the lost blocks again, from its own log, the
newest snapshot and its peers. A snapshot does need an fsync, because the replica then deletes its log up to that
snapshot. This fsync of SQLite's write-ahead log (WAL) also covers all earlier blocks. The WAL is then copied into the
database file. That copy is slow, so storing a block never triggers it.

SQLite writes a 4 KiB page for every ledger transaction that it indexes: in all, ten times the size of the blocks.
Flushing all those pages together with the snapshot would stall the replica's log, which is on the same disk.
`sync_to_disk` is therefore called often, to flush them in small portions.
"""

import os
import sqlite3
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

import msgspec

from edgora.adapters.disk.block_pruning import BlockPruning
from edgora.adapters.disk.damage import is_damage
from edgora.adapters.disk.sqlite_files import open_database
from edgora.foundation.fsync import sync
from edgora.ledger.effects import SnapshotImage
from edgora.ledger.storage.snapshot import decode_snapshot, encode_snapshot
from edgora.ports.store import (
    EVENTS_PER_BLOCK,
    HISTORY_BYTES,
    Changes,
    StoredBlock,
    StoredEvent,
    Unrepairable,
    history_shares,
)
from edgora.wire.codes import NOT_EXECUTED
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Broken
from edgora.wire.ledger.application import Writes
from edgora.wire.ledger.blocks import Block, Certificate, Header, Receipt, SignedTx

_SCHEMA_VERSION = 1
_writes_decoder = msgspec.msgpack.Decoder(dict[bytes, bytes | None])
_NOT_EXECUTED_SQL = ", ".join(str(int(code)) for code in sorted(NOT_EXECUTED))
"""The receipt codes of transactions that were not executed, as an SQL list.

Such a transaction may appear again in a later block. The index then points to the later block.
"""

_SCHEMA = """
CREATE TABLE meta (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE blocks (
    height INTEGER PRIMARY KEY, hash BLOB NOT NULL, header BLOB NOT NULL, txs BLOB NOT NULL, receipts BLOB NOT NULL,
    state_root BLOB NOT NULL, certificate BLOB
);
CREATE INDEX certified ON blocks (height) WHERE certificate IS NOT NULL;
CREATE TABLE txs (hash BLOB PRIMARY KEY, height INTEGER NOT NULL, place INTEGER NOT NULL, code INTEGER NOT NULL)
    WITHOUT ROWID;
CREATE TABLE events (
    id INTEGER PRIMARY KEY, height INTEGER NOT NULL, time_ms INTEGER NOT NULL, data BLOB NOT NULL
);
CREATE TABLE snapshots (height INTEGER PRIMARY KEY, image BLOB NOT NULL);
"""
_CREATE_WRITES = "CREATE TABLE IF NOT EXISTS writes (height INTEGER PRIMARY KEY, data BLOB NOT NULL)"
"""Each block's changes to the state. A store from the first release lacks this table until it is opened for writing."""


class SqliteReader:
    """`BlockReader` on the file that a consensus process writes. Safe to use from several threads."""

    def __init__(self, path: Path, genesis_id: bytes) -> None:
        """Open the file read-only. Raises Broken if it is missing, or has another genesis or schema version."""
        try:
            self._reader = sqlite3.connect(f"{path.absolute().as_uri()}?mode=ro", uri=True, check_same_thread=False)
            (version,) = self._reader.execute("PRAGMA user_version").fetchone()
            if version != _SCHEMA_VERSION:
                raise Broken(f"{path} has schema version {version}, this build reads {_SCHEMA_VERSION}")
            genesis_row = self._reader.execute("SELECT value FROM meta WHERE key = 'genesis'").fetchone()
        except sqlite3.Error as error:
            raise Broken(f"{path} cannot be read as a block store: {error}") from error
        if genesis_row is None or genesis_row[0] != genesis_id:
            raise Broken(f"{path} belongs to another genesis: use a data directory of its own for each consortium")
        self._path, self._lock = path, threading.Lock()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        with self._lock:
            self._reader.close()

    def _fetch_all(self, query: str, *values: object) -> list[Any]:
        with self._lock:
            try:
                return self._reader.execute(query, values).fetchall()
            except sqlite3.DatabaseError as error:
                self._refuse_damage(error)
                raise

    def _refuse_damage(self, error: Exception) -> None:
        if is_damage(error):
            raise Unrepairable(self._path, error) from error

    def _fetch_one(self, query: str, *values: object) -> Any:
        """Return the first row of a query's result, or None."""
        rows = self._fetch_all(query, *values)
        return rows[0] if rows else None

    def height(self) -> int:
        # A snapshot can be ahead of the blocks: a replica that catches up from one lacks the blocks below it.
        rows = self._fetch_all("SELECT max(height) FROM blocks UNION ALL SELECT max(height) FROM snapshots")
        return max(height or 0 for (height,) in rows)

    def block(self, height: int) -> StoredBlock | None:
        row = self._fetch_one(
            "SELECT header, txs, certificate, receipts, state_root FROM blocks WHERE height = ?", height
        )
        if row is None:
            return None
        header, txs, certificate, receipts, state_root = row
        return StoredBlock(
            Block(decode(header, Header), decode(txs, tuple[SignedTx, ...])),
            None if certificate is None else decode(certificate, Certificate),
            decode(receipts, tuple[Receipt, ...]),
            state_root,
        )

    def headers(self, first: int, last: int) -> Sequence[Header]:
        rows = self._fetch_all("SELECT header FROM blocks WHERE height BETWEEN ? AND ? ORDER BY height", first, last)
        return [decode(header, Header) for (header,) in rows]

    def roots(self, after: int, limit: int) -> Sequence[tuple[int, bytes, bytes]]:
        """Return the height, hash and state root of up to `limit` blocks above the height `after`."""
        query = "SELECT height, hash, state_root FROM blocks WHERE height > ? ORDER BY height LIMIT ?"
        return self._fetch_all(query, after, limit)

    def newest_heights(self, at_most: int, limit: int) -> Sequence[int]:
        query = "SELECT height FROM blocks WHERE height <= ? ORDER BY height DESC LIMIT ?"
        return [height for (height,) in self._fetch_all(query, at_most, limit)]

    def certificate_from(self, height: int) -> tuple[int, Certificate] | None:
        row = self._fetch_one(
            "SELECT height, certificate FROM blocks WHERE height >= ? AND certificate IS NOT NULL"
            " ORDER BY height LIMIT 1",
            height,
        )
        if row is None:
            return None
        certified_height, certificate = row
        return certified_height, decode(certificate, Certificate)

    def place_of(self, tx_hash: bytes) -> tuple[int, int] | None:
        height_and_index: tuple[int, int] | None = self._fetch_one(
            "SELECT height, place FROM txs WHERE hash = ?", tx_hash
        )
        return height_and_index

    def height_naming(self, digest: bytes, newest: int) -> int | None:
        # The lowest, because later headers repeat a block's hash and state root.
        row = self._fetch_one(
            "SELECT height FROM blocks WHERE height > ? AND (? IN (hash, state_root) OR instr(header, ?)) ORDER BY height LIMIT 1",
            self.height() - newest,
            digest,
            digest,
        )
        return None if row is None else int(row[0])

    def events(self, after: int, limit: int) -> Sequence[StoredEvent]:
        rows = self._fetch_all(
            "SELECT id, height, time_ms, data FROM events WHERE id > ? ORDER BY id LIMIT ?", after, limit
        )
        return [StoredEvent(*row) for row in rows]

    def changes(self, height: int) -> Changes | None:
        try:
            row = self._fetch_one("SELECT data FROM writes WHERE height = ?", height)
        except sqlite3.OperationalError:  # a store from the first release has no `writes` table
            return None
        if row is None:
            return None
        first_id = height * EVENTS_PER_BLOCK
        event_rows = self._fetch_all(
            "SELECT data FROM events WHERE id BETWEEN ? AND ? ORDER BY id", first_id, first_id + EVENTS_PER_BLOCK - 1
        )
        return Changes([data for (data,) in event_rows], _writes_decoder.decode(row[0]))

    def newest_snapshot(self, at_most: int | None = None) -> SnapshotImage | None:
        """Raises Broken if the snapshot is damaged."""
        query = "SELECT image FROM snapshots WHERE height <= coalesce(?, height) ORDER BY height DESC LIMIT 1"
        row = self._fetch_one(query, at_most)
        try:
            return None if row is None else decode_snapshot(row[0])
        except Broken as error:
            raise Unrepairable(self._path, error.detail) from error


class SqliteStore(SqliteReader):
    """`BlockStore`: a reader that also owns the only writing connection. Only one thread may write at a time."""

    def __init__(self, path: Path, genesis_id: bytes, history_bytes: int = HISTORY_BYTES) -> None:
        """Open or create the file. Raises Broken if it has another genesis or schema version, or is not writable."""
        self._path = path
        try:
            self._writer = open_database(path, "NORMAL")
            self._writer.execute("PRAGMA wal_autocheckpoint = 0")  # WAL checkpoints are slow; see `save_snapshot`
            (version,) = self._writer.execute("PRAGMA user_version").fetchone()
            if version == 0:  # a new file
                self._writer.executescript(
                    f"BEGIN IMMEDIATE; {_SCHEMA} PRAGMA user_version = {_SCHEMA_VERSION};"
                    f"INSERT INTO meta VALUES ('genesis', x'{genesis_id.hex()}'); COMMIT;"
                )
            self._writer.execute(_CREATE_WRITES)
            self._pruning = BlockPruning(self._writer, history_shares(history_bytes)[0])
            self._wal_descriptor = os.open(path.with_name(path.name + "-wal"), os.O_RDONLY)
            """The file descriptor of SQLite's WAL, which holds the blocks since the last snapshot."""
        except (sqlite3.Error, OSError) as error:
            self._refuse_damage(error)
            raise Broken(f"{path} cannot be opened as a block store: {error}") from error
        super().__init__(path, genesis_id)

    def close(self) -> None:
        super().close()
        self._writer.close()
        if self._wal_descriptor >= 0:  # -1 once closed
            os.close(self._wal_descriptor)
            self._wal_descriptor = -1

    def append(self, stored: StoredBlock, events: Sequence[bytes], writes: Writes | None = None) -> None:
        """Store a block. Raises Broken on failure; the process must then stop, and recovers the block from its log."""
        header = stored.block.header
        if len(events) > EVENTS_PER_BLOCK:
            raise Broken(f"block {header.height} has {len(events)} events; ids hold {EVENTS_PER_BLOCK}")
        try:
            with self._writer:
                self._writer.execute("BEGIN IMMEDIATE")
                self._insert(stored, events, writes)
        except sqlite3.Error as error:
            self._refuse_damage(error)
            raise Broken(f"block {header.height} cannot be stored: {error}") from error

    def _insert(self, stored: StoredBlock, events: Sequence[bytes], writes: Writes | None) -> None:
        header = stored.block.header
        height = header.height
        row = (
            height,
            header.hash,
            encode(header),
            encode(stored.block.txs),
            encode(stored.receipts),
            stored.state_root,
            None if stored.certificate is None else encode(stored.certificate),
        )
        cursor = self._writer.execute("INSERT INTO blocks VALUES (?, ?, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING", row)
        if cursor.rowcount == 0:  # this height is stored already
            return
        self._pruning.note(stored, events)
        self._writer.executemany(
            "INSERT INTO txs VALUES (?, ?, ?, ?) ON CONFLICT (hash) DO UPDATE SET height = excluded.height,"
            f" place = excluded.place, code = excluded.code WHERE code IN ({_NOT_EXECUTED_SQL})",
            [(receipt.tx_hash, height, receipt.index, receipt.code) for receipt in stored.receipts],
        )
        first_id = height * EVENTS_PER_BLOCK
        self._writer.executemany(
            "INSERT INTO events VALUES (?, ?, ?, ?)",
            [(first_id + index, height, header.time_ms, data) for index, data in enumerate(events)],
        )
        if writes is not None:
            self._writer.execute("INSERT INTO writes VALUES (?, ?)", (height, encode(writes)))

    def sync_to_disk(self) -> None:
        try:
            sync(self._wal_descriptor, only_data=True)
        except OSError as error:
            raise Broken(f"the stored blocks cannot be written to the disk: {error}") from error

    def save_snapshot(self, image: SnapshotImage) -> None:
        """Store a snapshot with an fsync, keep only the newest two, prune blocks, and copy the WAL into the database."""
        try:
            self._writer.execute("PRAGMA synchronous = FULL")
            with self._writer:
                self._writer.execute("BEGIN IMMEDIATE")
                self._writer.execute(
                    "INSERT OR REPLACE INTO snapshots VALUES (?, ?)", (image.height, encode_snapshot(image))
                )
                self._writer.execute(
                    "DELETE FROM snapshots WHERE height NOT IN"
                    " (SELECT height FROM snapshots ORDER BY height DESC LIMIT 2)"
                )
                # The node's API process follows these writes. If it is further behind, it starts from a snapshot.
                self._writer.execute("DELETE FROM writes WHERE height <= (SELECT min(height) FROM snapshots)")
                self._pruning.prune()
            self._writer.execute("PRAGMA synchronous = NORMAL")
            self._writer.execute("PRAGMA wal_checkpoint")
        except sqlite3.Error as error:
            self._refuse_damage(error)
            raise Broken(f"the snapshot of height {image.height} cannot be stored: {error}") from error
