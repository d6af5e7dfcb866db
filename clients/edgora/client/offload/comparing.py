"""Compares a server's result with that of the same call at home, by type and value.

Home's result leads the walk. So a hostile one is taken apart only where it has the same type, and no deeper.
"""

import cmath
import copyreg
import sys
from dataclasses import dataclass, field
from enum import Enum
from types import BuiltinFunctionType, FunctionType, ModuleType, NoneType
from typing import Any, NamedTuple

from edgora.client.functions.guest import instances, objects, science

_RELATIVE, _RELATIVE_FOR_16_BITS, _ABSOLUTE = 1e-4, 1e-2, 1e-6
"""The tolerances for floats. Two processors round a network's float32 differently, by about 1e-5."""
_SCALARS = frozenset((NoneType, bool, int, float, complex, str, bytes))
_NAMED = (type, FunctionType, BuiltinFunctionType, ModuleType, Enum)


@dataclass(slots=True)
class _Copy:
    kind: type
    content: Any
    parts: dict[Any, Any] = field(default_factory=dict)
    """Each is a scalar or a `_Copy`."""


class _Bfloat16(NamedTuple):
    cells: Any
    """As an array of float32."""


class Expected:
    """A copy of a result, because its caller may change it before the server has answered."""

    def __init__(self, value: object) -> None:
        try:
            self._copy, self._failure = _copied(value, {}), ""
        except Exception as error:  # a class may refuse to be taken apart with any exception
            self._failure = f"cannot be compared ({type(error).__name__})"

    def difference(self, theirs: object) -> str:
        """Return how a result differs, as in "has 3 for 4". Return nothing if it agrees."""
        try:
            return self._failure or _difference(self._copy, theirs, {})
        except Exception as error:
            return f"cannot be compared ({type(error).__name__})"


def _copied(value: object, copies: dict[int, tuple[_Copy, object]]) -> Any:
    if type(value) in _SCALARS:
        return value
    if id(value) not in copies:
        content, parts = _taken_apart(value)
        copies[id(value)] = (copy := _Copy(type(value), content)), value  # kept, so that no other gets its id
        for key, part in parts.items():
            copy.parts[key] = _copied(part, copies)
    return copies[id(value)][0]


def _difference(mine: Any, theirs: Any, seen: dict[tuple[int, int], object]) -> str:
    kind = mine.kind if type(mine) is _Copy else type(mine)
    if type(theirs) is not kind:
        return f"has a {type(theirs).__name__} for a {kind.__name__}"
    if kind in _SCALARS:
        return "" if _is_close(mine, theirs) else f"has {theirs!r:.40} for {mine!r:.40}"
    if (id(mine), id(theirs)) in seen:
        return ""
    seen[id(mine), id(theirs)] = theirs
    content, parts = _taken_apart(theirs)
    if parts.keys() != mine.parts.keys() or not _is_close(mine.content, content):
        return f"has another {kind.__name__}"
    for key, part in mine.parts.items():
        if found := _difference(part, parts[key], seen):
            return found
    return ""


def _taken_apart(value: Any) -> tuple[Any, dict[Any, Any]]:
    """Return what is compared as a whole, and the parts that are compared one by one."""
    kind, numpy = type(value), sys.modules.get("numpy")
    if issubclass(kind, _NAMED) or kind is object:
        return value, {}
    if kind is dict:
        return None, value
    if kind in {set, frozenset}:
        return frozenset(value), {}
    if numpy and (kind is numpy.ndarray or issubclass(kind, numpy.generic)) and value.dtype.kind in "biufcSUmM":
        return numpy.array(value), {}
    if kind is getattr(sys.modules.get("torch"), "Tensor", None):
        form = {"form": f"{value.dtype} {value.device} {value.requires_grad}"}
        if str(value.dtype) == "torch.bfloat16":  # numpy lacks that type, and its float16 ends at 65,504
            return _Bfloat16(value.float().numpy(force=True)), form
        return value.numpy(force=True).copy(), form
    return None, dict(enumerate(value if kind in {list, tuple} else _fields(value)))


def _fields(value: Any) -> list[Any]:
    """Where it can, this reads an object as a server does to send it, which leaves out its caches and its layout."""
    kind = type(value)
    library = str(kind.__module__).partition(".")[0]
    read = science.fields_of_table if library in {"pyarrow", "polars"} else science.fields_of
    if (fields := read(value) if library in science.LIBRARIES else objects.standard_fields(value)) is not None:
        return fields
    if instances.base_of(kind) or instances.is_plain(kind):
        return [instances.content_of(value), objects.attributes(value)]
    reduced = copyreg.dispatch_table[kind](value) if kind in copyreg.dispatch_table else value.__reduce_ex__(4)
    return [reduced] if isinstance(reduced, str) else [*reduced[1:3], *(list(each or ()) for each in reduced[3:5])]


def _is_close(mine: Any, theirs: Any, *, has_16_bits: bool = False) -> bool:
    if type(mine) is not type(theirs):
        return False
    if type(mine) is _Bfloat16:
        return _is_close(mine.cells, theirs.cells, has_16_bits=True)
    if type(mine) in {float, complex}:
        are_nan = cmath.isnan(mine) and cmath.isnan(theirs)
        return are_nan or cmath.isclose(mine, theirs, rel_tol=_RELATIVE, abs_tol=_ABSOLUTE)
    if (numpy := sys.modules.get("numpy")) is None or type(mine) is not numpy.ndarray:
        return bool(mine == theirs)
    if (mine.dtype, mine.shape) != (theirs.dtype, theirs.shape):
        return False
    if (is_equal := bool(mine.tobytes() == theirs.tobytes())) or mine.dtype.kind not in "fc":
        return is_equal
    # An element near zero is often the difference of larger numbers, and has their error.
    sizes = abs(mine[numpy.isfinite(mine) & (mine != 0)])
    relative = _RELATIVE_FOR_16_BITS if has_16_bits or mine.itemsize == 2 else _RELATIVE
    with numpy.errstate(all="ignore"):
        least = max(_ABSOLUTE, relative * float(numpy.median(sizes)) if sizes.size > 1 else 0)
        return bool(numpy.allclose(theirs, mine, relative, least, equal_nan=True))
