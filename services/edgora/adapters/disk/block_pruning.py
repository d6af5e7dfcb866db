"""Deletes old blocks from the block store, so that it does not grow without bound (observing.md).

Rule 1: while the store is larger than its limit, its oldest blocks go.
Rule 2: a stretch of blocks that only renew adverts goes, whatever the size. An idle ledger makes no others.
Rule 3: nothing goes that is still needed: the blocks above the older snapshot; the last block of each epoch, which
        proves the next validators; and what proves the newest settlement, which the contract may not have seen yet.

Readers know gaps already, because a replica that catches up from a snapshot leaves one.
"""

import sqlite3
from collections.abc import Sequence

from edgora.adapters.disk.sqlite_files import used_bytes
from edgora.ports.store import EVENTS_PER_BLOCK, StoredBlock, only_renews_adverts
from edgora.wire.encoding.codec import decode
from edgora.wire.ledger.blocks import Header, Kind, Receipt

PROOF_BLOCKS = 64
"""The proof of a receipt reads blocks on both sides of its own, but none further away: execution never lags that far."""
MAX_PRUNED = 512
"""The most blocks that rule 1 deletes at a snapshot: four times what was added, yet no long pause for a large store."""


class BlockPruning:
    """Works on the store's writing connection, inside its transactions."""

    def __init__(self, database: sqlite3.Connection, max_bytes: int) -> None:
        self._db, self._max_bytes = database, max_bytes
        self._last_busy: int = database.execute("SELECT coalesce(max(height), 0) FROM blocks").fetchone()[0]
        """All stored blocks above this height only renew adverts."""

    def note(self, stored: StoredBlock, events: Sequence[bytes]) -> None:
        """Take note of a block that is being stored."""
        height = stored.block.header.height
        if not only_renews_adverts(stored, events):
            self._last_busy = max(self._last_busy, height)
        outcomes = zip(stored.block.txs, stored.receipts, strict=False)
        if any(signed.tx.kind == Kind.SETTLEMENT and not receipt.code for signed, receipt in outcomes):
            self._db.execute(  # a block that was skipped comes after newer ones
                "INSERT INTO meta VALUES ('settlement', ?) ON CONFLICT (key) DO UPDATE SET value = max(value, excluded.value)",
                (height,),
            )

    def prune(self) -> None:
        """Apply the rules. Call this after a snapshot was stored."""
        (snapshot,) = self._db.execute("SELECT min(height) FROM snapshots").fetchone()
        end = snapshot - PROOF_BLOCKS
        for height in self._deletable(self._end_of_proof(self._last_busy, end) + 1, end):
            self._delete(height)
        if used_bytes(self._db) <= self._max_bytes:
            return
        (settlement,) = self._db.execute("SELECT max(value) FROM meta WHERE key = 'settlement'").fetchone()
        needed = range(settlement - PROOF_BLOCKS, self._end_of_proof(settlement, end) + 1) if settlement else range(0)
        oldest = self._deletable(0, end, limit=MAX_PRUNED + len(needed))
        for height in oldest:
            if height not in needed and used_bytes(self._db) > self._max_bytes:
                self._delete(height)

    def _end_of_proof(self, height: int, at_most: int) -> int:
        """Return the last block that a proof of a receipt at `height` may read. It needs one with a certificate."""
        query = "SELECT min(height) FROM blocks WHERE height >= ? AND certificate IS NOT NULL"
        certified: int | None = self._db.execute(query, (height + PROOF_BLOCKS,)).fetchone()[0]
        return at_most if certified is None else min(certified, at_most)

    def _deletable(self, first: int, end: int, limit: int = -1) -> list[int]:
        query = "SELECT height, header FROM blocks WHERE height >= ? AND height < ? ORDER BY height LIMIT ?"
        rows = self._db.execute(query, (first, end, limit))
        return [height for height, header in rows if not any(decode(header, Header).next_epoch)]

    def _delete(self, height: int) -> None:
        (receipts,) = self._db.execute("SELECT receipts FROM blocks WHERE height = ?", (height,)).fetchone()
        hashes = [(receipt.tx_hash, height) for receipt in decode(receipts, tuple[Receipt, ...])]
        self._db.executemany("DELETE FROM txs WHERE hash = ? AND height = ?", hashes)
        first_id = height * EVENTS_PER_BLOCK
        self._db.execute("DELETE FROM events WHERE id >= ? AND id < ?", (first_id, first_id + EVENTS_PER_BLOCK))
        self._db.execute("DELETE FROM blocks WHERE height = ?", (height,))
