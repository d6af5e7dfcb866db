"""Runs a model in the sandbox of this machine, as a server would."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

from edgora.compute.limits import MAX_WALL_MS, Limits, RunResult
from edgora.compute.sandbox import Sandbox
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.inputs import Extent, InputFile, ProgramInput
from edgora.wire.tasks.models import ModelCall, Tensor, pack_tensors
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.runtimes import ONNX, RUNTIMES
from edgora.wire.units import Fuel, Millis, Octets


@dataclass(frozen=True, slots=True)
class _DiskFile:
    path: Path
    size: int
    identity: bytes
    is_sealed: bool = False

    def read(self, offset: int, count: int) -> bytes:
        try:
            with self.path.open("rb") as file:
                file.seek(offset)
                return file.read(count)
        except OSError as error:
            raise Unavailable(f"{self.path}: {error.strerror}") from None


def _open(path: Path) -> _DiskFile:
    stat = path.stat()
    return _DiskFile(path, stat.st_size, repr((path.resolve(), stat.st_size, stat.st_ctime_ns)).encode())


def run_model(
    path: Path,
    tensors: Iterable[Tensor],
    outputs: Sequence[str] = (),
    *,
    weights: Sequence[str] = (),
    sandbox: Sandbox | None = None,
    limits: Limits | None = None,
) -> RunResult:
    """Run a model once. The result's output is a packed ProgramOutput. Raises OSError if a file is missing.

    `weights` are the locations of its external weights. A `sandbox` keeps the model loaded for the next call. Without
    `limits`, those of the runtime apply. The runtime must be installed.
    """
    files = {name: _open(path.parent / name) for name in (path.name, *weights)}
    named = tuple(InputFile(name, Extent(index, 0, file.size)) for index, (name, file) in enumerate(files.items()))
    task = ProgramInput(ModelCall(path.name, outputs).argv, stdin=pack_tensors(tensors), files=named)
    most = RUNTIMES[ONNX]
    limits = limits or Limits(Fuel(most.fuel), most.memory_pages, Octets(most.output_bytes), Millis(MAX_WALL_MS))
    sources = list(files.values())
    return (sandbox or Sandbox()).run(None, task.pack(), limits, digest=module_digest(b""), runtime=ONNX, files=sources)
