"""`ports.runner` on a thread pool.

Threads suffice, because the sandbox releases the GIL while a module runs. A job holds a thread only while it computes.
It also holds a slot, one of the places for concurrent jobs. A job with a `speed`, in fuel/s, keeps its slot for as long
as the run would take at that speed. A cancelled job keeps it until its thread has left the module, which is soon.
"""

import asyncio
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from edgora.compute.execution import Stop, Stopped
from edgora.compute.limits import RunResult
from edgora.compute.meter import release_ms
from edgora.compute.sandbox import Sandbox
from edgora.ports.runner import Job
from edgora.wire.errors import Unavailable
from edgora.wire.tasks.module import ModuleInfo
from edgora.wire.units import ModuleDigest

__all__ = ["PoolRunner"]


def _retrieve_exception(future: asyncio.Future[RunResult]) -> None:
    """Retrieve the exception even if the caller is gone. Otherwise asyncio logs that it was never retrieved."""
    if not future.cancelled():
        future.exception()


class PoolRunner:
    """Runs up to `slots` jobs concurrently in this process. Use it from one event loop; the sandbox may be shared."""

    def __init__(
        self,
        sandbox: Sandbox,
        slots: int,
        *,
        clock: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        """Tests can replace `clock` and `sleep`. Both use seconds."""
        if slots < 1:
            raise ValueError(f"{slots} slots; at least one is needed")
        self.slots = slots
        self._sandbox = sandbox
        self._clock = clock
        self._sleep = sleep
        self._free_slots = asyncio.Semaphore(slots)
        self._pool = ThreadPoolExecutor(slots, thread_name_prefix="edgora-slot")
        self._stop_handles: set[Stop] = set()
        """The cancellation handles of the jobs that are computing."""
        self._prepare_lock = asyncio.Lock()
        self._closed = False

    async def run(self, job: Job) -> RunResult:
        async with self._free_slots:
            started_at = self._clock()
            result = await self._compute(job)
            if job.speed is not None:
                duration_s = release_ms(result.fuel_used, job.speed, result.wall_ms) / 1000
                remaining_s = started_at + duration_s - self._clock()
                if remaining_s > 0:
                    await self._sleep(remaining_s)
            return result

    async def _compute(self, job: Job) -> RunResult:
        if self._closed:
            raise Unavailable("the runner is closed")
        stop = Stop()
        self._stop_handles.add(stop)
        call = partial(self._sandbox.run, job.wasm, job.plaintext, job.limits, digest=job.digest, stop=stop)
        future = asyncio.get_running_loop().run_in_executor(self._pool, call)
        future.add_done_callback(_retrieve_exception)
        try:
            return await asyncio.shield(future)
        except Stopped:
            raise Unavailable("the runner was closed while the job ran") from None
        except asyncio.CancelledError:
            stop.stop()
            await asyncio.wait((future,))
            raise
        finally:
            self._stop_handles.discard(stop)

    async def check(self, wasm: bytes) -> ModuleInfo:
        return await asyncio.to_thread(self._sandbox.check, wasm)

    async def prepare(self, wasm: bytes) -> ModuleInfo:
        info = await self.check(wasm)
        async with self._prepare_lock:  # one at a time: compiling can take seconds of CPU time and much memory
            await asyncio.to_thread(self._sandbox.prepare, wasm)
        return info

    def knows(self, digest: ModuleDigest) -> bool:
        return self._sandbox.knows(digest)

    async def close(self) -> None:
        self._closed = True
        for stop in self._stop_handles:
            stop.stop()
        await asyncio.to_thread(self._pool.shutdown)
