"""A map in the blocking client. Items are read and results handed over in the caller's thread; each task has its own."""

import sys
import threading
from collections import deque
from collections.abc import Callable, Generator, Iterator
from contextlib import ExitStack, suppress
from contextvars import Context, copy_context
from functools import partial
from queue import Empty, SimpleQueue
from types import TracebackType
from typing import Any, Generic, Protocol, Self, TypeVar
from weakref import WeakSet

from edgora.client.functions.calls import fix_shown
from edgora.client.maps.driver import SLICE_MS, Driver, Emit, Perform, Pull, Pulled, Spawn, Wait
from edgora.client.maps.progress import MapProgress
from edgora.client.maps.relay import Relay
from edgora.client.network.steps import Flow
from edgora.client.shell import now_ms
from edgora.wire.errors import EdgoraError

__all__ = ["Map", "Maps", "Source", "pull_from"]

T = TypeVar("T")
Source = Callable[[int], Pulled]

_STOP_S = 30
"""How long the cancelling of a map's tasks is waited for."""


class _Closing(Protocol):
    def close(self) -> None: ...


class Maps:
    """The maps and channels of one client."""

    def __init__(self, run: Callable[[Flow[Any]], Any]) -> None:
        self.run = run
        self.running = WeakSet[_Closing]()
        self.channels: set[Any] = set()
        self.left: list[Driver] = []
        """Those that the caller left before their end: on purpose, unless an exception ends the client too."""

    def run_beside(self, driver: Driver) -> None:
        """Run a map of one item to its end in the background. The driver itself tells whoever waits for it."""

        def run() -> None:
            with suppress(EdgoraError):
                deque(_perform(self, driver, partial(pull_from, iter([None])), SimpleQueue()), 0)

        threading.Thread(target=Context().run, args=(run,), name="edgora map", daemon=True).start()

    def close(self, *, is_interrupted: bool = False) -> None:
        for running in list(self.running):
            running.close()
        left, self.left = self.left, []
        for driver in left:
            if not is_interrupted:
                self.run(driver.forget())
            driver.release()
        with ExitStack() as channels:  # each may raise
            for channel in list(self.channels):
                channels.callback(channel.close, is_interrupted=is_interrupted)


class Map(Generic[T]):
    """The results of `map`, to iterate over once. Nothing is sent before the first is asked for."""

    def __init__(self, maps: Maps, driver: Driver, source: Source, posted: SimpleQueue[Any] | None = None) -> None:
        self._driver = driver
        self._pairs = _perform(maps, driver, source, posted or SimpleQueue())
        maps.running.add(self)

    @property
    def progress(self) -> MapProgress:
        """How far the map is, and what it has cost."""
        return self._driver.progress

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        value: T = next(self._pairs)[1]
        return value

    def indexed(self) -> Iterator[tuple[int, T]]:
        """Iterate over the results, each with the index of its item. This is for `ordered=False`."""
        yield from self._pairs

    def close(self) -> None:
        """Cancel the tasks that are under way. So does leaving its `with` block, or dropping the map."""
        if not self._pairs.gi_running:  # type: ignore[attr-defined]  # `Generator` does not declare it
            self._pairs.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def pull_from(items: Iterator[Any], most: int) -> Pulled:
    pulled: list[Any] = []
    until_ms = now_ms() + SLICE_MS
    try:
        while len(pulled) < most and (not pulled or now_ms() < until_ms):
            pulled.append(next(items))
    except StopIteration:
        return Pulled(pulled, is_end=True)
    except Exception as error:  # it is raised after the results of the items before it
        return Pulled(pulled, is_end=True, error=error)
    return Pulled(pulled)


def _perform(
    maps: Maps, driver: Driver, source: Source, posted: SimpleQueue[Any]
) -> Generator[tuple[int, Any], None, None]:
    def spawn(flow: Flow[Any]) -> threading.Thread:
        def run() -> None:
            try:
                posted.put(maps.run(flow))
            except BaseException as error:  # a callback may raise KeyboardInterrupt or SystemExit
                posted.put(error)

        thread = threading.Thread(target=copy_context().run, args=(run,), name="edgora map", daemon=True)
        thread.start()
        return thread

    def stop() -> None:
        """The garbage collector may end a map while its thread holds the client's locks, so another does this."""
        if driver.is_single:  # its call ends it
            relay.close()
            maps.run(driver.stop())
        elif not sys.is_finalizing():
            spawn(driver.stop()).join(_STOP_S)

    steps, relay = driver.steps(posted.put), Relay(posted.put, maps.run)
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
                    answer = source(most)
                case Perform(flow):
                    answer = maps.run(flow)
                case Spawn(flow):
                    spawn(relay.around(flow) if driver.is_single else flow)
                case Wait(ms):
                    reports = []
                    with suppress(Empty):
                        reports.append(posted.get(timeout=ms / 1000))
                        while True:
                            reports.append(posted.get_nowait())
                    reports = [report for report in reports if not relay.serve(report)]
                    answer = now_ms(), reports
                case Emit(pairs):
                    until_ms = now_ms() + SLICE_MS
                    for pair in pairs:
                        yield pair
                        if not posted.empty() or now_ms() > until_ms:
                            break
    except GeneratorExit:
        stop()
        maps.left.append(driver)
        raise
    except BaseException:
        try:
            stop()
        finally:
            driver.release()
        with fix_shown():
            raise
    try:
        relay.close()
        maps.run(driver.stop())
        maps.run(driver.forget())
    finally:
        driver.release()
