"""One run of one compiled module in the `wasi` runtime, in the calling thread.

How a run can end, and its `fuel_used`:
  OK           it returned, or exited with status 0                                      the fuel used
  TRAP         another exit status, `unreachable`, env.abort or an uncaught exception    the fuel used
               a fault, such as an access out of bounds                                  up to a slice more
  MEMORY       it failed after it was refused memory, or its files outgrew the limit     as for TRAP
  OUTPUT       its output is longer than the limit                                       the fuel used
  OUT_OF_FUEL  it reached the limit                                                      the limit
  SLOW         it used up its processor time, or reached `Limits.stop_fuel`              the fuel reached
  WALL         it used up its wall time                                                  the fuel reached
  CANCELLED    it was asked to stop                                                      the fuel reached
  BAD_MODULE   it does not link or initialise                                            nothing
  UNAVAILABLE  an input file cannot be read, or this host failed                         nothing

At a fault the engine loses what it counted since it last stored its count, which is at most a slice ago.

A run is stopped only at a checkpoint: the end of a slice, or a host call a slice after the last checkpoint. These depend
on nothing but the task and its limits, and each has more fuel than the one before. So a run with `stop_fuel` set to the
fuel that another reached stops in the same state, with the same trace.
"""

import ctypes
import hashlib
import math
import mmap
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cache
from typing import TYPE_CHECKING, Any, Final, NoReturn, cast

import wasmtime
from msgspec import structs

from edgora.compute import native
from edgora.compute.counted_stack import OVERFLOWED, STACK_USED, uncounted_overflow
from edgora.compute.limits import MAX_TABLE_ELEMENTS, Limits, Readable, RunResult
from edgora.compute.run_clock import run_time
from edgora.compute.runtimes.classic.engine import assemble, first_line
from edgora.compute.runtimes.classic.wasi import abort_message
from edgora.compute.runtimes.wasi import buffers, costs, instrument
from edgora.compute.runtimes.wasi.engine import shared_engine
from edgora.compute.runtimes.wasi.file_system import CallFailed
from edgora.compute.runtimes.wasi.host import KEEPS_BUFFERS, Exited, Host, OutputTooLong
from edgora.compute.runtimes.wasi.trace import trace
from edgora.wire.errors import Refused, Unavailable, WireError
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import OutputFile, ProgramInput, ProgramOutput, RunLog, TaskInput, unpack_input
from edgora.wire.tasks.module import ABORT_IMPORT
from edgora.wire.tasks.runtimes import PAGE
from edgora.wire.tasks.wasi import WASI_PARAMETERS
from edgora.wire.units import Fuel, Millis

if TYPE_CHECKING:
    from edgora.compute.runtimes.wasi.image import Image


Watch = Callable[[int, int], bool]
"""Is told the fuel and the processor time in ms at each checkpoint, and returns whether the run is to be cancelled."""

_U32: Final = 2**32 - 1
_GROW: Final = "memory.grow"
OWN_CALL: Final = "own call"
"""The host function that a subclass of WasiRun may offer its module."""
_SIGNATURES: Final = {**WASI_PARAMETERS, ABORT_IMPORT[1]: "iiii", _GROW: "i", OWN_CALL: "iii"}
_NAMES: Final = tuple(_SIGNATURES)
_WITHOUT_RESULT: Final = frozenset(("proc_exit", ABORT_IMPORT[1]))
_MASKS: Final = tuple(tuple(_U32 if kind == "i" else 2**64 - 1 for kind in _SIGNATURES[name]) for name in _NAMES)
_HEAP_BYTES: Final = 16 * 2**20
"""The heap of exceptions. wasmtime has one limit for it and all memories, so that is raised only while a memory grows."""
_SMALL_PAGES_BYTES: Final = 32 * 2**20
"""Memory beyond this gets huge pages, which make a large array about twice as fast and a small run slower."""


