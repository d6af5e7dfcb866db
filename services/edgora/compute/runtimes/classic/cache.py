"""An LRU cache of compiled WASM modules by digest, in memory and optionally in a folder on disk.

An evicted module is compiled again when it is next needed.

The folder holds machine code that will be executed, so only the node may have write access to it. Each file is a
SHA-256 checksum followed by the encoded Artifact. A damaged file counts as missing. Each engine version and
configuration (`ENGINE`) has its own subfolder.
"""

import hashlib
import os
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec
from cachetools import FIFOCache, LRUCache

from edgora.compute.runtimes.classic.engine import ENGINE
from edgora.foundation.fsync import write_atomically
from edgora.wire.encoding.codec import U16, decode, encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import WireError
from edgora.wire.tasks.module import BadModule
from edgora.wire.units import ModuleDigest

_REFUSALS: Final = 1024
"""The number of bad modules whose error is cached."""
_CHECKSUM_BYTES: Final = 32
_MAX_TEMP_AGE_S: Final = 600
"""A temporary file that is older than this many seconds is left over from a crash."""


class Artifact(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A module's machine code, and the properties from its ModuleInfo that a run needs."""

    wasi: bool
    """Whether it is a WASI program, not a bare module."""
    has_start: bool
    """Whether it has a start function, which runs when it is instantiated."""
    memory_pages: U16
    """The initial size of its memory, in pages of 64 KiB."""
    code: bytes

    def __repr__(self) -> str:
        return f"Artifact({len(self.code)} bytes)"


class ArtifactCache:
    """A thread-safe cache of artifacts by module digest."""

    def __init__(self, octets: int, folder: Path | None = None, folder_octets: int = 2**30) -> None:
        """Keep at most `octets` bytes in memory, and at most `folder_octets` bytes in `folder`."""
        self._folder_limit = folder_octets
        self._in_memory = LRUCache[bytes, Artifact](octets, lambda artifact: len(artifact.code))
        self._bad_modules = FIFOCache[bytes, str](_REFUSALS)  # the error message, by digest
        self._build_locks: dict[bytes, threading.Lock] = {}
        self._lock = threading.Lock()
        self._folder = None if folder is None else folder / keccak(ENGINE.encode()).hex()[:16]
        if self._folder is not None:
            self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)

    def get(self, digest: ModuleDigest) -> Artifact | None:
        """Return the artifact from memory or disk, or None. Raises BadModule if the module is known to be bad."""
        with self._lock:
            if digest in self._bad_modules:
                raise BadModule(self._bad_modules[digest])
            if (artifact := self._in_memory.get(digest)) is not None:
                return artifact
        artifact = self._load_file(digest)
        if artifact is not None:
            self._store_in_memory(digest, artifact)
        return artifact

    def get_or_make(self, digest: ModuleDigest, make: Callable[[], Artifact]) -> Artifact:
        """Return the artifact, calling `make` on a miss while concurrent callers wait. A BadModule is cached too."""
        with self._lock:
            build_lock = self._build_locks.setdefault(digest, threading.Lock())
        try:
            with build_lock:
                artifact = self.get(digest)
                if artifact is None:
                    artifact = self._build(digest, make)
                return artifact
        finally:
            with self._lock:
                self._build_locks.pop(digest, None)

    def _build(self, digest: ModuleDigest, make: Callable[[], Artifact]) -> Artifact:
        try:
            artifact = make()
        except BadModule as error:
            with self._lock:
                self._bad_modules[digest] = error.detail
            raise
        self._store_in_memory(digest, artifact)
        self._save_file(digest, artifact)
        return artifact

    def _store_in_memory(self, digest: ModuleDigest, artifact: Artifact) -> None:
        with self._lock:
            if len(artifact.code) <= self._in_memory.maxsize:
                self._in_memory[digest] = artifact

    def _load_file(self, digest: ModuleDigest) -> Artifact | None:
        if self._folder is None:
            return None
        try:
            path = self._folder / digest.hex()
            stored = path.read_bytes()
            payload = stored[_CHECKSUM_BYTES:]
            artifact = decode(payload, Artifact) if _with_checksum(payload) == stored else None
        except OSError, WireError:
            return None
        with suppress(OSError):  # a read-only folder still works
            os.utime(path)  # marks the file as recently used
        return artifact

    def _save_file(self, digest: ModuleDigest, artifact: Artifact) -> None:
        """Write the file atomically. Ignore errors: a missing file only means that the module is compiled again."""
        if self._folder is None:
            return
        with suppress(OSError):
            write_atomically(self._folder / digest.hex(), _with_checksum(encode(artifact)), mode=0o600, flush=False)
            evict_files(self._folder, self._folder_limit)


def evict_files(folder: Path, limit: int, *, spare: str | None = None) -> None:
    """Delete the least recently used files until the folder fits its limit, except those whose stem is `spare`.

    Other threads and processes use the folder too, so files may vanish meanwhile.
    """
    files = []
    for file in folder.iterdir():
        with suppress(FileNotFoundError):
            stat = file.stat()
            being_written = bool(file.suffix) and stat.st_mtime >= time.time() - _MAX_TEMP_AGE_S
            if not being_written and file.stem != spare:
                files.append((file, stat))
    excess = sum(stat.st_size for _, stat in files) - limit
    for file, stat in sorted(files, key=lambda entry: entry[1].st_mtime_ns):
        if excess <= 0:
            break
        file.unlink(missing_ok=True)
        excess -= stat.st_size


def _with_checksum(octets: bytes) -> bytes:
    return hashlib.sha256(octets).digest() + octets
