"""Runs the tasks that Dask submits to an executor. Nothing here imports Dask.

Dask submits a function of its own, with pieces of its graph as arguments. That glue runs here, because a server has
no Dask. Each function of the user's that it would call is replaced by one that has a server make the call.
"""

import io
import itertools
import pickle
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from functools import cached_property, partial
from typing import Any

_Submit = Callable[[tuple[Any, ...], dict[str, Any]], Future[Any]]
_Capture = Callable[[Callable[..., Any]], _Submit]

_GLUE = frozenset(("dask", "tlz", "toolz", "cytoolz", "builtins", "operator", "_operator", "itertools", "_functools"))
"""Dask builds its tasks of these, and passes them iterators, which cannot be sent."""
_CONTAINERS = (list, tuple, dict, set, frozenset, partial)
_STORAGE = frozenset(("partd", "fsspec"))
"""With these, Dask reads and writes this machine's files."""
_ENDLESS = (itertools.count, itertools.cycle, itertools.repeat)
_GROWTH, _MOST_AHEAD = 4, 1024


def is_dask_batch(function: Callable[..., Any]) -> bool:
    return (getattr(function, "__module__", ""), getattr(function, "__name__", "")) == (
        "dask.local",
        "batch_execute_tasks",
    )


def run_dask_batch(execute: Callable[..., Any], batch: Any, capture: _Capture) -> Any:
    """Each entry of `batch` is: key, the task with its data, and the functions that encode and decode those."""
    entries = []
    for key, packed, dumps, loads, *rest in batch:
        task, data = loads(packed)
        entries.append((key, dumps((_with_remote_functions(task, capture), data)), dumps, loads, *rest))
    return execute(entries)


class _Remote:
    def __init__(self, function: Callable[..., Any], capture: _Capture) -> None:
        self.__wrapped__, self._capture = function, capture

    @cached_property
    def _submit(self) -> _Submit:
        return self._capture(self.__wrapped__)

    def submit(self, /, *args: Any, **kwargs: Any) -> Future[Any]:
        return self._submit(_plain(args), _plain(kwargs))

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.submit(*args, **kwargs).result()


def _submitter(function: Any) -> Callable[..., Future[Any]] | None:
    """Return what starts a call of the function without waiting, or None if the function runs here."""
    if type(function) is partial and (submit := _submitter(function.func)):
        return partial(submit, *function.args, **function.keywords)
    return function.submit if isinstance(function, _Remote) else None


def _read_ahead(items: Iterator[Any]) -> Iterator[Any]:
    """Read ever more at a time, so that many records share a task, while `take(2)` pays for few."""
    count = 1
    while True:
        read: list[Any] = []
        try:
            read.extend(itertools.islice(items, count))
        except Exception:  # it concerns only a reader who gets that far
            yield from read
            raise
        yield from read
        if len(read) < count:
            return
        count = min(_GROWTH * count, _MOST_AHEAD)


def _mapping(loop: Callable[..., Iterator[Any]], function: Any, *rest: Any) -> Iterator[Any]:
    if (submit := _submitter(function)) is None:
        return loop(function, *rest)
    return map(Future.result, _read_ahead(loop(submit, *rest)))


def _filtering(loop: Callable[..., Iterator[Any]], predicate: Any, records: Iterable[Any]) -> Iterator[Any]:
    if (submit := _submitter(predicate)) is None:
        return loop(predicate, records)
    asked = _read_ahead((record, submit(record)) for record in records)
    return (record for record, _ in loop(lambda pair: pair[1].result(), asked))


_LOOPS: dict[tuple[str, str], Callable[..., Iterator[Any]]] = {
    ("dask", "map_chunk"): _mapping,
    ("dask", "starmap_chunk"): _mapping,
    ("builtins", "filter"): _filtering,
    ("toolz", "remove"): _filtering,
    ("cytoolz", "remove"): _filtering,
}
"""A bag's loops over a partition. As they are, each record would wait for a task of its own."""


class _Loop:
    def __init__(self, loop: Callable[..., Iterator[Any]], run: Callable[..., Iterator[Any]]) -> None:
        self.__wrapped__, self._run = loop, run

    def __call__(self, *args: Any) -> Iterator[Any]:
        return self._run(self.__wrapped__, *args)


def _plain(value: Any) -> Any:
    """A function that is only an argument of another goes along as it is, and a lazy partition as a list."""
    if isinstance(value, Iterator) and _package_of(type(value)) in _GLUE and type(value) not in _ENDLESS:
        return list(value)
    if type(value) is partial:
        return partial(_plain(value.func), *_plain(value.args), **_plain(value.keywords))
    if type(value) in {list, tuple}:
        return type(value)(map(_plain, value))
    if type(value) is dict:
        return {key: _plain(item) for key, item in value.items()}
    return value.__wrapped__ if isinstance(value, _Remote | _Loop) else value


def _package_of(value: Any) -> str:
    return (getattr(value, "__module__", None) or "builtins").partition(".")[0]


def _replacement(value: Any, capture: _Capture) -> Any:
    if not callable(value):
        return value
    if run := _LOOPS.get((_package_of(value), str(getattr(value, "__name__", "")))):
        return _Loop(value, run)
    return value if isinstance(value, type) or _package_of(value) in _GLUE else _Remote(value, capture)


def _with_remote_functions(task: Any, capture: _Capture) -> Any:
    """Copy a task. Pickle only walks it, whatever classes this version of Dask has: users' values stay as they are."""
    kept: list[Any] = []

    class Walker(pickle.Pickler):
        def persistent_id(self, value: Any) -> int | None:
            is_walked = type(value) in _CONTAINERS or _package_of(type(value)) in {"dask", "toolz", "cytoolz"}
            is_storage = callable(value) and _package_of(value.func if type(value) is partial else value) in _STORAGE
            if not is_storage and (is_walked or type(value) in {int, str}):
                return None
            kept.append(value if is_storage else _replacement(value, capture))
            return len(kept) - 1

    class Builder(pickle.Unpickler):
        def persistent_load(self, number: int) -> Any:
            return kept[number]

    walked = io.BytesIO()
    Walker(walked, pickle.HIGHEST_PROTOCOL).dump(task)
    return Builder(io.BytesIO(walked.getvalue())).load()