class Code:
    """A module's machine code, loaded, with what a run needs to know of it."""

    def __init__(self, module: wasmtime.Module) -> None:
        self.module = module
        self.imports = [imported.name or "" for imported in module.imports]
        exports = {export.name: export.type for export in module.exports}
        memory = exports["memory"]
        assert isinstance(memory, wasmtime.MemoryType)  # `inspect` has checked this export
        self.memory_pages = memory.limits.min
        self.max_memory_pages = math.inf if memory.limits.max is None else memory.limits.max
        self.is_command = "_start" in exports
        self.has_start = instrument.START in exports
        self.is_portable = STACK_USED in exports
        self.engine = shared_engine(portable=self.is_portable)


@dataclass(slots=True)
class Ending(Exception):
    """How a run ended. Raising it ends the run."""

    code: ResultCode
    reason: str = ""
    exit_status: int | None = None
    fuel: int | None = None
    """The fuel to charge, if not the fuel used."""
    output_wanted: int = 0
    stderr: bytes = field(default=b"", repr=False)


def execute(
    code: Code,
    digest: bytes,
    plaintext: bytes,
    sources: Sequence[Readable],
    limits: Limits,
    watch: Watch,
    keep_memory: Callable[[memoryview], object] = lambda _: None,
    new_run: Callable[..., "WasiRun"] | None = None,
) -> RunResult:
    """Run a module to its end. The caller fills in `wall_ms`. Raises only what `watch` raises.

    `keep_memory` is shown the final memory, and must copy what it wants to keep. `new_run` makes a subclass of WasiRun.
    """
    try:
        task = unpack_input(plaintext)
        if isinstance(task, ProgramInput):
            task.check([source.size for source in sources])
    except WireError:
        return RunResult(ResultCode.BAD_INPUT, reason="the plaintext is not a canonical input")
    except Refused as error:
        return RunResult(ResultCode.BAD_INPUT, reason=f"its {error.field} cannot be used", log=RunLog(error.detail))
    if code.memory_pages > limits.memory_pages:
        start, limit = code.memory_pages * PAGE, limits.memory_pages * PAGE
        reason = f"it starts with {_size(start)} of memory; the limit is {_size(limit)}"
        log = RunLog(reason, memory_wanted=start) if isinstance(task, ProgramInput) else RunLog(reason)
        return RunResult(ResultCode.MEMORY, reason=reason, log=log)
    if isinstance(task, ProgramInput):  # the same files under other keys give the same run
        plaintext = structs.replace(task, keys=()).pack()
    seed = hashlib.sha256(b"edgora random" + digest + hashlib.sha256(plaintext).digest()).digest()
    run = (new_run or WasiRun)(code, task, sources, seed, limits, watch)
    try:
        return run.result(keep_memory)
    except Unavailable as error:
        return RunResult(ResultCode.UNAVAILABLE, reason=error.detail)
    except MemoryError:
        return RunResult(ResultCode.UNAVAILABLE, reason="this machine has too little free memory")
    finally:
        run.close()


_RUNS: Final[dict[int, "WasiRun"]] = {}
"""The runs that have a store, by id. A host function's number is that id plus the function's index."""
_FUNCTION_BITS: Final = 6


def _on_host_call(number: int, _caller: int, values: Any, _count: int) -> int:
    return _RUNS[number >> _FUNCTION_BITS].host_call(number & (1 << _FUNCTION_BITS) - 1, values)


_HOST_CALLBACK: Final = native.HostCallback(_on_host_call)


