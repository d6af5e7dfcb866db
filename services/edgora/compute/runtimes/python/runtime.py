"""The entry point of the runtime `python`, from the second generation on: a task may start after its imports.

As with a model's loading, these are free and no part of the run. They depend only on the packages, the modules and the
day, so a server that has the snapshot counts the same fuel as one that takes it first. Where imports fail, print, draw
random numbers or leave a file, every server finds that, and runs the task from the start.
"""

import os
import re
import time
from collections import deque
from collections.abc import Sequence
from functools import cache
from importlib import resources
from pathlib import Path
from typing import Final

from edgora.compute.limits import Limits, Progress, Readable, RunResult
from edgora.compute.runtimes.installed.in_use import BuildsInUse, InstalledRuntime
from edgora.compute.runtimes.wasi.snapshots import Snapshot, Snapshots, snapshot_key, until
from edgora.compute.runtimes.wasi.worker import Entry, run_in_worker
from edgora.compute.stop import Stop, Stopped
from edgora.wire.errors import Unavailable, WireError
from edgora.wire.market.transactions import DETERMINISTIC_CODES, ResultCode
from edgora.wire.tasks.imports import IMPORTS, PACKAGES, import_fuel
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.runtimes import PAGE, PYTHON
from edgora.wire.units import Fuel, ModuleDigest, Octets

__all__ = ["PythonRuntime"]

_RUNS: Final = f"{__package__}.imported"
_IMPORT_PAGES: Final = 2**28 // PAGE
_IMPORTER_FUEL: Final = 2 * 10**9
"""For the script itself, and what the packages import of the standard library."""
_DAY_S: Final = 86_400


class PythonRuntime(InstalledRuntime):
    def __init__(self, builds: BuildsInUse | None, snapshots: Snapshots) -> None:
        super().__init__(PYTHON, builds)
        self._snapshots = snapshots
        self._without_snapshot = deque[bytes](maxlen=256)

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
        if (imports := _imports_of(plaintext, files)) is None:
            return super().run(digest, wasm, plaintext, files, limits, stop, progress)
        end_s = time.monotonic() + limits.wall_ms / 1000
        folder, build = self.prepare(digest, wasm, stop)
        code, key = folder.wasi.code_path(build.digest), snapshot_key(build.digest, imports, files)
        with self._snapshots.use(key) as snapshot:
            with snapshot.turn(stop, end_s):
                if snapshot.file is None and key not in self._without_snapshot:
                    _take(snapshot, code, imports, files, until(end_s, limits), stop)
                    self._without_snapshot += [key] * (snapshot.file is None)
            if snapshot.file is not None and snapshot.memory_pages <= limits.memory_pages:
                progress.stage, entry = "running", Entry(f"{_RUNS}:go_on", snapshot.file.fileno())
                return run_in_worker(code, b"", plaintext, files, until(end_s, limits), stop, progress, entry)
        return super().run(digest, wasm, plaintext, files, until(end_s, limits), stop, progress)


@cache
def _importer() -> str:
    return resources.files(__package__).joinpath("importer.py").read_text(encoding="utf-8")


def _imports_of(plaintext: bytes, files: Sequence[Readable]) -> ProgramInput | None:
    """Return the run that makes a task's imports, if it names any."""
    try:
        task = ProgramInput.unpack(plaintext) if IMPORTS.encode() in plaintext else ProgramInput()
    except WireError:
        return None
    variables = dict(variable.partition("=")[::2] for variable in task.env)
    packages = tuple(file for file in task.files if file.path.startswith(f"{PACKAGES}/"))
    time_ms, modules = variables.get("EDGORA_TIME_MS", "0"), variables.get(IMPORTS, "").split()
    if not (modules and re.fullmatch("[0-9]{1,15}", time_ms)) or any(
        f.extent and f.extent.file >= len(files) for f in packages
    ):
        return None
    day_s = int(time_ms) // 1000 // _DAY_S * _DAY_S
    return ProgramInput(
        ("imports", "-c", _importer(), str(day_s), *modules), (f"PYTHONPATH=/{PACKAGES}",), files=packages
    )


def _take(
    snapshot: Snapshot, code: Path, imports: ProgramInput, files: Sequence[Readable], limits: Limits, stop: Stop
) -> None:
    """Fill a snapshot, unless no server can. Raises Stopped or Unavailable."""
    fuel = _IMPORTER_FUEL + import_fuel((file.path, file.extent.size) for file in imports.files if file.extent)
    own_limits = Limits(Fuel(fuel), _IMPORT_PAGES, Octets(1024), limits.wall_ms)
    try:
        with Snapshot.new_file(is_sealed=False) as file:  # where no file can live in memory, packages may reach a disk
            entry = Entry(f"{_RUNS}:take", file.fileno())
            result = run_in_worker(code, b"", imports.pack(), files, own_limits, stop, Progress(), entry)
            if result.code is ResultCode.CANCELLED:
                raise Stopped
            if result.code not in DETERMINISTIC_CODES:
                raise Unavailable(f"the imports were not made: {result.reason}")
            if os.fstat(file.fileno()).st_size:
                snapshot.keep(file, result.memory_pages)
    except OSError as error:
        raise Unavailable(f"the imports cannot be kept: {error.strerror}") from None
