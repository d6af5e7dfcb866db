"""The child process that answers short requests, beside the queue of jobs and below the priority of live rounds."""

import asyncio
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import psutil

from edgora.allocator.allocd.child import ChildDied, ChildProcess
from edgora.allocator.allocd.jobs.process import call_limited, start_child
from edgora.allocator.allocd.jobs.short_work import JOB_FIX, import_solvers
from edgora.wire.errors import EdgoraError, NotFound, Refused, TooMany, Unavailable

_MAX_REQUESTS = 8
_WALL_S = 300.0
"""The limit for a request that gets little of the processor, with its wait for those before it."""
_MOST_KEPT_BYTES = 2**29
_WARM_UP_DELAY_S = 10.0
"""A platform that starts has better uses for its cores."""


class ShortRunner:
    """Runs one call at a time. Its process stays from call to call, because its imports take seconds."""

    def __init__(self, memory_mb: int, cpu_s: float) -> None:
        self._memory_mb, self._cpu_s = memory_mb, cpu_s
        self._child: ChildProcess | None = None
        self._turn = asyncio.Lock()
        self._requests = 0
        self._is_closed = False

    @contextmanager
    def admitted(self) -> Iterator[None]:
        """Count a request from before its body is read, which bounds the memory of bodies. Raises TooMany."""
        if self._requests >= _MAX_REQUESTS:
            raise TooMany(f"{self._requests} requests are under way", retry_after_s=2, fix="send it again later")
        self._requests += 1
        try:
            yield
        finally:
            self._requests -= 1

    async def call[T](self, work: Callable[..., T], *arguments: object) -> T:
        """Return what `work` returns in the process. Raises its errors, Refused at a limit, and Unavailable."""
        try:
            async with asyncio.timeout(_WALL_S), self._turn:
                return await self._call(work, arguments)
        except TimeoutError:
            raise Unavailable(f"there was no answer within {_WALL_S:.0f} s", fix=JOB_FIX) from None
        except ChildDied as error:
            if error.detail == f"signal {signal.SIGPROF.value}":
                detail = f"a request gets at most {self._cpu_s:g} s of a processor"
                raise Refused(detail, field="body", fix=JOB_FIX) from None
            raise Unavailable(f"the request's process ended with {error.detail}", fix=JOB_FIX) from None
        except NotFound as error:  # an unknown name in a body is a 400
            raise Refused(error.detail, field=error.field, fix=error.fix) from None

    async def _call[T](self, work: Callable[..., T], arguments: tuple[object, ...]) -> T:
        if self._child is None or self._child.has_ended:
            self._child = await start_child("requests")
        child = self._child
        is_usable = False
        try:
            if self._is_closed:
                raise Unavailable("the allocator is stopping", fix="send it again later")
            result: T = await child.call(call_limited, self._memory_mb, _call_timed, self._cpu_s, work, *arguments)
        except Refused:
            is_usable = True
            raise
        else:
            is_usable = True
            return result
        finally:
            if not is_usable or _has_grown(child):
                self._child = None
                await child.kill()

    async def warm_up(self) -> None:
        """Import the solvers, so that the first caller does not wait for that."""
        await asyncio.sleep(_WARM_UP_DELAY_S)
        with suppress(EdgoraError):  # whoever needs what has failed is told then
            await self.call(import_solvers)

    async def close(self) -> None:
        """End the process. Calls that are under way raise Unavailable."""
        self._is_closed = True
        if self._child is not None:
            await self._child.kill()


def _has_grown(child: ChildProcess) -> bool:
    """Solvers keep their compiled programs, which would leave too little memory for a later request."""
    with suppress(psutil.Error):
        return bool(psutil.Process(child.pid).memory_info().rss > _MOST_KEPT_BYTES)
    return False


def _call_timed[T](cpu_s: float, work: Callable[..., T], *arguments: object) -> T:
    """The timer's signal ends the process, even inside a library that never looks at a deadline."""
    signal.setitimer(signal.ITIMER_PROF, cpu_s)
    try:
        return work(*arguments)
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
