"""Where a node's API half keeps what it tells of old tasks, rounds and batches."""

from collections.abc import Iterable, Mapping, Sequence
from enum import StrEnum
from typing import NamedTuple, Protocol

__all__ = ["Kept", "Room", "Shelf"]


class Room(StrEnum):
    TASKS = "tasks"
    ROUNDS = "rounds"
    BATCHES = "batches"
    WORK = "work_rounds"


class Kept(NamedTuple):
    """A record. Its key finds it, and lists are in the order of its number."""

    key: bytes
    number: int
    data: bytes
    labels: Mapping[str, int | bytes | None] = {}
    """Of a task: ue, kernel, source, executor, state. Lists can be asked for by them."""


class Shelf(Protocol):
    def get(self, room: Room, key: bytes) -> bytes | None: ...

    def newest(
        self, room: Room, below: int | None, limit: int, labels: Mapping[str, int | bytes] = {}
    ) -> Sequence[tuple[int, bytes]]:
        """(number, data) of records with a lower number, the highest first; `server` is a task's source or executor."""
        ...

    def save(self, records: Iterable[tuple[Room, Kept]], summary: bytes) -> None:
        """Store records, or replace them, together with a summary of all that is saved: all of it or nothing."""
        ...

    def forget(self, room: Room, below: int) -> None:
        """Delete the records with lower numbers."""
        ...

    def summary(self) -> bytes | None:
        """What the last `save` was told."""
        ...

    def close(self) -> None: ...
