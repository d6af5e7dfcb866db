"""A map in the blocking client. Items are read and results handed over in the caller's thread; each task has its own."""

import atexit
import sys
import threading
from collections import deque
from collections.abc import Callable, Generator, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from contextvars import Context, copy_context
from functools import partial
from queue import Empty, SimpleQueue
from types import TracebackType
from typing import Any, Protocol, Self
from weakref import WeakSet

from edgora.client.account.session import Session
from edgora.client.deadlines import blocking_bound, unbounded, wait_s
from edgora.client.maps.driver import SLICE_MS, Driver, Emit, Perform, Pull, Pulled, Spawn, Wait
from edgora.client.maps.progress import MapProgress
from edgora.client.maps.relay import Relay
from edgora.client.maps.stopping import CLOSE_S, warn_of_uncancelled
from edgora.client.network.steps import Flow
from edgora.client.raising import fix_shown
from edgora.client.shell import now_ms
from edgora.client.tasks.stored.database import DiskFull
from edgora.wire.errors import EdgoraError

Source = Callable[[int], Pulled]

_STOP_S = 30
"""The longest wait after Ctrl-C, while nodes answer, to learn what the cancelled tasks cost."""


class _Closing(Protocol):
    def close(self) -> None: ...


class Maps:
    """The maps and channels of one client."""

    def __init__(self, run: Callable[[Flow[Any]], Any], session: Session, is_http_closed: Callable[[], bool]) -> None:
        """A user who has given the HTTP client may close that alone."""
        self.run, self._session, self._is_http_closed = run, session, is_http_closed
        self._cancelling: set[Future[None]] = set()
        self._was_closed = False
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

    def start_beside(self, flow: Flow[None], on_end: Callable[[], object] = lambda: None) -> threading.Thread:
        """Run a flow that nobody waits for. It ends at the latest when the client's connections are closed."""

        def run() -> None:
            try:
                with unbounded(), suppress(DiskFull):  # an equal map finds out what could not be noted
                    self.run(flow)
            except Exception:
                if not (self._was_closed or self._is_http_closed()):
                    raise
            finally:
                on_end()

        thread = threading.Thread(target=copy_context().run, args=(run,), name="edgora flow", daemon=True)
        thread.start()
        return thread

    def cancel_beside(self, flow: Flow[None], *, is_ctrl_c: bool, relays: bool) -> None:
        """Cancel tasks in the background, and wait for that for `CLOSE_S`, or until the caller's deadline.

        relays: Whether this thread runs the user's callbacks meanwhile.
        """
        posted, began_ms = SimpleQueue[Any](), now_ms()
        relay = Relay(posted.put, self.run)
        ended = Future[None]()
        self._cancelling.add(ended)
        ended.add_done_callback(self._cancelling.discard)
        ended.add_done_callback(lambda _: posted.put(None))
        self.start_beside(relay.around(flow) if relays else flow, partial(ended.set_result, None))
        _with_cancellations.add(self)
        try:
            while not self._session.is_closing:
                since_ms = max(began_ms, self._session.link.heard_ms) if is_ctrl_c else began_ms
                left_s = min(since_ms / 1000 + CLOSE_S, began_ms / 1000 + _STOP_S) - now_ms() / 1000
                with suppress(Empty):
                    if left_s <= 0 or not relay.serve(posted.get(timeout=wait_s(left_s))):
                        break
        except TimeoutError:
            pass
        finally:
            relay.release()

    def await_cancellations(self) -> None:
        """It waits on a queue, whose timeout follows a virtual platform's clock. Joining a thread would not."""
        until_s, ended = now_ms() / 1000 + CLOSE_S, SimpleQueue[Future[None]]()
        while awaited := self._cancelling.copy():
            self._cancelling -= awaited
            with suppress(Empty):
                for cancellation in awaited:
                    cancellation.add_done_callback(ended.put)
                    ended.get(timeout=max(0, until_s - now_ms() / 1000))
        warn_of_uncancelled(self._session)

    def close(self, *, is_interrupted: bool = False) -> None:
        self._session.is_closing = True
        for running in list(self.running):
            running.close()
        self.await_cancellations()
        self._was_closed = True
        left, self.left = self.left, []
        for driver in left:
            if not is_interrupted:
                self.run(driver.forget())
            driver.release()
        with ExitStack() as channels:  # each may raise
            for channel in list(self.channels):
                channels.callback(channel.close, is_interrupted=is_interrupted)


_with_cancellations = WeakSet[Maps]()


@atexit.register
def _await_all_cancellations() -> None:
    """A script may end without closing its client."""
    for maps in list(_with_cancellations):
        maps.await_cancellations()


class Map[T]:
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


def _perform(maps: Maps, driver: Driver, source: Source, posted: SimpleQueue[Any]) -> Generator[tuple[int, Any]]:
    def spawn(flow: Flow[Any]) -> None:
        def run() -> None:
            try:
                with unbounded():  # the caller's thread keeps the deadline
                    posted.put(maps.run(flow))
            except BaseException as error:  # a callback may raise KeyboardInterrupt or SystemExit
                posted.put(error)

        threading.Thread(target=copy_context().run, args=(run,), name="edgora map", daemon=True).start()

    def stop(cause: BaseException | None) -> None:
        relay.close()
        rest: Flow[None] | None = None

        def begin() -> Flow[None]:
            nonlocal rest
            rest = yield from driver.begin_stop(cause)

        if driver.is_single or cause is None:
            maps.run(begin())
        elif not sys.is_finalizing():  # the garbage collector may end a map while its thread holds the client's locks
            maps.start_beside(begin()).join(_STOP_S)
        if rest is not None:
            with blocking_bound(driver.deadline):
                maps.cancel_beside(rest, is_ctrl_c=isinstance(cause, KeyboardInterrupt), relays=driver.is_single)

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
                    with blocking_bound(driver.deadline):
                        answer = maps.run(driver.patiently(flow))
                case Spawn(flow):
                    patient = driver.patiently(flow)
                    spawn(relay.around(patient) if driver.is_single else patient)
                case Wait(ms):
                    reports = []
                    with suppress(Empty), blocking_bound(driver.deadline):
                        reports.append(posted.get(timeout=wait_s(ms / 1000) if ms else 0))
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
    except GeneratorExit as left:
        stop(left)
        maps.left.append(driver)
        raise
    except BaseException as error:
        stop(error)
        with fix_shown():
            raise
    try:
        stop(None)
        maps.run(driver.forget())
    finally:
        driver.release()
