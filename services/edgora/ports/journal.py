"""A small durable key-value store for a node's local data, such as its audit seed and chain cursor.

The ledger does not hold this data. Only one writer, in one process, may use a journal.
"""

from typing import Protocol


class Journal(Protocol):
    def get(self, key: str) -> bytes | None: ...

    def put(self, key: str, value: bytes) -> None:
        """Store a value. It is durable when the call returns."""
        ...

    def close(self) -> None: ...
