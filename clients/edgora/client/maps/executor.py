"""A `concurrent.futures.Executor` on the edge servers. All its calls are the items of one map, which a thread runs."""

import concurrent.futures
import threading
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import BrokenExecutor, Future, ThreadPoolExecutor
from copy import deepcopy
from functools import partial
from queue import SimpleQueue
from typing import Any, cast

from edgora.client.account.session import Session
from edgora.client.deadlines import Deadline
from edgora.client.functions.calls import Function, Outcome, Seeds, runtime_for
from edgora.client.maps.blocking import Map, Maps
from edgora.client.maps.calls import Call, CallWork
from edgora.client.maps.dask_tasks import is_dask_batch, run_dask_batch
from edgora.client.maps.driver import Driver, Pulled, Settings
from edgora.client.maps.progress import MapProgress
from edgora.client.programs.program import Files
from edgora.wire.errors import Refused

_KNOWN_FUNCTIONS = 64
_CONTAINERS = frozenset((list, tuple, set, dict))
open_clients: list[Any] = []
"""The blocking clients whose `with` blocks are open, outermost first. joblib's backend takes the last."""


def when_done(futures: Sequence[Future[Any]], then: Callable[[Sequence[Future[Any]]], None]) -> None:
    """Call `then` with these futures, once the last of them is done."""
    turns = list(range(len(futures)))
    for future in futures:
        future.add_done_callback(lambda _: None if turns.pop() else then(futures))


def _futures_in(value: Any, seen: set[int]) -> Iterator[Future[Any]]:
    if isinstance(value, Future):
        yield value
    elif type(value) in _CONTAINERS and id(value) not in seen:
        seen.add(id(value))
        parts = value.values() if type(value) is dict else value
        if any(kind in _CONTAINERS or issubclass(kind, Future) for kind in set(map(type, parts))):
            for part in parts:
                yield from _futures_in(part, seen)


