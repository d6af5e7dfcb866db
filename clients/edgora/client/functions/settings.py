"""The settings that a script has made in Python and in libraries. The script's top-level code does not run in the guest."""

import ast
import csv
import decimal
import linecache
import logging
import re
import sys
import warnings
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, MutableMapping
from contextlib import suppress
from functools import lru_cache, partial, reduce
from itertools import filterfalse
from types import ModuleType
from typing import Any, NamedTuple

from edgora.client.functions.guest.classes import refill
from edgora.client.functions.guest.diagnostics import Loggers, set_filters, set_logging
from edgora.client.functions.imports import origin_of
from edgora.client.functions.reducers import Call
from edgora.client.functions.science.sending import is_rc_params
from edgora.client.programs.findings import Difference
from edgora.foundation.quiet_parsing import parse_quietly
from edgora.foundation.warning_filters import is_ours

_USUAL_DEPTH = 1000
"""Python's own recursion limit."""
_LARGEST_INT = 2**31 - 1
_MOST_DIGITS = 425_000_000
"""`decimal.MAX_PREC` and `decimal.MAX_EMAX` with 32 bits."""
_USUAL_TRAPS = [decimal.DivisionByZero, decimal.InvalidOperation, decimal.Overflow]
_DIALECT = ("delimiter", "doublequote", "escapechar", "lineterminator", "quotechar", "quoting", "skipinitialspace")
_NOT_REPLAYED = frozenset(("sys", "os", "mpmath"))
"""The first two belong to the process, and `known_settings` has the third."""
_MUTATORS = frozenset(
    ("update", "setdefault", "pop", "clear", "append", "extend", "insert", "remove", "add", "discard")
)
_SETTER = re.compile(r"\.((set|register|enable|disable)(_\w+)?|configure|config\.update|addfont)$")
_SENT_SETTER = re.compile(
    r"numpy\.set_printoptions|pandas\.set_\w+|sklearn\.set_config|torch\.set_(default_dtype|num_\w+)"
    r"|seaborn\.set(_theme|_style|_context|_palette)?|matplotlib\.pyplot\.set_cmap"
)
"""`science.sending` reads what these have set, but for the number of threads, which a task's cores decide."""
_STANDARD_SETTERS = frozenset(
    f"{module}.{name}"
    for module, names in {
        "codecs": "register register_error",
        "copyreg": "pickle",
        "email.charset": "add_alias add_charset add_codec",
        "gettext": "bindtextdomain install textdomain",
        "mimetypes": "add_type init",
        "shutil": "register_archive_format register_unpack_format",
        "sqlite3": "register_adapter register_converter",
        "xml.etree.ElementTree": "register_namespace",
        "zoneinfo": "reset_tzpath",
    }.items()
    for name in names.split()
)
"""The standard library's settings for a whole process that can change a result, and are not sent."""
_SETTER_WORDS = frozenset(name.rpartition(".")[2] for name in _STANDARD_SETTERS)
_SET_FILTERS = (warnings, warnings.catch_warnings, warnings.filterwarnings, warnings.simplefilter)
_USUAL_LEVELS = range(0, logging.CRITICAL + 1, 10)
_Path = tuple[str, ...]


class _Statements(NamedTuple):
    """The dotted names in the top-level code of a module, by what it does with them."""

    assigned: list[_Path]
    indexed: list[_Path]
    """An item of these is assigned or deleted."""
    called: list[_Path]
    aliases: list[tuple[str, str, _Path]]
    """A variable with the module and the path that it stands for. Without a module, the path begins at a variable."""
    setters: list[_Path]
    """What is called anywhere in the module, also in its functions, and ends like one of `_STANDARD_SETTERS`."""


def known_settings(libraries: Collection[str]) -> Iterator[tuple[str, Call]]:
    """Yield a name and a call for each setting that is not Python's default. `libraries` are those that go along."""
    if (depth := sys.getrecursionlimit()) > _USUAL_DEPTH:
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


