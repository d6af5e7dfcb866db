"""An event loop whose time passes only while there is nothing to do, so that nothing waits and no machine is too slow.

When nothing is ready, the loop's time jumps to its next timer. Work in other threads takes none of it. Code that
waits for what never comes ends with its own `asyncio.timeout` at once.
"""

import asyncio
import selectors
from collections.abc import Callable, Coroutine
from itertools import count
from typing import Any

from edgora.wire.units import Millis


class _Selector(selectors.DefaultSelector):
    """Asks the loop what to do instead of waiting."""

    def __init__(self) -> None:
        super().__init__()
        self.pass_time: Callable[[float | None], float | None] = lambda timeout: timeout

    def select(self, timeout: float | None = None) -> Any:
        found = super().select(0)
        return found if found or timeout == 0 else super().select(self.pass_time(timeout))


class _NumberedTask(asyncio.Task[Any]):
    """Sets of these, as `asyncio.wait` returns them, have the same order in every run. A plain task's hash is its address."""

    def __init__(self, number: int, work: Any, **options: Any) -> None:
        self._number = number
        super().__init__(work, **options)

    def __hash__(self) -> int:
        return self._number


def _work_for(done: asyncio.Future[Any], func: Callable[..., Any], args: tuple[Any, ...]) -> None:
    if not done.cancelled():
        try:
            done.set_result(func(*args))
        except Exception as error:
            done.set_exception(error)


class IdleTimeLoop(asyncio.SelectorEventLoop):
    def __init__(self, selector: _Selector | None = None) -> None:
        selector = selector or _Selector()
        super().__init__(selector)
        selector.pass_time = self._pass
        self._now_s = 1_000.0
        self._in_threads = 0
        self.pause_s: Callable[[float], float] = lambda idle_s: idle_s
        """Gets the time until the next timer, and returns how much passes. More is as if every host were paused."""
        numbers = count()
        self.set_task_factory(lambda loop, work, **options: _NumberedTask(next(numbers), work, loop=loop, **options))

    def time(self) -> float:
        return self._now_s

    def _pass(self, timeout: float | None) -> float | None:
        """Called with nothing ready. Returns how long to wait for real."""
        if timeout is None or self._in_threads:
            return None  # a thread or a socket wakes us
        self._now_s += self.pause_s(timeout)
        return 0

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:  # type: ignore[override]
        """Do the work of `asyncio.to_thread` in this thread, since the order in which threads end cannot be repeated."""
        if executor is None:
            done = self.create_future()
            self.call_soon(_work_for, done, func, args)
            return done
        self._in_threads += 1
        work = super().run_in_executor(executor, func, *args)
        work.add_done_callback(self._returned)
        return work

    def _returned(self, _: object) -> None:
        self._in_threads -= 1


class _CountingSelector(_Selector):
    def __init__(self, on_round: Callable[[], None]) -> None:
        super().__init__()
        self._on_round = on_round

    def select(self, timeout: float | None = None) -> Any:
        self._on_round()
        if timeout != 0 and self.pass_time(timeout) is None:
            raise RuntimeError("everything waits, and no timer is set")
        return []


class ForkableLoop(IdleTimeLoop):
    """A loop without threads and sockets. It can pause between two rounds, and a forked process can go on from there."""

    def __init__(self) -> None:
        super().__init__(_CountingSelector(self._begin_round))
        self.round = self._last_round = 0

    def _begin_round(self) -> None:
        self.round += 1
        if self.round == self._last_round:
            self.stop()

    def run_until_before(self, round_number: int) -> None:
        if self.round < round_number - 1:
            self._last_round = round_number - 1
            self.run_forever()

    def run_in_executor(self, _: Any, func: Callable[..., Any], *args: Any) -> Any:  # type: ignore[override]
        return super().run_in_executor(None, func, *args)


class LoopClock:
    """ports.clock.Clock by the running event loop, from `start_ms` on."""

    def __init__(self, start_ms: int) -> None:
        self._loop = asyncio.get_running_loop()
        self._start_ms, self._began_s = start_ms, self._loop.time()

    def now_ms(self) -> Millis:
        return Millis(self._start_ms + int((self._loop.time() - self._began_s) * 1000))

    def call_at(self, deadline_ms: int, call: Callable[[], None]) -> asyncio.TimerHandle:
        return self._loop.call_later(max(0, deadline_ms - self.now_ms() + 1) / 1000, call)


def run_in_virtual_time[T](work: Coroutine[Any, Any, T]) -> T:
    """Like `asyncio.run`, on an `IdleTimeLoop`."""
    with asyncio.Runner(loop_factory=IdleTimeLoop) as runner:
        return runner.run(work)
