"""An offloaded function of the asynchronous client. At home it runs in the event loop's default executor."""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Callable, Coroutine
from typing import Any, Self

from edgora.client.functions.calls import Outcome
from edgora.client.offload.calls import OffloadedBase
from edgora.wire.errors import Refused


class AsyncOffloaded(OffloadedBase):
    """What `AsyncClient.offload` returns. It is like `Offloaded`, and runs at home in a thread."""

    async def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        """See `Offloaded`."""
        return (await self._call(args, kwargs)).unwrap()

    async def newest[T](self, frames: AsyncIterable[T]) -> AsyncIterator[T]:
        """Like `Offloaded.newest`, for an asynchronous iterable."""
        if not hasattr(frames, "__aiter__"):
            fix = "give an asynchronous generator, or use Client"
            raise Refused(f"frames is a {type(frames).__name__}", field="frames", fix=fix)
        changed = asyncio.Event()
        waiting: list[T] = []

        async def read() -> None:
            async for frame in frames:
                self._dropped += len(waiting)
                waiting[:] = [frame]
                changed.set()
                await asyncio.sleep(0)  # the source may never wait

        reading = asyncio.ensure_future(read())
        reading.add_done_callback(lambda _: changed.set())
        try:
            while waiting or not reading.done():
                if waiting:
                    yield waiting.pop()
                else:
                    changed.clear()
                    await changed.wait()
            reading.result()
        finally:
            reading.cancel()

    async def aclose(self, *, is_interrupted: bool = False) -> None:
        """See `Offloaded.close`."""
        self._open_channels.discard(self)
        await self._remote.close(is_interrupted=is_interrupted)
        self._judge_trials()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        await self.aclose(is_interrupted=kind is not None)

    def _start(self, work: Coroutine[Any, Any, Outcome | None]) -> Any:
        return asyncio.ensure_future(work)

    async def _wait(self, future: Any, seconds: float) -> None:
        await asyncio.wait([future], timeout=max(0, seconds))

    async def _compute(self, run: Callable[[], Outcome]) -> Outcome:
        return await asyncio.to_thread(run)
