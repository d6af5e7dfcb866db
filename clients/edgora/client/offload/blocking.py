"""An offloaded function of the blocking client. It runs at home in the caller's thread, and its channel has another."""

import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator
from concurrent.futures import Future, wait
from typing import Any, Self

from edgora.client.channels import blocking
from edgora.client.channels.packs import ClientAccess
from edgora.client.functions.calls import Outcome
from edgora.client.methods import to_its_end
from edgora.client.offload.calls import OffloadedBase
from edgora.client.offload.settings import OffloadSettings


class Offloaded(OffloadedBase):
    """Call it as you would call the function. `Client.offload` returns it."""

    def __init__(
        self,
        settings: OffloadSettings,
        client: ClientAccess,
        open_channels: set[Any],
        close_http: Callable[[], Awaitable[None]],
    ) -> None:
        super().__init__(settings, client, open_channels)
        self._close_http, self._loop = close_http, blocking.LoopThread()

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        """Return the function's value, or raise its exception. Raises Untrusted if an earlier answer was wrong."""
        return to_its_end(self._call(args, kwargs)).unwrap()

    def newest[T](self, frames: Iterable[T]) -> Iterator[T]:
        """Read `frames` in the background, and yield only the newest each time. `dropped` counts the others."""
        changed, has_left = threading.Condition(), False
        waiting: list[T] = []
        ended = Future[None]()

        def read() -> None:
            try:
                for frame in frames:
                    with changed:
                        if has_left:
                            return
                        self._dropped += len(waiting)
                        waiting[:] = [frame]
                        changed.notify()
                ended.set_result(None)
            except BaseException as error:
                ended.set_exception(error)
            with changed:
                changed.notify()

        threading.Thread(target=read, name="edgora frames", daemon=True).start()
        try:
            while True:
                with changed:
                    changed.wait_for(lambda: waiting or ended.done())
                    if not waiting:
                        return ended.result()
                    frame = waiting.pop()
                yield frame
        finally:
            has_left = True

    def close(self, *, is_interrupted: bool = False) -> None:
        """Wait until the server's answers are certified, unless the client is offline. Raises Untrusted if one is wrong."""

        async def end() -> None:
            try:
                await self._remote.close(is_interrupted=is_interrupted)
            finally:
                await self._close_http()
                await self._loop.others_ended()

        if self in self._open_channels:
            self._open_channels.discard(self)
            try:
                self._loop.start(end()).result()
            finally:
                self._loop.stop()
            self._judge_trials()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.close(is_interrupted=kind is not None)

    def _start(self, work: Coroutine[Any, Any, Outcome | None]) -> Any:
        return self._loop.start(work)

    async def _wait(self, future: Any, seconds: float) -> None:
        wait([future], max(0, seconds))

    async def _compute(self, run: Callable[[], Outcome]) -> Outcome:
        return run()
