"""Runs a trusted command in this process and keeps its memory. Installed runtimes are built with it."""

from collections.abc import Sequence
from typing import Final

import wasmtime

from edgora.compute.limits import MAX_WALL_MS, Limits, Readable
from edgora.compute.runtimes.wasi.engine import new_engine, shared_engine
from edgora.compute.runtimes.wasi.execution import Code, execute
from edgora.compute.runtimes.wasi.instrument import instrument
from edgora.wire.errors import Unavailable
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramInput, ProgramOutput
from edgora.wire.tasks.module import inspect
from edgora.wire.tasks.runtimes import RUNTIMES, WASI
from edgora.wire.units import Fuel, Millis, Octets

_MOST: Final = RUNTIMES[WASI]
_LIMITS: Final = Limits(Fuel(_MOST.fuel), _MOST.memory_pages, Octets(_MOST.output_bytes), Millis(MAX_WALL_MS))


def compile_quickly(wasm: bytes) -> Code:
    """Compile on all cores, without optimisation."""
    rewritten = instrument(wasm, len(inspect(wasm, WASI).imports))
    code = wasmtime.Module(new_engine(parallel=True, optimise=False), rewritten).serialize()
    return Code(wasmtime.Module.deserialize(shared_engine(), code))


def run_once(code: Code, task: ProgramInput, sources: Sequence[Readable]) -> tuple[bytes, bytes]:
    """Return a command's standard output and its final memory. Raises Unavailable if it fails."""
    kept: list[bytes] = []
    result = execute(code, b"", task.pack(), sources, _LIMITS, lambda *_: False, lambda view: kept.append(bytes(view)))
    if result.code is not ResultCode.OK:
        raise Unavailable(f"a step of the build failed: {result.reason}; {result.log.stderr.decode(errors='replace')}")
    return ProgramOutput.unpack(result.output).stdout, kept[0]
