"""Runs the calls of `joblib.Parallel` on the executor. Importing `edgora` registers it as the backend "edgora".

The user's own loops and scikit-learn's searches go to the servers. An estimator has inner loops too, which nobody has
asked to be parallel. Such a loop begins at home, and leaves only if it proves long and its results can come back.
"""

import threading
import time
import traceback
import warnings
from collections.abc import Callable, Iterator, Sequence, Sized
from concurrent.futures import Future
from contextlib import ExitStack
from copy import copy
from functools import partial
from typing import Any

import joblib

from edgora.client.functions.calls import Function
from edgora.client.functions.forms import Missing, private
from edgora.client.functions.guest import science
from edgora.client.functions.handed import parts_of
from edgora.client.functions.imports import origin_of
from edgora.client.functions.opaque import Opaque
from edgora.client.maps.executor import Executor, open_clients, when_done
from edgora.client.raising import contextmanager, fix_shown
from edgora.client.sync import Client
from edgora.wire.errors import Refused

if not hasattr(getattr(joblib, "ParallelBackendBase", None), "submit"):
    _detail = f'the backend "edgora" needs joblib 1.5 or later, and you have {joblib.__version__}'
    raise Refused(_detail, field="backend", fix="pip install --upgrade joblib")

_Call = tuple[Any, tuple[Any, ...], dict[str, Any]]
_Results = Callable[[], list[Any]]

_JOBS = 32
"""What `n_jobs=-1` stands for."""
_UNASKED = -(2**20)
"""The `n_jobs` of a loop that names none."""
_CALLS_PER_JOB = 16
_SHORT_S = 0.5
"""An inner loop stays at home for this much processor time, which is about what it takes to send one away."""
_SEARCH_MODULES = tuple(f"sklearn.{name}" for name in ("model_selection", "utils", "base", "callback"))
_MANY_ELEMENTS = 256
_WARNING_LIBRARIES = frozenset(("builtins", "numpy", "scipy", "sklearn"))


class _Carrier(Exception):
    """Takes a frozen exception through joblib, which would fail to assign its traceback and then wait for ever."""


