"""The processes in which long runs of the `wasi` runtime take place.

In a thread of the node, a run would compete with the event loop for the GIL at every slice and host call, and could not
have a low priority, because it would hold up the loop whenever it was preempted with the GIL. And when memory is short,
the system now kills a worker, not the node.

A worker runs one job at a time. Over a socket it gets a _RunRequest and the plaintext, sends _Reads and _Reports, and ends
with the result and the output. The end of its standard input cancels the run, so it also stops when the node is killed.
"""

import atexit
import contextlib
import os
import pkgutil
import selectors
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import lru_cache, partial
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from edgora.compute.limits import Limits, Progress, Readable, RunResult
from edgora.compute.priority import LONG_RUN_MS, lower_thread_priority
from edgora.compute.resident import Resident
from edgora.compute.runtimes.wasi.code_cache import load
from edgora.compute.runtimes.wasi.compiler import yield_to_node
from edgora.compute.runtimes.wasi.execution import execute
from edgora.compute.runtimes.wasi.file_system import BLOCK_BYTES
from edgora.compute.runtimes.wasi.resident import ResidentRun
from edgora.compute.stop import Stop, Stopped
from edgora.wire.errors import Unavailable

__all__ = ["Entry", "run_in_worker"]

_REPORT_S: Final = 0.05
_GRACE_S: Final = 20
"""How long a worker may be silent after its run should have ended: for the last slice, the trace and the output."""
_KEPT_WORKERS: Final = 2
_IDLE_S: Final = 30
"""After this long, idle workers beyond _KEPT_WORKERS are ended. A new one takes a quarter of a second to start."""


class Entry(NamedTuple):
    """What a worker calls in place of `execute`, with (code, plaintext, sources, limits, watch, file)."""

    function: str
    """As "module:name"."""
    file: int
    """A descriptor of the node, which the worker has for the time of the call."""


class _RunRequest(msgspec.Struct):
    code_path: str
    digest: bytes
    file_sizes: list[int]
    limits: Limits
    function: str | None
    """That of an Entry. Its file then follows the job."""
    is_resident: bool = False


class _Call(msgspec.Struct):
    """The next input of a resident program."""

    plaintext: bytes
    limits: Limits


class _Piece(msgspec.Struct, tag=True):
    output: bytes


class _Answer(msgspec.Struct, tag=True):
    """A resident program waits for its next call."""

    result: RunResult


class _Read(msgspec.Struct, tag=True):
    file: int
    offset: int
    count: int


class _Report(msgspec.Struct, tag=True):
    fuel: int
    cpu_ms: int


class _Done(msgspec.Struct, tag=True):
    result: RunResult


_FROM_WORKER: Final = msgspec.msgpack.Decoder(_Read | _Report | _Piece | _Answer | _Done)
_CALL: Final = msgspec.msgpack.Decoder(_Call)


def _send(channel: socket.socket, message: bytes | msgspec.Struct) -> None:
    data = msgspec.msgpack.encode(message) if isinstance(message, msgspec.Struct) else message
    size = len(data).to_bytes(8, "little")
    for part in (size + data,) if len(data) < BLOCK_BYTES else (size, data):  # each part wakes the other side
        channel.sendall(part)


def _receive(channel: socket.socket) -> bytes:
    return _receive_exactly(channel, int.from_bytes(_receive_exactly(channel, 8), "little"))


def _receive_exactly(channel: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        if not (piece := channel.recv(size - len(data), socket.MSG_WAITALL)):
            raise ConnectionResetError
        data += piece
    return data


# ---- in the node


class _Worker:
    def __init__(self) -> None:
        self.channel, theirs = socket.socketpair()
        self.channel.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 2 * BLOCK_BYTES)
        with theirs:
            command = [sys.executable, "-P", "-m", __name__, str(theirs.fileno())]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[theirs.fileno()])
        self.cancelled = False
        self.idle_since_s = 0.0
        self.awaits_call = False

    def cancel(self) -> None:
        self.cancelled = True
        assert self.process.stdin is not None
        self.process.stdin.close()

    def end(self) -> None:
        self.process.kill()
        self.cancel()
        self.channel.close()
        self.process.wait()


