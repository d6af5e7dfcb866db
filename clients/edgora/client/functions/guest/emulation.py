"""Gives a run the caller's `sys.maxsize`, local time and text conventions. Functions and scripts use it.

A native run gets the caller's time zone as it is. The sandbox has none, so there it is known by its present offset, and
a use for any other season is recorded. `datetime` is written in C and has no hooks, so the user's own code is compiled
with a wrapper around each name that may need one.
"""

# ruff: noqa: PTH107, PTH123 - pathlib takes long to import

import ast
import builtins
import io
import os
import sys
import time
from datetime import date, datetime, timedelta, timezone
from operator import attrgetter
from typing import Any

_TAKE_A_SIZE = ("deque", "field_size_limit", "islice", "read", "replace", "split")
"""These would refuse a larger number than the guest's `sys.maxsize`."""
_OF_DATES = ("now", "today", "fromtimestamp", "timestamp", "astimezone")
_compile = compile
caller: dict[str, Any] = {}
"""As `client.programs.caller_settings` returns it, and `record`, which takes a finding."""


def start(settings: dict[str, Any], record: Any, root: str) -> None:
    if caller:
        return
    caller.update(settings, record=record)
    vars(builtins).update(_edgora_watched=_watched)
    if "zone_rules" in settings and hasattr(time, "tzset"):
        _set_zone(settings["zone_rules"], f"{root}tmp/.zone")
        caller["words"] = [word for word in caller["words"] if word not in _OF_DATES]
    elif "season" in settings:
        _use_season()
    if "text" in settings:
        _use_text_defaults(*settings["text"])
    if "is_windows" in settings:
        _watch_windows_paths()


def compiled(source: Any, filename: str, flags: int = 0) -> Any:
    tree = _compile(source, filename, "exec", flags | ast.PyCF_ONLY_AST, dont_inherit=True)
    tree = ast.fix_missing_locations(_Rewriter(tree).visit(tree))
    return _compile(tree, filename, "exec", flags, dont_inherit=True, optimize=caller.get("optimize", 0))


class _Rewriter(ast.NodeTransformer):
    def __init__(self, tree: Any) -> None:
        nodes = list(ast.walk(tree))
        imports = (node for node in nodes if isinstance(node, ast.ImportFrom) and node.module == "sys")
        names = {each.asname or each.name for node in imports for each in node.names if each.name == "maxsize"}
        self._maxsizes = {"sys.maxsize", *names}
        calls = (node for node in nodes if isinstance(node, ast.Call) and _word(node.func).endswith(_TAKE_A_SIZE))
        self._kept = {part for call in calls for given in (*call.args[-1:], *call.keywords) for part in ast.walk(given)}
        sizes = {part.id for part in self._kept if isinstance(part, ast.Name)}
        for node in nodes:
            if isinstance(node, ast.Assign) and _word(node.targets[0]) in sizes:
                self._kept.update(ast.walk(node))

    def visit(self, node: Any) -> Any:
        if isinstance(node, ast.pattern):
            return node
        word = _word(node) if isinstance(getattr(node, "ctx", None), ast.Load) else ""
        self.generic_visit(node)
        if word == "maxsize" or word in self._maxsizes:
            # Code takes it for a number that is larger than any other, and the sandbox's has 31 bits.
            if node in self._kept:
                return node
            if ast.unparse(node) in self._maxsizes:
                return ast.copy_location(ast.Constant(caller["maxsize"]), node)
        if word not in caller["words"]:
            return node
        return ast.copy_location(ast.Call(ast.Name("_edgora_watched", ast.Load()), [node], []), node)


def _word(node: Any) -> str:
    return node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else ""


def _watched(value: Any) -> Any:
    """Return what stands for a value whose name may be that of `sys.maxsize`, or of a use of the time zone or screen."""
    if not callable(value):
        return caller["maxsize"] if value is sys.maxsize else value
    name, owner = getattr(value, "__name__", ""), getattr(value, "__self__", getattr(value, "__objclass__", None))
    if name == "show" and getattr(value, "__module__", None) == "matplotlib.pyplot":
        caller["record"]("plot")
    is_of_date = isinstance(owner, date) or (isinstance(owner, type) and issubclass(owner, date))
    return _Local(value, _of_date) if is_of_date and name in _OF_DATES else value


def _set_zone(rules: str, path: str) -> None:
    """`rules` are a value of TZ, or the zone's file in Latin-1. The C library reads that only once."""
    if is_file := rules.startswith("TZif"):
        with open(path, "wb") as file:
            file.write(rules.encode("latin-1"))
    os.putenv("TZ", path if is_file else rules)
    time.tzset()
    if is_file:
        os.remove(path)


class _Local:
    """A function in the caller's time zone. Like the built-in one, it does not become a method in a class."""

    def __init__(self, plain: Any, convert: Any) -> None:
        self._plain, self._convert, self.__module__ = plain, convert, "time"

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self._convert(self._plain, *args, **kwargs)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._plain, name)

    def __eq__(self, other: object) -> bool:
        return bool(self._plain == getattr(other, "_plain", other))

    def __hash__(self) -> int:
        return hash(self._plain)

    def __reduce__(self) -> Any:
        return self._plain.__reduce__()


