"""One run of one compiled module.

How a run can end, and the fuel that it is charged:
  OK            it returned (bare module) or exited with status 0 (WASI module)           fuel used
  TRAP          `unreachable`, env.abort, or an exit status other than 0                  fuel used
                any other trap: division by zero, access out of bounds, stack overflow    the whole limit
  OUT_OF_FUEL   the next step would exceed the fuel limit                                 the whole limit
  MEMORY        it cannot start within the offer's pages, cannot allocate its input, or
                reached `unreachable` with its memory grown to the limit                  fuel used
  OUTPUT        its output is longer than the offer's limit                               fuel used
  WALL          it took too long on this machine                                          nothing
  BAD_INPUT     the plaintext is not a TaskInput                                          nothing
  BAD_MODULE    the module does not validate, compile, link or initialise                 nothing
  UNAVAILABLE   the module is not on this server, or this host failed                     nothing

The other traps cost the whole limit because the engine loses its fuel count on them (bytecodealliance/wasmtime#13802),
which would make the work free. Compilers emit `unreachable` for a panic or an abort, and there the count is exact.
"""

import threading
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cache, partial
from hashlib import sha256
from typing import Final

import wasmtime
from wasmtime._exportable import AsExtern

from edgora.compute import wasi
from edgora.compute.cache import Artifact
from edgora.compute.engine import assemble, compile_module, new_engine
from edgora.compute.limits import MAX_TABLE_ELEMENTS, MAX_TABLES, PAGE, Limits, RunResult
from edgora.compute.watchdog import watch
from edgora.wire.hashing import keccak
from edgora.wire.inputs import RunLog, TaskInput
from edgora.wire.market import ResultCode
from edgora.wire.module import ABORT
from edgora.wire.units import Fuel, ModuleDigest

__all__ = ["Ended", "Stop", "Stopped", "execute"]

_LOW: Final = 0xFFFFFFFF
_SAMPLE_BYTES = 4_096
"""The size in bytes of each memory sample that a trace hashes."""
_SAMPLES = 64
"""The approximate number of samples that a trace takes from a large memory."""
_UNTRACED_TAIL: Final = 16
"""The number of bytes at the end of memory that a trace leaves out.

A store that crosses the end of memory traps, but some processors write part of it first.
"""
_Exports = Mapping[str, AsExtern]


class Stopped(Exception):
    """The run was cancelled through its `Stop` handle."""


