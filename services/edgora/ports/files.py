"""Where a node keeps the chunks of files, and how it reaches the files of other nodes."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple, Protocol

from edgora.wire.errors import Unavailable
from edgora.wire.tasks.files import Manifest


class FoundFile(NamedTuple):
    manifest: Manifest
    complete: bool
    account: bytes
    """Empty for a stranger's upload."""
    task: bytes
    """Empty unless the file is a result."""
    used_ms: int


class ChunkStore(Protocol):
    """Any thread may call any method. They raise OSError, also if the file is gone."""

    def found(self) -> Iterator[FoundFile]:
        """List the files, and delete what a crash left unusable. Call it before any other method."""
        ...

    def total_bytes(self) -> int:
        """The size of the disk."""
        ...

    def free_bytes(self) -> int: ...

    def exists(self, manifest: Manifest) -> bool: ...

    def create(self, manifest: Manifest, account: bytes, task: bytes) -> None: ...

    def set_account(self, manifest: Manifest, account: bytes) -> None: ...

    def touch(self, manifest: Manifest, now_ms: int) -> None: ...

    def write(self, manifest: Manifest, index: int, chunk: bytes | memoryview) -> None: ...

    def uncache(self, manifest: Manifest) -> None:
        """Say that what has been written will probably not be read soon."""

    def read(self, manifest: Manifest, index: int) -> bytes:
        """Return what is in a chunk's place, unchecked."""
        ...

    def missing(self, manifest: Manifest) -> set[int]:
        """Hash the whole file, and return the chunks that are not right."""
        ...

    def mark_complete(self, manifest: Manifest) -> None:
        """Make the file durable."""
        ...

    def mark_incomplete(self, manifest: Manifest) -> None: ...

    def discard(self, manifest: Manifest) -> Path:
        """Free the file's name at once. The caller unlinks the returned path, which takes long for a large file."""
        ...


class NotThere(Unavailable):
    """The other node has answered with status 404."""


class PeerApi(Protocol):
    received_bytes: int
    """The size of all bodies that `get` has read."""

    async def get(
        self, base_url: str, path: str, limit: int, timeout_s: float, headers: Mapping[str, str] | None = None
    ) -> bytes:
        """Return a body of at most `limit` bytes. Raises Conflict for status 409, and Unavailable for all else.

        `timeout_s` is how long the reply may stand still. One that moves may take as long as `limit` does at the lowest
        rate (`timeouts.postpone`).
        """
        ...

    async def close(self) -> None: ...