def _use_season() -> None:
    vars(time).update(caller["season"]["constants"], tzname=tuple(caller["season"]["constants"]["tzname"]))
    for name in ("localtime", "ctime", "asctime", "strftime", "mktime"):
        setattr(time, name, _Local(getattr(time, name), _of_time))
    if "logging" in sys.modules:
        sys.modules["logging"].Formatter.converter = time.localtime


def _offset(name: str, moment: float | None) -> int:
    """Return the offset from UTC. None is for the present."""
    season = caller["season"]
    if moment is not None and not season["from"] <= moment < season["until"]:
        caller["record"]("zone", name)
    offset: int = season["offset"]
    return offset


def _of_time(plain: Any, *given: Any) -> Any:
    name, season = plain.__name__, caller["season"]
    if name == "localtime":
        moment = given[0] if given else None
        fields = time.gmtime((time.time() if moment is None else moment) + _offset(name, moment))[:8]
        return time.struct_time((*fields, season["is_summer"], season["name"], season["offset"]))
    if name == "ctime":
        return time.asctime(time.localtime(*given))
    if name == "mktime":
        return (as_utc := plain(*given)) - _offset(name, as_utc - season["offset"])
    if name == "strftime" and given and any(code in given[0] for code in ("%z", "%Z", "%s")):
        caller["record"]("zone", name)
    return plain(*given, time.localtime()) if len(given) == (name == "strftime") else plain(*given)


def _of_date(plain: Any, /, *args: Any, **kwargs: Any) -> Any:
    if not hasattr(plain, "__self__") and args:  # as in `datetime.timestamp(moment)`
        plain, args = plain.__get__(args[0]), args[1:]
    value, name, owner, season = plain(*args, **kwargs), plain.__name__, plain.__self__, caller["season"]
    if name == "astimezone":
        zone, goal = timezone(timedelta(seconds=season["offset"]), season["name"]), (*args, *kwargs.values(), None)[0]
        if owner.tzinfo is None or goal is None:
            aware = owner.replace(tzinfo=owner.tzinfo or zone)
            _offset(name, aware.timestamp())
            return aware.astimezone(goal or zone)
    elif name == "timestamp":
        return value - _offset(name, value - season["offset"]) if owner.tzinfo is None else value
    elif getattr(value, "tzinfo", None) is None:
        moment = (*args, *kwargs.values())[0] if name == "fromtimestamp" else None
        if isinstance(value, datetime):
            return value + timedelta(seconds=_offset(name, moment))
        return owner.fromtimestamp((time.time() if moment is None else moment) + _offset(name, moment))
    return value


def _use_text_defaults(default: str, line_end: str) -> None:
    plain = open

    def opened(
        file: Any, mode: str = "r", buffering: int = -1, encoding: Any = None, errors: Any = None, newline: Any = None,
        *rest: Any, **more: Any,
    ) -> Any:  # fmt: skip
        if "b" not in mode:
            encoding = default if encoding in {None, "locale"} else encoding
            newline = line_end if newline is None and "r" not in mode and line_end != "\n" else newline
        return plain(file, mode, buffering, encoding, errors, newline, *rest, **more)

    vars(builtins)["open"] = vars(io)["open"] = opened
    vars(io)["text_encoding"] = lambda encoding, _level=2: encoding or default
    vars(os)["linesep"] = line_end


def _watch_windows_paths() -> None:
    """A text with a drive or a backslash has other parts here than at home."""

    def tapped(plain: Any) -> Any:
        def function(*args: Any, **kwargs: Any) -> Any:
            for each in args:
                if type(each) is str and ("\\" in each or each[1:3] == ":/"):
                    caller["record"]("spelling", each)
            return plain(*args, **kwargs)

        return function

    vars(os.path).update({name: tapped(getattr(os.path, name)) for name in ("basename", "dirname", "split")})
    for kind in attrgetter("Path", "PurePath")(__import__("pathlib")):  # it takes long to import
        kind.__new__ = staticmethod(tapped(kind.__new__))


def rewrite_scripts() -> None:
    """Have Python compile a script and its own modules by `compiled`."""
    library = ast.__file__.rpartition("/")[0]

    def compiling(source: Any, filename: Any, mode: str, flags: int = 0, *rest: Any, **more: Any) -> Any:
        path = os.fsdecode(filename)
        is_own = "/site-packages/" not in path and not path.startswith(("<", "/proc/self/fd/6", library))
        if is_own and mode == "exec" and not flags and isinstance(source, str | bytes):
            text = source if isinstance(source, str) else source.decode("latin-1")
            if any(word in text for word in caller["words"]):
                return compiled(source, filename)
        return _compile(source, filename, mode, flags, *rest, **more)

    vars(builtins)["compile"] = compiling
