"""A channel of the blocking client. It has a thread with an event loop, which also works between the user's calls."""

import asyncio
import os
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from contextlib import suppress
from functools import partial
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Any, Self

from edgora.client.channels.asynchronous import MAX_UNDER_WAY, ChannelBase
from edgora.client.channels.dispatch import Dispatcher
from edgora.client.deadlines import asyncio_bound, blocking_bound, is_bounded, unbounded, wait_s
from edgora.client.functions.calls import Outcome
from edgora.client.maps.sizing import Unit
from edgora.client.methods import to_its_end
from edgora.client.network.steps import Flow
from edgora.client.raising import fix_shown
from edgora.foundation.systems import IS_WINDOWS
from edgora.wire.errors import Refused


async def in_own_thread[T](run: Callable[[Flow[T]], T], steps: Flow[T]) -> T:
    """Perform a flow by the blocking client. The thread is a daemon, so that Ctrl-C does not wait for a long poll."""
    result = Future[T]()
    result.set_running_or_notify_cancel()

    def perform() -> None:
        try:
            result.set_result(run(steps))
        except BaseException as error:
            result.set_exception(error)

    threading.Thread(target=perform, name="edgora flow", daemon=True).start()
    return await asyncio.wrap_future(result)


class LoopThread:
    """An event loop in a thread of its own."""

    def __init__(self) -> None:
        self._loop = asyncio.new_event_loop()
        self.call_soon = self._loop.call_soon_threadsafe
        self._thread = threading.Thread(target=self._loop.run_forever, name="edgora channel", daemon=True)
        self._thread.start()

    def start[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    async def others_ended(self) -> None:
        await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()}, return_exceptions=True)

    def stop(self) -> None:
        self.call_soon(self._loop.stop)
        self._thread.join()
        self._loop.close()


class Channel(ChannelBase):
    """Call it as you would call the function. `Client.channel` returns it, and several threads may share it."""

    def __init__(self, calls: Dispatcher, close_http: Callable[[], Awaitable[None]], open_channels: set[Any]) -> None:
        super().__init__(calls, open_channels)
        self._close_http, self._under_way = close_http, threading.Semaphore(MAX_UNDER_WAY)
        self._loop, self._has_stopped = LoopThread(), False

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        """Return the answer, or raise the function's exception. For a generator, return an iterator."""
        if self._yields:
            return self._values(args, kwargs)
        with fix_shown():
            return self._unwrap(_awaited(self._send(args, kwargs, self._calls.call)))

    def submit(self, /, *args: Any, **kwargs: Any) -> Future[Any]:
        """Send a call, and return the future of its answer. It waits only while 256 others are under way."""
        if self._yields:
            raise Refused(f"{self.work.name} is a generator", field="function", fix="iterate over what a call returns")

        async def value(units: Sequence[Unit]) -> Any:
            return self._unwrap(await self._calls.call(units))

        return self._send(args, kwargs, value)

    def move(self, server: int) -> None:
        """Hand over to this server, and stay there. The old one answers until the new one is ready."""
        self._loop.call_soon(self._calls.move, server)

    def audit(self) -> None:
        """Have f + 1 servers repeat the latest segment, at your cost. If they differ, its server is fined and this raises Untrusted."""
        _awaited(self._start(self._calls.audit))

    def proof(self, path: str | os.PathLike[str] | None = None) -> Path:
        """Wait until all answers so far are certified, write their proof for `edgora verify`, and return its path.

        It works after the close too.

        path: By default `channel-ID.proof.json` in the working folder.
        """

        async def save() -> Path:
            await self._calls.flush()
            return self._save_proof(path)

        return to_its_end(save()) if self._has_stopped else _awaited(self._start(save))

    def close(self, *, is_interrupted: bool = False) -> None:
        """Wait for the calls under way, and until all answers are certified. Raises Untrusted if one is not.

        is_interrupted: Stop those calls instead, and raise nothing. An exception in its `with` block does that.
        """

        async def end() -> None:
            try:
                await self._calls.close(is_interrupted=is_interrupted)
            finally:
                await self._close_http()
                await self._loop.others_ended()

        self._open_channels.discard(self)
        if not self._calls.is_closed:
            try:
                with fix_shown(), unbounded():  # its loop must not stop before it has ended
                    _awaited(self._start(end))
            finally:
                self._has_stopped = True
                self._loop.stop()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        self.close(is_interrupted=kind is not None)

    def _start[T](self, work: Callable[[], Coroutine[Any, Any, T]]) -> Future[T]:
        self._calls.require_open()
        return self._loop.start(work())

    def _send[T](
        self, args: tuple[Any, ...], kwargs: Mapping[str, Any], call: Callable[[Sequence[Unit]], Coroutine[Any, Any, T]]
    ) -> Future[T]:
        async def call_in_time() -> T:
            async with asyncio_bound(deadline):
                return await call(units)

        deadline = self._deadline()
        self._sent_values.require_unchanged()
        item = self._item(args, kwargs)
        with blocking_bound(deadline):
            if not self._calls.is_open:
                _awaited(self._start(partial(self._calls.open, item)))
            units = self._units(item, kwargs)
            while not self._under_way.acquire(timeout=wait_s()):
                pass
        answer = self._start(call_in_time)
        answer.add_done_callback(lambda _: self._under_way.release())
        return answer

    def _values(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> Iterator[Any]:
        pieces = SimpleQueue[Outcome | None]()
        whole = self._send(args, kwargs, partial(self._calls.call, on_piece=pieces.put))
        whole.add_done_callback(lambda _: pieces.put(None))
        try:
            while (piece := _next_of(pieces)) is not None:
                yield piece.unwrap()
            self._unwrap(whole.result())
        finally:
            whole.cancel()


def _next_of[T](queue: SimpleQueue[T]) -> T:
    while True:
        with suppress(Empty):
            return queue.get(timeout=wait_s())


def _awaited[T](future: Future[T]) -> T:
    try:
        while (IS_WINDOWS or is_bounded()) and not future.done():
            wait([future], wait_s())
        return future.result()
    finally:
        future.cancel()  # after Ctrl-C