class _IdleWorkers:
    """The idle workers of this process. They keep nothing of a run, so all sandboxes share them."""

    def __init__(self) -> None:
        self._workers: list[_Worker] = []
        """The one that has been idle longest comes first."""
        self._lock = threading.Lock()
        self._timer: threading.Timer | None = None

    def take(self) -> _Worker:
        with self._lock:
            while self._workers:
                if (worker := self._workers.pop()).process.poll() is None:
                    return worker
                worker.end()
        return _Worker()

    def give(self, worker: _Worker) -> None:
        worker.idle_since_s = time.monotonic()
        with self._lock:
            self._workers.append(worker)
            self._watch_surplus()

    def _watch_surplus(self) -> None:
        if len(self._workers) > _KEPT_WORKERS and self._timer is None:
            self._timer = threading.Timer(_IDLE_S, self._end_surplus)
            self._timer.daemon = True
            self._timer.start()

    def _end_surplus(self) -> None:
        with self._lock:
            while len(self._workers) > _KEPT_WORKERS and self._workers[0].idle_since_s + _IDLE_S <= time.monotonic():
                self._workers.pop(0).end()
            self._timer = None
            self._watch_surplus()

    def end_all(self) -> None:
        with self._lock:
            while self._workers:
                self._workers.pop().end()


_IDLE: Final = _IdleWorkers()
atexit.register(_IDLE.end_all)


class _ReadAhead:
    """Serves a worker's reads. While it works through one block of a sequence, the next one is fetched."""

    def __init__(self, channel: socket.socket, sources: Sequence[Readable]) -> None:
        self._channel, self._sources = channel, sources
        self._expected: _Read | None = None
        self._fetched: bytes | None = None

    def serve(self, read: _Read) -> None:
        source, in_sequence = self._sources[read.file], read == self._expected
        _send(self._channel, (in_sequence and self._fetched) or source.read(read.offset, read.count))
        following = read.offset + read.count
        self._expected, self._fetched = _Read(read.file, following, min(BLOCK_BYTES, source.size - following)), None
        if in_sequence and self._expected.count:
            with contextlib.suppress(Unavailable):  # the program may never ask for it
                self._fetched = source.read(following, self._expected.count)


def run_in_worker(
    code_path: Path,
    digest: bytes,
    plaintext: bytes,
    sources: Sequence[Readable],
    limits: Limits,
    stop: Stop,
    progress: Progress,
    entry: Entry | None = None,
    resident: Resident | None = None,
) -> RunResult:
    """Run a module in a worker, and serve its reads in this thread. Raises Unavailable or Stopped."""
    try:
        worker = _IDLE.take()
    except OSError as error:
        raise Unavailable(f"no worker process can be started: {error.strerror}") from None
    reads = _ReadAhead(worker.channel, sources)

    def go_on(given: bytes, own_limits: Limits, own_stop: Stop, own_progress: Progress) -> RunResult:
        reusable, has_begun, worker.awaits_call = False, worker.awaits_call, False
        try:
            if has_begun:
                _send(worker.channel, _Call(given, own_limits))
            else:
                sizes, function = [source.size for source in sources], entry.function if entry else None
                _send(
                    worker.channel,
                    _RunRequest(str(code_path), digest, sizes, own_limits, function, resident is not None),
                )
                if entry is not None:
                    socket.send_fds(worker.channel, [b"\0"], [entry.file])
                _send(worker.channel, given)
            result = _attend(worker, reads, own_limits, own_stop, own_progress, resident)
            reusable = not worker.cancelled
        except ConnectionError:
            raise Unavailable(f"the worker process ended with status {worker.process.wait()}") from None
        finally:
            if resident is not None:
                resident.go_on, resident.close = (go_on, worker.end) if worker.awaits_call else (None, lambda: None)
            if not worker.awaits_call:
                (_IDLE.give if reusable else _Worker.end)(worker)
        return result

    return go_on(plaintext, limits, stop, progress)


