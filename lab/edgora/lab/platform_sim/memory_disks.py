"""The stores of simulated nodes, in memory. A forked process has its own, and a node that restarts finds its old ones."""

import errno
from collections import defaultdict
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any, cast

from edgora.adapters.disk.archive_db import ArchiveDb
from edgora.adapters.disk.journal_db import JournalDb
from edgora.node.api_node import Disk
from edgora.node.host.settings import NodeSettings
from edgora.ports.blobs import StorageArea, Stored
from edgora.ports.clock import Clock
from edgora.ports.files import FoundFile
from edgora.wire.tasks.files import Manifest

_DISK_BYTES = 64 * 2**30


class MemoryDisks:
    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._disks: dict[int, Disk] = {}

    def open(self, settings: NodeSettings) -> Disk:
        if settings.index not in self._disks:
            blobs, chunks = cast("Any", _Blobs(self._clock)), cast("Any", _Chunks(self._clock, settings.data_dir))
            self._disks[settings.index] = Disk(_Journal(None), blobs, _Archive(None), chunks)
        return self._disks[settings.index]

    def close(self) -> None:
        for disk in self._disks.values():
            JournalDb.close(disk.journal)
            ArchiveDb.close(disk.archive)


class _StaysOpen:
    def close(self) -> None:
        """Keep the content for the node's next start."""


class _Journal(_StaysOpen, JournalDb):
    pass


class _Archive(_StaysOpen, ArchiveDb):
    pass


class _Blobs(_StaysOpen):
    """A `ports.blobs.Blobs`."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._areas = defaultdict[StorageArea, dict[bytes, tuple[bytes, int]]](dict)

    def put(self, area: StorageArea, key: bytes, data: bytes, **_: bool) -> None:
        self._areas[area][key] = data, self._clock.now_ms()

    def together(self, **_: bool) -> nullcontext[None]:
        return nullcontext()

    def get(self, area: StorageArea, key: bytes) -> bytes | None:
        return self._areas[area][key][0] if self.has(area, key) else None

    def read(self, area: StorageArea, key: bytes, offset: int, count: int) -> bytes | None:
        return None if (data := self.get(area, key)) is None else data[offset : offset + count]

    def has(self, area: StorageArea, key: bytes) -> bool:
        return key in self._areas[area]

    def size_of(self, area: StorageArea, key: bytes) -> int | None:
        return None if (data := self.get(area, key)) is None else len(data)

    def delete(self, area: StorageArea, key: bytes) -> None:
        self._areas[area].pop(key, None)

    def all(self, area: StorageArea) -> list[Stored]:
        return [Stored(key, len(data), stored_ms) for key, (data, stored_ms) in self._areas[area].items()]


class _Chunks:
    """A `ports.files.ChunkStore`."""

    def __init__(self, clock: Clock, folder: Path) -> None:
        self._clock, self._folder = clock, folder
        self._files: dict[bytes, tuple[FoundFile, dict[int, bytes]]] = {}

    def _file(self, manifest: Manifest) -> tuple[FoundFile, dict[int, bytes]]:
        if not self.exists(manifest):
            raise FileNotFoundError(errno.ENOENT, "no such file")
        return self._files[manifest.id]

    def _change(self, manifest: Manifest, **changes: Any) -> None:
        found, chunks = self._file(manifest)
        self._files[manifest.id] = found._replace(**changes), chunks

    def found(self) -> Iterator[FoundFile]:
        return (found for found, _ in self._files.values())

    def total_bytes(self) -> int:
        return _DISK_BYTES

    def free_bytes(self) -> int:
        return _DISK_BYTES

    def exists(self, manifest: Manifest) -> bool:
        return manifest.id in self._files

    def create(self, manifest: Manifest, account: bytes, task: bytes) -> None:
        found = FoundFile(manifest, complete=False, account=account, task=task, used_ms=self._clock.now_ms())
        self._files[manifest.id] = found, {}

    def set_account(self, manifest: Manifest, account: bytes) -> None:
        self._change(manifest, account=account)

    def touch(self, manifest: Manifest, now_ms: int) -> None:
        self._change(manifest, used_ms=now_ms)

    def write(self, manifest: Manifest, index: int, chunk: bytes | memoryview) -> None:
        self._file(manifest)[1][index] = bytes(chunk)

    def uncache(self, manifest: Manifest) -> None:
        """There is no cache."""

    def read(self, manifest: Manifest, index: int) -> bytes:
        return self._file(manifest)[1].get(index, b"")

    def missing(self, manifest: Manifest) -> set[int]:
        return {index for index in range(manifest.chunks) if not manifest.matches(index, self.read(manifest, index))}

    def mark_complete(self, manifest: Manifest) -> None:
        self._change(manifest, complete=True)

    def mark_incomplete(self, manifest: Manifest) -> None:
        self._change(manifest, complete=False)

    def discard(self, manifest: Manifest) -> Path:
        self._files.pop(manifest.id, None)
        return self._folder / "discarded"
