"""Runs a task in an environment, through its service. Input and output are those of the runtime `python`.

A run's fuel stands for the time that it used. `node.runs.native_time` decides what is filed.

  OK, TRAP      it exited, ended by a signal, or was blocked when its time ran out
  OUT_OF_FUEL   it used its time
  MEMORY        it ended by a MemoryError, or its heap and its files together are larger than its memory
  OUTPUT        its output is longer than the limit
  UNAVAILABLE   the service failed, which no task can cause
"""

import hashlib
import io
import os
import select
import socket
import struct
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

import msgspec

from edgora.compute.limits import Limits, Progress, Readable, RunResult
from edgora.compute.resident import Answerer, Resident
from edgora.compute.runtimes.environments.guest.places import LOG_BYTES
from edgora.compute.runtimes.environments.messages import (
    Call,
    End,
    Files,
    Hello,
    Report,
    Start,
    content_of,
    empty,
    memory_file,
    receive,
    send,
    size_of,
)
from edgora.compute.stop import Stop, Stopped
from edgora.foundation.decoding import prepared
from edgora.wire.errors import Refused, Unavailable, WireError
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.environments import FUEL_PER_MS, LOG_APART, REPEATABLE
from edgora.wire.tasks.inputs import Extent, OutputFile, ProgramInput, ProgramOutput, RunLog
from edgora.wire.tasks.module import BadModule, ModuleInfo, module_digest
from edgora.wire.tasks.runtimes import PAGE
from edgora.wire.units import Fuel, Millis, ModuleDigest, Octets

_NO_MODULE: Final = module_digest(b"")
_NO_TRACE: Final = bytes(32)
"""Native memory does not repeat, so this only says that the program has ended."""
_FUEL_PER_US: Final = FUEL_PER_MS // 1000
_SILENCE_S: Final = 60
_LOOK_MS: Final = 20
_PIECE_BYTES: Final = 2**20


@contextmanager
def _failures_of(path: Path) -> Iterator[None]:
    try:
        yield
    except (OSError, msgspec.DecodeError) as error:
        cause = error.strerror or error if isinstance(error, OSError) else "it has hung up"
        raise Unavailable(f"no environment answers at {path}: {cause}", fix="see `edgora runtime serve`") from None


def _connect(stack: ExitStack, path: Path, timeout_s: float) -> tuple[socket.socket, Hello]:
    service = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
    service.settimeout(timeout_s)
    service.connect(str(path))
    return service, receive(service, Hello)


