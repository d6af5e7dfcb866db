"""A map in the asynchronous client. Each of its tasks is followed by an asyncio task."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable, Coroutine, Iterable
from contextlib import suppress
from contextvars import Context
from types import TracebackType
from typing import Any, Self

from edgora.client.account.session import Session
from edgora.client.deadlines import asyncio_bound
from edgora.client.maps.blocking import pull_from
from edgora.client.maps.driver import SLICE_MS, Driver, Emit, Perform, Pull, Pulled, Spawn, Wait
from edgora.client.maps.progress import MapProgress
from edgora.client.maps.stopping import CLOSE_S, warn_of_uncancelled
from edgora.client.network.steps import Flow
from edgora.client.raising import fix_shown
from edgora.client.shell import loop_ms, now_ms
from edgora.client.tasks.stored.database import DiskFull
from edgora.client.tasks.transactions import post_cancel
from edgora.foundation.stopping import cancel_and_wait
from edgora.wire.errors import EdgoraError, RuleRefused

_Pairs = AsyncGenerator[tuple[int, Any]]


class AsyncMaps:
    """The maps of one client. See `blocking.Maps`."""

    def __init__(
        self, run: Callable[[Flow[Any]], Coroutine[Any, Any, Any]], session: Session, is_http_closed: Callable[[], bool]
    ) -> None:
        self.run, self._session, self._is_http_closed = run, session, is_http_closed
        self._cancelling: set[asyncio.Task[None]] = set()
        self.running: dict[Driver, _Pairs] = {}
        self.left: list[Driver] = []
        self.channels: set[Any] = set()
        self._beside: set[asyncio.Task[None]] = set()
        self.before_close: Callable[[], None] = lambda: None
        self.loop: asyncio.AbstractEventLoop | None = None
        """The first event loop in which the client has run. It is here because the copies of `limited` share it."""

    def run_beside(self, driver: Driver) -> None:
        async def run() -> None:
            with suppress(EdgoraError):
                async for _ in AsyncMap[None](self, driver, [None]):
                    pass

        self._beside.add(task := asyncio.create_task(run(), context=Context()))  # it belongs to no one caller's bill
        task.add_done_callback(self._beside.discard)

    def start_beside(self, flow: Flow[None]) -> None:
        """Run a flow that nobody waits for, until the client is closed."""
        self._beside.add(task := asyncio.create_task(self._run_while_open(flow), context=Context()))
        task.add_done_callback(self._beside.discard)

    async def _run_while_open(self, flow: Flow[None]) -> None:
        try:
            await self.run(flow)
        except RuntimeError:  # httpx raises this once it is closed
            if not self._is_http_closed():
                raise

    async def cancel_beside(self, flow: Flow[None], *, waits: bool) -> None:
        """Cancel tasks in the background. With `waits`, wait for that for `CLOSE_S`."""
        self._cancelling.add(task := asyncio.create_task(self._cancel(flow)))
        task.add_done_callback(self._cancelling.discard)
        if waits and not self._session.is_closing:
            await asyncio.wait([task], timeout=CLOSE_S)

    async def _cancel(self, flow: Flow[None]) -> None:
        try:
            with suppress(DiskFull):  # an equal map finds out what could not be noted
                await self.run(flow)
        except asyncio.CancelledError:
            if not self._session.is_closing:  # `asyncio.run` is ending, and nobody has closed the client
                await self._cancel_remaining()
            raise

    async def _cancel_remaining(self) -> None:
        with suppress(TimeoutError, EdgoraError):
            async with asyncio.timeout(CLOSE_S):
                while task := next(iter(self._session.cancelling), None):
                    with suppress(RuleRefused):  # it has ended
                        await self.run(post_cancel(self._session, task))
                    self._session.cancelling.discard(task)
        warn_of_uncancelled(self._session)

    async def close(self, *, is_interrupted: bool = False) -> None:
        self.before_close()
        self._session.is_closing = True
        try:
            await cancel_and_wait(*self._beside)
            for pairs in list(self.running.values()):
                await _close(pairs)
            if self._cancelling:
                await asyncio.wait(self._cancelling, timeout=CLOSE_S)
        finally:
            await cancel_and_wait(*self._cancelling)
            warn_of_uncancelled(self._session)
        left, self.left = self.left, []
        for driver in left:
            if not is_interrupted:
                await self.run(driver.forget())
            driver.release()
        # Side by side, so that one cancellation reaches them all.
        closing = [channel.aclose(is_interrupted=is_interrupted) for channel in self.channels]
        failures = await asyncio.gather(*closing, return_exceptions=True)
        await cancel_and_wait(*self._beside)  # what their last calls have started
        for failure in filter(None, failures):
            raise failure


class AsyncMap[T]:
    """The results of `AsyncClient.map`, for one `async for`. Nothing is sent before the first is asked for."""

    def __init__(self, maps: AsyncMaps, driver: Driver, items: Iterable[Any] | AsyncIterable[Any]) -> None:
        self._driver = driver
        source = aiter(items) if isinstance(items, AsyncIterable) else iter(items)
        self._pairs = maps.running[driver] = _perform(maps, driver, source)

    @property
    def progress(self) -> MapProgress:
        """How far the map is, and what it has cost."""
        return self._driver.progress

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        value: T = (await anext(self._pairs))[1]
        return value

    def indexed(self) -> AsyncIterator[tuple[int, T]]:
        """Iterate over the results, each with the index of its item. This is for `ordered=False`."""
        return self._pairs

    async def aclose(self) -> None:
        """Cancel the tasks that are under way. Leaving an `async with` block, or closing the client, does the same."""
        await _close(self._pairs)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.aclose()


async def _close(pairs: _Pairs) -> None:
    if not pairs.ag_running:  # type: ignore[attr-defined]  # `AsyncGenerator` does not declare it
        await pairs.aclose()


class _Reader:
    """Reads an asynchronous iterable beside the map, so that waiting for an item holds up no result."""

    def __init__(self, items: AsyncIterator[Any], wake: Callable[[], None]) -> None:
        self._items, self._wake = items, wake
        self._read: list[Any] = []
        self._most = 0
        self._is_asked = asyncio.Event()
        self._end: Pulled | None = None

    async def read(self) -> None:
        try:
            while True:
                while len(self._read) >= self._most:
                    self._is_asked.clear()
                    await self._is_asked.wait()
                item = await anext(self._items)  # meanwhile, `pull` may replace the list
                self._read.append(item)
                if len(self._read) == 1:
                    self._wake()
        except Exception as error:  # it is raised after the results of the items before it
            self._end = Pulled((), is_end=True, error=None if isinstance(error, StopAsyncIteration) else error)
            self._wake()

    def pull(self, most: int) -> Pulled:
        read, self._read = self._read, []
        self._most = max(0, most - len(read))
        self._is_asked.set()
        return (self._end or Pulled((), is_dry=self._most > 0))._replace(items=read)


async def _perform(maps: AsyncMaps, driver: Driver, items: Any) -> _Pairs:
    posted = asyncio.Queue[Any]()
    tasks: set[asyncio.Task[None]] = set()

    def spawn(work: Any) -> None:
        task = asyncio.create_task(work)
        tasks.add(task)
        task.add_done_callback(tasks.discard)

    async def report(flow: Flow[Any]) -> None:
        try:
            posted.put_nowait(await maps.run(driver.patiently(flow)))
        except Exception as error:
            posted.put_nowait(error)

    async def stop(cause: BaseException | None) -> None:
        del maps.running[driver]
        try:
            await cancel_and_wait(*tasks)
        finally:
            if rest := await maps.run(driver.begin_stop(cause)):
                await maps.cancel_beside(rest, waits=not isinstance(cause, asyncio.CancelledError | TimeoutError))

    reader = _Reader(items, lambda: posted.put_nowait(None)) if isinstance(items, AsyncIterator) else None
    if reader is not None:
        spawn(reader.read())
    steps = driver.steps(posted.put_nowait)
    answer: Any = None
    try:
        while True:
            try:
                step = steps.send(answer)
            except StopIteration:
                break
            answer = None
            match step:
                case Pull(most):
                    answer = pull_from(items, most) if reader is None else reader.pull(most)
                case Perform(flow):
                    async with asyncio_bound(driver.deadline):
                        answer = await maps.run(driver.patiently(flow))
                case Spawn(flow):
                    spawn(report(flow))
                case Wait(ms):
                    await asyncio.sleep(0)
                    reports = []
                    if ms:
                        async with asyncio_bound(driver.deadline):
                            with suppress(TimeoutError):
                                async with asyncio.timeout(ms / 1000):
                                    reports.append(await posted.get())
                    answer = loop_ms(), reports + [posted.get_nowait() for _ in range(posted.qsize())]
                case Emit(pairs):
                    until_ms = now_ms() + SLICE_MS
                    for pair in pairs:
                        yield pair
                        if not posted.empty() or now_ms() > until_ms:
                            break
    except GeneratorExit as left:
        maps.left.append(driver)
        await stop(left)
        raise
    except BaseException as error:
        await stop(error)
        with fix_shown():
            raise
    try:
        await stop(None)
        await maps.run(driver.forget())
    finally:
        driver.release()
