"""A map in the asynchronous client. Each of its tasks is followed by an asyncio task."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Awaitable, Callable, Iterable
from contextlib import suppress
from contextvars import Context
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from edgora.client.functions.calls import fix_shown
from edgora.client.maps.blocking import pull_from
from edgora.client.maps.driver import SLICE_MS, Driver, Emit, Perform, Pull, Pulled, Spawn, Wait
from edgora.client.maps.progress import MapProgress
from edgora.client.network.steps import Flow
from edgora.client.shell import loop_ms, now_ms
from edgora.wire.errors import EdgoraError

__all__ = ["AsyncMap", "AsyncMaps"]

T = TypeVar("T")
_Pairs = AsyncGenerator[tuple[int, Any], None]


class AsyncMaps:
    """The maps of one client. See `blocking.Maps`."""

    def __init__(self, run: Callable[[Flow[Any]], Awaitable[Any]]) -> None:
        self.run = run
        self.running: dict[Driver, _Pairs] = {}
        self.left: list[Driver] = []
        self.channels: set[Any] = set()
        self._beside: set[asyncio.Task[None]] = set()
        self.before_close: Callable[[], None] = lambda: None

    def run_beside(self, driver: Driver) -> None:
        async def run() -> None:
            with suppress(EdgoraError):
                async for _ in AsyncMap[None](self, driver, [None]):
                    pass

        self._beside.add(task := asyncio.create_task(run(), context=Context()))  # it belongs to no one caller's bill
        task.add_done_callback(self._beside.discard)

    async def close(self, *, is_interrupted: bool = False) -> None:
        self.before_close()
        for task in self._beside:
            task.cancel()
        await asyncio.gather(*self._beside, return_exceptions=True)
        for pairs in list(self.running.values()):
            await _close(pairs)
        left, self.left = self.left, []
        for driver in left:
            if not is_interrupted:
                await self.run(driver.forget())
            driver.release()
        # Side by side, so that one cancellation reaches them all.
        closing = [channel.aclose(is_interrupted=is_interrupted) for channel in self.channels]
        for failure in filter(None, await asyncio.gather(*closing, return_exceptions=True)):
            raise failure


class AsyncMap(Generic[T]):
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
            posted.put_nowait(await maps.run(flow))
        except Exception as error:
            posted.put_nowait(error)

    async def stop() -> None:
        del maps.running[driver]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        await maps.run(driver.stop())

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
                    answer = await maps.run(flow)
                case Spawn(flow):
                    spawn(report(flow))
                case Wait(ms):
                    await asyncio.sleep(0)
                    reports = []
                    if ms:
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
    except GeneratorExit:
        maps.left.append(driver)
        await stop()
        raise
    except BaseException:
        try:
            await stop()
        finally:
            driver.release()
        with fix_shown():
            raise
    try:
        await stop()
        await maps.run(driver.forget())
    finally:
        driver.release()
