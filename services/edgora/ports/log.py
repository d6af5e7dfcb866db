"""The replica's write-ahead log, which holds the records that must be durable before a vote is sent (ledger.md 12)."""

from collections.abc import Sequence
from typing import Protocol

from edgora.wire.ledger.pbft import WalRecord


class Log(Protocol):
    """A write-ahead log. `append` is cheap; `flush` waits for the disk."""

    @property
    def end(self) -> int:
        """The index after the last record. Records that existed when the log was opened are durable."""
        ...

    def append(self, records: Sequence[WalRecord], *, compacted: bool = False) -> int:
        """Buffer records and return the index after the last one.

        With `compacted`, the records start a new segment, which later replaces all older segments.
        """
        ...

    def write(self) -> None:
        """Pass all appended records to the OS without fsync. They survive a process crash, but not a power failure.

        Raises Broken as `flush` does.
        """
        ...

    def flush(self) -> int:
        """Make all records durable that were appended before the call. Return the index up to which the log is durable.

        Raises Broken after a short write or a failed write or sync. The caller must not retry: the process must exit.
        """
        ...

    def drop_before(self, index: int) -> None:
        """Delete segments that hold only records below index."""
        ...

    def close(self) -> None: ...