class Stop:
    """A handle that cancels one run from any thread, before or during the run."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._engine: wasmtime.Engine | None = None
        self.asked = False

    def stop(self) -> None:
        """Cancel the run. `execute` then raises Stopped."""
        with self._lock:
            self.asked = True
            if self._engine is not None:
                self._engine.increment_epoch()

    def watch(self, engine: wasmtime.Engine | None) -> None:
        """Set the engine that `stop` interrupts. `execute` calls this, and passes None when the run is over."""
        with self._lock:
            self._engine = engine
            if engine is not None and self.asked:
                engine.increment_epoch()


Ended = RunResult  # released name


def execute(artifact: Artifact, digest: ModuleDigest, task: TaskInput, limits: Limits, stop: Stop) -> RunResult:
    """Run a module until it ends or hits the wall time limit. The caller fills in `wall_ms`. Raises only Stopped."""
    if artifact.memory_pages > limits.memory_pages:
        reason = f"it starts with {artifact.memory_pages} pages, the offer allows {limits.memory_pages}"
        return RunResult(ResultCode.MEMORY, reason=reason)
    engine = new_engine()
    try:
        run = _Run(engine, artifact, limits)
    except wasmtime.WasmtimeError as error:
        return RunResult(ResultCode.UNAVAILABLE, reason=f"the engine cannot load it: {type(error).__name__}")
    watching = watch(engine, limits.wall_ms / 1000)
    stop.watch(engine)
    try:
        ended = run.run_wasi(digest, task) if artifact.wasi else run.run_bare(task)
    finally:
        stop.watch(None)
        watching.end()
    if ended.code is ResultCode.WALL and stop.asked:
        raise Stopped
    return replace(ended, memory_pages=run.pages(), log=run.log(ended.reason), trace=run.trace())


class _RunEnded(Exception):
    """Ends a run early and carries its result."""

    def __init__(self, ended: RunResult) -> None:
        super().__init__()
        self.ended = ended


class _Run:
    """A wasmtime store with one module. It also serves as the Meter and the GuestMemory of the host functions."""

    def __init__(self, engine: wasmtime.Engine, artifact: Artifact, limits: Limits) -> None:
        self._engine = engine
        self._artifact = artifact
        self._limits = limits
        self._module = wasmtime.Module.deserialize(engine, artifact.code)
        self._store = wasmtime.Store(engine)
        self._store.set_fuel(limits.fuel)
        self._store.set_epoch_deadline(1)
        self._store.set_limits(
            memory_size=limits.memory_pages * PAGE,
            table_elements=MAX_TABLE_ELEMENTS,
            instances=3,  # the task's module and two adapters
            tables=MAX_TABLES,
            memories=1,
        )
        self._memory: wasmtime.Memory | None = None
        self._halted_at: Fuel | None = None
        self._world: wasi.World | None = None
        self._exit_status: int | None = None
        self._abort_exports: _Exports | None = None
        if any((i.module, i.name) == ABORT for i in self._module.imports):
            adapter = wasmtime.Module.deserialize(engine, _adapter(wasi.ABORT_ADAPTER))
            self._abort_exports = wasmtime.Instance(self._store, adapter, []).exports(self._store)

    # ---- the two module forms: bare and WASI

    def run_bare(self, task: TaskInput) -> RunResult:
        """Write the input, call `run`, read the output."""
        buffer = task.args + task.data
        try:
            aborts = [] if self._abort_exports is None else [self._abort_exports["abort"]] * len(self._module.imports)
            exports = self._begin(lambda: wasmtime.Instance(self._store, self._module, aborts))
            at = self._call(exports, "alloc", len(buffer)) & _LOW
            if (at == 0 and buffer) or not self.write(at, buffer):
                return self._ended(ResultCode.MEMORY, "it has no room for its input")
            result = self._call(exports, "run", at, len(buffer))
            at, length = (result >> 32) & _LOW, result & _LOW
            if length > self._limits.output_octets:
                return self._ended(ResultCode.OUTPUT, f"{length} octets of output")
            output = self.read(at, length)
        except _RunEnded as fault:
            return fault.ended
        if output is None:
            return self._ended(ResultCode.TRAP, "its result lies outside its memory")
        return self._ended(ResultCode.OK, "", output)

    def run_wasi(self, digest: ModuleDigest, task: TaskInput) -> RunResult:
        """Call `_start` with the task's arguments, and with its data on stdin. The output is stdout."""
        seed = keccak(b"edgora random" + digest + keccak(task.args) + keccak(task.data))
        world = self._world = wasi.World(task.args, task.data, seed, self._limits.output_octets, self)
        code = _adapter(wasi.ADAPTER)
        adapter = wasmtime.Instance(self._store, wasmtime.Module.deserialize(self._engine, code), [])
        try:
            exports = self._begin(lambda: self._linked(world, adapter))
            self._call(exports, "_start")
            status = 0
        except _RunEnded as fault:
            exit_code = adapter.exports(self._store)[wasi.EXIT_CODE]
            status = exit_code.value(self._store) if isinstance(exit_code, wasmtime.Global) else wasi.RUNNING
            if status == wasi.RUNNING and self._halted_at is None:
                return fault.ended
        self._exit_status = None if status == wasi.RUNNING else status
        if world.overflow:
            return self._ended(ResultCode.OUTPUT, f"more than {self._limits.output_octets} octets of output")
        if self._halted_at is not None:
            return self._ended(ResultCode.OUT_OF_FUEL, "out of fuel in a host call")
        if status != 0:
            return self._ended(ResultCode.TRAP, f"exit status {status}")
        return self._ended(ResultCode.OK, "", bytes(world.output))

    def _linked(self, world: wasi.World, adapter: wasmtime.Instance) -> wasmtime.Instance:
        linker = wasmtime.Linker(self._engine)
        linker.define_instance(self._store, wasi.NAMESPACE, adapter)
        if self._abort_exports is not None:
            linker.define(self._store, *ABORT, self._abort_exports["abort"])
        for name, (shape, function) in world.served().items():
            words = [wasmtime.ValType.i32() if p == "i" else wasmtime.ValType.i64() for p in shape]
            masks = [_LOW if p == "i" else (1 << 64) - 1 for p in shape]
            linker.define_func(
                wasi.NAMESPACE,
                name,
                wasmtime.FuncType(words, [wasmtime.ValType.i32()]),
                partial(self._host_call, world, function, masks),
            )
        return linker.instantiate(self._store, self._module)

    def _host_call(self, world: wasi.World, function: Callable[..., int], masks: list[int], *arguments: int) -> int:
        """Perform a host call. It must not raise: wasmtime would re-raise the error in whichever thread traps next."""
        unsigned = tuple(a & m for a, m in zip(arguments, masks, strict=True))
        return world.call(function, self, unsigned)

    # ---- steps that may end the run

    def _begin(self, instantiate: Callable[[], wasmtime.Instance]) -> _Exports:
        try:
            exports = instantiate().exports(self._store)
        except wasmtime.Trap as trap:
            ended = self._trapped(trap)
            if not self._artifact.has_start and ended.code is ResultCode.TRAP:
                ended = RunResult(ResultCode.BAD_MODULE, reason="a segment does not fit its memory or table")
            raise _RunEnded(ended) from None
        except wasmtime.WasmtimeError as error:
            reason = str(error).strip().splitlines()[0][:200]
            raise _RunEnded(RunResult(ResultCode.BAD_MODULE, reason=f"it does not link: {reason}")) from None
        memory = exports["memory"]
        assert isinstance(memory, wasmtime.Memory)  # wire.module.inspect has checked this export
        self._memory = memory
        return exports

    def _call(self, exports: _Exports, name: str, *arguments: int) -> int:
        function = exports[name]
        assert isinstance(function, wasmtime.Func)
        try:
            value = function(self._store, *arguments)
        except wasmtime.Trap as trap:
            raise _RunEnded(self._trapped(trap)) from None
        return value if isinstance(value, int) else 0

    def _trapped(self, trap: wasmtime.Trap) -> RunResult:
        code = trap.trap_code
        if code is wasmtime.TrapCode.INTERRUPT:
            return RunResult(ResultCode.WALL, reason=f"not done after {self._limits.wall_ms} ms")
        if code is wasmtime.TrapCode.OUT_OF_FUEL:
            return RunResult(ResultCode.OUT_OF_FUEL, fuel_used=self._limits.fuel, reason="out of fuel")
        if code is not wasmtime.TrapCode.UNREACHABLE:
            name = "fault" if code is None else code.name.lower().replace("_", " ")
            return RunResult(ResultCode.TRAP, fuel_used=self._limits.fuel, reason=name)
        if self._memory is not None and self._memory.size(self._store) >= self._limits.memory_pages:
            return self._ended(ResultCode.MEMORY, f"unreachable, with all {self._limits.memory_pages} pages in use")
        return self._ended(ResultCode.TRAP, "unreachable")

    def _ended(self, code: ResultCode, reason: str, output: bytes = b"") -> RunResult:
        spent = self._spent() if self._halted_at is None else self._halted_at
        return RunResult(code, output, spent, reason=reason)

    def _spent(self) -> Fuel:
        return Fuel(self._limits.fuel - self._store.get_fuel())

    # ---- reporting after the run

    def pages(self) -> int:
        """Return the final memory size in pages. WASM memory never shrinks, so this is also the peak."""
        return 0 if self._memory is None else self._memory.size(self._store)

    def trace(self) -> bytes:
        """Return a digest of the memory. To stay fast, hash only evenly spaced samples of a large memory."""
        memory, found = self._memory, sha256()
        if memory is not None and (size := memory.data_len(self._store) - _UNTRACED_TAIL) > 0:
            octets = memoryview(memory.get_buffer_ptr(self._store, size))
            for at in range(0, size, max(_SAMPLE_BYTES, size // _SAMPLES)):
                found.update(octets[at : at + _SAMPLE_BYTES])
        return found.digest()

    def log(self, reason: str) -> RunLog:
        """Return the log for the task's owner."""
        errors = b"" if self._world is None else bytes(self._world.errors)
        return RunLog(reason, self._exit_status, errors + self._abort_message().encode())

    def _abort_message(self) -> str:
        """Format the arguments of env.abort as a line of text. Return "" if the module did not call it."""
        if self._abort_exports is None:
            return ""
        told = {name: g.value(self._store) for name, g in self._abort_exports.items() if isinstance(g, wasmtime.Global)}
        if not any(told.values()):
            return ""
        message, file = (self._text(int(told[name]) & _LOW) for name in ("message", "file"))
        return f"abort: {message} at {file}:{told['line']}:{told['column']}\n"

    def _text(self, at: int) -> str:
        """Read an AssemblyScript string: UTF-16 at `at`, preceded by its length in bytes."""
        head = self.read(at - 4, 4) if at >= 4 else None
        octets = None if head is None else self.read(at, min(int.from_bytes(head, "little"), wasi.LOG_OCTETS))
        return "" if octets is None else octets.decode("utf-16-le", errors="replace")

    # ---- Meter

    def charge(self, fuel: int) -> bool:
        left = self._store.get_fuel()
        if fuel <= left:
            self._store.set_fuel(left - fuel)
            return True
        if self._halted_at is None:
            self._halted_at = self._limits.fuel
            self._store.set_fuel(0)
        return False

    def halt(self) -> None:
        if self._halted_at is None:
            self._halted_at = self._spent()
            self._store.set_fuel(0)

    # ---- GuestMemory

    def read(self, at: int, count: int) -> bytes | None:
        memory = self._memory
        if memory is None or at + count > memory.data_len(self._store):
            return None
        return bytes(memory.read(self._store, at, at + count)) if count else b""

    def write(self, at: int, octets: bytes) -> bool:
        memory = self._memory
        if memory is None or at + len(octets) > memory.data_len(self._store):
            return False
        if octets:
            memory.write(self._store, octets, at)
        return True


@cache
def _adapter(text: str) -> bytes:
    return compile_module(assemble(text))
