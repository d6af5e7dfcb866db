"""Keeps the durations that scikit-learn and scipy put into their results out of the value that servers compare.

A server encodes NaN in their place and sends them beside its prints. The caller puts them back.
"""

import json
import sys
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import islice
from math import nan
from types import FunctionType, ModuleType, SimpleNamespace
from typing import Any

from edgora.client.functions.guest.calls import PLAIN, library, parts, to_json

_NAMES = ("refit_time_", *(f"{of}{step}_time" for of in ("", "mean_", "std_") for step in ("fit", "score")))
_TIMERS = ("sklearn.model_selection._validation", "scipy.optimize._trustregion_constr.minimize_trustregion_constr")
"""The modules that measure them. In a run that has used neither, a field of such a name is the user's data."""
_unused: set[str] = set()
_LEAVES = PLAIN | {int, bytes}
_MOST_PARTS = 20_000
"""So much of a result is searched, from its top down, so that a large one costs no more time."""
_NUMBER_BYTES = 26
_room = [750_000]
"""What is left of the log for them. A duration beyond it stays in the value, so none is ever lost."""


def watch_timers() -> None:
    """Note when one of them reads the clock. One that is imported later counts as used."""

    def read(name: str) -> float:
        _unused.discard(name)
        return time.time()

    for name in filter(sys.modules.__contains__, _TIMERS):
        _unused.add(name)
        vars(sys.modules[name])["time"] = SimpleNamespace(**vars(time) | {"time": partial(read, name)})


def _places(value: object, most: int | None) -> Iterator[tuple[str, Any, str]]:
    """Yield the path, the dict or table, and the name of each field that may be a duration."""
    pending, seen, met = deque[tuple[str, Any]]([("", value)]), {id(value)}, 0
    while pending:
        path, holder = pending.popleft()
        kind = type(holder)
        children: Iterable[tuple[object, Any]] = ()
        if issubclass(kind, list | tuple):
            children, holder = enumerate(holder), {}
        elif issubclass(kind, dict):
            children = enumerate(dict.values(holder))
        elif (kind.__name__, kind.__module__.partition(".")[0]) != ("DataFrame", "pandas"):
            has_fields = kind.__dictoffset__ and not issubclass(kind, type | FunctionType | ModuleType)
            holder = object.__getattribute__(holder, "__dict__") if has_fields else {}
            children = holder.items()
        for name in ("execution_time",) if kind.__name__ == "OptimizeResult" else _NAMES:
            if dict.__contains__(holder, name) if isinstance(holder, dict) else name in holder.columns:
                yield f"{path}/{name}", holder, name
        for step, child in islice(children, None if most is None else most - met):
            met += 1
            if type(child) not in _LEAVES and id(child) not in seen:
                seen.add(id(child))
                pending.append((f"{path}/{step}", child))


def _numbers(field: Any) -> list[float]:
    """Return nothing for a field that is neither a float nor a column of them."""
    if isinstance(field, float):
        return [float(field)]
    is_column = type(field).__name__ in {"ndarray", "Series"} and field.ndim == 1 and str(field.dtype) == "float64"
    return field.tolist() if is_column else []


def _like(field: Any, numbers: list[float]) -> Any:
    return type(field)(numbers[0]) if isinstance(field, float) else library("numpy").array(numbers, float)


def encode_apart(value: object, encode: Callable[[object], str]) -> tuple[str, str]:
    """Return the encoding of a result without its durations, and those as JSON. That is empty if it has none."""
    if all(name in _unused or name not in sys.modules for name in _TIMERS):
        return encode(value), ""
    taken, timings = [], {}
    room = _room if "prints" in parts else _room.copy()  # a channel sends them with each answer
    try:
        for path, holder, name in _places(value, _MOST_PARTS):
            numbers = _numbers(field := holder[name])
            if numbers and (size := len(to_json(to_json(path))) + _NUMBER_BYTES * len(numbers)) <= room[0]:
                room[0] -= size
                taken.append((holder, name, field))
                timings[path], holder[name] = numbers, _like(field, [nan] * len(numbers))
        return encode(value), to_json(timings) if timings else ""
    finally:
        for holder, name, field in taken:  # the function may have kept its result
            holder[name] = field


def put_back(value: object, sent: str) -> None:
    """Undo `encode_apart`. One server has sent the durations, so they can only replace a NaN that the others have too."""
    with suppress(ValueError, TypeError, RecursionError):
        timings = dict(json.loads(sent))
        for path, holder, name in _places(value, None):
            gaps, numbers = _numbers(holder[name]), timings.pop(path, ())
            fits = len(numbers) == len(gaps) > 0 and all(type(each) is float for each in numbers)
            if fits and all(each != each for each in gaps):  # noqa: PLR0124 - NaN
                holder[name] = _like(holder[name], numbers)
            if not timings:
                return
