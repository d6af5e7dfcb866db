"""Helpers for asyncio: background tasks, and matching of responses to requests."""

import asyncio
import itertools
from collections.abc import Awaitable, Callable

_CLEAN_UP_S = 10.0


class BackgroundTasks:
    """A set of asyncio tasks that run until they finish or `stop` cancels them."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[object]] = set()

    def start[T](self, work: Awaitable[T]) -> asyncio.Task[T]:
        task = asyncio.ensure_future(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def stop(self) -> None:
        """Cancel all tasks and wait until they have ended.

        One that goes on is cancelled again. An error in its clean-up may have replaced the first cancellation.
        """
        tasks = list(self._tasks)
        ended = asyncio.gather(*tasks, return_exceptions=True)
        while not ended.done():
            for task in tasks:
                task.cancel()
            await asyncio.wait([ended], timeout=_CLEAN_UP_S)


class PendingRequests[T]:
    """The pending requests of one connection, by request number. Responses may arrive in any order."""

    def __init__(self) -> None:
        self._numbers = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[T]] = {}

    async def request(self, send: Callable[[int], None]) -> T:
        """Call `send` with a new request number and wait for the response with that number."""
        number = next(self._numbers) % 2**32  # wraps, to fit a fixed-size field
        response: asyncio.Future[T] = asyncio.get_running_loop().create_future()
        self._waiting[number] = response
        try:
            send(number)
            return await response
        finally:
            del self._waiting[number]

    def resolve(self, number: int, answer: T | Exception) -> None:
        """Pass a response or an exception to the waiting caller. Drop it if the caller no longer waits."""
        future = self._waiting.get(number)
        if future is None or future.done():
            return
        if isinstance(answer, Exception):
            future.set_exception(answer)
        else:
            future.set_result(answer)

    def fail_all(self, error: Exception) -> None:
        """Fail all pending requests with `error`, for example because the connection is lost."""
        for number in self._waiting:
            self.resolve(number, error)