class Executor(concurrent.futures.Executor):
    """Runs each submitted call on a server, as `call` would. Small calls of one function share a task.

    A future can be cancelled until it is in a task. If the budget or the platform fails, all futures get that error.
    """

    _max_workers = 64
    """By this name, Dask learns how many of its tasks to submit at once."""

    def __init__(
        self,
        session: Session,
        maps: Maps,
        packages: str | Iterable[str],
        files: Files,
        budget: int | None,
        limits: Mapping[str, Any],
        runtime: str | None = None,
        deadline: Deadline | None = None,
        **results: Any,
    ) -> None:
        self._results = results
        """How results come back, as keywords of `Function`."""
        self._runtime = runtime_for(runtime, limits.get("cores"))
        self._packages, self._files = [packages] if isinstance(packages, str) else list(packages), files
        work = CallWork(limits)
        work.budget = budget
        settings = Settings(ordered=False, budget=budget, resumes=False, value=lambda outcomes: outcomes[0])
        self._posted = SimpleQueue[Any]()
        driver = Driver(session, work, settings, None)
        driver.deadline = deadline
        self._map = Map[Outcome | Exception](maps, driver, self._pull, self._posted)
        self._lock = threading.Lock()
        self._functions: dict[str, Function] = {}
        """By fingerprint. Calls share a task only if the same `Function` has encoded them."""
        self._queued = deque[tuple[Call, Future[Any]]]()
        self._running: dict[int, Future[Any]] = {}
        self._dependent: set[Future[Any]] = set()
        """Those of the calls that wait for futures among their arguments."""
        self._unblocked = deque[Callable[[], None]]()
        """Each queues such a call. The executor's thread runs them in turn, or a long chain of failures would recurse."""
        self._pulled = 0
        self._is_shut = self._has_all = False
        self._error: Exception | None = None
        self._thread = threading.Thread(target=self._serve, name="edgora executor", daemon=True)
        self._dask_threads = ThreadPoolExecutor(self._max_workers, "edgora dask")
        maps.running.discard(self._map)  # only its own thread may close it
        maps.running.add(self)
        self._thread.start()

    @property
    def progress(self) -> MapProgress:
        """How many calls are done, and what they have cost."""
        return self._map.progress

    def submit[**P, T](self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> Future[T]:
        """Return the future of `fn(*args, **kwargs)`. The function and its arguments are sent as they are now.

        A future among the arguments, also inside a list, tuple or dict, stands for its result. The call waits for it,
        and fails with its exception, unpaid, if it fails.
        """
        if self._is_shut:
            raise RuntimeError("cannot schedule new futures after shutdown")
        if is_dask_batch(fn):
            return self._dask_threads.submit(run_dask_batch, fn, args[0], self._submitter)
        return self._enqueue(fn, args, kwargs)

    def map[T](
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int = 1,
        buffersize: int | None = None,
    ) -> Iterator[T]:
        """Like that of any executor: it submits all calls at once, or `buffersize` of them. `chunksize` has no effect."""
        return super().map(
            cast("Callable[..., T]", self._captured(fn)),
            *iterables,
            timeout=timeout,
            chunksize=chunksize,
            buffersize=buffersize,
        )

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        """Take no more calls. `cancel_futures` cancels those that are not in a task yet."""
        self._is_shut = True
        if cancel_futures:
            with self._lock:
                queued = [*(future for _, future in self._queued), *self._dependent]
            for future in queued:
                future.cancel()
        self._dask_threads.shutdown(wait, cancel_futures=cancel_futures)
        self._has_all = True
        self._posted.put(None)
        if wait:
            self._thread.join()

    def close(self) -> None:
        """Cancel the tasks that are under way. Closing the client does this, and so does Ctrl-C in a `with` block."""
        self._is_shut = self._has_all = True
        self._posted.put(BrokenExecutor("the executor was closed before this call had ended"))
        self._thread.join()
        self._dask_threads.shutdown(wait=False, cancel_futures=True)

    def __exit__(self, kind: type[BaseException] | None, *_: object) -> None:
        try:
            if kind is None or issubclass(kind, Exception):
                self.shutdown()
        finally:
            self.close()

    def _captured(self, fn: Callable[..., Any] | Function, data: Sequence[object] = ()) -> Function:
        if isinstance(fn, Function):
            return fn
        function = Function(
            fn, self._packages, self._files, calls="some", runtime=self._runtime, data=data, **self._results
        )
        fingerprint = f"{function.fingerprint} {hash(function.identities)}"
        with self._lock:
            function = self._functions[fingerprint] = self._functions.pop(fingerprint, function)
            if len(self._functions) > _KNOWN_FUNCTIONS:
                del self._functions[next(iter(self._functions))]
        return function

    def _enqueue(
        self, fn: Callable[..., Any] | Function, args: Sequence[Any], kwargs: Mapping[str, Any], *, draws: bool = True
    ) -> Future[Any]:
        future = Future[Any]()
        try:
            function = self._captured(fn)
            if awaited := list(_futures_in((tuple(args), dict(kwargs)), set())):
                return self._after(awaited, function, (tuple(args), dict(kwargs)))
            call = Call(*function.route(tuple(args), kwargs, Seeds() if draws else None))
        except Refused as error:  # where a process pool reports what it cannot pickle
            future.set_exception(error)
            return future
        with self._lock:
            self._require_running()
            self._queued.append((call, future))
            if len(self._queued) == 1:
                self._posted.put(None)
        return future

    def _require_running(self) -> None:
        if self._error is not None:
            raise BrokenExecutor(f"the executor has failed: {self._error}") from self._error

    def _after(self, awaited: Sequence[Future[Any]], function: Function, arguments: Any) -> Future[Any]:
        future, seeds = Future[Any](), Seeds().draw(function.drawn_from)
        try:
            arguments = deepcopy(arguments, {id(each): each for each in awaited})
        except TypeError as error:
            detail = f"an argument of {function.name} cannot be kept until its futures are done: {error}"
            raise Refused(detail, field="function", fix="pass future.result()") from None

        def queue() -> None:
            try:
                args, kwargs = deepcopy(arguments, {id(each): each.result() for each in awaited})
                call = Call(*function.route(args, kwargs, seeds))
                with self._lock:
                    self._queued.append((call, future))
            except Exception as error:
                if future.set_running_or_notify_cancel():
                    future.set_exception(error)
            with self._lock:
                self._dependent.discard(future)

        def unblock(_: object) -> None:
            self._unblocked.append(queue)
            self._posted.put(None)

        with self._lock:
            self._require_running()
            self._dependent.add(future)
        when_done(awaited, unblock)
        return future

    def _submitter(self, fn: Callable[..., Any]) -> Callable[..., Future[Any]]:
        return partial(self._enqueue, self._captured(fn))

    def _pull(self, most: int) -> Pulled:
        while self._unblocked:
            self._unblocked.popleft()()
        with self._lock:
            taken = [self._queued.popleft() for _ in range(min(most, len(self._queued)))]
            is_dry = not self._queued
            is_end = is_dry and self._has_all and all(map(Future.cancelled, self._dependent))
        calls = []
        for call, future in sorted(taken, key=lambda entry: id(entry[0].function)):  # only neighbours share a task
            if future.set_running_or_notify_cancel():
                self._running[self._pulled] = future
                self._pulled += 1
                calls.append(call)
        return Pulled(calls, is_end=is_end, is_dry=is_dry)

    def _serve(self) -> None:
        error: Exception = RuntimeError("cannot schedule new futures after shutdown")
        try:
            for index, outcome in self._map.indexed():
                future = self._running.pop(index)
                if isinstance(outcome, Exception):
                    future.set_exception(outcome)
                    continue
                try:
                    value = outcome.unwrap()
                except Exception as raised:
                    future.set_exception(raised)
                else:
                    future.set_result(value)
        except Exception as failure:
            error = failure
        with self._lock:
            self._error, queued = error, [*(future for _, future in self._queued), *self._dependent]
            self._queued.clear()
        for future in (*self._running.values(), *(f for f in queued if f.set_running_or_notify_cancel())):
            future.set_exception(error)
