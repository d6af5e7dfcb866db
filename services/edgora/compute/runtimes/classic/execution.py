"""One run of one compiled module in the classic runtime.

A bare module exports `alloc` and `run`, and gets its input in its memory. A WASI module exports `_start`, reads stdin
and writes stdout. The limits come from the offer, the request that the UE signed.

How a run can end, and the fuel that it is charged:
  OK            it returned (bare module) or exited with status 0 (WASI module)           fuel used
  TRAP          `unreachable`, env.abort, or an exit status other than 0                  fuel used
                any other trap: division by zero, access out of bounds, stack overflow    the whole limit
  OUT_OF_FUEL   the next step would exceed the fuel limit                                 the whole limit
  MEMORY        it cannot start within the offer's pages, cannot allocate its input, or
                reached `unreachable` with its memory grown to the limit                  fuel used
  OUTPUT        its output is longer than the offer's limit                               fuel used
  WALL          it took too long on this machine                                          nothing
  SLOW          it used up its processor time                                             at least the fuel reported
  CANCELLED     it was asked to stop                                                      at least the fuel reported
  BAD_INPUT     the decrypted input is not a TaskInput                                    nothing
  BAD_MODULE    the module does not validate, compile, link or initialise                 nothing
  UNAVAILABLE   the module is not on this server, or this host failed                     nothing

The other traps cost the whole limit because the engine loses its fuel count on them (bytecodealliance/wasmtime#13802),
which would make the work free. Compilers emit `unreachable` for a panic or an abort, and there the count is exact.

A run's reason is sealed with its result, and auditors of any release must give the same bytes. Never reword one.
"""

from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cache, partial
from hashlib import sha256
from typing import Final, cast

import wasmtime
from wasmtime._exportable import AsExtern

from edgora.compute import native
from edgora.compute.counted_stack import OVERFLOWED, STACK_USED, uncounted_overflow
from edgora.compute.limits import MAX_TABLE_ELEMENTS, MAX_TABLES, PAGE, Limits, Progress, RunResult
from edgora.compute.run_clock import run_time
from edgora.compute.runtimes.classic import wasi
from edgora.compute.runtimes.classic.cache import Artifact
from edgora.compute.runtimes.classic.engine import assemble, compile_module, first_line
from edgora.compute.runtimes.classic.loaded import LoadedEngine, engine_for
from edgora.compute.runtimes.classic.watchdog import interrupt_after
from edgora.compute.stop import Stop, Stopped
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import RunLog, TaskInput
from edgora.wire.tasks.module import ABORT_IMPORT
from edgora.wire.units import Fuel, Millis, ModuleDigest

__all__ = ["Stop", "Stopped", "execute"]

_U32_MASK: Final = 0xFFFFFFFF
"""The mask of the low 32 bits. It makes an i32 unsigned."""
_TRACE_SAMPLE_OCTETS = 4_096
"""The size of each sample in a trace: the digest of the final memory by which a server proves that it ran the task."""
_TRACE_SAMPLES = 64
"""The approximate number of samples that a trace takes from a large memory."""
_UNTRACED_TAIL_OCTETS: Final = 16
"""The number of bytes at the end of memory that a trace leaves out.

A write that crosses the end of memory traps, but some processors perform part of it first, so these bytes can differ.
"""
_SLICE_FUEL: Final = 2**27
"""Some 20 ms of a kernel. After each slice the run needs the GIL, for which it may have to wait 5 ms."""
_Exports = Mapping[str, AsExtern]