def logging_settings(libraries: Collection[str], names: Collection[str]) -> Iterator[tuple[str, Call]]:
    """The same for the loggers that the function may use. `names` are texts by which it may ask for one."""
    tops = {*libraries, *(name.partition(".")[0] for name in names)}
    loggers: Loggers = {"": (logging.root.level, True, logging.root.disabled, bool(logging.root.handlers))}
    for name, logger in sorted(logging.root.manager.loggerDict.copy().items()):
        if isinstance(logger, logging.Logger):
            has_handlers = any(type(handler) is not logging.NullHandler for handler in logger.handlers)
            state = int(logger.level), bool(logger.propagate), bool(logger.disabled), has_handlers
            if state != (0, True, False, False) and not _stays_at_home(name, tops):
                loggers[name] = state
    levels = sorted(set(logging.getLevelNamesMapping().values()).difference(_USUAL_LEVELS))
    level_names = {int(level): logging.getLevelName(level) for level in levels}
    yield (
        "the configuration of logging",
        Call(set_logging, ((loggers, int(logging.root.manager.disable), level_names),)),
    )


def warning_settings(libraries: Collection[str], scripts: Iterable[Mapping[str, Any]]) -> Iterator[tuple[str, Call]]:
    """The same for the filters of warnings, if the user may have chosen them. `scripts` are the variables of modules."""
    held = (id(value) for variables in scripts for value in list(variables.values()))
    if "warnings" in libraries or sys.warnoptions or not set(map(id, _SET_FILTERS)).isdisjoint(held):
        filters = [
            (action, _pattern(message), f"{kind.__module__}.{kind.__qualname__}", _pattern(module), line)
            for action, message, kinds, module, line in filterfalse(is_ours, list(warnings.filters))
            for kind in (kinds if isinstance(kinds, tuple) else (kinds,))
            if not _stays_at_home(kind.__module__, libraries)
        ]
        yield "the filters of warnings", Call(set_filters, (filters,))


def _pattern(matcher: Any) -> str:
    """Python's own filters have a plain text."""
    return re.escape(matcher) + "$" if isinstance(matcher, str) else getattr(matcher, "pattern", "")


def _stays_at_home(name: str, libraries: Collection[str]) -> bool:
    """Whether a name is that of a package which is not sent. What its import sets must not make the function another."""
    top = name.partition(".")[0]
    return top not in libraries and top in sys.modules and _is_installed(top)


@lru_cache(maxsize=1024)
def _is_installed(module: str) -> bool:
    return origin_of(module) == "installed"


def assigned_settings(
    variables: Mapping[str, Any], libraries: Collection[str], differ: Callable[[Difference], object]
) -> Iterator[tuple[str, Call]]:
    """The same for what the top-level code of a module has assigned in libraries, as by `library.config.depth = 3`."""
    code = _top_level(variables)
    mutated = [path[:-1] for path in code.called if path[1:] and path[-1] in _MUTATORS]
    for path in dict.fromkeys((*code.assigned, *code.indexed, *mutated)):
        name, root, steps = _resolve(path, variables, code)
        library = name.partition(".")[0]
        if not steps or library not in libraries or library in _NOT_REPLAYED:
            continue
        try:
            value = reduce(getattr, steps, root)
        except AttributeError:  # that line has not run
            continue
        if is_rc_params(value):
            continue
        owner = reduce(lambda outer, inner: Call(getattr, (outer, inner)), steps[:-1], root)
        if callable(value) and getattr(value, "__module__", None) == variables.get("__name__"):
            differ(Difference(f"does not get your own {'.'.join(path)}", "replace it inside the function"))
        elif path in code.assigned:
            yield name, Call(setattr, (owner, steps[-1], value))
        elif isinstance(value, MutableMapping | list | set):
            plain = list if isinstance(value, list) else set if isinstance(value, set) else dict
            yield f"the content of {name}", Call(refill, (Call(getattr, (owner, steps[-1])), plain(value)))
        elif path in code.indexed:
            differ(Difference(f"gets a copy of {name}, which {library} may not read", "change it inside the function"))
            yield name, Call(setattr, (owner, steps[-1], value))


