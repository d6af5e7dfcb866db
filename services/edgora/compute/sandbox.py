"""Runs WebAssembly modules, counts their fuel and enforces their limits.

Whatever a module does, `run` returns a RunResult within the wall time limit. The file `execution.py` lists how a run
can end and what it is charged.
"""

import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Final

from edgora import kernels
from edgora.compute.cache import Artifact, ArtifactCache
from edgora.compute.compiler import compile_bounded
from edgora.compute.engine import compile_module, validate
from edgora.compute.execution import Stop, execute
from edgora.compute.limits import Limits, RunResult
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.tasks.module import BadModule, Form, ModuleInfo, inspect, module_digest
from edgora.wire.units import Millis, ModuleDigest

__all__ = ["Sandbox"]

_CACHE_OCTETS: Final = 256 * 1024 * 1024


class Sandbox:
    """Checks, compiles and runs modules. It is thread-safe."""

    def __init__(
        self,
        *,
        cache_octets: int = _CACHE_OCTETS,
        cache_folder: Path | None = None,
        folder_octets: int = 2**30,
        compiler: Callable[[bytes], bytes] = compile_bounded,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """Cache compiled modules: up to `cache_octets` bytes in memory, and `folder_octets` in `cache_folder`."""
        self._cache = ArtifactCache(cache_octets, cache_folder, folder_octets)
        self._compiler = compiler
        self._clock = clock
        self._bundled_digests = frozenset(kernels.load(name).manifest.digest for name in kernels.names())

    def check(self, wasm: bytes) -> ModuleInfo:
        """Validate a module without compiling it, and return its properties. Raises BadModule."""
        info = inspect(wasm)
        validate(wasm)
        return info

    def prepare(self, wasm: bytes) -> ModuleDigest:
        """Validate and compile a module ahead of its first run. Raises BadModule or Unavailable."""
        digest = module_digest(wasm)
        self._get_or_compile(digest, wasm)
        return digest

    def knows(self, digest: ModuleDigest) -> bool:
        """Whether the module is in the cache, so that `run` needs only its digest."""
        try:
            return self._cache.get(digest) is not None
        except BadModule:  # the cache also remembers bad modules
            return False

    def run(
        self, wasm: bytes | None, plaintext: bytes, limits: Limits, *, digest: ModuleDigest, stop: Stop | None = None
    ) -> RunResult:
        """Run a module on a task's plaintext, its decrypted input, in the calling thread.

        `wasm` may be None if `knows(digest)`. The only exception raised is Stopped, when `stop` cancels the run.
        """
        start = self._clock()
        try:
            task = TaskInput.unpack(plaintext)
        except WireError:
            return RunResult(ResultCode.BAD_INPUT, reason="the plaintext is not canonical MessagePack [args, data]")
        try:
            if wasm is not None and module_digest(wasm) != digest:
                raise BadModule("the module is not the one that the offer names")
            artifact = self._get_or_compile(digest, wasm)
        except BadModule as error:
            return RunResult(ResultCode.BAD_MODULE, reason=error.detail)
        except Unavailable as error:
            return RunResult(ResultCode.UNAVAILABLE, reason=error.detail)
        result = execute(artifact, digest, task, limits, stop or Stop())
        return replace(result, wall_ms=Millis(int((self._clock() - start) * 1000)))

    def _get_or_compile(self, digest: ModuleDigest, wasm: bytes | None) -> Artifact:
        def make() -> Artifact:
            if wasm is None:
                raise Unavailable("the module is not on this server")
            info = self.check(wasm)
            is_bundled = digest.hex() in self._bundled_digests
            # Bundled modules are trusted, so they skip the limits of `_compiler` and the cost of its child process.
            code = compile_module(wasm) if is_bundled else self._compiler(wasm)
            return Artifact(info.form is Form.WASI, info.has_start, info.memory_pages, code)

        return self._cache.get_or_make(digest, make)
