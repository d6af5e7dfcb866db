"""The classic runtime: that of offers which name none. Its results, fuel and traces never change."""

from collections.abc import Callable, Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Final, NoReturn

from edgora import kernels
from edgora.compute.limits import Limits, Progress, Readable, RunResult
from edgora.compute.portable import made_portable
from edgora.compute.priority import lower_thread_priority
from edgora.compute.resident import not_resident
from edgora.compute.runtimes.classic.cache import Artifact, ArtifactCache
from edgora.compute.runtimes.classic.engine import STACK_OCTETS, compile_module, validate
from edgora.compute.runtimes.classic.execution import execute
from edgora.compute.stop import Stop
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import TaskInput
from edgora.wire.tasks.module import BadModule, Form, ModuleInfo, inspect, module_digest
from edgora.wire.tasks.runtimes import CLASSIC
from edgora.wire.units import ModuleDigest

_LONG_FUEL: Final = 2 * 10**9
"""A kernel's fuel limit is close to what it uses, and this much takes some tenths of a second."""


class ClassicRuntime:
    """A `runtimes.Runtime`. `bundled` are the digests of the kernels that ship with Edgora."""

    def __init__(
        self,
        cache: ArtifactCache,
        compiler: Callable[[bytes], bytes],
        bundled: Collection[bytes],
        *,
        portable: bool = False,
    ) -> None:
        self._cache, self._compiler, self._bundled, self._is_portable = cache, compiler, bundled, portable

    def check(self, wasm: bytes) -> ModuleInfo:
        info = inspect(wasm)
        validate(wasm)
        return info

    def knows(self, digest: ModuleDigest) -> bool:
        try:
            return self._cache.get(digest) is not None
        except BadModule:  # the cache also remembers bad modules
            return False

    # Both runtimes have this signature.
    def prepare(self, digest: ModuleDigest, wasm: bytes | None, stop: Stop) -> Artifact:  # noqa: ARG002
        def make() -> Artifact:
            if wasm is None:
                raise Unavailable("the module is not on this server")
            info = self.check(wasm)
            source = made_portable(wasm, STACK_OCTETS) if self._is_portable else wasm
            # Bundled modules are trusted, so they skip the limits of `_compiler` and the cost of its child process.
            if digest in self._bundled:
                code = compile_module(source, stores_canonical_nans=digest == kernels.load("matmul").digest)
            else:
                code = self._compiler(source)
            return Artifact(info.form is Form.WASI, info.has_start, info.memory_pages, code)

        if wasm is not None and module_digest(wasm) != digest:
            raise BadModule("the module is not the one that the offer names")
        return self._cache.get_or_make(digest, make)

    def run(
        self,
        digest: ModuleDigest,
        wasm: bytes | None,
        plaintext: bytes,
        files: Sequence[Readable],  # noqa: ARG002  # both runtimes have this signature
        limits: Limits,
        stop: Stop,
        progress: Progress,
    ) -> RunResult:
        try:
            task = TaskInput.unpack(plaintext)
        except WireError:
            return RunResult(ResultCode.BAD_INPUT, reason="the plaintext is not canonical MessagePack [args, data]")
        artifact = self.prepare(digest, wasm, stop)
        progress.stage = "running"
        run = partial(
            execute,
            artifact,
            digest,
            task,
            limits,
            stop,
            progress,
            is_bundled=digest in self._bundled,
            portable=self._is_portable,
        )
        if limits.fuel <= _LONG_FUEL:
            return run()
        with ThreadPoolExecutor(1, "edgora-long-run", initializer=lower_thread_priority) as thread:
            try:
                return thread.submit(run).result()
            except KeyboardInterrupt:
                stop.stop()
                raise

    def open_resident(self, *_: object, **__: object) -> NoReturn:
        raise not_resident(CLASSIC)