def execute(
    artifact: Artifact,
    digest: ModuleDigest,
    task: TaskInput,
    limits: Limits,
    stop: Stop,
    progress: Progress | None = None,
    *,
    is_bundled: bool = False,
    portable: bool = False,
) -> RunResult:
    """Run a module until it ends or its time is over. The caller fills in `wall_ms`. Raises only Stopped.

    A bundled kernel reports its fuel to `progress` while it runs. A `portable` module counts its stack.
    """
    if artifact.memory_pages > limits.memory_pages:
        reason = f"it starts with {artifact.memory_pages} pages, the offer allows {limits.memory_pages}"
        return RunResult(ResultCode.MEMORY, reason=reason)
    started_cpu_s, progress = run_time(), progress or Progress()

    def cpu_ms() -> Millis:
        return Millis(int((run_time() - started_cpu_s) * 1000))

    def report() -> None:
        progress.advance(run.fuel_used(), cpu_ms())

    # Slices show the fuel of a run, but move it to another stack. Only the bundled kernels surely never fill it.
    after_slice = report if is_bundled and limits.fuel > _SLICE_FUEL else None
    with engine_for(digest, is_kept=is_bundled, portable=portable) as loaded:
        try:
            run = _ClassicRun(loaded, artifact, limits, after_slice, portable=portable)
        except wasmtime.WasmtimeError as error:
            return RunResult(ResultCode.UNAVAILABLE, reason=f"the engine cannot load it: {type(error).__name__}")
        cpu_s = None if limits.cpu_ms is None else limits.cpu_ms / 1000
        timeout = interrupt_after(loaded.engine, limits.wall_ms / 1000, cpu_s)
        stop.watch(loaded.engine)
        try:
            result = run.run_wasi(digest, task) if artifact.wasi else run.run_bare(task)
        finally:
            stop.watch(None)
            timeout.cancel()
    trace = run.trace()
    if result.code is ResultCode.WALL:  # every interruption looks the same to the engine
        report()
        if stop.asked and not stop.wants_result:
            raise Stopped
        if stop.asked or (limits.cpu_ms is not None and cpu_ms() >= limits.cpu_ms):
            code = ResultCode.CANCELLED if stop.asked else ResultCode.SLOW
            reason = "cancelled" if stop.asked else f"not done after {limits.cpu_ms:,} ms of processor time"
            # No other run can be interrupted in the same state, so there is no trace to compare.
            result, trace = RunResult(code, fuel_used=run.fuel_used(), reason=reason), b""
    return replace(result, memory_pages=run.memory_pages(), log=run.log(result.reason), trace=trace, cpu_ms=cpu_ms())


class _RunEnded(Exception):
    """Ends a run early and carries its result."""

    def __init__(self, result: RunResult) -> None:
        super().__init__()
        self.result = result