def greet(path: Path, timeout_s: float) -> tuple[Hello, int]:
    """Return what is served at a socket, and the id of the user who serves it. Raises Unavailable."""
    with _failures_of(path), ExitStack() as stack:
        service, hello = _connect(stack, path, timeout_s)
        return hello, struct.unpack("iII", service.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[1]


def try_out(runtime: str, path: Path, stop: Stop) -> None:
    """Raise Unavailable unless this process can have a task run and watched by a service. Also raises Stopped."""
    task = ProgramInput(("trial", "-c", "import time; time.sleep(0.05)")).pack()
    limits = Limits(Fuel(60_000 * FUEL_PER_MS), 1024, Octets(1024), Millis(600_000))
    result = EnvironmentRuntime(runtime, {runtime: path}).run(_NO_MODULE, None, task, (), limits, stop, Progress())
    if result.code is not ResultCode.OK:
        raise Unavailable(f"an empty task fails: {result.reason} {result.log.stderr.decode(errors='replace')}")


class EnvironmentRuntime:
    """A `runtimes.Runtime`. `sockets` has that of each class which the server is in."""

    def __init__(self, name: str, sockets: Mapping[str, Path]) -> None:
        self._name, self._sockets = name, sockets

    def check(self, wasm: bytes) -> ModuleInfo:
        raise BadModule(f"an environment takes no module, and this one has {len(wasm):,} bytes")

    def knows(self, digest: ModuleDigest) -> bool:  # noqa: ARG002 - no module is ever fetched
        return True

    def prepare(self, digest: ModuleDigest, wasm: bytes | None, stop: Stop) -> Path:  # noqa: ARG002 - the digest says all
        if digest != _NO_MODULE:
            raise BadModule("an environment takes no module, and the offer names one")
        if (path := self._sockets.get(self._name)) is None:
            raise Unavailable(f"this server is not in the class {self._name}")
        return path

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
        with closing(_NativeProcess(self._name, self.prepare(digest, wasm, stop), files)) as run:
            return run.answer(plaintext, limits, stop, progress)

    def open_resident(
        self, handle: Resident, digest: ModuleDigest, wasm: bytes | None, files: Sequence[Readable], stop: Stop
    ) -> Answerer:
        run = _NativeProcess(self._name, self.prepare(digest, wasm, stop), files, handle.on_piece)
        handle.go_on, handle.close = run.answer, run.close
        return run.answer


class _NativeProcess:
    """One process of the service. With `on_piece` it is resident, and takes one call after another."""

    def __init__(
        self, runtime: str, path: Path, sources: Sequence[Readable], on_piece: Callable[[bytes], object] | None = None
    ) -> None:
        self._runtime, self._path, self._sources, self._on_piece = runtime, path, sources, on_piece
        self._stack = ExitStack()
        self.close = self._stack.close
        self.awaits_call = self._has_begun = self._is_log_apart = False
        self._sent = b""

    def answer(self, given: bytes, limits: Limits, stop: Stop, progress: Progress) -> RunResult:
        if self._has_begun and not self.awaits_call:  # so that the calls before the failure are still filed
            return RunResult(ResultCode.UNAVAILABLE, reason="its program is gone", trace=_NO_TRACE)
        self._has_begun = True
        began_ns, has_begun = time.thread_time_ns(), self.awaits_call
        progress.stage, self.awaits_call, self._sent = "running", False, b""
        with _failures_of(self._path):
            end = self._give(given) if has_begun else self._start(given, limits)
            own_us = (time.thread_time_ns() - began_ns) // 1000
            if end is None:
                send(self._service, Call(limits.fuel // (_FUEL_PER_US * limits.cores) - own_us, limits.output_octets))
                end = self._attend(limits, stop, progress)
            end.used_us += own_us
            output = self._output(end, limits)
            if end.has_long_log and self._is_log_apart:
                end.stderr = content_of(self._files.command, LOG_BYTES)
        result = replace(_result(end, output, limits), is_log_apart=self._is_log_apart)
        return result if self.awaits_call else replace(result, trace=_NO_TRACE)

    def _start(self, plaintext: bytes, limits: Limits) -> End | None:
        try:
            task = ProgramInput.unpack(plaintext)
            task.check([source.size for source in self._sources])
        except Refused, WireError:  # the message may quote the input
            return End(ResultCode.BAD_INPUT, "the input is not that of a program")
        extents = [file.extent for file in task.files if file.extent is not None]
        size = sum(each.size for each in (task.stdin, *extents) if isinstance(each, Extent))
        if size > limits.memory_pages * PAGE:
            return End(ResultCode.MEMORY, wanted_bytes=size)
        self._service, hello = _connect(self._stack, self._path, _SILENCE_S)
        if hello.environment.class_of(hello.mark) != self._runtime:
            raise Unavailable(f"this server has left the class {self._runtime}")
        files = self._files = Files(*(self._stack.enter_context(memory_file()) for _ in Files._fields))
        seed, self._is_log_apart = "", LOG_APART in task.env
        if f"{REPEATABLE}=1" in task.env:
            seed = hashlib.sha256(msgspec.structs.replace(task, keys=()).pack()).hexdigest()
        listing = msgspec.msgpack.encode([(file.path, file.extent and file.extent.size) for file in task.files])
        self._write(files.command, msgspec.json.encode((task.argv, task.env, seed, self._on_piece is not None)))
        self._write(files.stdin, task.stdin)
        self._write(files.tree, listing, *_joined(extents))
        send(self._service, Start(limits.memory_pages * PAGE, limits.output_octets, len(listing), limits.cores), files)
        return None

    def _give(self, call: bytes) -> End | None:
        empty(self._files.stdout)
        self._write(self._files.stdin, call)
        return None if call else End(ResultCode.OK)

    def _write(self, file: io.FileIO, *parts: bytes | Extent) -> None:
        empty(file)
        for part in parts:
            if isinstance(part, bytes):
                file.write(part)
                continue
            for start in range(0, part.size, _PIECE_BYTES):
                file.write(self._sources[part.file].read(part.offset + start, min(_PIECE_BYTES, part.size - start)))
        file.seek(0)

    def _attend(self, limits: Limits, stop: Stop, progress: Progress) -> End:
        end_s, events = time.monotonic() + limits.wall_ms / 1000, select.poll()
        events.register(self._service, select.POLLIN)
        while time.monotonic() < end_s:
            if stop.asked and not stop.wants_result:
                raise Stopped
            if stop.asked:
                return End(ResultCode.CANCELLED, "cancelled", used_us=1000 * progress.cpu_ms)
            if events.poll(_LOOK_MS):
                message: Report | End = receive(self._service, Report | End)
                if isinstance(message, End):
                    return message
                progress.advance(
                    min(limits.fuel, message.used_us * _FUEL_PER_US * limits.cores), message.used_us // 1000
                )
                if self._on_piece is not None and (count := message.sent_bytes - len(self._sent)) > 0:
                    self._sent += (piece := os.pread(self._files.stdout.fileno(), count, len(self._sent)))
                    self._on_piece(piece)
        return End(ResultCode.WALL, f"not done after {limits.wall_ms:,} ms")

    def _output(self, end: End, limits: Limits) -> bytes:
        """Return the output. If there can be none, change the ending instead."""
        if self._on_piece is not None:
            self.awaits_call = end.awaits_call
            if end.awaits_call:  # it may have written over what it has sent
                return self._sent + content_of(self._files.stdout, limits.output_octets)[len(self._sent) :]
            end.code = ResultCode.TRAP if end.code is ResultCode.OK else end.code
            return self._sent
        if end.awaits_call:
            end.code, end.reason = ResultCode.TRAP, "it wrote to a descriptor that is not its own"
        if end.exit_status is None:
            return b""
        written = msgspec.msgpack.decode(content_of(self._files.tree, 2**30), type=prepared(tuple[OutputFile, ...]))
        output = _packed(self._files.stdout, limits.output_octets, ProgramOutput(b"", end.exit_status, written))
        if any("\\" in file.path for file in written):
            end.code, end.reason, end.exit_status = (
                ResultCode.TRAP,
                "it wrote a file with a backslash in its name",
                None,
            )
        elif len(output) > limits.output_octets:
            end.code, end.wanted_bytes = ResultCode.OUTPUT, len(output)
        else:
            return output
        return b""


def _packed(stdout: io.FileIO, most_bytes: int, rest: ProgramOutput) -> bytes:
    """A large stdout is moved into its place piece by piece, because new memory costs more than hashing it does."""
    if (size := min(size_of(stdout), most_bytes)) < _PIECE_BYTES:
        return msgspec.structs.replace(rest, stdout=content_of(stdout, size)).pack()
    head, tail = rest.frame(size)
    packed = io.BytesIO(bytes(len(head) + size + len(tail)))
    with packed.getbuffer() as view:
        view[: len(head)], view[-len(tail) :] = head, tail
        for start in reversed(range(0, size, _PIECE_BYTES)):
            os.preadv(stdout.fileno(), [view[len(head) : -len(tail)][start : start + _PIECE_BYTES]], start)
            stdout.truncate(start)
    return packed.getvalue()


def _joined(extents: Sequence[Extent]) -> list[Extent]:
    """Neighbours are read together, because each read decrypts a whole chunk."""
    joined: list[Extent] = []
    for extent in extents:
        if joined and (joined[-1].file, joined[-1].offset + joined[-1].size) == (extent.file, extent.offset):
            joined[-1] = Extent(extent.file, joined[-1].offset, joined[-1].size + extent.size)
        else:
            joined.append(extent)
    return joined


def _result(end: End, output: bytes, limits: Limits) -> RunResult:
    cpu_ms, wanted = Millis(max(1, end.used_us // 1000)), {end.code: end.wanted_bytes}
    reason = {
        ResultCode.MEMORY: f"out of memory: the limit is {limits.memory_pages * PAGE:,} bytes",
        ResultCode.OUTPUT: f"the output is longer than the limit of {limits.output_octets:,} bytes",
    }.get(end.code, end.reason)
    figures = wanted.get(ResultCode.MEMORY, 0), wanted.get(ResultCode.OUTPUT, 0), cpu_ms
    log = RunLog(reason, end.exit_status, end.stderr, 0, *figures)
    fuel = Fuel(min(limits.fuel, max(1, end.used_us * _FUEL_PER_US * limits.cores)))
    return RunResult(end.code, output, fuel, reason=reason, log=log, cpu_ms=cpu_ms)