class WasiRun:
    """A store with one module. It is also the host's Account. A module that is no command needs a subclass."""

    _host_class = Host

    def __init__(
        self,
        code: Code,
        task: TaskInput | ProgramInput,
        sources: Sequence[Readable],
        seed: bytes,
        limits: Limits,
        watch: Watch,
    ) -> None:
        self._code, self._task, self._limits, self._watch = code, task, limits, watch
        self._started_cpu_s, self._started_s = run_time(), time.monotonic()
        self._used = 0
        """The fuel used. It is current in host calls, at checkpoints and after the run."""
        self._checkpoint_fuel = 0
        self._is_over = False
        self._raised: BaseException | None = None
        """What a host call raised. It crosses the module's frames as a trap."""
        self._file_bytes = self._peak_bytes = self._wanted_bytes = 0
        self._refused_bytes = 0
        """The memory that the last refused `memory.grow` would have led to."""
        self._host = self._host_class(task, sources, seed, limits, self)
        self._store = wasmtime.Store(code.engine)
        self._fuel = native.FuelGauge(self._store)
        _RUNS[id(self)] = self

    def close(self) -> None:
        _RUNS.pop(id(self), None)
        self._store.close()
        with suppress(BufferError):  # the traceback of an error may hold a view of a file
            self._host.files.close()
            self._host.stdout.clear()

    def result(self, keep_memory: Callable[[memoryview], object]) -> RunResult:
        try:
            self._instantiate()
        except wasmtime.Trap:
            return RunResult(ResultCode.BAD_MODULE, reason="a segment does not fit its memory or table")
        except wasmtime.WasmtimeError as error:
            if "import" not in str(error):
                raise Unavailable(f"the engine cannot start it: {first_line(error)}") from None
            return RunResult(ResultCode.BAD_MODULE, reason=f"it does not link: {first_line(error)}")
        ending = self._ending_of(self._run)
        self._is_over = True
        memory = self._look_at_memory()
        keep_memory(memory[1])
        while self._host.buffers.open:
            late = self._ending_of(self._host.close_buffers)
            if late.code is not ResultCode.OK and ending.code in {ResultCode.OK, ResultCode.TRAP}:
                late.fuel, ending = ending.fuel, late
        has_output = ending.code in {ResultCode.OK, ResultCode.TRAP}
        self._blame_memory(ending)
        pages = len(self._host.memory) // PAGE
        self.reserve(0)
        digest = self._trace(memory)
        self._store.close()  # before the output is packed, so that the two do not add up
        output = self._output(ending) if has_output else b""
        cpu_ms = Millis(self._cpu_ms())
        log = RunLog(ending.reason, ending.exit_status, bytes(self._host.stderr_tail) + ending.stderr)
        if isinstance(self._task, ProgramInput):
            figures = self._peak_bytes, self._wanted_bytes, ending.output_wanted, cpu_ms
            log = RunLog(log.reason, log.exit_status, log.stderr, *figures)
        fuel = Fuel(self._used if ending.fuel is None else ending.fuel)
        return RunResult(ending.code, output, fuel, Millis(0), ending.reason, pages, log, digest, cpu_ms)

    # ---- before the run

    def _instantiate(self) -> None:
        """Create the instances. None of the module's code runs: `instrument` has taken out its start function."""
        store, limit_bytes = self._store, self._limits.memory_pages * PAGE
        self._limit_memories(max(limit_bytes, _HEAP_BYTES))
        self._fuel.set(2**62)  # the engine may count the initialisation of segments, which is free
        functions = {name: self._host_function(name) for name in set(self._code.imports)}
        forwarder = None
        if functions.keys() & {"fd_read", "fd_write"}:
            forwarder = _exports(store, _helper(self._code.engine, buffers.FORWARDER), [])
            functions |= {"fd_read": forwarder("fd_read"), "fd_write": forwarder("fd_write")}
        imports = [functions[name] for name in self._code.imports]
        self._export = _exports(store, self._code.module, imports)
        self._memory = self._export("memory")
        self._initial_memory = _exports(store, self._code.module, imports)("memory")  # for the trace to compare with
        if forwarder is not None:
            imports = [forwarder("table"), self._memory, *map(self._host_function, ("fd_read", "fd_write"))]
            own_memory = _exports(store, _helper(self._code.engine, buffers.COPIER), imports)("memory")
            self._host.buffers = buffers.Buffers(native.memory_view(store, own_memory)[1])
        address, _ = self._look_at_memory()
        if sys.platform == "linux" and limit_bytes > _SMALL_PAGES_BYTES:
            _madvise()(address + _SMALL_PAGES_BYTES, limit_bytes - _SMALL_PAGES_BYTES, mmap.MADV_HUGEPAGE)
        self._export(instrument.GROW_TABLE).set(store, 0, self._host_function(_GROW))
        self._limit_memories(_HEAP_BYTES)
        self._fuel.set(self._limits.fuel)

    def _start_from(self, image: "Image", file: int) -> None:
        self._limit_memories(image.size)
        for memory in (self._memory, self._initial_memory):
            memory.grow(self._store, image.size // PAGE - memory.size(self._store))
            image.map(file, native.memory_view(self._store, memory)[0])
        self._look_at_memory()

    def _limit_memories(self, size: int) -> None:
        self._store.set_limits(memory_size=size, table_elements=MAX_TABLE_ELEMENTS)

    def _host_function(self, name: str) -> wasmtime.Func:
        number = id(self) << _FUNCTION_BITS | _NAMES.index(name)
        return native.host_function(self._store, _function_type(self._code.engine, name), _HOST_CALLBACK, number)

    # ---- the run

    def _ending_of(self, step: Callable[[], None]) -> Ending:
        try:
            step()
        except Ending as ending:
            return ending.with_traceback(None)
        except Exited as exited:
            if exited.status == 0:
                return Ending(ResultCode.OK, exit_status=0)
            return Ending(ResultCode.TRAP, f"exit status {exited.status}", exited.status)
        except OutputTooLong as error:
            return self._too_much_output(error.size)
        return Ending(ResultCode.OK, exit_status=0 if self._code.is_command else None)

    def _run(self) -> None:
        if self._code.has_start:
            self._call(instrument.START)
        if self._code.is_command:
            self._call("_start")
        else:
            self._run_bare()

    def _run_bare(self) -> None:
        host, task = self._host, self._task
        arguments = task.args if isinstance(task, TaskInput) else "\0".join(task.argv[1:]).encode()
        size = len(arguments) + host.stdin.size
        address = self._call("alloc", size, returns=True) & _U32
        self._look_at_memory()
        if (size and not address) or address + size > len(host.memory):
            raise Ending(ResultCode.MEMORY, f"it has no room for its input of {_size(size)}")
        host.memory[address : address + len(arguments)] = arguments
        place = host.memory[address + len(arguments) : address + size]
        if isinstance(host.stdin.content, bytes):
            place[:] = host.stdin.content  # free of charge, as the kernels' bounds on their fuel assume
        else:
            host.files.read(host.stdin, 0, place)
            self._fuel.set(self._limits.fuel - self._used)
        packed = self._call("run", address, size, returns=True)
        self._look_at_memory()
        address, size = packed >> 32 & _U32, packed & _U32
        if size > self._limits.output_octets:
            raise OutputTooLong(size)
        if address + size > len(host.memory):
            raise Ending(ResultCode.TRAP, "its result lies outside its memory")
        host.stdout += host.memory[address : address + size]

    def _call(self, name: str, *arguments: int, returns: bool = False) -> int:
        if self._code.is_portable:
            self._export(STACK_USED).set_value(self._store, 0)
        try:
            value = native.call_in_slices(
                self._store,
                self._export(name),
                arguments,
                returns=returns,
                slice_fuel=costs.SLICE,
                between=self._sliced,
            )
        except (wasmtime.Trap, wasmtime.WasmtimeError) as error:
            raised, self._raised = self._raised, None
            raise raised or self._trap_ending(error) from None
        self._read_fuel()
        return value

    def _trap_ending(self, error: wasmtime.Trap | wasmtime.WasmtimeError) -> Exception:
        self._read_fuel()
        code = error.trap_code if isinstance(error, wasmtime.Trap) else None
        if code is wasmtime.TrapCode.OUT_OF_FUEL:
            return self._out_of_fuel()
        if self._code.is_portable and code is wasmtime.TrapCode.STACK_OVERFLOW:
            return uncounted_overflow()
        if self._code.is_portable and self._export(STACK_USED).value(self._store) == OVERFLOWED:
            return Ending(ResultCode.TRAP, "stack overflow")
        if code is wasmtime.TrapCode.UNREACHABLE:
            return Ending(ResultCode.TRAP, "unreachable")
        if native.has_exception(self._store):
            return Ending(ResultCode.TRAP, "an exception that nothing caught")
        name = "fault" if code is None else code.name.lower().replace("_", " ")
        if "GC heap" in str(error):
            name = f"the exceptions that it holds need more than {_size(_HEAP_BYTES)}"
        elif isinstance(error, wasmtime.WasmtimeError):
            return Unavailable(f"the engine failed: {first_line(error)}")
        return Ending(ResultCode.TRAP, name, fuel=min(self._used + costs.SLICE, self._limits.fuel))

    def _out_of_fuel(self) -> Ending:
        return Ending(
            ResultCode.OUT_OF_FUEL, f"out of fuel: the limit is {self._limits.fuel:,}", fuel=self._limits.fuel
        )

    def _read_fuel(self) -> None:
        self._used = self._limits.fuel - self._fuel.get()

    def _sliced(self) -> None:
        self._read_fuel()
        if self._used > self._checkpoint_fuel:  # the engine also pauses while it collects garbage
            self._checkpoint()

    def _checkpoint(self) -> None:
        limits, cpu_ms = self._limits, self._cpu_ms()
        self._checkpoint_fuel = self._used
        if self._watch(self._used, cpu_ms):
            raise Ending(ResultCode.CANCELLED, "cancelled")
        if limits.stop_fuel is not None and self._used >= limits.stop_fuel:
            raise Ending(ResultCode.SLOW, f"stopped at {self._used:,} fuel")
        if limits.cpu_ms is not None and cpu_ms >= limits.cpu_ms:
            raise Ending(ResultCode.SLOW, f"not done after {limits.cpu_ms:,} ms of processor time")
        if (time.monotonic() - self._started_s) * 1000 >= limits.wall_ms:
            raise Ending(ResultCode.WALL, f"not done after {limits.wall_ms:,} ms")

    def _cpu_ms(self) -> int:
        return int((run_time() - self._started_cpu_s) * 1000)

    def host_call(self, index: int, values: Any) -> int:
        """Perform a host call, and return a trap or 0. It must not raise, because its caller is machine code."""
        try:
            name, masks = _NAMES[index], _MASKS[index]
            arguments = [value & mask for value, mask in zip(values[: 2 * len(masks)][::2], masks, strict=True)]
            self._read_fuel()
            self._look_at_memory()
            self.charge(costs.CALL)
            if name == OWN_CALL:
                values[0] = self._own_call(*arguments)
            else:
                values[0] = self._grow(*arguments) if name == _GROW else self._errno_of(name, arguments)
            self._fuel.set(self._limits.fuel - self._used)
        except BaseException as error:
            self._raised = error
            return native.new_trap()
        return 0

    def _own_call(self, _first: int, _second: int, _third: int, /) -> int:
        return 0

    def _errno_of(self, name: str, arguments: list[int]) -> int:
        try:
            if name not in KEEPS_BUFFERS:
                self._host.close_buffers()
            (self._abort if name == ABORT_IMPORT[1] else getattr(self._host, name))(*arguments)
        except CallFailed as failure:
            return failure.errno
        return 0

    def _grow(self, more_pages: int) -> int:
        """Perform `memory.grow`, within what the files leave of the limit."""
        size = len(self._host.memory) + more_pages * PAGE
        if size > self._code.max_memory_pages * PAGE:  # the module's own limit
            return _U32
        if size + self._file_bytes > self._limits.memory_pages * PAGE:
            self._refused_bytes = size + self._file_bytes
            return _U32
        self._limit_memories(size)
        try:
            return int(self._memory.grow(self._store, more_pages))
        except wasmtime.WasmtimeError:  # the program must not see it: other servers would not
            raise MemoryError from None
        finally:
            self._limit_memories(_HEAP_BYTES)

    def _abort(self, *arguments: int) -> NoReturn:
        memory = self._host.memory
        message = abort_message(lambda at, size: bytes(memory[at : at + size]), *arguments)
        raise Ending(ResultCode.TRAP, "abort", stderr=message.encode())

    def _look_at_memory(self) -> tuple[int, memoryview]:
        address, self._host.memory = native.memory_view(self._store, self._memory)
        return address, self._host.memory

    # ---- file_system.Account

    def charge(self, fuel: int) -> None:
        if self._is_over:
            return
        self._used += fuel
        if self._used >= self._limits.fuel:
            raise self._out_of_fuel()
        if self._used >= self._checkpoint_fuel + costs.SLICE:
            self._checkpoint()

    def reserve(self, size: int) -> None:
        before, limit = len(self._host.memory) + self._file_bytes, self._limits.memory_pages * PAGE
        if size > 0 and before + size > limit:
            self._wanted_bytes = min(before + size, 2**63)
            reason = f"its memory and the files that it wrote need {_size(before + size)}; the limit is {_size(limit)}"
            raise Ending(ResultCode.MEMORY, reason)
        self._file_bytes += size
        self._peak_bytes = max(self._peak_bytes, before, before + size)

    def fuel_used(self) -> int:
        return self._used

    # ---- after the run

    def _trace(self, memory: tuple[int, memoryview]) -> bytes:
        written = (self._host.stdout, *self._host.files.written.values())
        return trace(memory, native.memory_view(self._store, self._initial_memory), written)

    def _blame_memory(self, ending: Ending) -> None:
        """If the module was refused memory, say so, and take that for the cause of a failure."""
        if not self._refused_bytes or self._wanted_bytes:
            return
        self._wanted_bytes = self._refused_bytes
        limit = self._limits.memory_pages * PAGE
        refusal = f"it asked for {_size(self._wanted_bytes)} of memory; the limit is {_size(limit)}"
        ending.reason = f"{ending.reason}, after {refusal}" if ending.reason else refusal
        if ending.code is ResultCode.TRAP:
            ending.code = ResultCode.MEMORY

    def _too_much_output(self, size: int) -> Ending:
        reason = f"{_size(size)} of output or more; the limit is {_size(self._limits.output_octets)}"
        return Ending(ResultCode.OUTPUT, reason, output_wanted=size)

    def _output(self, ending: Ending) -> bytes:
        """Return the output. If it is too long, change the ending instead."""
        stdout = cast(bytes, self._host.stdout)  # encoded alike, without a copy
        if isinstance(self._task, TaskInput):
            return bytes(stdout) if ending.code is ResultCode.OK else b""
        size, files = len(stdout), []
        for path, content in self._host.files.outputs():
            size += len(path) + len(content)
            if size <= self._limits.output_octets:
                files.append(OutputFile(path.decode(), cast(bytes, content)))
        if size <= self._limits.output_octets:
            status = 0 if ending.code is ResultCode.OK else ending.exit_status
            output = ProgramOutput(stdout, status, tuple(files)).pack()
            if (size := len(output)) <= self._limits.output_octets:
                return output
        excess = self._too_much_output(size)
        ending.code, ending.reason, ending.output_wanted = excess.code, excess.reason, size
        return b""


def _exports(store: wasmtime.Store, module: wasmtime.Module, imports: list[Any]) -> Callable[[str], Any]:
    """Instantiate a module, and return a look-up of its exports. Listing them all would be slow."""
    instance = wasmtime.Instance(store, module, imports)
    return lambda name: native.export(store, instance, name)


@cache
def _helper(engine: wasmtime.Engine, text: str) -> wasmtime.Module:
    return wasmtime.Module(engine, assemble(text))


@cache
def _function_type(_engine: wasmtime.Engine, name: str) -> wasmtime.FuncType:
    """wasmtime binds a type to the first engine that uses it, so each has its own."""
    parameters = [wasmtime.ValType.i32() if kind == "i" else wasmtime.ValType.i64() for kind in _SIGNATURES[name]]
    return wasmtime.FuncType(parameters, [] if name in _WITHOUT_RESULT else [wasmtime.ValType.i32()])


@cache
def _madvise() -> Callable[[int, int, int], int]:
    function = ctypes.PyDLL(None)["madvise"]
    function.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)
    return function


def _size(size: int) -> str:
    return f"{size:,} bytes" if size < 2**20 else f"{size / 2**20:,.1f} MiB"
