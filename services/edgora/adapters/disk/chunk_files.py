"""Chunked files on disk, as they arrived: a private file is ciphertext here. Each is one sparse file, named by its id.

    uint8 complete || account that pays (20 bytes) || task whose result it is (32 bytes) || manifest || the chunks

`complete` is set only after all chunks were flushed. Nothing else records which chunks have arrived: after a restart,
hashing an incomplete file finds that out, whatever a crash has left. The modification time is the time of last use.
"""

import os
import shutil
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path
from struct import Struct
from struct import error as struct_error

from edgora.foundation.fsync import sync, sync_directory
from edgora.ports.files import FoundFile
from edgora.wire.errors import WireError
from edgora.wire.tasks.files import MAX_MANIFEST_BYTES, Manifest

_HEADER = Struct(">?20s32s")
_FLUSH_EVERY = 16
"""Chunks between two flushes. Flushing a gigabyte at once would hold up the ledger's log, on the same disk, for seconds."""


class ChunkFiles:
    """A `ports.files.ChunkStore`."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._writes, self._discards = count(1), count()
        folder.mkdir(parents=True, exist_ok=True)

    def _path(self, manifest: Manifest) -> Path:
        return self._folder / manifest.id.hex()

    @contextmanager
    def _open(self, manifest: Manifest, flags: int) -> Iterator[int]:
        descriptor = os.open(self._path(manifest), flags, 0o600)
        try:
            yield descriptor
        finally:
            os.close(descriptor)

    def found(self) -> Iterator[FoundFile]:
        for path in self._folder.iterdir():
            if not path.is_file():  # lost+found, if the folder is a disk of its own
                continue
            try:
                with path.open("rb") as file:
                    complete, account, task = _HEADER.unpack(file.read(_HEADER.size))
                    start = file.read(MAX_MANIFEST_BYTES)
                manifest = Manifest.unpack(start[: Manifest.length(start)], bytes.fromhex(path.name))
            except struct_error, ValueError, WireError:
                path.unlink()
                continue
            used_ms = path.stat().st_mtime_ns // 1_000_000
            yield FoundFile(manifest, complete, account if any(account) else b"", task if any(task) else b"", used_ms)

    def total_bytes(self) -> int:
        return shutil.disk_usage(self._folder).total

    def free_bytes(self) -> int:
        return shutil.disk_usage(self._folder).free

    def exists(self, manifest: Manifest) -> bool:
        return self._path(manifest).exists()

    def create(self, manifest: Manifest, account: bytes, task: bytes) -> None:
        with self._open(manifest, os.O_WRONLY | os.O_CREAT | os.O_TRUNC) as descriptor:
            _write_all(descriptor, _HEADER.pack(False, account, task) + manifest.packed, 0)

    def set_account(self, manifest: Manifest, account: bytes) -> None:
        with self._open(manifest, os.O_WRONLY) as descriptor:
            _write_all(descriptor, account, 1)

    def touch(self, manifest: Manifest, now_ms: int) -> None:
        os.utime(self._path(manifest), (now_ms / 1000, now_ms / 1000))

    def write(self, manifest: Manifest, index: int, chunk: bytes | memoryview) -> None:
        with self._open(manifest, os.O_WRONLY) as descriptor:
            _write_all(descriptor, chunk, start := _HEADER.size + len(manifest.packed) + manifest.span(index)[0])
            if sys.platform == "linux":  # it then begins to write, while the next chunks arrive
                os.posix_fadvise(descriptor, start, len(chunk), os.POSIX_FADV_DONTNEED)
            if next(self._writes) % _FLUSH_EVERY == 0:
                sync(descriptor)

    def uncache(self, manifest: Manifest) -> None:
        if sys.platform == "linux":
            with self._open(manifest, os.O_RDONLY) as descriptor:
                os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)

    def read(self, manifest: Manifest, index: int) -> bytes:
        offset, length = manifest.span(index)
        with self._open(manifest, os.O_RDONLY) as descriptor:
            return os.pread(descriptor, length, _HEADER.size + len(manifest.packed) + offset)

    def missing(self, manifest: Manifest) -> set[int]:
        return {index for index in range(manifest.chunks) if not manifest.matches(index, self.read(manifest, index))}

    def mark_complete(self, manifest: Manifest) -> None:
        """The mark itself is not flushed: if it is lost, the file is hashed again."""
        with self._open(manifest, os.O_WRONLY) as descriptor:
            sync(descriptor)
            sync_directory(self._folder)
            _write_all(descriptor, b"\x01", 0)

    def mark_incomplete(self, manifest: Manifest) -> None:
        with self._open(manifest, os.O_WRONLY) as descriptor:
            _write_all(descriptor, b"\x00", 0)

    def discard(self, manifest: Manifest) -> Path:
        trash = self._folder / f"discarded-{next(self._discards)}"
        with suppress(OSError):
            self._path(manifest).rename(trash)
        return trash


def _write_all(descriptor: int, data: bytes | memoryview, offset: int) -> None:
    written = 0
    while written < len(data):  # a disk that fills up takes a part, and fails the next call
        written += os.pwrite(descriptor, memoryview(data)[written:], offset + written)
