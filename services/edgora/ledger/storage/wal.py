"""The byte format of the write-ahead log (ledger.md 12). This module does no I/O.

A log is a sequence of segments, each named by the index of its first record. A segment is

    magic (8) | first index (u64) | record | record | ... | zeros up to its preallocated size

and a record, all integers big endian,

    payload length (u32) | crc32c of all that follows (u32) | type (u8) | epoch (u64) | index (u64) | payload

The index grows by one from record to record, so a missing record is detected. The epoch names the validator set.

After a crash the last records may be torn. They are cut off, which is safe, because nothing that depends on them was
sent. A valid record after the damage, a gap, or damage in an older segment means that a vote may be lost. Then the log
is refused and never repaired, because a replica that forgets a vote is a faulty one.
"""

import re
import struct
from collections.abc import Sequence
from typing import NamedTuple

from edgora.ledger.storage.crc32c import crc32c
from edgora.wire.errors import Broken, WireError
from edgora.wire.ledger import pbft

SEGMENT_OCTETS = 64 * 2**20
HEADER_OCTETS = 16  # of a segment: magic and first index
_MAGIC = b"EDGORAW1"
_FRAME = struct.Struct(">IIBQQ")  # what precedes a payload: length, checksum, type, epoch, index
_TYPE_OFFSET = 8  # where the type stands in a record; the checksum covers everything from here on
_MAX_PAYLOAD = 8 * 2**20  # above any record: a block is 512 KiB, a NEW_VIEW at most 64 view changes


class Write(NamedTuple):
    """Bytes to write at `offset` of the segment whose first index is `segment`. Offset 0 creates the segment."""

    segment: int
    offset: int
    data: bytes


class Scan(NamedTuple):
    """The contents of a log, as read by `scan`."""

    records: tuple[pbft.WalRecord, ...]
    indices: tuple[int, ...]
    """The index of each of `records`."""
    cursor: "LogCursor"
    """Where the next record goes."""
    torn: int
    """The length of the torn tail, in bytes.

    If it is not 0, the caller must truncate or zero the last segment from the cursor on, and fsync it, before
    appending.
    """


class LogCursor:
    """Where the next record goes."""

    __slots__ = ("next_index", "offset", "segment", "segment_octets")

    def __init__(
        self, next_index: int = 0, segment: int | None = None, offset: int = 0, segment_octets: int = SEGMENT_OCTETS
    ) -> None:
        self.next_index = next_index
        self.segment = segment
        """The first index of the open segment; None if the next record starts a new segment."""
        self.offset = offset
        self.segment_octets = segment_octets

    def place(self, records: Sequence[pbft.WalRecord]) -> list[Write]:
        """Return the writes that append these records, one per segment, and advance the cursor."""
        writes: list[Write] = []
        parts: list[bytes] = []  # the next write: `size` bytes at offset `start`
        start, size = self.offset, 0
        for record in records:
            data = frame(self.next_index, record)
            if self.segment is None or self.offset + size + len(data) > self.segment_octets:
                if parts and self.segment is not None:
                    writes.append(Write(self.segment, start, b"".join(parts)))
                self.segment, self.offset = self.next_index, 0
                parts = [_MAGIC + self.next_index.to_bytes(8, "big")]
                start, size = 0, HEADER_OCTETS
            parts.append(data)
            size += len(data)
            self.next_index += 1
        if parts and self.segment is not None:
            writes.append(Write(self.segment, start, b"".join(parts)))
            self.offset = start + size
        return writes


def frame(index: int, record: pbft.WalRecord) -> bytes:
    """Encode one record with its length, checksum and index."""
    payload = pbft.encode_record(record)
    kind = record.__struct_config__.tag
    assert isinstance(kind, int)
    body = kind.to_bytes(1, "big") + record.epoch.to_bytes(8, "big") + index.to_bytes(8, "big") + payload
    return len(payload).to_bytes(4, "big") + crc32c(body).to_bytes(4, "big") + body


