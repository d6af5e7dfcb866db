"""WASI preview 1 in the classic runtime: arguments, stdin, stdout, a frozen clock and seeded random bytes.

Every result depends only on the module and its input, so it is the same on all servers. Host functions never raise;
they return an errno. They run in Python and cost a lot of fuel, so programs should read and write in large chunks.

There are no files, sockets or signals, and the environment is empty. The unsupported functions exist so that common
toolchains can link, and they return a constant. They are compiled from `ADAPTER`. The supported functions are methods
of `WasiHost`.
"""

import hashlib
from collections.abc import Callable
from typing import Final, Protocol

from edgora.wire.tasks.wasi import IMPLEMENTED_FUNCTIONS, STUB_FUNCTIONS, WASI_FUNCTIONS, WASI_NAMESPACE

__all__ = [
    "ABORT_ADAPTER",
    "ADAPTER",
    "EXIT_CODE",
    "HOST_CALL",
    "HOST_VECTOR",
    "MAX_LOG_OCTETS",
    "RUNNING",
    "WASI_FUNCTIONS",
    "WASI_NAMESPACE",
    "GuestMemory",
    "Meter",
    "WasiHost",
    "abort_message",
]

HOST_CALL: Final = 10_000
"""The fuel charged for each host call."""

HOST_VECTOR: Final = 2_000
"""The additional fuel charged for each buffer (iovec) of a read or write."""

_OK, _BADF, _FAULT, _INVAL, _NOTSUP = 0, 8, 21, 28, 58  # WASI errno values

EXIT_CODE: Final = "exit_code"
"""The name of the adapter's global that holds the exit status. Its value is RUNNING until proc_exit is called."""
RUNNING: Final = -1

_VALUE_TYPES: Final = {"i": "i32", "l": "i64"}
"""`wire.tasks.wasi` gives a function's parameter types as a string, with one of these letters per parameter."""


def _constant_function(name: str, parameters: str, errno: int) -> str:
    param_types = " ".join(_VALUE_TYPES[letter] for letter in parameters)
    return f'  (func (export "{name}") (param {param_types}) (result i32) (i32.const {errno}))'


ADAPTER: Final = "\n".join(
    (
        "(module",
        f'  (global $exit_code (export "{EXIT_CODE}") (mut i64) (i64.const {RUNNING}))',
        '  (func (export "proc_exit") (param i32)',
        "    (global.set $exit_code (i64.extend_i32_u (local.get 0))) (unreachable))",
        *(_constant_function(name, parameters, errno) for name, (parameters, errno) in STUB_FUNCTIONS.items()),
        ")",
    )
)
"""The text of a helper module that is linked with the task's. It provides proc_exit and the constant functions."""

ABORT_ADAPTER: Final = """(module
  (global $message (export "message") (mut i32) (i32.const 0))
  (global $file (export "file") (mut i32) (i32.const 0))
  (global $line (export "line") (mut i32) (i32.const 0))
  (global $column (export "column") (mut i32) (i32.const 0))
  (func (export "abort") (param i32 i32 i32 i32)
    (global.set $message (local.get 0)) (global.set $file (local.get 1))
    (global.set $line (local.get 2)) (global.set $column (local.get 3)) (unreachable)))"""
"""A helper module for AssemblyScript's env.abort(message, file, line, column). It saves the arguments and traps."""

MAX_LOG_OCTETS: Final = 16_384
"""How many bytes are kept from the end of standard error."""

_MAX_IOVECS: Final = 1024
"""The maximum number of buffers in one call. A call with more returns INVAL, as in preview 1."""
_STDIN, _STDOUT, _STDERR = 0, 1, 2
_MONOTONIC_CLOCK = 1
_CLOCK_COUNT = 4  # WASI's clock ids are 0 to 3


class GuestMemory(Protocol):
    """The module's linear memory. Out of bounds, `read` returns None and `write` returns False."""

    def read(self, at: int, count: int) -> bytes | None: ...

    def write(self, at: int, octets: bytes) -> bool: ...