class _ClassicRun:
    """A wasmtime store with one module. It also serves as the Meter and the GuestMemory of the host functions."""

    def __init__(
        self,
        loaded: LoadedEngine,
        artifact: Artifact,
        limits: Limits,
        after_slice: Callable[[], None] | None,
        *,
        portable: bool,
    ) -> None:
        self._after_slice, self._is_portable = after_slice, portable
        self._stack_used: wasmtime.Global | None = None
        self._loaded = loaded
        self._artifact = artifact
        self._limits = limits
        self._module = loaded.module(artifact.code)
        self._store = wasmtime.Store(loaded.engine)
        self._store.set_fuel(limits.fuel)
        self._store.set_epoch_deadline(1)  # one `increment_epoch` interrupts the run
        self._store.set_limits(
            memory_size=limits.memory_pages * PAGE,
            table_elements=MAX_TABLE_ELEMENTS,
            instances=3,  # the task's module and two adapters (see `_instantiate_adapter`)
            tables=MAX_TABLES,
            memories=1,
        )
        self._memory: wasmtime.Memory | None = None
        self._fuel_at_halt: Fuel | None = None
        """The fuel to charge, once a host call has halted the module by taking away its fuel; None until then."""
        self._host: wasi.WasiHost | None = None
        self._exit_status: int | None = None
        self._abort_exports: _Exports | None = None
        if any((imported.module, imported.name) == ABORT_IMPORT for imported in self._module.imports):
            self._abort_exports = self._instantiate_adapter(wasi.ABORT_ADAPTER).exports(self._store)

    def _instantiate_adapter(self, text: str) -> wasmtime.Instance:
        """Instantiate an adapter: a helper module of ours, given as WAT, that provides imports of the task's module."""
        return wasmtime.Instance(self._store, self._loaded.module(_compile_adapter(text)), [])

    # ---- the two module forms: bare and WASI

    def run_bare(self, task: TaskInput) -> RunResult:
        """Write the input, call `run`, read the output."""
        buffer = task.args + task.data
        try:
            # A bare module can import only env.abort, but may import it more than once.
            aborts = [] if self._abort_exports is None else [self._abort_exports["abort"]] * len(self._module.imports)
            exports = self._instantiate(lambda: wasmtime.Instance(self._store, self._module, aborts))
            address = self._call(exports, "alloc", len(buffer)) & _U32_MASK
            alloc_failed = address == 0 and len(buffer) > 0
            if alloc_failed or not self.write(address, buffer):
                return self._result(ResultCode.MEMORY, "it has no room for its input")
            packed = self._call(exports, "run", address, len(buffer))  # the output's address and length in one i64
            address, length = (packed >> 32) & _U32_MASK, packed & _U32_MASK
            if length > self._limits.output_octets:
                return self._result(ResultCode.OUTPUT, f"{length} octets of output")
            output = self.read(address, length)
        except _RunEnded as early_end:
            return early_end.result
        if output is None:
            return self._result(ResultCode.TRAP, "its result lies outside its memory")
        return self._result(ResultCode.OK, "", output)

    def run_wasi(self, digest: ModuleDigest, task: TaskInput) -> RunResult:
        """Call `_start` with the task's arguments, and with its data on stdin. The output is stdout."""
        # The module's random bytes depend only on the task, so that every server computes the same result.
        seed = keccak(b"edgora random" + digest + keccak(task.args) + keccak(task.data))
        host = self._host = wasi.WasiHost(task.args, task.data, seed, self._limits.output_octets, self)
        adapter = self._instantiate_adapter(wasi.ADAPTER)
        try:
            exports = self._instantiate(lambda: self._link_module(host, adapter))
            self._call(exports, "_start")
            status = 0
        except _RunEnded as early_end:
            # proc_exit and a halt by a host call both end in a trap, too. Only the other traps are the result.
            exit_code = adapter.exports(self._store)[wasi.EXIT_CODE]
            status = exit_code.value(self._store) if isinstance(exit_code, wasmtime.Global) else wasi.RUNNING
            if status == wasi.RUNNING and self._fuel_at_halt is None:
                return early_end.result
        self._exit_status = None if status == wasi.RUNNING else status
        if host.overflow:
            return self._result(ResultCode.OUTPUT, f"more than {self._limits.output_octets} octets of output")
        if self._fuel_at_halt is not None:
            return self._result(ResultCode.OUT_OF_FUEL, "out of fuel in a host call")
        if status != 0:
            return self._result(ResultCode.TRAP, f"exit status {status}")
        return self._result(ResultCode.OK, "", bytes(host.output))

    def _link_module(self, host: wasi.WasiHost, adapter: wasmtime.Instance) -> wasmtime.Instance:
        linker = wasmtime.Linker(self._loaded.engine)
        linker.define_instance(self._store, wasi.WASI_NAMESPACE, adapter)
        if self._abort_exports is not None:
            linker.define(self._store, *ABORT_IMPORT, self._abort_exports["abort"])
        for name, (signature, function) in host.served().items():
            # A signature has one letter per parameter: "i" for i32, "l" for i64.
            types = [wasmtime.ValType.i32() if letter == "i" else wasmtime.ValType.i64() for letter in signature]
            masks = [_U32_MASK if letter == "i" else (1 << 64) - 1 for letter in signature]
            linker.define_func(
                wasi.WASI_NAMESPACE,
                name,
                wasmtime.FuncType(types, [wasmtime.ValType.i32()]),
                partial(self._host_call, host, function, masks),
            )
        return linker.instantiate(self._store, self._module)

    def _host_call(self, host: wasi.WasiHost, function: Callable[..., int], masks: list[int], *arguments: int) -> int:
        """Perform a host call. It must not raise: wasmtime would re-raise the error in whichever thread traps next."""
        unsigned = tuple(value & mask for value, mask in zip(arguments, masks, strict=True))
        return host.call(function, self, unsigned)

    # ---- steps that may end the run

    def _instantiate(self, instantiate: Callable[[], wasmtime.Instance]) -> _Exports:
        try:
            exports = instantiate().exports(self._store)
        except wasmtime.Trap as trap:
            result = self._trap_result(trap)
            # Without a start function, only the initialisation of a segment can trap.
            if not self._artifact.has_start and result.code is ResultCode.TRAP:
                result = RunResult(ResultCode.BAD_MODULE, reason="a segment does not fit its memory or table")
            raise _RunEnded(result) from None
        except wasmtime.WasmtimeError as error:
            raise _RunEnded(RunResult(ResultCode.BAD_MODULE, reason=f"it does not link: {first_line(error)}")) from None
        memory = exports["memory"]
        assert isinstance(memory, wasmtime.Memory)  # wire.module.inspect has checked this export
        self._memory = memory
        if self._is_portable:
            self._stack_used = cast(wasmtime.Global, exports[STACK_USED])
        return exports

    def _call(self, exports: _Exports, name: str, *arguments: int) -> int:
        function = exports[name]
        assert isinstance(function, wasmtime.Func)
        if self._stack_used is not None:
            self._stack_used.set_value(self._store, 0)
        try:
            if self._after_slice is None:
                return native.call(self._store, function, arguments, returns=not self._artifact.wasi)
            return native.call_in_slices(
                self._store, function, arguments, returns=True, slice_fuel=_SLICE_FUEL, between=self._after_slice
            )
        except wasmtime.Trap as trap:
            raise _RunEnded(self._trap_result(trap)) from None

    def _trap_result(self, trap: wasmtime.Trap) -> RunResult:
        code = trap.trap_code
        if self._is_portable and code is wasmtime.TrapCode.STACK_OVERFLOW:
            return RunResult(ResultCode.UNAVAILABLE, reason=uncounted_overflow().detail)
        if self._stack_used is not None and self._stack_used.value(self._store) == OVERFLOWED:
            code = wasmtime.TrapCode.STACK_OVERFLOW
        if code is wasmtime.TrapCode.INTERRUPT:
            return RunResult(ResultCode.WALL, reason=f"not done after {self._limits.wall_ms} ms")
        if code is wasmtime.TrapCode.OUT_OF_FUEL:
            return RunResult(ResultCode.OUT_OF_FUEL, fuel_used=self._limits.fuel, reason="out of fuel")
        if code is not wasmtime.TrapCode.UNREACHABLE:
            name = "fault" if code is None else code.name.lower().replace("_", " ")
            return RunResult(ResultCode.TRAP, fuel_used=self._limits.fuel, reason=name)
        if self._memory is not None and self._memory.size(self._store) >= self._limits.memory_pages:
            return self._result(ResultCode.MEMORY, f"unreachable, with all {self._limits.memory_pages} pages in use")
        return self._result(ResultCode.TRAP, "unreachable")

    def _result(self, code: ResultCode, reason: str, output: bytes = b"") -> RunResult:
        fuel_used = self.fuel_used() if self._fuel_at_halt is None else self._fuel_at_halt
        return RunResult(code, output, fuel_used, reason=reason)

    def fuel_used(self) -> Fuel:
        return Fuel(self._limits.fuel - self._store.get_fuel())

    # ---- reporting after the run

    def memory_pages(self) -> int:
        """Return the final memory size in pages. WASM memory never shrinks, so this is also the peak."""
        return 0 if self._memory is None else self._memory.size(self._store)

    def trace(self) -> bytes:
        """Return a digest of the memory. To stay fast, hash only evenly spaced samples of a large memory."""
        memory = self._memory
        hasher = sha256()
        if memory is not None and (size := memory.data_len(self._store) - _UNTRACED_TAIL_OCTETS) > 0:
            octets = memoryview(memory.get_buffer_ptr(self._store, size))
            for offset in range(0, size, max(_TRACE_SAMPLE_OCTETS, size // _TRACE_SAMPLES)):
                hasher.update(octets[offset : offset + _TRACE_SAMPLE_OCTETS])
        return hasher.digest()

    def log(self, reason: str) -> RunLog:
        """Return the log for the task's owner."""
        errors = b"" if self._host is None else bytes(self._host.stderr_tail)
        return RunLog(reason, self._exit_status, errors + self._abort_message().encode())

    def _abort_message(self) -> str:
        """Format the arguments of env.abort as a line of text. Return "" if the module did not call it."""
        if self._abort_exports is None:
            return ""
        arguments = {
            name: export.value(self._store)
            for name, export in self._abort_exports.items()
            if isinstance(export, wasmtime.Global)
        }
        if not any(arguments.values()):
            return ""
        return wasi.abort_message(self.read, **arguments)

    # ---- wasi.Meter: a host call cannot raise, so it ends the run by taking away the fuel

    def charge(self, fuel: int) -> bool:
        remaining = self._store.get_fuel()
        if fuel <= remaining:
            self._store.set_fuel(remaining - fuel)
            return True
        if self._fuel_at_halt is None:
            self._fuel_at_halt = self._limits.fuel
            self._store.set_fuel(0)
        return False

    def halt(self) -> None:
        if self._fuel_at_halt is None:
            self._fuel_at_halt = self.fuel_used()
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
def _compile_adapter(text: str) -> bytes:
    return compile_module(assemble(text))