def _record_at(data: bytes, offset: int) -> tuple[int, int, pbft.WalRecord] | None:
    """Return (index, end offset, record) for the record at `offset`; None if no valid record starts there."""
    if offset + _FRAME.size > len(data):
        return None
    length, checksum, kind, epoch, index = _FRAME.unpack_from(data, offset)
    end = offset + _FRAME.size + length
    if not 0 < length <= _MAX_PAYLOAD or end > len(data):
        return None
    if crc32c(data[offset + _TYPE_OFFSET : end]) != checksum:
        return None
    try:
        record = pbft.decode_record(data[offset + _FRAME.size : end])
    except WireError:
        return None
    if record.__struct_config__.tag != kind or record.epoch != epoch:
        return None
    return index, end, record


def _find_later_record(data: bytes, offset: int, expected: int) -> int | None:
    """Search past `offset` for a valid record with an index above `expected`. Return its index, or None."""
    # The upper five bytes of a later index equal those of the expected index, or are greater by one.
    index_prefixes = [(expected >> 24) + carry for carry in (0, 1)]
    prefix_pattern = b"|".join(re.escape(value.to_bytes(5, "big")) for value in index_prefixes)
    # Match a type byte (1 to 127), any epoch, and such an index. The lookahead lets matches overlap.
    candidates = re.compile(b"(?s)(?=[\\x01-\\x7f].{8}(?:" + prefix_pattern + b"))")
    for match in candidates.finditer(data, offset + 1 + _TYPE_OFFSET):
        parsed = _record_at(data, match.start() - _TYPE_OFFSET)
        if parsed is not None:
            index, _, _ = parsed
            if index > expected:
                return index
    return None


def _has_no_record(data: bytes, first_index: int) -> bool:
    """Whether a segment with a wrong header holds no valid record, neither right after the header nor further on."""
    return _find_later_record(data, 0, max(first_index - 1, 0)) is None and not _record_at(data, HEADER_OCTETS)


def scan(segments: Sequence[tuple[int, bytes]], segment_octets: int = SEGMENT_OCTETS) -> Scan:
    """Read a whole log, as (first index, content) of each segment in order. Raises Broken if records may be lost."""
    records: list[pbft.WalRecord] = []
    indices: list[int] = []
    cursor = LogCursor(segment_octets=segment_octets)
    torn_octets = 0
    for position, (first_index, data) in enumerate(segments):
        is_last = position == len(segments) - 1
        if position > 0 and first_index != cursor.next_index:
            raise Broken(f"log segment {first_index} follows record {cursor.next_index - 1}: records are missing")
        if position == 0:
            cursor.next_index = first_index
        if data[:HEADER_OCTETS] != _MAGIC + first_index.to_bytes(8, "big"):
            if is_last and _has_no_record(data, first_index):
                # The segment was created but never synced, so nothing relies on it.
                return Scan(tuple(records), tuple(indices), _new_segment_cursor(cursor), _content_end(data))
            raise Broken(f"log segment {first_index} has a wrong header; a log is not repaired, restore it or re-join")
        offset = HEADER_OCTETS
        content_end = _content_end(data)
        while offset < content_end:
            parsed = _record_at(data, offset)
            if parsed is None:
                if not is_last:
                    raise Broken(f"log segment {first_index} is damaged at byte {offset} and later segments exist")
                later_index = _find_later_record(data, offset, cursor.next_index)
                if later_index is not None:
                    raise Broken(
                        f"log segment {first_index} is damaged at byte {offset} and record {later_index} follows"
                    )
                torn_octets = content_end - offset
                break
            index, end, record = parsed
            if index != cursor.next_index:
                raise Broken(f"log segment {first_index} holds record {index} where {cursor.next_index} is due")
            records.append(record)
            indices.append(index)
            cursor.next_index += 1
            offset = end
        cursor.segment, cursor.offset = first_index, offset
    return Scan(tuple(records), tuple(indices), cursor, torn_octets)


def _content_end(data: bytes) -> int:
    """Return the length without the zeros at the end. `rstrip` alone would visit a segment's 64 MiB byte by byte."""
    end, zeros = len(data), bytes(4096)
    while data.endswith(zeros, 0, end):
        end -= len(zeros)
    return len(data[:end].rstrip(b"\0"))


def _new_segment_cursor(cursor: LogCursor) -> LogCursor:
    """Return a cursor with the same next index that starts a new segment."""
    return LogCursor(cursor.next_index, segment=None, offset=0, segment_octets=cursor.segment_octets)
