"""Runs the tasks that Dask submits to an executor. Nothing here imports Dask.

Dask submits a function of its own, with pieces of its graph as arguments. That glue runs here, because a server has
no Dask. Each function of the user's that it would call is replaced by one that has a server make the call.
"""

import io
import pickle
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

__all__ = ["is_dask_batch", "run_dask_batch"]

_Call = Callable[[Callable[..., Any], Sequence[Any], Mapping[str, Any]], Any]

_GLUE = frozenset(("dask", "tlz", "toolz", "cytoolz", "builtins", "operator", "_operator", "itertools", "_functools"))
"""Dask builds its tasks of these, and passes them iterators, which cannot be sent."""
_CONTAINERS = (list, tuple, dict, set, frozenset, partial)


def is_dask_batch(function: Callable[..., Any]) -> bool:
    return (getattr(function, "__module__", ""), getattr(function, "__name__", "")) == (
        "dask.local",
        "batch_execute_tasks",
    )


def run_dask_batch(execute: Callable[..., Any], batch: Any, call: _Call) -> Any:
    """Each entry of `batch` is: key, the task with its data, and the functions that encode and decode those."""
    entries = []
    for key, packed, dumps, loads, *rest in batch:
        task, data = loads(packed)
        entries.append((key, dumps((_with_remote_functions(task, call), data)), dumps, loads, *rest))
    return execute(entries)


class _Remote:
    def __init__(self, function: Callable[..., Any], call: _Call) -> None:
        self.__wrapped__, self._call = function, call

    def __call__(self, *args: Any, **kwargs: Any) -> Any:
        return self._call(self.__wrapped__, _plain(args), _plain(kwargs))


def _plain(value: Any) -> Any:
    """A function that is only an argument of another goes along as it is."""
    if type(value) in {list, tuple}:
        return type(value)(map(_plain, value))
    if type(value) is dict:
        return {key: _plain(item) for key, item in value.items()}
    return value.__wrapped__ if isinstance(value, _Remote) else value


def _package_of(value: Any) -> str:
    return (getattr(value, "__module__", None) or "builtins").partition(".")[0]


def _with_remote_functions(task: Any, call: _Call) -> Any:
    """Copy a task. Pickle only walks it, whatever classes this version of Dask has: users' values stay as they are."""
    kept: list[Any] = []

    class Walker(pickle.Pickler):
        def persistent_id(self, value: Any) -> int | None:
            is_walked = type(value) in _CONTAINERS or _package_of(type(value)) in {"dask", "toolz", "cytoolz"}
            if is_walked or type(value) in {int, str}:
                return None
            is_remote = callable(value) and not isinstance(value, type) and _package_of(value) not in _GLUE
            kept.append(_Remote(value, call) if is_remote else value)
            return len(kept) - 1

    class Builder(pickle.Unpickler):
        def persistent_load(self, number: int) -> Any:
            return kept[number]

    walked = io.BytesIO()
    Walker(walked, pickle.HIGHEST_PROTOCOL).dump(task)
    return Builder(io.BytesIO(walked.getvalue())).load()