class Backend(joblib.ParallelBackendBase):  # type: ignore[misc]  # joblib has no types
    """A backend of joblib, which opens one executor for each `Parallel`.

    client: The client that pays. By default it is that of the innermost `with Client()`, or else a new one.
    options: Those of `Client.executor`, such as `max_cost` and `cores`.
    """

    default_n_jobs = _UNASKED
    supports_retrieve_callback = True

    def __init__(self, client: Client | None = None, nesting_level: int | None = None, **options: Any) -> None:
        super().__init__(nesting_level=nesting_level)
        if not isinstance(client, Client | None):
            raise Refused(f"client is a {type(client).__name__}", field="client", fix="give an edgora.Client")
        self._client, self._options = client, options
        self._lock, self._stack = threading.RLock(), ExitStack()
        self._executor: Executor | None = None
        self._is_asked = True
        self.start_call()

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if n_jobs is None:  # an estimator asks how to cut its data
            return 1
        return _JOBS if n_jobs < 0 else n_jobs

    def configure(self, n_jobs: int | None = 1, parallel: Any = None, **_: object) -> int:
        # All `Parallel`s of one configuration share its backend, and one may end while another runs.
        private(parallel, "_backend")
        own = vars(parallel)["_backend"] = Backend(self._client, self.nesting_level, **self._options)
        own._is_asked, jobs = n_jobs != _UNASKED, self.effective_n_jobs(n_jobs)
        # The executor packs the calls that wait. joblib's own batches would shrink to single calls at a loop's end.
        if str(parallel.pre_dispatch).replace(" ", "") == "2*n_jobs":
            parallel.pre_dispatch = _CALLS_PER_JOB * max(jobs, 4)
        return jobs

    def start_call(self) -> None:
        self._held: list[tuple[Sequence[_Call], Callable[[_Results], None]]] = []
        """The first call waits for the second, which shows what data they have in common."""
        self._data: list[object] | None = None
        self._latest: tuple[object, Function] | None = None
        self._is_inner = self._is_at_home = not self._is_asked and _is_inside_an_estimator()

    def submit(self, func: Any, callback: Callable[[_Results], None]) -> None:
        with self._lock:
            self._held.append((private(func, "items"), callback))
            must_wait = self._is_at_home or (self._data is None and len(self._held) == len(func.items) == 1)
        if not must_wait:
            self._send_held()

    @contextmanager
    def retrieval_context(self) -> Iterator[None]:
        began_s, must_stay = time.process_time(), False
        while self._is_at_home and self._held:
            calls, callback = self._held.pop(0)
            results = list(map(_at_home, calls))
            callback(results.copy)  # joblib then submits the next
            if not must_stay and len(self._held) > 1 and time.process_time() - began_s > _SHORT_S:
                self._is_at_home = must_stay = not _can_come_back(results)
        self._send_held()
        try:
            yield
        except _Carrier as carrier:
            [error] = carrier.args
            raise error from error.__cause__

    def retrieve_result_callback(self, out: _Results) -> list[Any]:
        try:
            with fix_shown():
                return out()
        except Exception as error:
            try:
                error.__traceback__ = error.__traceback__
            except Exception:
                raise _Carrier(error) from None
            raise

    def terminate(self) -> None:
        self._stack.close()
        self._executor = None

    def abort_everything(self, ensure_ready: bool = True) -> None:  # noqa: ARG002 - the next call opens another
        self.terminate()

    def _send_held(self) -> None:
        with self._lock:
            held, self._held = self._held, []
            if self._data is None:
                self._data = _common_data([call for calls, _ in held for call in calls])
            sent = [(calls, list(map(self._send, calls)), callback) for calls, callback in held]
        for calls, futures, callback in sent:  # a callback takes joblib's lock, under which `submit` is called
            when_done(futures, partial(self._report, calls, callback))

    def _report(
        self, calls: Sequence[_Call], callback: Callable[[_Results], None], done: Sequence[Future[Any]]
    ) -> None:
        callback(lambda: list(map(self._result, calls, done, strict=True)))

    def _result(self, call: _Call, future: Future[Any]) -> Any:
        if (
            self._is_inner
            and isinstance(error := future.exception(), Refused)
            and error.field in {"function", "packages"}
        ):
            return _at_home(call)
        value = future.result()
        if _is_sklearns_wrapper(call[0]) and any(type(part) in {Opaque, Missing} for part in parts_of([value], {})):
            detail = "scikit-learn cannot use an opaque result, so its call is repeated at home"
            warnings.warn(f"{detail}; Client(unpickle=True) avoids that", stacklevel=1)
            return _at_home(call)
        return value

    def _send(self, call: _Call) -> Future[Any]:
        function, args, kwargs = call
        try:
            if self._executor is None:
                client = self._client or next(reversed(open_clients), None)
                if client is None:
                    self._stack.callback((client := Client()).close)
                self._executor = client.executor(**self._options)
                self._stack.callback(self._executor.close)
            inner = private(function, "function") if _is_sklearns_wrapper(function) else function
            if self._latest is None or self._latest[0] is not inner:
                self._latest = inner, self._executor._captured(_portable(function), self._data or ())  # noqa: SLF001 - not for users
            # The clock decides whether an inner loop leaves, so that must not move the caller's generators.
            return self._executor._enqueue(self._latest[1], args, kwargs, draws=not self._is_inner)  # noqa: SLF001 - not for users
        except Exception as error:  # this may be the executor's thread, where joblib would never hear of it
            failed = Future[Any]()
            failed.set_exception(error)
            return failed


def _at_home(call: _Call) -> Any:
    function, args, kwargs = call
    with joblib.parallel_config("sequential"):
        return function(*args, **kwargs)


def _is_inside_an_estimator() -> bool:
    modules = (str(frame.f_globals.get("__name__")) for frame, _ in traceback.walk_stack(None))
    return any(name.startswith("sklearn.") and not name.startswith(_SEARCH_MODULES) for name in modules)


def _can_come_back(results: list[Any]) -> bool:
    """Whether such results would arrive as data, as far as the types of their parts show."""
    for part in parts_of(results, {}):
        top = str(type(part).__module__).partition(".")[0]
        if top in {"sklearn", "scipy"}:
            if science.fields_of(part) is None:
                return False
        elif top not in science.LIBRARIES and origin_of(top) not in {"standard", "own", "missing"}:
            return False
    return True


def _common_data(calls: Sequence[_Call]) -> list[object]:
    """Return the arrays, tables and long lists that the first two calls are both given."""
    if len(calls) < 2:
        return []
    first, second = ({id(each): each for each in (*args, *kwargs.values())} for _, args, kwargs in calls[:2])
    return [each for key, each in first.items() if key in second and _is_data(each)]


def _is_data(value: object) -> bool:
    is_long = type(value) in {list, dict} and isinstance(value, Sized) and len(value) >= _MANY_ELEMENTS
    return is_long or hasattr(type(value), "shape")


def _is_sklearns_wrapper(function: object) -> bool:
    return type(function).__module__ == "sklearn.utils.parallel"


def _portable(function: Any) -> Any:
    """scikit-learn sends all filters of warnings along, and each class among them would bring its whole package."""
    if _is_sklearns_wrapper(function) and hasattr(function, "warning_filters"):  # since 1.7
        function = copy(function)
        function.warning_filters = [
            each for each in function.warning_filters if each[2].__module__.partition(".")[0] in _WARNING_LIBRARIES
        ]
    return function
