"""The settings that a script has made in Python and in libraries. The script's top-level code does not run in the guest."""

import ast
import csv
import decimal
import linecache
import sys
import warnings
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from functools import lru_cache, partial, reduce
from types import ModuleType
from typing import Any

from edgora.client.functions.reducers import Call
from edgora.client.functions.surroundings import warn

__all__ = ["assigned_settings", "known_settings", "seeds_random"]

_LARGEST_INT = 2**31 - 1
_MOST_DIGITS = 425_000_000
"""`decimal.MAX_PREC` and `decimal.MAX_EMAX` with 32 bits."""
_USUAL_TRAPS = [decimal.DivisionByZero, decimal.InvalidOperation, decimal.Overflow]
_DIALECT = ("delimiter", "doublequote", "escapechar", "lineterminator", "quotechar", "quoting", "skipinitialspace")
_OF_THE_PROCESS = frozenset(("sys", "os"))


def known_settings(libraries: Collection[str]) -> Iterator[tuple[str, Call]]:
    """Yield a name and a call for each setting that is not Python's default. `libraries` are those that go along."""
    if (depth := sys.getrecursionlimit()) > 1000:
        yield "the recursion limit", Call(sys.setrecursionlimit, (depth,))
    if (digits := sys.get_int_max_str_digits()) != sys.int_info.default_max_str_digits:
        yield "the digits of an int", Call(sys.set_int_max_str_digits, (digits,))
    context = decimal.getcontext()
    traps = sorted((signal for signal, is_set in context.traps.items() if is_set), key=repr)
    exponents = max(context.Emin, -_MOST_DIGITS), min(context.Emax, _MOST_DIGITS)
    fields = min(context.prec, _MOST_DIGITS), context.rounding, *exponents, context.capitals, context.clamp
    if (fields, traps) != ((28, decimal.ROUND_HALF_EVEN, -999_999, 999_999, 1, 0), _USUAL_TRAPS):
        yield "the decimal context", Call(decimal.setcontext, (Call(decimal.Context, (*fields, [], traps)),))
    if "csv" in libraries or "_csv" in libraries:
        yield "the size of a field", Call(csv.field_size_limit, (min(csv.field_size_limit(), _LARGEST_INT),))
        for name in sorted(set(csv.list_dialects()) - {"excel", "excel-tab", "unix"}):
            options = {option: getattr(csv.get_dialect(name), option) for option in (*_DIALECT, "strict")}
            yield f"the dialect {name}", Call(partial(csv.register_dialect, **options), (name,))
    if "calendar" in libraries and (calendar := sys.modules.get("calendar")):
        yield "the first weekday", Call(calendar.setfirstweekday, (int(calendar.firstweekday()),))
    if "mpmath" in libraries and (mpmath := sys.modules.get("mpmath")):
        for owner, name in (("mp", "prec"), ("mp", "pretty"), ("mp", "trap_complex"), ("iv", "prec"), ("iv", "pretty")):
            held = getattr(mpmath, owner)
            yield f"mpmath.{owner}.{name}", Call(setattr, (held, name, getattr(held, name)))


def assigned_settings(variables: Mapping[str, Any], libraries: Collection[str]) -> Iterator[tuple[str, Call]]:
    """The same for what the top-level code of a module has assigned in libraries, as by `library.config.depth = 3`."""
    for first, *between, last in _top_level(variables)[0]:
        root = variables.get(first)
        name = root.__name__ if isinstance(root, ModuleType) else root.__module__ if isinstance(root, type) else ""
        library = name.partition(".")[0]
        if library in libraries and library not in {*_OF_THE_PROCESS, "mpmath"}:
            with suppress(AttributeError):  # that line has not run
                value = reduce(getattr, (*between, last), root)
                if callable(value) and getattr(value, "__module__", None) == variables.get("__name__"):
                    warn(f"your own {'.'.join((first, *between, last))} is not sent; replace it inside the function")
                    continue
                owner = reduce(lambda outer, inner: Call(getattr, (outer, inner)), between, root)
                yield ".".join((name, *between, last)), Call(setattr, (owner, last, value))


def seeds_random(variables: Mapping[str, Any]) -> bool:
    """Whether the top-level code of a module calls `random.seed`, or numpy's."""
    seed = sys.modules["random"].seed
    for first, *rest in _top_level(variables)[1]:
        root = variables.get(first)
        if root is seed or rest == ["random", "seed"] or (root is sys.modules["random"] and rest == ["seed"]):
            return True
    return False


_Paths = tuple[tuple[str, ...], ...]


def _top_level(variables: Mapping[str, Any]) -> tuple[_Paths, _Paths]:
    """Return the dotted names that are assigned, and those that are called. IPython keeps its cells in `_ih`."""
    texts = variables.get("_ih") or ["".join(linecache.getlines(variables.get("__file__") or ""))]
    found = list(map(_statements, texts))
    return tuple(path for each, _ in found for path in each), tuple(path for _, each in found for path in each)


@lru_cache(maxsize=1024)
def _statements(text: str) -> tuple[_Paths, _Paths]:
    assigned, called, pending = [], [], list[ast.AST]()
    with suppress(SyntaxError, ValueError), warnings.catch_warnings(action="ignore"):
        pending.append(ast.parse(text))
    for node in pending:
        if isinstance(node, ast.Attribute | ast.Subscript) and isinstance(node.ctx, ast.Store):
            target: ast.expr = node
            while isinstance(target, ast.Subscript):
                target = target.value
            if isinstance(target, ast.Attribute):
                assigned.append(tuple(ast.unparse(target).split(".")))
        elif isinstance(node, ast.Expr) and isinstance(node.value, ast.Call) and node.value.args:
            called.append(tuple(ast.unparse(node.value.func).split(".")))
        is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)
        if not is_function or getattr(node, "name", "") == "main":
            pending += ast.iter_child_nodes(node)
    return tuple(assigned), tuple(called)
