"""The worker processes of one model, as the node sees them: it starts them, limits them and keeps them warm."""

import importlib.util
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

import psutil

from edgora.compute.runtimes.children.process import ChildProcess
from edgora.compute.runtimes.own_models import confinement
from edgora.compute.runtimes.own_models.messages import (
    CACHE_S,
    Answer,
    GenerationRequest,
    Ready,
    Request,
    receive,
    send,
)
from edgora.compute.stop import Stop, Stopped
from edgora.foundation.extras import install_command
from edgora.wire.errors import Unavailable
from edgora.wire.market.times import LONG_MS

_POLL_INTERVAL_S: Final = 0.02
"""How often a waiting thread looks at its clocks and its Stop. An answer wakes it at once."""
_START_CPU_MS: Final = 600_000
"""For loading and the self-test."""
_START_TIMEOUT_S: Final = 3600
"""For a process that does not even compute, as when its disk hangs."""
_KEPT_BYTES: Final = 2**28
"""The freed memory that a worker keeps. Fresh pages for every run would take a fifth of its time."""
_IDLE_S: Final = 300
"""After this long, all idle workers but one are ended."""
_RETRY_S: Final = 5
_INHERITED: Final = ("LD_LIBRARY_PATH", "PYTHONDONTWRITEBYTECODE", "PYTHONHOME", "PYTHONPATH", "PYTHONUSERBASE", "HOME")
"""What Python may need to start. A node's other variables may hold keys."""
_ENVIRONMENT: Final = {
    "ORT_DISABLE_TELEMETRY": "1",
    # Flash attention sums in blocks that fit the L2 cache, so its bits differ among processors of one class.
    "ORT_DISABLE_FLASH_ATTENTION": "1",
    "ORT_GQA_DISABLE_FLASH_ATTENTION": "1",
    "TOKENIZERS_PARALLELISM": "false",
    "OPENBLAS_NUM_THREADS": "1",
    "MALLOC_MMAP_MAX_": "0",
    "MALLOC_TRIM_THRESHOLD_": str(_KEPT_BYTES),
}


def require_native() -> None:
    """Raise Unavailable unless this machine could run models natively."""
    confinement.require_support()
    if not all(map(importlib.util.find_spec, ("onnxruntime", "onnx"))):
        raise Unavailable("native runs need onnxruntime and onnx", fix=f"run `{install_command('native')}`")