class Meter(Protocol):
    """The run's fuel, as host functions see it."""

    def charge(self, fuel: int) -> bool:
        """Deduct `fuel`. If there is not enough, set the remaining fuel to zero and return False."""
        ...

    def halt(self) -> None:
        """Make the module stop at its next branch or call."""
        ...


class WasiHost:
    """The WASI host of one run: its state and its host functions."""

    def __init__(self, args: bytes, stdin: bytes, seed: bytes, output_limit: int, meter: Meter) -> None:
        """`args` holds the program's arguments, separated by NUL bytes."""
        self._args = b"task\0" + (args + b"\0" if args else b"")  # "task" is the program's name
        self._arg_count = self._args.count(b"\0")  # cached: counting can be slow, and args_sizes_get costs little fuel
        self._stdin = memoryview(stdin)
        self._stdin_position = 0
        self._seed = seed
        self._random_calls = 0
        self._output_limit = output_limit
        self._meter = meter
        self.output = bytearray()
        """All of standard output."""
        self.stderr_tail = bytearray()
        """The end of standard error."""
        self.overflow = False
        """Set once stdout would exceed the output limit."""

    def served(self) -> dict[str, tuple[str, Callable[..., int]]]:
        """Map each host function's name to its parameter types and its method `_<name>`, which takes memory first."""
        return {name: (parameters, getattr(self, f"_{name}")) for name, parameters in IMPLEMENTED_FUNCTIONS.items()}

    def call(self, function: Callable[..., int], memory: GuestMemory, arguments: tuple[int, ...]) -> int:
        """Charge for a host call and perform it. Without enough fuel, return NOTSUP; the module then stops."""
        return function(memory, *arguments) if self._meter.charge(HOST_CALL) else _NOTSUP

    # ---- arguments and environment

    def _args_sizes_get(self, memory: GuestMemory, count_ptr: int, size_ptr: int) -> int:
        return _ok_or_fault(
            memory.write(count_ptr, _u32(self._arg_count)) and memory.write(size_ptr, _u32(len(self._args)))
        )

    def _args_get(self, memory: GuestMemory, argv_ptr: int, buffer_ptr: int) -> int:
        if not self._meter.charge(len(self._args)):
            return _NOTSUP
        pointers, address = bytearray(), buffer_ptr
        for argument in self._args.split(b"\0")[:-1]:
            pointers += _u32(address & 0xFFFFFFFF)
            address += len(argument) + 1
        return _ok_or_fault(memory.write(argv_ptr, bytes(pointers)) and memory.write(buffer_ptr, self._args))

    def _environ_sizes_get(self, memory: GuestMemory, count_ptr: int, size_ptr: int) -> int:
        return _ok_or_fault(memory.write(count_ptr, _u32(0)) and memory.write(size_ptr, _u32(0)))

    def _environ_get(self, _memory: GuestMemory, _environ_ptr: int, _buffer_ptr: int) -> int:
        return _OK

    # ---- clock and random

    def _clock_res_get(self, memory: GuestMemory, clock: int, result_ptr: int) -> int:
        """Report a resolution of 1 ns."""
        return _ok_or_fault(memory.write(result_ptr, (1).to_bytes(8, "little"))) if clock < _CLOCK_COUNT else _INVAL

    def _clock_time_get(self, memory: GuestMemory, clock: int, precision: int, result_ptr: int) -> int:
        """Report time 0, but 1 for the monotonic clock with precision 0: Go's runtime uses it and fails on 0."""
        now = 1 if clock == _MONOTONIC_CLOCK and precision == 0 else 0
        return _ok_or_fault(memory.write(result_ptr, now.to_bytes(8, "little"))) if clock < _CLOCK_COUNT else _INVAL

    def _random_get(self, memory: GuestMemory, buffer_ptr: int, count: int) -> int:
        """Fill the buffer with SHAKE-256(seed || call number)."""
        if not self._meter.charge(count):
            return _NOTSUP
        # Reading no bytes checks the bounds of the buffer.
        if memory.read(buffer_ptr, 0) is None or memory.read(buffer_ptr + count, 0) is None:
            return _FAULT
        self._random_calls += 1
        octets = hashlib.shake_256(self._seed + self._random_calls.to_bytes(8, "big")).digest(count)
        return _ok_or_fault(memory.write(buffer_ptr, octets))

    # ---- stdin, stdout, stderr

    def _fd_fdstat_get(self, memory: GuestMemory, fd: int, result_ptr: int) -> int:
        """Report an unknown file type instead of a terminal, so that programs buffer their output."""
        if fd > _STDERR:
            return _BADF
        rights = 1 << 1 if fd == _STDIN else 1 << 6  # fd_read, fd_write
        # An fdstat: file type and flags, rights, inherited rights.
        return _ok_or_fault(memory.write(result_ptr, bytes(8) + rights.to_bytes(8, "little") + bytes(8)))

    def _fd_read(self, memory: GuestMemory, fd: int, iovecs_ptr: int, count: int, result_ptr: int) -> int:
        if fd != _STDIN:
            return _BADF
        if count > _MAX_IOVECS:
            return _INVAL
        if not self._meter.charge(HOST_VECTOR * count):
            return _NOTSUP
        iovecs = _read_iovecs(memory, iovecs_ptr, count)
        if iovecs is None:
            return _FAULT
        total = 0
        for address, length in iovecs:
            chunk = bytes(self._stdin[self._stdin_position : self._stdin_position + length])
            if not self._meter.charge(len(chunk)):
                return _NOTSUP
            if not memory.write(address, chunk):
                return _FAULT
            self._stdin_position += len(chunk)
            total += len(chunk)
        return _ok_or_fault(memory.write(result_ptr, _u32(total)))

    def _fd_write(self, memory: GuestMemory, fd: int, iovecs_ptr: int, count: int, result_ptr: int) -> int:
        if fd not in {_STDOUT, _STDERR}:
            return _BADF
        if count > _MAX_IOVECS:
            return _INVAL
        if not self._meter.charge(HOST_VECTOR * count):
            return _NOTSUP
        iovecs = _read_iovecs(memory, iovecs_ptr, count)
        if iovecs is None:
            return _FAULT
        total = sum(length for _, length in iovecs)
        if fd == _STDOUT and len(self.output) + total > self._output_limit:
            self.overflow = True
            self._meter.halt()
            return _NOTSUP
        if not self._meter.charge(total):
            return _NOTSUP
        for address, length in iovecs:
            # Only the end of standard error is kept, so only the end of its buffers is read.
            tail_length = length if fd == _STDOUT else min(length, MAX_LOG_OCTETS)
            chunk = memory.read(address + length - tail_length, tail_length)
            if chunk is None:
                return _FAULT
            if fd == _STDOUT:
                self.output += chunk
            else:
                self.stderr_tail += chunk
                del self.stderr_tail[:-MAX_LOG_OCTETS]
        return _ok_or_fault(memory.write(result_ptr, _u32(total & 0xFFFFFFFF)))


