"""The entry point of the `wasi` runtime.

Nobody knows beforehand whether a run is short. So each begins in the calling thread, where starting costs least, and one
that lasts is begun again in a worker process. A run has no effects, so only those first milliseconds are lost.
"""

import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from edgora.compute.limits import Limits, Progress, Readable, RunResult
from edgora.compute.resident import Answerer, Resident
from edgora.compute.runtimes.wasi.code_cache import CodeCache
from edgora.compute.runtimes.wasi.compiler import compile_here, compile_in_child
from edgora.compute.runtimes.wasi.engine import validate
from edgora.compute.runtimes.wasi.execution import Code, execute
from edgora.compute.runtimes.wasi.worker import has_idle_worker, open_in_worker, run_in_worker
from edgora.compute.stop import Stop, Stopped
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.module import BadModule, ModuleInfo, inspect, module_digest
from edgora.wire.tasks.runtimes import WASI
from edgora.wire.units import Millis, ModuleDigest

_SHORT_CPU_MS: Final = 30
_SHORT_WALL_MS: Final = 200
"""A run that is slow for its processor time is waiting for the GIL."""
_STARTING_FACTOR: Final = 8
"""Both times are so many times as long if a worker must first be started, which costs about that much.

On a busy host even a trivial run can take the shorter times. Starting a worker for it would make the host busier still.
"""
_SHORT_FUEL: Final = 2 * 10**8
"""A host call is charged before it is performed, so one that would copy hundreds of megabytes is left to a worker."""
_SHORT_PLAINTEXT_BYTES: Final = 2**20
"""A larger input may name so many files that building their tree would hold the GIL for long."""


class _NotShort(Exception):
    pass


class WasiRuntime:
    """A `runtimes.Runtime`. Modules for which `is_trusted` holds are compiled in this process, without limits."""

    def __init__(
        self,
        folder: Path | None,
        folder_bytes: int,
        is_trusted: Callable[[ModuleDigest], bool],
        *,
        portable: bool = False,
    ) -> None:
        self._cache = CodeCache(folder, folder_bytes, portable=portable)
        self._is_trusted = is_trusted

    def check(self, wasm: bytes) -> ModuleInfo:
        info = inspect(wasm, WASI)
        validate(wasm)
        return info

    def knows(self, digest: ModuleDigest) -> bool:
        return self._cache.has(digest)

    def code_path(self, digest: ModuleDigest) -> Path:
        """Return the file of a prepared module's machine code."""
        return self._cache.path(digest)

    def open_resident(
        self, handle: Resident, digest: ModuleDigest, wasm: bytes | None, files: Sequence[Readable], stop: Stop
    ) -> Answerer:
        self.prepare(digest, wasm, stop)
        return open_in_worker(self.code_path(digest), digest, files, resident=handle)

    def prepare(self, digest: ModuleDigest, wasm: bytes | None, stop: Stop) -> Code:
        def make(target: Path) -> None:
            if wasm is None:
                raise Unavailable("the module is not on this server")
            if self._is_trusted(digest):
                compile_here(wasm, target)
            else:
                compile_in_child(wasm, target, stop)

        # Hashing 64 MiB takes longer than many runs, and a known module's bytes are not used.
        if wasm is not None and not self.knows(digest) and module_digest(wasm) != digest:
            raise BadModule("the module is not the one that the offer names")
        return self._cache.get(digest, make, stop)

    def run(
        self,
        digest: ModuleDigest,
        wasm: bytes | None,
        plaintext: bytes,
        files: Sequence[Readable],
        limits: Limits,
        stop: Stop,
        progress: Progress,
    ) -> RunResult:
        code = self.prepare(digest, wasm, stop)
        progress.stage = "running"
        started_s = time.monotonic()

        def elapsed_ms() -> int:
            return int((time.monotonic() - started_s) * 1000)

        def watch(fuel: int, cpu_ms: int) -> bool:
            progress.advance(0, cpu_ms)  # a worker may begin again, and be cancelled before it has come as far
            if stop.asked and not stop.wants_result:
                raise Stopped
            factor = 1 if has_idle_worker() else _STARTING_FACTOR
            has_lasted = cpu_ms > factor * _SHORT_CPU_MS or elapsed_ms() > factor * _SHORT_WALL_MS
            if not stop.asked and (fuel > _SHORT_FUEL or has_lasted):
                raise _NotShort
            return stop.asked

        if len(plaintext) <= _SHORT_PLAINTEXT_BYTES:
            with suppress(_NotShort):
                return execute(code, digest, plaintext, files, limits, watch)
        limits = replace(limits, wall_ms=Millis(max(limits.wall_ms - elapsed_ms(), 1)))
        return run_in_worker(self._cache.path(digest), digest, plaintext, files, limits, stop, progress)
