"""Turns numpy's numbers and arrays into Python's where they enter the interface. It does not import numpy."""

from collections.abc import Callable, Mapping
from functools import wraps
from typing import Any


def from_numpy(value: Any, depth: int = 32) -> Any:
    """Return the value with numbers and lists in place of numpy's, also inside mappings, lists and tuples."""
    if not depth:  # no setting is nested so deeply, and its reader will refuse it
        return value
    if type(value) in {list, tuple}:
        return type(value)(from_numpy(inner, depth - 1) for inner in value)
    if isinstance(value, Mapping):
        return {from_numpy(key): from_numpy(inner, depth - 1) for key, inner in value.items()}
    kind = getattr(getattr(value, "dtype", None), "kind", None)
    if kind not in {"b", "i", "u", "f", "U", "O"}:  # a time would become a number without its unit
        return value
    if kind == "f" and value.dtype.itemsize != 8:
        value = value.astype(str).astype(float)  # float32's 0.1 means 0.1, and not 0.10000000149
    return from_numpy(value.tolist(), depth - 1) if kind == "O" else value.tolist()


def takes_numpy[**Arguments, Result](function: Callable[Arguments, Result]) -> Callable[Arguments, Result]:
    """Decorate a function so that all its arguments pass through `from_numpy`."""

    @wraps(function)
    def converting(*arguments: Arguments.args, **keywords: Arguments.kwargs) -> Result:
        return function(*from_numpy(arguments), **from_numpy(keywords))

    return converting
