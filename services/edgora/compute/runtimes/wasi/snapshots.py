"""The snapshots that one server keeps, of loaded models and of Python after its imports. They are in memory, and never on a disk."""

import hashlib
import os
import platform
import tempfile
import threading
import time
import weakref
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import IO, Final

from edgora.compute.limits import Known, Limits, Readable
from edgora.compute.runtimes.children.system import memory_file
from edgora.compute.stop import Stop, Stopped
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.units import Millis

_MOST_BYTES: Final = 4 * 2**30
_MOST_SNAPSHOTS: Final = 64
"""Each holds a file descriptor."""
_PIECE: Final = 2**20
_BLOCK_BYTES: Final = 512


@dataclass(eq=False)
class Snapshot:
    file: IO[bytes] | None = None
    """Has the Image, once the model is loaded."""
    memory_pages: int = 0
    """The memory that loading took, and with which each run starts."""
    kept_bytes: int = 0
    users: int = 0
    _loading: threading.Lock = field(default_factory=threading.Lock)

    @contextmanager
    def turn(self, stop: Stop, until_s: float) -> Iterator[None]:
        """Wait while another task loads the model. Raises Stopped or Unavailable."""
        while not self._loading.acquire(timeout=0.02):
            if stop.asked:
                raise Stopped
            if time.monotonic() > until_s:
                raise Unavailable("the model was not loaded in time")
        try:
            yield
        finally:
            self._loading.release()

    def keep(self, file: IO[bytes], memory_pages: int) -> None:
        """Take a handle of its own on a file that has an Image."""
        self.memory_pages, self.kept_bytes = memory_pages, os.fstat(file.fileno()).st_blocks * _BLOCK_BYTES
        self.file = os.fdopen(os.dup(file.fileno()), "rb", buffering=0)
        weakref.finalize(self, self.file.close)

    @staticmethod
    def new_file(*, is_sealed: bool) -> IO[bytes]:
        """Raises Unavailable or OSError."""
        if platform.system() == "Linux":
            return memory_file("edgora-model")
        if is_sealed:
            raise Unavailable("only on Linux can a server keep a sealed model off its disk")
        return tempfile.TemporaryFile()


class Snapshots:
    """Thread-safe. Snapshots live in the memory that tasks leave free, and the least recently used gives way first.

    One that a task uses counts as that task's memory, whose limit includes it.
    """

    def __init__(self) -> None:
        self._kept: OrderedDict[bytes, Snapshot] = OrderedDict()
        self._lock = threading.Lock()
        self.room_bytes = _MOST_BYTES
        """The memory that no task has claimed. `trim` applies it."""

    @property
    def kept_bytes(self) -> list[int]:
        """The size of each snapshot."""
        with self._lock:
            return [snapshot.kept_bytes for snapshot in self._kept.values() if snapshot.file]

    @contextmanager
    def use(self, key: bytes) -> Iterator[Snapshot]:
        """Yield the snapshot of this key, which is empty if there is none, and keep it meanwhile."""
        with self._lock:
            snapshot = self._kept.setdefault(key, Snapshot())
            self._kept.move_to_end(key)
            snapshot.users += 1
        try:
            self.trim()
            yield snapshot
        finally:
            with self._lock:
                snapshot.users -= 1
                if not snapshot.users and snapshot.file is None:
                    del self._kept[key]

    def trim(self) -> None:
        with self._lock:
            idle = [(key, snapshot) for key, snapshot in self._kept.items() if not snapshot.users]
            excess = sum(snapshot.kept_bytes for _, snapshot in idle) - min(self.room_bytes, _MOST_BYTES)
            for key, snapshot in idle:
                if excess <= 0 and len(self._kept) <= _MOST_SNAPSHOTS:
                    return
                assert snapshot.file is not None
                snapshot.file.close()
                excess -= self._kept.pop(key).kept_bytes


def until(end_s: float, limits: Limits) -> Limits:
    return replace(limits, wall_ms=Millis(max(int((end_s - time.monotonic()) * 1000), 1)))


def sources_of(loading: ProgramInput, files: Sequence[Readable]) -> list[Readable]:
    return [files[index] for index in sorted({file.extent.file for file in loading.files if file.extent})]


def snapshot_key(build: bytes, loading: ProgramInput, files: Sequence[Readable]) -> bytes:
    """Return a digest of all that loading depends on."""
    return hashlib.sha256(encode((build, loading, [_identity(file) for file in sources_of(loading, files)]))).digest()


def _identity(file: Readable) -> bytes:
    if isinstance(file, Known):
        return file.identity
    content = hashlib.sha256()
    for start in range(0, file.size, _PIECE):
        content.update(file.read(start, min(_PIECE, file.size - start)))
    return content.digest()