class Worker(ChildProcess):
    """One confined process. One thread uses it at a time."""

    def __init__(self, home: Path, stop: Stop) -> None:
        """Start it, and wait for its self-test. Raises Unavailable or Stopped."""
        super().__init__(
            "the model's process",
            ["-m", f"{__package__}.worker", str(home)],
            variables={name: os.environ[name] for name in _INHERITED if name in os.environ} | _ENVIRONMENT,
            output=subprocess.DEVNULL,
        )
        self.since_s = time.monotonic()
        """When it last became busy or idle."""
        self.cache_users: tuple[bytes, ...] = ()
        """Whose conversations it keeps."""
        self._cache_bytes = self._peak_cache_bytes = 0
        with self.attended(psutil.Error):
            self._usage = psutil.Process(self.pid)
            while not self.channel.has_message(_POLL_INTERVAL_S):
                if stop.asked:
                    raise Stopped
                if time.monotonic() > self.since_s + _START_TIMEOUT_S:
                    raise TimeoutError
                if self._cpu_ms() > _START_CPU_MS:
                    raise Unavailable(f"its self-test takes more than {_START_CPU_MS // 1000} s")
            ready, _ = receive(self.channel, Ready, 0)
            if ready.failure:
                raise Unavailable(ready.failure, fix=ready.fix)
            self.mark = ready.mark
            memory = self._usage.memory_info()
            self.loaded_bytes: int = memory.rss
            self.resident_bytes = self.loaded_bytes
            """What it held when it last became idle."""
            self._most_address_bytes: int = memory.vms + 2 * _KEPT_BYTES

    def _cpu_ms(self) -> int:
        times = self._usage.cpu_times()
        seconds: float = times.user + times.system
        return round(1000 * seconds)

    def run(
        self,
        request: Request | GenerationRequest,
        tensors: bytes,
        memory_bytes: int,
        cpu_ms: int,
        goes_on: Callable[[int], bool],
        on_step: Callable[[Answer, bytes], None] | None = None,
    ) -> tuple[Answer | None, bytes, int]:
        """Return the answer, the output and the processor time. Raises Unavailable, and whatever `goes_on` does.

        `goes_on` gets the processor time so far. If it says no, the process is killed, and there is no answer.
        """
        with self.attended(psutil.Error):
            began_ms = self._cpu_ms()
            self._limit(psutil.RLIMIT_AS, self._usage.memory_info().vms + memory_bytes)
            self._limit(psutil.RLIMIT_CPU, (began_ms + cpu_ms) // 1000 + 2)  # ends it even if the node has been killed
            send(self.channel, request, tensors)
            while True:
                if self.channel.has_message(_POLL_INTERVAL_S):
                    answer, output = receive(self.channel, Answer, request.most_bytes)
                    if on_step is None or answer.end != "step":
                        break
                    on_step(answer, output)
                if not goes_on(used_ms := self._cpu_ms() - began_ms):
                    self.end()
                    return None, b"", used_ms
            used_ms = self._cpu_ms() - began_ms
            memory = self._usage.memory_info()
            self.resident_bytes = memory.rss
            self.cache_users, self._cache_bytes = answer.cache_users, answer.cache_bytes
            self._peak_cache_bytes = max(self._peak_cache_bytes, answer.cache_bytes)  # a heap keeps its addresses
            if answer.end == "no memory" or memory.vms > self._most_address_bytes + 2 * self._peak_cache_bytes:
                self.end()
            return answer, output, used_ms

    def clear_cache(self) -> None:
        """Have an idle worker free the conversations that it keeps. This does not wait for it."""
        if self.cache_users and self.is_alive:
            with suppress(Unavailable), self.attended():
                send(self.channel, GenerationRequest(0, 0, 0, None, clears_cache=True))
            self.resident_bytes = max(self.loaded_bytes, self.resident_bytes - self._cache_bytes)
            self.cache_users = ()

    def halt(self) -> None:
        """Have a generating model end its run after the step that it is in. The process stays."""
        self.signal(signal.SIGUSR1)

    def _limit(self, resource: int, most: int) -> None:
        """Set the soft limit. The process cannot raise it, because it may not make that system call."""
        _, hard = self._usage.rlimit(resource)
        self._usage.rlimit(resource, (most if hard == psutil.RLIM_INFINITY else min(most, hard), hard))


class Pool:
    """Lends workers that are in one class. It is thread-safe.

    A run never waits for a start if a warm worker becomes free first. There is a worker for each core, and a few more
    beside long runs, so that short ones and audits do not wait for those.
    """

    def __init__(self, home: Path, mark: bytes, cores: int, first: Worker | None = None) -> None:
        self._home, self._mark, self._cores = home, mark, cores
        self.loaded_bytes = first.loaded_bytes if first else 0
        """The memory of one worker with the weights. 0 until the first has started."""
        self.spare_bytes: Callable[[], int] = lambda: sys.maxsize
        """Says how much more its workers may hold. Negative if they hold too much."""
        self.extra_bytes = 0
        """What they hold beyond `loaded_bytes`: further workers, and what was kept from earlier runs."""
        self._changed = threading.Condition()
        self._idle = [first] if first else []
        """The one that has been idle longest comes first."""
        self._busy: set[Worker] = set()
        self._starter: threading.Thread | None = None
        self._failed_s = -float(_RETRY_S)
        self._closing = Stop()
        self._failure: Unavailable | None = None
        """Why the newest worker cannot serve this class."""
        self._has_other_mark = False

    @property
    def is_lost(self) -> bool:
        """Whether the server has left this class. A further worker that fails to start does not mean that."""
        with self._changed:
            return self._has_other_mark or (self._failure is not None and not self._idle and not self._busy)

    @contextmanager
    def lend(self, stop: Stop, end_s: float, user: bytes = b"") -> Iterator[Worker]:
        """Wait for a worker until the monotonic time `end_s`. Raises Unavailable or Stopped.

        Among idle workers, one that keeps a conversation of `user` comes first.
        """
        with self._changed:
            while not self._has_idle():
                if stop.asked:
                    raise Stopped
                if self._closing.asked or time.monotonic() > end_s:
                    raise Unavailable("no process of the model became free in time")
                if self._has_room():
                    self._start()
                if self._failure is not None and not self._busy and self._starter is None:
                    raise Unavailable(self._failure.detail)
                self._changed.wait(_POLL_INTERVAL_S)
            worker = max(reversed(self._idle), key=lambda idle: user in idle.cache_users)
            self._idle.remove(worker)
            worker.since_s = time.monotonic()
            self._busy.add(worker)
        try:
            yield worker
        finally:
            with self._changed:
                self._busy.remove(worker)
                self._put(worker)

    def _has_idle(self) -> bool:
        for worker in [worker for worker in self._idle if not worker.is_alive]:
            self._idle.remove(worker)
            worker.end()
            self._count()
        return bool(self._idle)

    def _count(self) -> None:
        held = sum(worker.resident_bytes for worker in (*self._idle, *self._busy) if worker.is_alive)
        self.extra_bytes = max(0, held - self.loaded_bytes)

    def _has_room(self) -> bool:
        if not self._busy:
            return True
        short = sum(time.monotonic() - worker.since_s < LONG_MS / 1000 for worker in self._busy)
        if short >= self._cores or len(self._busy) > 2 * self._cores:
            return False
        if self.spare_bytes() < self.loaded_bytes:
            return False
        available: int = psutil.virtual_memory().available
        return available > 3 * max(worker.loaded_bytes for worker in self._busy)  # loading takes more than staying

    def _put(self, worker: Worker) -> None:
        if self._closing.asked:
            worker.end()
        else:
            worker.since_s = time.monotonic()
            self._idle.append(worker)
            self.loaded_bytes = self.loaded_bytes or worker.loaded_bytes
        self._count()
        self._changed.notify()

    def _start(self) -> None:
        if self._starter is None and not self._closing.asked and time.monotonic() > self._failed_s + _RETRY_S:
            self._starter = threading.Thread(target=self._add_worker, name="edgora-model", daemon=True)
            self._starter.start()

    def _add_worker(self) -> None:
        worker, failure = None, None
        try:
            with suppress(Stopped):
                worker = Worker(self._home, self._closing)
            if worker is not None and worker.mark != self._mark:
                worker.end()
                self._has_other_mark = True
                raise Unavailable("its self-test gives other bits than before")
        except Unavailable as error:
            worker, failure, self._failed_s = None, error, time.monotonic()
        finally:
            with self._changed:
                self._starter, self._failure = None, failure
                if worker is not None:
                    self._put(worker)

    def keep_warm(self) -> None:
        """Start a worker if there is none, and end those that are not needed. Call it now and then."""
        with self._changed:
            if not self._has_idle() and not self._busy:
                self._start()
            while len(self._idle) > 1 and self._idle[0].since_s + _IDLE_S < time.monotonic():
                self._idle.pop(0).end()
            if self._idle and self._idle[0].since_s + CACHE_S < time.monotonic():
                self._idle[0].clear_cache()
            self._count()
        self.trim()

    def trim(self) -> None:
        """Free the caches of idle workers, and then end those, while they hold memory that tasks need. One stays."""
        with self._changed:
            for worker in self._idle:
                if self.spare_bytes() < 0:
                    worker.clear_cache()
                    self._count()
            while self._idle and len(self._idle) + len(self._busy) > 1 and self.spare_bytes() < 0:
                self._idle.pop(0).end()
                self._count()

    def close(self) -> None:
        """End the idle workers now, and the busy ones after their runs."""
        with self._changed:
            self._closing.stop()
            while self._idle:
                self._idle.pop().end()
            starter = self._starter
        if starter is not None:
            starter.join()
