"""A simulated disk (ledger.md 12 and 19).

A crash keeps all synced data and a random prefix of the rest, which may end inside a record. The production code then
scans the torn log. Records are encoded to bytes only when a crash needs them.
"""

import copy
import random
from collections.abc import Sequence
from typing import NamedTuple

from edgora.lab.protocol_sim.violation import Violation
from edgora.ledger.effects import SnapshotImage
from edgora.ledger.storage.snapshot import decode_snapshot, encode_snapshot
from edgora.ledger.storage.wal import SEGMENT_OCTETS, LogCursor, scan
from edgora.wire.ledger import pbft

_PADDING_OCTETS = 64
"""The number of zero bytes after the content of a segment, as in a preallocated file."""

_MAX_LOST_RECORDS = 30
"""The maximum number of synced records that a disk with `loses_synced` loses in one crash."""


class _Segment(NamedTuple):
    first_index: int
    """The log index of the segment's first record."""
    records: list[pbft.WalRecord]


class _Snapshot(NamedTuple):
    log_index: int
    """The snapshot is durable once the log is synced up to this index."""
    image: SnapshotImage


class Disk:
    """The log segments and snapshots of one replica."""

    def __init__(
        self,
        rng: random.Random,
        segment_octets: int = SEGMENT_OCTETS,
        *,
        has_complete_log: bool = True,
        loses_synced: bool = False,
    ) -> None:
        """If `loses_synced` is true, a crash may also lose synced records."""
        self._rng = rng
        self._loses_synced = loses_synced
        self.has_complete_log = has_complete_log
        """Whether the log is known to hold all that this validator signed (see `DurableState.log_is_complete`)."""
        self._segment_octets = segment_octets
        self._segments = [_Segment(0, [])]
        self._next_index = 0
        self._synced_index = 0
        self._unsynced: list[pbft.WalRecord] = []
        self._snapshots: list[_Snapshot] = []
        """The snapshots, oldest first."""
        self._compactions: list[tuple[int, int]] = []
        """The pending compactions, as (log index that must be durable first, first log index to keep)."""
        self.is_merging = False
        """Set by fault injection: the node's block store is busy, so snapshots and compactions have to wait."""
        self._delayed_snapshots: list[_Snapshot] = []

    @property
    def written(self) -> int:
        """The log index after the last written record."""
        return self._next_index

    @property
    def synced(self) -> int:
        """The log index after the last durable record."""
        return self._synced_index

    def copy(self) -> "Disk":
        """Return a disk that durably holds all that is written to this one."""
        twin: Disk = copy.copy(self)
        twin._segments = [_Segment(first, list(records)) for first, records in self._segments]
        twin._snapshots, twin._synced_index = list(self._snapshots), self._next_index
        twin._unsynced, twin._compactions, twin._delayed_snapshots = [], [], []
        return twin

    def append(self, records: Sequence[pbft.WalRecord], snapshot: SnapshotImage | None, *, compacted: bool) -> None:
        """Write the records and the snapshot of one replica step, without syncing them.

        If `compacted` is true, the records start a new segment, which replaces the older ones once it is durable.
        """
        if snapshot is not None:
            image = snapshot._replace(state=dict(snapshot.state))
            snapshots = self._delayed_snapshots if self.is_merging else self._snapshots
            snapshots.append(_Snapshot(self._next_index + len(records), image))
        if compacted:
            self._segments.append(_Segment(self._next_index, []))
            self._compactions.append((self._next_index + len(records), self._next_index))
        self._segments[-1].records.extend(records)
        self._unsynced.extend(records)
        self._next_index += len(records)

    def sync(self, position: int) -> list[pbft.WalRecord]:
        """Complete an fsync that covers the log up to `position`. Return the records that became durable."""
        count = max(0, position - self._synced_index)
        synced_records, self._unsynced = self._unsynced[:count], self._unsynced[count:]
        self._synced_index += count
        due = [] if self.is_merging else [(index, first) for index, first in self._compactions if index <= position]
        for required_index, first in due:
            self._compactions.remove((required_index, first))
            self._segments = [s for s in self._segments if s.first_index >= first]
            durable = [s for s in self._snapshots if s.log_index <= position]
            self._snapshots = durable[-1:] + [s for s in self._snapshots if s.log_index > position]
        return synced_records

    def finish_merge(self) -> None:
        """End the block store's busy period and write the snapshots that waited."""
        self.is_merging = False
        self._snapshots += self._delayed_snapshots
        self._delayed_snapshots.clear()

    def layout(self, end: int | None = None) -> list[tuple[int, bytearray]]:
        """Encode the log, synced or not, as (first index, bytes) per segment. `end` is an exclusive index limit."""
        files: list[tuple[int, bytearray]] = []
        for segment in self._segments:
            cursor = LogCursor(segment.first_index, None, 0, self._segment_octets)
            count = None if end is None else max(0, end - segment.first_index)
            for write in cursor.place(segment.records[:count]):
                if write.offset == 0:
                    files.append((write.segment, bytearray()))
                _, content = files[-1]
                content[write.offset :] = write.data
        return files

    def crash(self) -> None:
        """Lose a random part of the unsynced data. The next boot reads what remains."""
        if self._loses_synced:
            self._synced_index = max(
                self._segments[0].first_index, self._synced_index - self._rng.randint(0, _MAX_LOST_RECORDS)
            )
        survivors = self._tear_files()
        scanned = scan([(first, bytes(data)) for first, data in survivors], self._segment_octets)
        synced = self._synced_index
        next_index = scanned.cursor.next_index if survivors else synced
        if next_index < synced:
            raise Violation("P3", f"the log scan lost synced records {next_index}..{synced - 1}")  # P3: durability
        self._compactions.clear()
        self._unsynced.clear()
        self._delayed_snapshots.clear()
        self.is_merging = False
        self._segments = [_Segment(first, []) for first, _ in survivors] or [_Segment(next_index, [])]
        for index, record in zip(scanned.indices, scanned.records, strict=True):
            segment = max((s for s in self._segments if s.first_index <= index), key=lambda s: s.first_index)
            segment.records.append(record)
        self._segments = [s for s in self._segments if s.records] or [_Segment(next_index, [])]
        self._next_index = self._synced_index = next_index
        # A snapshot is a separate file: an unsynced one survives whole or not at all, independently of the records.
        self._snapshots = [
            _Snapshot(min(log_index, next_index), decode_snapshot(encode_snapshot(image)))
            for log_index, image in self._snapshots
            if log_index <= synced or self._rng.random() < 0.5
        ]

    def boot(self) -> tuple[SnapshotImage | None, tuple[pbft.WalRecord, ...]]:
        """Return the newest snapshot and all records that remain in the log."""
        newest = self._snapshots[-1].image if self._snapshots else None
        return newest, tuple(r for s in self._segments for r in s.records)

    def _tear_files(self) -> list[tuple[int, bytearray]]:
        """Return the segment files as a crash leaves them: all synced bytes, then a random prefix of the rest."""
        files = self.layout()
        synced_sizes = {first: len(data) for first, data in self.layout(self._synced_index)}
        unsynced_octets = sum(len(data) - synced_sizes.get(first, 0) for first, data in files)
        budget = self._rng.randint(0, unsynced_octets)  # how many of them survive
        survivors: list[tuple[int, bytearray]] = []
        for first, data in files:
            synced_size = synced_sizes.get(first, 0)
            extra = min(len(data) - synced_size, budget)
            budget -= extra
            size = synced_size + extra
            if size == 0:
                break
            is_torn = size < len(data)
            tail = bytes(_PADDING_OCTETS)
            if is_torn and self._rng.random() < 0.3:  # a torn write may leave garbage
                tail = self._rng.randbytes(self._rng.randint(1, 8)) + tail
            survivors.append((first, data[:size] + tail))
            if is_torn:
                break
        return survivors