def abort_message(read: Callable[[int, int], bytes | None], message: int, file: int, line: int, column: int) -> str:
    """Format the arguments of env.abort as a line of text. `read` takes an address and a size."""

    def string(address: int) -> str:
        """An AssemblyScript string is UTF-16, preceded by its length in bytes."""
        length = int.from_bytes((address >= 4 and read(address - 4, 4)) or b"", "little")
        return (read(address, min(length, MAX_LOG_OCTETS)) or b"").decode("utf-16-le", errors="replace")

    return f"abort: {string(message & 0xFFFFFFFF)} at {string(file & 0xFFFFFFFF)}:{line}:{column}\n"


def _u32(value: int) -> bytes:
    return value.to_bytes(4, "little")


def _ok_or_fault(written: bool) -> int:
    """Return the errno for a write to the module's memory."""
    return _OK if written else _FAULT


def _read_iovecs(memory: GuestMemory, address: int, count: int) -> list[tuple[int, int]] | None:
    """Return the (pointer, length) pairs of an iovec array, or None if the array is out of bounds."""
    table = memory.read(address, 8 * count)  # an iovec is two u32
    if table is None:
        return None
    words = [int.from_bytes(table[i : i + 4], "little") for i in range(0, len(table), 4)]
    return list(zip(words[::2], words[1::2], strict=True))
