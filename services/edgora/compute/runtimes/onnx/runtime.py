"""The entry point of the runtime `onnx`: each task starts from the snapshot of its model.

Loading is like compiling: it is free, and no part of the run. So a server that has the snapshot counts the same fuel,
and has the same trace, as one that makes it first. A model that fails to load does so on every server, and pays for it.
"""

import os
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final, NoReturn

from edgora.compute.limits import Known, Limits, Progress, Readable, RunResult
from edgora.compute.resident import not_resident
from edgora.compute.runtimes.installed.in_use import BuildsInUse, InstalledRuntime
from edgora.compute.runtimes.wasi.snapshots import Snapshot, Snapshots, snapshot_key, sources_of, until
from edgora.compute.runtimes.wasi.worker import Entry, run_in_worker
from edgora.compute.stop import Stop, Stopped
from edgora.wire.errors import Refused, Unavailable, WireError
from edgora.wire.market.transactions import PAID_CODES, ResultCode
from edgora.wire.tasks.inputs import ProgramInput, RunLog
from edgora.wire.tasks.models import ModelCall
from edgora.wire.tasks.runtimes import ONNX
from edgora.wire.units import Fuel, ModuleDigest

_SESSION: Final = "edgora.compute.runtimes.onnx.session"
_LOAD_FUEL, _LOAD_FUEL_PER_BYTE = 10**10, 200
"""The most that loading may take: several times what large models need."""


class OnnxRuntime(InstalledRuntime):
    def __init__(self, builds: BuildsInUse | None, snapshots: Snapshots) -> None:
        super().__init__(ONNX, builds)
        self._snapshots = snapshots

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
        end_s = time.monotonic() + limits.wall_ms / 1000
        folder, build = self.prepare(digest, wasm, stop)
        try:
            task = ProgramInput.unpack(plaintext)
            task.check([file.size for file in files])
            model = ProgramInput(ModelCall(ModelCall.of(task).model).argv, files=task.files)
        except WireError:
            return RunResult(ResultCode.BAD_INPUT, reason="the plaintext is not a canonical input")
        except Refused as error:
            return RunResult(ResultCode.BAD_INPUT, reason=f"its {error.field} cannot be used", log=RunLog(error.detail))
        code = folder.wasi.code_path(build.digest)
        with self._snapshots.use(snapshot_key(build.digest, model, files)) as snapshot:
            failure = None
            with snapshot.turn(stop, end_s):
                if snapshot.file is None:
                    failure = _load(snapshot, code, model, files, until(end_s, limits), stop)
            if snapshot.memory_pages > limits.memory_pages:  # it must fail just as on a server without the snapshot
                failure = failure or _load(Snapshot(), code, model, files, until(end_s, limits), stop)
            if failure is not None:
                return failure
            assert snapshot.file is not None
            progress.stage = "running"
            entry = Entry(f"{_SESSION}:infer", snapshot.file.fileno())
            return run_in_worker(code, b"", plaintext, files, until(end_s, limits), stop, progress, entry)

    def open_resident(self, *_: object, **__: object) -> NoReturn:
        raise not_resident(ONNX)


def _load(
    snapshot: Snapshot, code: Path, model: ProgramInput, files: Sequence[Readable], limits: Limits, stop: Stop
) -> RunResult | None:
    """Fill a snapshot, or return the result of the task. Raises Stopped or Unavailable."""
    sources = sources_of(model, files)
    most = Fuel(_LOAD_FUEL + _LOAD_FUEL_PER_BYTE * sum(source.size for source in sources))
    own_limits = replace(limits, fuel=most, cpu_ms=None, stop_fuel=None)
    try:
        with Snapshot.new_file(is_sealed=any(isinstance(s, Known) and s.is_sealed for s in sources)) as file:
            entry = Entry(f"{_SESSION}:load", file.fileno())
            result = run_in_worker(code, b"", model.pack(), files, own_limits, stop, Progress(), entry)
            if os.fstat(file.fileno()).st_size and result.code in PAID_CODES:
                snapshot.keep(file, result.memory_pages)
                return None
    except OSError as error:
        raise Unavailable(f"the model cannot be kept: {error.strerror}") from None
    if result.code is ResultCode.CANCELLED:
        raise Stopped
    if result.code not in PAID_CODES:
        raise Unavailable(f"the model was not loaded: {result.reason}")
    return replace(result, fuel_used=min(result.fuel_used, limits.fuel))
