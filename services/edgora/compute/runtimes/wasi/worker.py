"""The processes in which long runs of the `wasi` runtime take place.

In a thread of the node, a run would compete with the event loop for the GIL at every slice and host call, and could not
have a low priority, because it would hold up the loop whenever it was preempted with the GIL. And when memory is short,
the system now kills a worker, not the node.

A worker runs one job at a time. Over its channel it gets a _RunRequest and the plaintext, sends _Reads and _Reports, and ends
with the result and the output. The end of its standard input cancels the run, so it also stops when the node is killed.
"""

import atexit
import contextlib
import os
import pkgutil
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
from edgora.compute.resident import Answerer, Resident
from edgora.compute.runtimes.children.channel import Channel
from edgora.compute.runtimes.children.process import ChildProcess
from edgora.compute.runtimes.children.system import yield_to_node
from edgora.compute.runtimes.wasi.code_cache import load
from edgora.compute.runtimes.wasi.execution import execute
from edgora.compute.runtimes.wasi.file_system import BLOCK_BYTES
from edgora.compute.runtimes.wasi.resident import ResidentRun
from edgora.compute.stop import Stop, Stopped
from edgora.foundation.decoding import prepared
from edgora.wire.errors import Unavailable

_REPORT_S: Final = 0.05
_GRACE_S: Final = 20
"""How long a worker may go on after its run should have ended: for the last slice, the trace and the output."""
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


_FROM_WORKER: Final = msgspec.msgpack.Decoder(prepared(_Read | _Report | _Piece | _Answer | _Done))
_CALL: Final = msgspec.msgpack.Decoder(prepared(_Call))


def _send(channel: Channel, message: msgspec.Struct) -> None:
    channel.send(msgspec.msgpack.encode(message))


# ---- in the node


class _Worker(ChildProcess):
    def __init__(self) -> None:
        super().__init__("the worker process", ["-m", __name__])
        self.cancelled = False
        self.idle_since_s = 0.0
        self.awaits_call = False

    def cancel(self) -> None:
        self.cancelled = True
        self.close_input()


class _IdleWorkers:
    """The idle workers of this process. They keep nothing of a run, so all sandboxes share them."""

    def __init__(self) -> None:
        self._workers: list[_Worker] = []
        """The one that has been idle longest comes first."""
        self._lock = threading.Lock()
        self._timer: threading.Timer | None = None

    def __bool__(self) -> bool:
        return bool(self._workers)

    def take(self) -> _Worker:
        with self._lock:
            while self._workers:
                if (worker := self._workers.pop()).is_alive:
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
            self._timer.name, self._timer.daemon = "edgora-idle-workers", True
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


def has_idle_worker() -> bool:
    return bool(_IDLE)


class _ReadAhead:
    """Serves a worker's reads. While it works through one block of a sequence, the next one is fetched."""

    def __init__(self, channel: Channel, sources: Sequence[Readable]) -> None:
        self._channel, self._sources = channel, sources
        self._expected: _Read | None = None
        self._fetched: bytes | None = None

    def serve(self, read: _Read) -> None:
        source, in_sequence = self._sources[read.file], read == self._expected
        self._channel.send((in_sequence and self._fetched) or source.read(read.offset, read.count))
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
) -> RunResult:
    """Run a module in a worker, and serve its reads in this thread. Raises Unavailable or Stopped."""
    return open_in_worker(code_path, digest, sources, entry)(plaintext, limits, stop, progress)


def open_in_worker(
    code_path: Path,
    digest: bytes,
    sources: Sequence[Readable],
    entry: Entry | None = None,
    resident: Resident | None = None,
) -> Answerer:
    """Take a worker, and return what runs the module in it. Only that call gives the worker back. Raises Unavailable."""
    worker = _IDLE.take()
    reads = _ReadAhead(worker.channel, sources)

    def go_on(given: bytes, limits: Limits, stop: Stop, progress: Progress) -> RunResult:
        has_begun, worker.awaits_call, progress.stage = worker.awaits_call, False, "running"
        try:
            with worker.attended() as channel:
                if has_begun:
                    _send(channel, _Call(given, limits))
                else:
                    sizes, function = [source.size for source in sources], entry.function if entry else None
                    _send(channel, _RunRequest(str(code_path), digest, sizes, limits, function, resident is not None))
                    if entry is not None:
                        channel.send_files([entry.file])
                    channel.send(given)
                result = _attend(worker, reads, limits, stop, progress, resident)
        finally:
            if resident is not None:
                resident.go_on, resident.close = (go_on, worker.end) if worker.awaits_call else (None, lambda: None)
        if not worker.awaits_call:
            (_Worker.end if worker.cancelled else _IDLE.give)(worker)
        return result

    return go_on


def _attend(
    worker: _Worker, reads: _ReadAhead, limits: Limits, stop: Stop, progress: Progress, resident: Resident | None
) -> RunResult:
    end_s = time.monotonic() + limits.wall_ms / 1000
    overdue_s = (
        0.0  # only the time in which this thread waits: a slow file, or a pause of the node, is not the worker's
    )
    while overdue_s < _GRACE_S:
        if stop.asked and not stop.wants_result:
            raise Stopped
        if stop.asked and not worker.cancelled:
            worker.cancel()
            end_s = time.monotonic()
        began_s = time.monotonic()
        has_message = worker.channel.has_message(_REPORT_S)
        if began_s > end_s:
            overdue_s += min(time.monotonic() - began_s, _REPORT_S)
        if not has_message:
            continue
        match _FROM_WORKER.decode(worker.channel.receive()):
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
                return replace(result, output=worker.channel.receive())
    raise Unavailable("the run did not stop in time")


# ---- in the worker


@dataclass(slots=True)
class _RemoteFile:
    channel: Channel
    index: int
    size: int

    def read(self, offset: int, count: int) -> bytes:
        _send(self.channel, _Read(self.index, offset, count))
        return self.channel.receive()


@dataclass(slots=True)
class _RemoteCaller:
    channel: Channel

    def piece(self, output: bytes) -> None:
        _send(self.channel, _Piece(output))

    def next_call(self, answer: RunResult) -> tuple[bytes, Limits]:
        _send(self.channel, _Answer(answer))
        call = _CALL.decode(self.channel.receive())
        return call.plaintext, call.limits


_load_cached: Final = lru_cache(maxsize=8)(load)


def _run_job(channel: Channel, cancelled: threading.Event) -> None:
    job = msgspec.msgpack.decode(channel.receive(), type=prepared(_RunRequest))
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
    files = channel.receive_files(1) if job.function else []
    plaintext, code = channel.receive(), _load_cached(Path(job.code_path))
    if job.function is None:
        new_run = partial(ResidentRun, _RemoteCaller(channel)) if job.is_resident else None
        result = execute(code, job.digest, plaintext, sources, job.limits, watch, new_run=new_run)
    else:
        result = pkgutil.resolve_name(job.function)(code, plaintext, sources, job.limits, watch, *files)
        os.close(*files)
    _send(channel, _Done(replace(result, output=b"")))
    channel.send(result.output)


def _worker_main() -> None:
    yield_to_node()
    channel, cancelled = Channel(int(sys.argv[1])), threading.Event()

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
