"""The entry point of the runtime `python`, from the second generation on: a task may start after its imports.

Such a task is two runs within its limits: the imports, and then the task from a snapshot after them. The first depends
only on the packages, the modules and the day, so a server makes it once and afterwards counts what it took. It is never
free, because a module can compute anything while it is imported. Where imports fail, print, draw random numbers or leave
a file, every server finds that, and the second run begins at the start.
"""

import os
import re
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache, partial
from importlib import resources
from typing import Final, NamedTuple

from cachetools import FIFOCache
from msgspec import structs

from edgora.compute.limits import Limits, Progress, Readable, RunResult
from edgora.compute.packs import RunProgress
from edgora.compute.runtimes.installed.in_use import BuildsInUse, InstalledRuntime
from edgora.compute.runtimes.wasi.snapshots import Snapshot, Snapshots, snapshot_key, until
from edgora.compute.runtimes.wasi.worker import Entry, run_in_worker
from edgora.compute.stop import Stop
from edgora.wire.errors import Refused, Unavailable, WireError
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.imports import IMPORTS, PACKAGES
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.runtimes import PAGE, PYTHON
from edgora.wire.units import Fuel, Millis, ModuleDigest, Octets

_RUNS: Final = f"{__package__}.imported"
_DAY_S: Final = 86_400
_MOST_RECORDS: Final = 256
_PRINTED_BYTES: Final = Octets(1024)
_GO_ON_AFTER: Final = frozenset(
    (ResultCode.OK, ResultCode.TRAP, ResultCode.MEMORY, ResultCode.OUTPUT, ResultCode.BAD_INPUT)
)


class _Imports(NamedTuple):
    """How a run of imports ended."""

    result: RunResult
    gives_snapshot: bool

    def would_repeat(self, limits: Limits) -> bool:
        """Whether no limit would stop another such run before its end."""
        run = self.result
        bounds = (run.fuel_used, limits.fuel), (run.fuel_used, limits.stop_fuel), (run.cpu_ms, limits.cpu_ms)
        is_within = all(most is None or used < most for used, most in bounds)
        return is_within and run.log.peak_memory <= limits.memory_pages * PAGE


class PythonRuntime(InstalledRuntime):
    def __init__(self, builds: BuildsInUse | None, snapshots: Snapshots) -> None:
        super().__init__(PYTHON, builds)
        self._snapshots = snapshots
        self._made = FIFOCache[bytes, _Imports](_MOST_RECORDS)
        self._lock = threading.Lock()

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
        progress.stage = "running"
        with self._snapshots.use(key) as snapshot:
            with self._lock:
                made = self._made.get(key)
            if made is None or not made.would_repeat(limits) or (made.gives_snapshot and snapshot.file is None):
                own_limits = replace(until(end_s, limits), output_octets=_PRINTED_BYTES)
                made = self._make(
                    key, snapshot, partial(run_in_worker, code, b"", imports.pack(), files, own_limits, stop, progress)
                )
            first = made.result
            if first.code not in _GO_ON_AFTER:
                return first
            if first.fuel_used >= limits.fuel:
                return replace(first, code=ResultCode.OUT_OF_FUEL, output=b"", fuel_used=limits.fuel)
            entry = Entry(f"{_RUNS}:go_on", snapshot.file.fileno()) if made.gives_snapshot and snapshot.file else None
            left, later = _left_after(first, until(end_s, limits)), RunProgress(progress, first.fuel_used, first.cpu_ms)
            return _joined(first, run_in_worker(code, build.digest, plaintext, files, left, stop, later, entry))

    def _make(self, key: bytes, snapshot: Snapshot, run: Callable[[Entry], RunResult]) -> _Imports:
        """No task waits for another's imports, whose limits it has not paid for. Raises Stopped or Unavailable."""
        try:
            with Snapshot.new_file(
                is_sealed=False
            ) as file:  # where no file can live in memory, packages may reach a disk
                result = run(Entry(f"{_RUNS}:take", file.fileno()))
                # No limit had a say in it. The interpreter exits with 1 when it has returned to its start.
                is_whole = result.code in {ResultCode.OK, ResultCode.TRAP} and not result.log.memory_wanted
                made = _Imports(result, is_whole and os.fstat(file.fileno()).st_size > 0)
                with self._lock:
                    if made.gives_snapshot and snapshot.file is None:
                        snapshot.keep(file, result.memory_pages)
                    if is_whole and result.log.exit_status is not None:  # the fuel of a fault is rounded by its limit
                        self._made[key] = made
        except OSError as error:
            raise Unavailable(f"the imports cannot be kept: {error.strerror}") from None
        return made


def _left_after(first: RunResult, limits: Limits) -> Limits:
    return replace(
        limits,
        fuel=Fuel(limits.fuel - first.fuel_used),
        cpu_ms=None if limits.cpu_ms is None else limits.cpu_ms - first.cpu_ms,
        stop_fuel=None if limits.stop_fuel is None else limits.stop_fuel - first.fuel_used,
    )


def _joined(first: RunResult, second: RunResult) -> RunResult:
    """Time is counted like fuel. Else a warm auditor would refute a cold executor, and clients sign too little of it."""
    if second.code is ResultCode.UNAVAILABLE:
        return second
    cpu_ms = Millis(first.cpu_ms + second.cpu_ms)
    log = structs.replace(second.log, cpu_ms=cpu_ms, peak_memory=max(first.log.peak_memory, second.log.peak_memory))
    return replace(second, fuel_used=Fuel(first.fuel_used + second.fuel_used), cpu_ms=cpu_ms, log=log)


@cache
def _importer() -> str:
    return resources.files(__package__).joinpath("importer.py").read_text(encoding="utf-8")


def _imports_of(plaintext: bytes, files: Sequence[Readable]) -> ProgramInput | None:
    """Return the run that makes a task's imports, if it names any."""
    try:
        task = ProgramInput.unpack(plaintext) if IMPORTS.encode() in plaintext else ProgramInput()
        task.check([file.size for file in files])
    except WireError, Refused:
        return None
    variables = dict(variable.partition("=")[::2] for variable in task.env)
    packages = tuple(file for file in task.files if file.path.startswith(f"{PACKAGES}/"))
    time_ms, modules = variables.get("EDGORA_TIME_MS", "0"), variables.get(IMPORTS, "").split()
    if not (modules and re.fullmatch("[0-9]{1,15}", time_ms)):
        return None
    day_s = int(time_ms) // 1000 // _DAY_S * _DAY_S
    return ProgramInput(
        ("imports", "-c", _importer(), str(day_s), *modules), (f"PYTHONPATH=/{PACKAGES}",), files=packages
    )