def _attend(
    worker: _Worker, reads: _ReadAhead, limits: Limits, stop: Stop, progress: Progress, resident: Resident | None
) -> RunResult:
    end_s = time.monotonic() + limits.wall_ms / 1000
    with selectors.DefaultSelector() as selector:
        selector.register(worker.channel, selectors.EVENT_READ)
        while True:
            if stop.asked and not stop.wants_result:
                raise Stopped
            if stop.asked and not worker.cancelled:
                worker.cancel()
                end_s = time.monotonic()
            if not selector.select(_REPORT_S):
                if time.monotonic() > end_s + _GRACE_S:
                    raise Unavailable("the run did not stop in time")
                continue
            match _FROM_WORKER.decode(_receive(worker.channel)):
                case _Read() as read:
                    reads.serve(read)
                case _Report(fuel, cpu_ms):
                    progress.advance(fuel, cpu_ms)
                case _Piece(output) if resident is not None:
                    resident.on_piece(output)
                case _Answer(result):
                    worker.awaits_call = True
                    return result
                case _Done(result):
                    return replace(result, output=_receive(worker.channel))


# ---- in the worker


@dataclass(slots=True)
class _RemoteFile:
    channel: socket.socket
    index: int
    size: int

    def read(self, offset: int, count: int) -> bytes:
        _send(self.channel, _Read(self.index, offset, count))
        return _receive(self.channel)


@dataclass(slots=True)
class _RemoteCaller:
    channel: socket.socket

    def piece(self, output: bytes) -> None:
        _send(self.channel, _Piece(output))

    def next_call(self, answer: RunResult) -> tuple[bytes, Limits]:
        _send(self.channel, _Answer(answer))
        call = _CALL.decode(_receive(self.channel))
        return call.plaintext, call.limits


_load_cached: Final = lru_cache(maxsize=8)(load)


def _run_job(channel: socket.socket, cancelled: threading.Event) -> None:
    job = msgspec.msgpack.decode(_receive(channel), type=_RunRequest)
    next_report_s, is_long = 0.0, False

    def watch(fuel: int, cpu_ms: int) -> bool:
        nonlocal next_report_s, is_long
        if time.monotonic() >= next_report_s:
            next_report_s = time.monotonic() + _REPORT_S
            _send(channel, _Report(fuel, cpu_ms))
        if cpu_ms >= LONG_RUN_MS and not is_long:
            is_long = True
            lower_thread_priority()
        return cancelled.is_set()

    sources = [_RemoteFile(channel, index, size) for index, size in enumerate(job.file_sizes)]
    files = socket.recv_fds(channel, 1, 1)[1] if job.function else []
    plaintext, code = _receive(channel), _load_cached(Path(job.code_path))
    if job.function is None:
        new_run = partial(ResidentRun, _RemoteCaller(channel)) if job.is_resident else None
        result = execute(code, job.digest, plaintext, sources, job.limits, watch, new_run=new_run)
    else:
        result = pkgutil.resolve_name(job.function)(code, plaintext, sources, job.limits, watch, *files)
        os.close(*files)
    _send(channel, _Done(replace(result, output=b"")))
    _send(channel, result.output)


def _worker_main() -> None:
    yield_to_node()
    channel, cancelled = socket.socket(fileno=int(sys.argv[1])), threading.Event()

    def await_cancellation() -> None:
        os.read(0, 1)
        cancelled.set()

    def exit_on_error(failure: threading.ExceptHookArgs) -> None:
        if not isinstance(failure.exc_value, ConnectionError):  # else the node is gone
            threading.__excepthook__(failure)
        os._exit(1)

    threading.excepthook = exit_on_error
    threading.Thread(target=await_cancellation, daemon=True).start()
    while True:
        # A thread for each job, because a lowered priority cannot be raised again.
        thread = threading.Thread(target=_run_job, args=(channel, cancelled))
        thread.start()
        thread.join()


if __name__ == "__main__":
    _worker_main()
