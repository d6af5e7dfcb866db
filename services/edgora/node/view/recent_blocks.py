"""An in-memory cache of the newest blocks in front of the block store. Most queries concern recent blocks."""

from collections.abc import Sequence

from cachetools import FIFOCache

from edgora.ledger.effects import SnapshotImage
from edgora.ports.store import BlockReader, Changes, StoredBlock, StoredEvent
from edgora.wire.codes import NOT_EXECUTED
from edgora.wire.ledger.blocks import Certificate, Header

CACHED_BLOCKS = 256
"""The number of cached blocks."""
CACHED_TXS = 16_384
"""The number of transactions whose position (height, index) is cached."""


class RecentBlocks:
    """A `ports.store.BlockReader` that wraps another one. It caches the blocks passed to `remember` in height order."""

    def __init__(self, store: BlockReader) -> None:
        self._store = store
        self._blocks = FIFOCache[int, StoredBlock](CACHED_BLOCKS)
        self._tx_positions = FIFOCache[bytes, tuple[int, int]](CACHED_TXS)

    def remember(self, stored: StoredBlock) -> None:
        height = stored.block.header.height
        if height - 1 not in self._blocks or height in self._blocks:
            self._blocks.clear()  # the cached heights must be contiguous, and in order
        self._blocks[height] = stored
        for receipt in stored.receipts:
            if receipt.code not in NOT_EXECUTED:  # `place_of` finds only executed ones, not a duplicate, for example
                self._tx_positions[receipt.tx_hash] = (height, receipt.index)

    def height(self) -> int:
        return self._store.height()

    def block(self, height: int) -> StoredBlock | None:
        return self._blocks.get(height) or self._store.block(height)

    def headers(self, first: int, last: int) -> Sequence[Header]:
        # Test `first - 1`, so that a query for the block after the newest is also answered here, with no headers.
        if first - 1 not in self._blocks:
            return self._store.headers(first, last)
        newest = next(iter(self._blocks)) + len(self._blocks) - 1
        return [self._blocks[height].block.header for height in range(first, min(last, newest) + 1)]

    def newest_heights(self, at_most: int, limit: int) -> Sequence[int]:
        return self._store.newest_heights(at_most, limit)

    def certificate_from(self, height: int) -> tuple[int, Certificate] | None:
        current = height
        while (stored := self._blocks.get(current)) is not None:
            if stored.certificate is not None:
                return current, stored.certificate
            current += 1
        return self._store.certificate_from(current)

    def place_of(self, tx_hash: bytes) -> tuple[int, int] | None:
        return self._tx_positions.get(tx_hash) or self._store.place_of(tx_hash)

    def height_naming(self, digest: bytes, newest: int) -> int | None:
        return self._store.height_naming(digest, newest)

    def events(self, after: int, limit: int) -> Sequence[StoredEvent]:
        return self._store.events(after, limit)

    def changes(self, height: int) -> Changes | None:
        return self._store.changes(height)

    def newest_snapshot(self, at_most: int | None = None) -> SnapshotImage | None:
        return self._store.newest_snapshot(at_most)
