"""The storage behind a node's archive: the records of past tasks, rounds and batches that the API half serves."""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple, Protocol

__all__ = ["Room", "Shelf", "ShelfRecord"]


class Room(StrEnum):
    """A kind of record. Each kind has its own key space."""

    TASKS = "tasks"
    ROUNDS = "rounds"
    BATCHES = "batches"
    WORK = "work_rounds"


class ShelfRecord(NamedTuple):
    """A stored record. Lookups use `key`, and listings are sorted by `number`."""

    key: bytes
    number: int
    data: bytes
    labels: Mapping[str, int | bytes | None] = {}
    """The fields by which listings can be filtered. A task has ue, kernel, source, executor and state."""


class Shelf(Protocol):
    """One table for each kind of record, and one summary of them all. Records and summary are opaque bytes."""

    def get(self, room: Room, key: bytes) -> bytes | None: ...

    def newest(
        self, room: Room, below: int | None, limit: int, labels: Mapping[str, int | bytes] = {}
    ) -> Sequence[tuple[int, bytes]]:
        """Return (number, data) of up to `limit` records with a number less than `below`, highest number first.

        Only records that match all `labels` are returned. The extra label `server` matches a task's source or executor.
        """
        ...

    def save(self, records: Iterable[tuple[Room, ShelfRecord]], summary: bytes) -> None:
        """Insert or replace records and store `summary`, in one atomic write. The summary describes all saved data."""
        ...

    def forget(self, room: Room, below: int) -> None:
        """Delete the records with a number less than `below`."""
        ...

    def summary(self) -> bytes | None:
        """The summary that the last `save` stored; None before the first one."""
        ...

    def close(self) -> None: ...
