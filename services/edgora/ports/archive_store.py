"""The storage behind a node's archive: the records of past tasks, rounds and batches that the API process serves."""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple, Protocol


class RecordKind(StrEnum):
    """A kind of record. Each kind has its own key space."""

    TASKS = "tasks"
    ROUNDS = "rounds"
    BATCHES = "batches"
    WORK = "work_rounds"
    AUDITS = "audits"
    TRANSFERS = "transfers"
    CHAIN_TXS = "chain_txs"


class ArchiveRecord(NamedTuple):
    """A stored record. Lookups use `key`, and listings are sorted by `number`."""

    key: bytes
    number: int
    data: bytes
    labels: Mapping[str, int | bytes | None] = {}
    """The fields by which listings can be filtered. A task has ue, kernel, source, executor and state; a transfer, ue."""


class ArchiveStore(Protocol):
    """One table for each kind of record, and one summary. Records and summary are opaque bytes.

    The archive keeps its totals in the summary, and the height of the last block that the records cover.
    """

    def scratch(self) -> "ArchiveStore":
        """Return an empty store in memory."""

    def get(self, kind: RecordKind, key: bytes) -> bytes | None: ...

    def list_newest(
        self, kind: RecordKind, below: int | None, limit: int, labels: Mapping[str, int | bytes] = {}
    ) -> Sequence[tuple[int, bytes]]:
        """Return (number, data) of up to `limit` records with a number less than `below`, highest number first.

        Only records that match all `labels` are returned. The extra label `server` matches a task's source or executor.
        """
        ...

    def keys_naming(self, kind: RecordKind, part: bytes, newest: int, limit: int) -> Sequence[bytes]:
        """Return the keys of up to `limit` records that contain these bytes. Only so many of the `newest` are read."""
        ...

    def save(
        self, records: Iterable[tuple[RecordKind, ArchiveRecord]], summary: bytes, *, renumbers: bool = False
    ) -> None:
        """Insert or replace records and store `summary`, in one atomic write. The previous summary is dropped.

        With `renumbers`, a record may have the number that another had.
        """
        ...

    def delete_below(self, kind: RecordKind, below: int) -> None:
        """Delete the records with a number less than `below`."""
        ...

    def summary(self) -> bytes | None:
        """The summary that the last `save` stored; None before the first one."""
        ...

    def report_damage(self, cause: str) -> Exception:
        """Note that stored bytes make no sense, and return the error to raise. The store is empty when next opened."""
        ...

    def close(self) -> None: ...
