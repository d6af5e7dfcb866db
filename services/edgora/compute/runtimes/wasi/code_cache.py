"""The machine code of the `wasi` runtime, one file for each module. Runs and workers map a file; nothing copies it.

The folder holds code that will be executed, so only the node may have write access to it. Nodes that share it compile
each module once. A damaged file counts as missing.
"""

import os
import shutil
import tempfile
import threading
import time
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import Final

import wasmtime
from cachetools import FIFOCache, LRUCache

from edgora.compute.runtimes.classic.cache import evict_files
from edgora.compute.runtimes.wasi.compiler import PORTABLE_MARK, OverLimits, is_intact
from edgora.compute.runtimes.wasi.engine import engine_id, shared_engine
from edgora.compute.runtimes.wasi.execution import Code
from edgora.compute.stop import Stop, Stopped
from edgora.foundation.systems import lock_file
from edgora.wire.errors import EdgoraError, Unavailable
from edgora.wire.tasks.module import BadModule

_LOADED: Final = 64
"""How many modules stay mapped. Each holds a file descriptor."""
_REFUSALS: Final = 1024


def load(path: Path) -> Code:
    """Map a file of machine code. Raises Unavailable."""
    engine = shared_engine(portable=path.stem.endswith(PORTABLE_MARK))
    try:
        return Code(wasmtime.Module.deserialize_file(engine, str(path)))
    except wasmtime.WasmtimeError:
        raise Unavailable("the module's machine code cannot be loaded") from None


class CodeCache:
    """A thread-safe cache by module digest. Without a folder, it uses a temporary one."""

    def __init__(self, folder: Path | None, folder_bytes: int, *, portable: bool = False) -> None:
        self._mark = PORTABLE_MARK if portable else ""
        self._parent, self._folder_bytes = folder, folder_bytes
        self._loaded = LRUCache[bytes, Code](_LOADED)
        self._refusals = FIFOCache[bytes, tuple[type[EdgoraError], str, str | None]](_REFUSALS)
        self._lock = threading.Lock()

    @cached_property
    def _folder(self) -> Path:
        if self._parent is not None:
            return self._parent / engine_id().replace(" ", "_")
        folder = tempfile.mkdtemp(prefix="edgora-code-")
        weakref.finalize(self, shutil.rmtree, folder, ignore_errors=True)
        return Path(folder)

    def path(self, digest: bytes) -> Path:
        with self._lock:
            return self._folder / (digest.hex() + self._mark)

    def has(self, digest: bytes) -> bool:
        return self.path(digest).exists()

    def get(self, digest: bytes, make: Callable[[Path], None], stop: Stop) -> Code:
        """Return the code. On a miss, `make` writes it to a file. Raises BadModule, Unavailable or Stopped."""
        path = self.path(digest)
        try:
            if (code := self._find(digest, path)) is not None:
                return code
            with exclusive(path.with_suffix(".lock"), stop):
                return self._find(digest, path) or self._make(digest, path, make)
        except OSError as error:
            raise Unavailable(f"the module's machine code cannot be stored: {error.strerror}") from None

    def _find(self, digest: bytes, path: Path) -> Code | None:
        with self._lock:
            if digest in self._refusals:
                kind, detail, fix = self._refusals[digest]
                raise kind(detail, fix=fix)
            code = self._loaded.get(digest)
        try:
            _mark_as_used(path)
            if code is None and not is_intact(path):
                path.unlink()  # or `has` would go on saying that the module is not needed
                return None
        except FileNotFoundError:
            return None
        return self._keep(digest, code or load(path))

    def _keep(self, digest: bytes, code: Code) -> Code:
        with self._lock:
            self._loaded[digest] = code
        return code

    def _make(self, digest: bytes, path: Path, make: Callable[[Path], None]) -> Code:
        part = path.with_suffix(".part")
        try:
            make(part)
            evict_files(path.parent, self._folder_bytes - part.stat().st_size, spare=path.stem)
            part.replace(path)
        except (BadModule, OverLimits) as error:
            with self._lock:
                self._refusals[digest] = type(error), error.detail, error.fix
            raise
        finally:
            part.unlink(missing_ok=True)
        return self._keep(digest, load(path))


def _mark_as_used(path: Path) -> None:
    """Raises FileNotFoundError."""
    try:
        os.utime(path)
    except OSError:  # the folder of a container's image is read-only
        path.stat()


@contextmanager
def exclusive(path: Path, stop: Stop) -> Iterator[None]:
    """Hold a lock that other threads and processes share, and that leaves no file behind."""
    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    while not stop.asked:
        with path.open("ab") as file:
            held = False
            with suppress(FileNotFoundError):  # its last holder may have removed it
                held = lock_file(file.fileno(), wait=False) and os.path.samestat(os.fstat(file.fileno()), path.stat())
            if held:
                try:
                    yield
                finally:
                    path.unlink(missing_ok=True)
                return
        time.sleep(0.02)
    raise Stopped
