"""Finds code that asks more of an array than `guest.arrays.Array` gives, so that it needs numpy without naming it."""

import ast
import re
import sys
from collections.abc import Mapping
from typing import Any

_WITHOUT_NUMPY = frozenset(("copy", "data", "dtype", "nbytes", "ndim", "shape", "size", "tobytes", "tolist"))
_STAND_IN = re.compile(r"without numpy|has no numpy|'Array'|\"Array\"|not Array")


def names_used_as_numpy(tree: ast.AST) -> frozenset[str]:
    """Return the variables with which the code would fail if they held the stand-in when it begins."""
    used: list[ast.expr] = []
    assigned: dict[str, int] = {}
    for node in ast.walk(tree):
        match node:
            case ast.BinOp(left, _, right) | ast.AugAssign(left, _, right):
                used += left, right
            case ast.Compare(left, [sign], [right]) if not isinstance(sign, ast.Is | ast.IsNot | ast.In | ast.NotIn):
                used += left, right
            case ast.UnaryOp(ast.USub() | ast.Invert(), value) | ast.Subscript(
                value, ast.Tuple([ast.Slice(), *_]) | ast.List()
            ):
                used.append(value)
            case ast.Attribute(value, name) if name not in _WITHOUT_NUMPY:
                used.append(value)
            case ast.Name(name, ast.Store()):
                assigned[name] = min(node.lineno, assigned.get(name, node.lineno))
    return frozenset(n.id for n in used if isinstance(n, ast.Name) and n.lineno <= assigned.get(n.id, n.lineno))


def array_among(variables: Mapping[str, object], names: frozenset[str]) -> str | None:
    """Return the first of these names that holds an array."""
    kind = getattr(sys.modules.get("numpy"), "ndarray", ())
    return next((name for name in sorted(names) if isinstance(variables.get(name), kind)), None)


def overlaps_earlier(value: Any, earlier: dict[int, tuple[Any, ...]]) -> list[Any]:
    """If it is an array, return those in `earlier` that share memory with it, and note it there."""
    numpy: Any = sys.modules.get("numpy")
    if numpy is None or not isinstance(value, numpy.ndarray):
        return []
    others = earlier.get(owner := id(value if value.base is None else value.base), ())
    earlier[owner] = (*others[:1], value)  # to compare all rows of a table would take quadratic time
    return [other for other in others if other is not value and numpy.may_share_memory(other, value, max_work=1000)]


def is_writable_map(value: Any) -> bool:
    """Whether it is an array whose changes reach a file."""
    numpy: Any = sys.modules.get("numpy")
    return numpy is not None and isinstance(value, numpy.memmap) and value.mode in {"r+", "w+"}


def lacks_numpy(error: Exception | None) -> bool:
    """Whether a function has failed at the stand-in. For an operator Python words the error, so no class tells."""
    return type(error) in {TypeError, AttributeError} and any(
        type(text) is str and _STAND_IN.search(text) for text in getattr(error, "args", ())
    )
