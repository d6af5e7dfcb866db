"""Runs the calls of `joblib.Parallel` on the executor. Importing `edgora` registers it as the backend "edgora"."""

import sys
import threading
from collections.abc import Callable, Iterator, Sequence, Sized
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager
from copy import copy
from typing import Any

from joblib import ParallelBackendBase

from edgora.client.functions.calls import Function, fix_shown
from edgora.client.maps.executor import Executor, open_clients, when_done
from edgora.client.sync import Client
from edgora.wire.errors import Refused

__all__ = ["Backend"]

_Call = tuple[Any, tuple[Any, ...], dict[str, Any]]
_Futures = Sequence[Future[Any]]

_JOBS = 32
"""What `n_jobs=-1` stands for. joblib begins with twice as many calls."""
_BATCH_CALLS = 16
_MANY_ELEMENTS = 256
_WARNING_LIBRARIES = frozenset(("builtins", "numpy", "scipy", "sklearn"))


class Backend(ParallelBackendBase):  # type: ignore[misc]  # joblib has no types
    """A backend of joblib, which opens one executor for each `Parallel`.

    client: The client that pays. By default it is that of the innermost `with Client()`, or else a new one.
    options: Those of `Client.executor`, such as `max_cost` and `cores`.
    """

    default_n_jobs = -1
    supports_retrieve_callback = True

    def __init__(self, client: Client | None = None, nesting_level: int | None = None, **options: Any) -> None:
        super().__init__(nesting_level=nesting_level)
        if not isinstance(client, Client | None):
            raise Refused(f"client is a {type(client).__name__}", field="client", fix="give an edgora.Client")
        self._client, self._options = client, options
        self._lock, self._stack = threading.RLock(), ExitStack()
        self._executor: Executor | None = None
        self.start_call()

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        return _JOBS if n_jobs is None or n_jobs < 0 else n_jobs

    def configure(self, n_jobs: int | None = 1, parallel: Any = None, **_: object) -> int:
        # All `Parallel`s of one configuration share its backend, and one may end while another runs.
        vars(parallel)["_backend"] = Backend(self._client, self.nesting_level, **self._options)
        return self.effective_n_jobs(n_jobs)

    def compute_batch_size(self) -> int:
        """A batch only makes joblib hand out more calls at once. The executor packs them by their time."""
        return _BATCH_CALLS

    def start_call(self) -> None:
        self._held: list[tuple[Sequence[_Call], Callable[[_Futures], None]]] = []
        """The first call waits for the second, which shows what data they have in common."""
        self._data: list[object] | None = None
        self._latest: tuple[object, Function] | None = None

    def submit(self, func: Any, callback: Callable[[_Futures], None]) -> None:
        with self._lock:
            self._held.append((func.items, callback))
            must_wait = self._data is None and len(self._held) == len(func.items) == 1
        if not must_wait:
            self._send_held()

    @contextmanager
    def retrieval_context(self) -> Iterator[None]:
        self._send_held()
        yield

    def retrieve_result_callback(self, out: _Futures) -> list[Any]:
        with fix_shown():
            return [future.result() for future in out]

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
            sent = [(list(map(self._send, calls)), callback) for calls, callback in held]
        for futures, callback in sent:  # a callback takes joblib's lock, under which `submit` is called
            when_done(futures, callback)

    def _send(self, call: _Call) -> Future[Any]:
        function, args, kwargs = call
        try:
            if self._executor is None:
                client = self._client or next(reversed(open_clients), None)
                if client is None:
                    self._stack.callback((client := Client()).close)
                self._executor = client.executor(**self._options)
                self._stack.callback(self._executor.close)
            inner = function.function if _is_sklearns_wrapper(function) else function
            if self._latest is None or self._latest[0] is not inner:
                self._latest = inner, self._executor._captured(_portable(function), self._data or ())  # noqa: SLF001 - not for users
            return self._executor._enqueue(self._latest[1], args, kwargs)  # noqa: SLF001 - not for users
        except Exception as error:  # this may be the executor's thread, where joblib would never hear of it
            failed = Future[Any]()
            failed.set_exception(error)
            return failed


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
    return type(function) is getattr(sys.modules.get("sklearn.utils.parallel"), "_FuncWrapper", None)


def _portable(function: Any) -> Any:
    """scikit-learn sends all filters of warnings along, and each class among them would bring its whole package."""
    if _is_sklearns_wrapper(function) and hasattr(function, "warning_filters"):
        function = copy(function)
        function.warning_filters = [
            each for each in function.warning_filters if each[2].__module__.partition(".")[0] in _WARNING_LIBRARIES
        ]
    return function
