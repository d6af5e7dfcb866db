"""The two runs around a snapshot of imports, in a worker: the one that takes it, and one that starts from it."""

from collections.abc import Sequence
from functools import partial
from typing import Any

from edgora.compute.limits import Limits, Readable, RunResult
from edgora.compute.runtimes.wasi.execution import Code, WasiRun, Watch, execute
from edgora.compute.runtimes.wasi.image import Image
from edgora.wire.tasks.runtimes import PAGE


def take(
    code: Code, plaintext: bytes, sources: Sequence[Readable], limits: Limits, watch: Watch, file: int
) -> RunResult:
    """Run `importer`. If its imports have left nothing outside the memory, the empty `file` becomes their Image."""
    return execute(code, b"", plaintext, sources, limits, watch, new_run=partial(_Importing, file))


def go_on(
    code: Code, plaintext: bytes, sources: Sequence[Readable], limits: Limits, watch: Watch, file: int
) -> RunResult:
    return execute(code, b"", plaintext, sources, limits, watch, new_run=partial(_Imported, file))


class _WithFile(WasiRun):
    def __init__(self, file: int, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._file = file


class _Importing(_WithFile):
    def _trace(self, memory: tuple[int, memoryview]) -> bytes:
        host = self._host
        has_effects = host.stderr_tail or host.has_open_files or self._file_bytes or self._refused_bytes
        if host.stdout == b"ready" and not has_effects and self._used < self._limits.fuel:
            try:
                Image.write(self._file, *memory, [], initial_bytes=self._code.memory_pages * PAGE)
            except OSError:
                raise MemoryError from None
        return super()._trace(memory)


class _Imported(_WithFile):
    def _instantiate(self) -> None:
        super()._instantiate()
        self._start_from(Image.read(self._file), self._file)
