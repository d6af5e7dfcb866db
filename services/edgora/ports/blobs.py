"""A node's storage for large data: modules, sealed inputs, results and logs. It holds only ciphertext and code."""

from collections.abc import Iterable
from contextlib import AbstractContextManager
from enum import StrEnum
from typing import NamedTuple, Protocol


class StorageArea(StrEnum):
    """A kind of blob. Each kind has its own key space."""

    MODULES = "modules"
    INPUTS = "inputs"
    RESULTS = "results"
    LOGS = "logs"
    """The sealed logs of runs on this server. Each is meant for the UE that owns the task."""
    CALLS = "calls"
    """The sealed calls of the packs that this server has answered in channels, for their auditors."""


class Stored(NamedTuple):
    """What a listing says about one blob: its key, its size in bytes, and when it was stored."""

    key: bytes
    octets: int
    stored_ms: int
    """The Unix time in ms when the blob was stored, by the machine's clock."""


class Blobs(Protocol):
    def put(self, area: StorageArea, key: bytes, data: bytes, *, durable: bool = True) -> None:
        """Store `data` under a 32-byte key, replacing any old value.

        The blob is durable when the call returns. Pass `durable=False` for a copy of data that other nodes have too.
        A power failure may lose or damage that copy.
        """
        ...

    def together(self, *, durable: bool) -> AbstractContextManager[object]:
        """Write the small blobs that are put in the block at its end, with one flush. If it fails, any may be missing."""
        ...

    def get(self, area: StorageArea, key: bytes) -> bytes | None: ...

    def read(self, area: StorageArea, key: bytes, offset: int, count: int) -> bytes | None:
        """Return up to `count` bytes of a blob; None if it does not exist."""
        ...

    def has(self, area: StorageArea, key: bytes) -> bool: ...

    def size_of(self, area: StorageArea, key: bytes) -> int | None:
        """The blob's size in bytes; None if it does not exist."""
        ...

    def delete(self, area: StorageArea, key: bytes) -> None:
        """Delete the blob if it exists."""
        ...

    def all(self, area: StorageArea) -> Iterable[Stored]: ...
