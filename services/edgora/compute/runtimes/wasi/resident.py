"""A run that answers one call after another, because starting an interpreter takes far longer than a small call.

The program reads a call from standard input, to its end. What it writes to standard output until it reads again is the
answer, and `fsync` on that sends a piece ahead. Waiting uses no fuel, so an auditor's run passes the same states.
"""

import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, Protocol

from edgora.compute.limits import Limits, Readable, RunResult
from edgora.compute.runtimes.wasi.execution import Code, Ending, WasiRun, Watch
from edgora.compute.runtimes.wasi.file_system import File
from edgora.compute.runtimes.wasi.host import Host
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramInput, RunLog, TaskInput
from edgora.wire.units import Fuel, Millis

_STDIN, _STDOUT = 0, 1


class Caller(Protocol):
    def piece(self, output: bytes) -> None: ...

    def next_call(self, answer: RunResult) -> tuple[bytes, Limits]:
        """An empty call ends the run."""


class _ResidentHost(Host):
    send_piece: Callable[[bytes], None]
    next_call: Callable[[], tuple[bytes, int]]
    """With the limit of its output."""
    sent_bytes = 0
    _has_seen_end = False

    def fd_read(self, fd: int, vectors: int, count: int, result: int) -> None:
        descriptor = self._descriptor(fd)
        if fd == _STDIN and descriptor.node is self.stdin:
            if self._has_seen_end:
                self.close_buffers()
                call, self._output_limit = self.next_call()
                self.stdin = descriptor.node = File(call)
                self.stdin.opens, descriptor.position = 1, 0
            self._has_seen_end = descriptor.position >= self.stdin.size
        super().fd_read(fd, vectors, count, result)

    def fd_sync(self, fd: int) -> None:
        super().fd_sync(fd)
        if fd == _STDOUT and len(self.stdout) > self.sent_bytes:
            self.send_piece(bytes(self.stdout[self.sent_bytes :]))
            self.sent_bytes = len(self.stdout)

    def _deserves_buffer(self, fd: int, descriptor: Any, size: int) -> bool:
        return fd > _STDOUT and super()._deserves_buffer(fd, descriptor, size)


class ResidentRun(WasiRun):
    """Its results and its progress count from the start of the present call."""

    _host_class = _ResidentHost
    _host: _ResidentHost

    def __init__(
        self,
        caller: Caller,
        code: Code,
        task: TaskInput | ProgramInput,
        sources: Sequence[Readable],
        seed: bytes,
        limits: Limits,
        watch: Watch,
    ) -> None:
        self._caller, self._fuel_before, self._cpu_ms_before = caller, 0, 0
        super().__init__(
            code, task, sources, seed, limits, lambda fuel, cpu_ms: watch(fuel - self._fuel_before, cpu_ms)
        )
        self._host.send_piece, self._host.next_call = caller.piece, self._next_call

    def result(self, keep_memory: Callable[[memoryview], object]) -> RunResult:
        """A program that exits fails its call, whose output is then what it has sent."""
        result = super().result(keep_memory)
        code = ResultCode.TRAP if result.code is ResultCode.OK else result.code
        sent = bytes(self._host.stdout[: self._host.sent_bytes])
        return replace(result, code=code, output=sent, fuel_used=Fuel(result.fuel_used - self._fuel_before))

    def _output(self, ending: Ending) -> bytes:  # noqa: ARG002 - its files are part of no answer
        return b""

    def _cpu_ms(self) -> int:
        return super()._cpu_ms() - self._cpu_ms_before

    def _next_call(self) -> tuple[bytes, int]:
        host, cpu_ms = self._host, self._cpu_ms()
        if self._refused_bytes:  # it may have given up, and would get more in another pack
            raise Ending(ResultCode.MEMORY)
        fuel, log = Fuel(self._used - self._fuel_before), RunLog(stderr=bytes(host.stderr_tail))
        answer = RunResult(ResultCode.OK, bytes(host.stdout), fuel, log=log, cpu_ms=Millis(cpu_ms))
        host.stdout.clear()
        host.stderr_tail.clear()
        host.sent_bytes, self._fuel_before, self._cpu_ms_before = 0, self._used, self._cpu_ms_before + cpu_ms
        call, limits = self._caller.next_call(answer)
        if not call:
            raise Ending(ResultCode.OK)
        stop_fuel = None if limits.stop_fuel is None else self._used + limits.stop_fuel
        self._limits = replace(limits, fuel=Fuel(self._used + limits.fuel), stop_fuel=stop_fuel)
        self._started_s = time.monotonic()
        return call, limits.output_octets