def unsent_settings(
    variables: Mapping[str, Any], packages: Collection[str], standard: Collection[str] = ()
) -> Iterator[str]:
    """Yield the functions that a module calls, and that set what is not sent.

    Those of `packages` are known by their names, in top-level code. `standard` are the standard modules that are used.
    """
    code = _top_level(variables)
    for path in set(code.setters):
        name = _resolve(path, variables, code)[0]
        if name in _STANDARD_SETTERS and name.partition(".")[0] in standard:
            yield name
    for path in set(code.called):
        name, root, steps = _resolve(path, variables, code)
        if name.partition(".")[0] in packages and _SETTER.search(name) and not _SENT_SETTER.fullmatch(name):
            with suppress(AttributeError):  # that line has not run, or the name has a call in it
                if not (path[-1] in _MUTATORS and isinstance(reduce(getattr, steps[:-1], root), MutableMapping)):
                    reduce(getattr, steps, root)
                    yield name


def _resolve(path: _Path, variables: Mapping[str, Any], code: _Statements) -> tuple[str, Any, _Path]:
    """Return the full name of a path, the module or class at which it begins, and the attributes from there on."""
    root, steps = variables.get(path[0]), path[1:]
    for alias, module, origin in () if isinstance(root, ModuleType | type) else code.aliases:
        if alias == path[0]:
            start, between = (sys.modules.get(module), origin) if module else (variables.get(origin[0]), origin[1:])
            with suppress(AttributeError):
                if isinstance(start, ModuleType | type) and reduce(getattr, between, start) is root:
                    root, steps = start, (*between, *steps)
                    break
    if isinstance(root, type):
        return ".".join((str(root.__module__), root.__name__, *steps)), root, steps
    return ".".join((root.__name__, *steps)) if isinstance(root, ModuleType) else "", root, steps


def _top_level(variables: Mapping[str, Any]) -> _Statements:
    """IPython keeps its cells in `_ih`."""
    texts = variables.get("_ih") or ["".join(linecache.getlines(variables.get("__file__") or ""))]
    fields = zip(*map(_statements, texts), strict=True)
    return _Statements(*([entry for each in field for entry in each] for field in fields))


def _path(node: ast.expr) -> _Path:
    """Return a dotted name, up to its first index."""
    return tuple(ast.unparse(node).partition("[")[0].split("."))


@lru_cache(maxsize=1024)
def _statements(text: str) -> _Statements:
    found, pending = _Statements([], [], [], [], []), list[ast.AST]()
    with suppress(SyntaxError, ValueError):
        pending.append(parse_quietly(text))
    for node in ast.walk(pending[0]) if pending else ():
        match node:
            case ast.Call(ast.Attribute(attr=word) | ast.Name(word)) if word in _SETTER_WORDS:
                found.setters.append(_path(node.func))
    for node in pending:
        match node:
            case ast.Attribute(ctx=ast.Store()):
                (found.indexed if "[" in ast.unparse(node) else found.assigned).append(_path(node))
            case ast.Subscript(ctx=ast.Store() | ast.Del()):
                found.indexed.append(_path(node))
            case ast.Expr(ast.Call(function)):
                path = (
                    (*_path(function.value), function.attr) if isinstance(function, ast.Attribute) else _path(function)
                )
                found.called.append(path)
            case ast.ImportFrom(str(module), names, 0):
                found.aliases.extend((each.asname or each.name, module, (each.name,)) for each in names)
            case ast.Assign([ast.Name(alias)], ast.Attribute() as origin):
                found.aliases.append((alias, "", _path(origin)))
        is_function = isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda)
        if not is_function or getattr(node, "name", "") == "main":
            pending += ast.iter_child_nodes(node)
    return found
