"""Finds where code would ask for what only the caller's machine has: its files, folders, time zone, locale and environment.

A task would answer, and wrongly. What is certain to differ is refused, and what may differ gets a warning.
"""

import locale
import os
import re
import sys
import tempfile
import time
import warnings
from collections.abc import Collection, Iterable, Iterator, Sequence
from glob import iglob
from pathlib import Path, PurePath
from typing import NamedTuple

from edgora.client.functions.imports import Mentions
from edgora.client.functions.process_uses import COMPUTED
from edgora.wire.errors import Refused

__all__ = [
    "FILE_LIBRARIES",
    "UNKNOWN_VARIABLES",
    "USUAL_DEPTH",
    "check_paths",
    "differences",
    "looks_for_files",
    "report",
    "warn",
]

FILE_LIBRARIES = frozenset(("os", "posix", "nt", "posixpath", "ntpath", "genericpath", "glob", "pathlib"))
USUAL_DEPTH = 1000
"""Python's own recursion limit."""
_LISTINGS = ("glob", "iglob", "rglob", "walk")
_QUIET_QUERIES = frozenset((*_LISTINGS, "exists", "isfile", "isdir", "is_file", "is_dir"))
"""These raise nothing for a path that is not there."""
_LONGEST_PATH = 1024
_IN_LOCAL_TIME = frozenset((("fromtimestamp", 1), ("localtime", 1), ("ctime", 1), ("mktime", 1), ("astimezone", 0)))
_MAYBE_IN_LOCAL_TIME = frozenset((("now", 0), ("today", 0), ("localtime", 0), ("timestamp", 0)))
"""Each with its number of arguments, as in the next three."""
_METHODS_OF_TIMES = frozenset((("astimezone", 0), ("timestamp", 0)))
"""Code can call these on an argument, without an import."""
_GET_USER = frozenset((("getuser", 0), ("getlogin", 0)))
_PARSE_ARGV = frozenset((("parse_args", 0), ("parse_known_args", 0)))
_NAMES_IN_DATES = re.compile(r"%[-^#]?[aAbBchprxX]")
_LOCAL_NUMBER = re.compile(r"^(.?[<>=^])?[-+ z#\d.]*n$|:(.?[<>=^])?[-+ z#\d.]*(\{\w*\}[.\d]*)*n\}")
"""The format `n`, alone or in a field."""


def warn(text: str) -> None:
    warnings.warn(text, stacklevel=1)


class Difference(NamedTuple):
    """Something that code uses, and that a task has otherwise than this process has it now."""

    use: str
    fix: str
    is_certain: bool = False


UNKNOWN_VARIABLES = Difference("reads environment variables, which are not sent", "pass their values as arguments")


def report(found: Iterable[Difference], user: str) -> None:
    """Raises Refused."""
    for use, fix, is_certain in found:
        if is_certain:
            raise Refused(f"{user} {use}", field="function", fix=fix)
        warn(f"{user} {use}; {fix}")


def differences(code: Mentions, libraries: Collection[str]) -> Iterator[Difference]:
    """`offload` asks before each call, so what is usual must be quick."""
    if time.timezone or time.altzone:
        yield from _of_time_zone(code, libraries)
    if locale.setlocale(locale.LC_ALL) != "C":
        yield from _of_locale(code, libraries)
    if not FILE_LIBRARIES.isdisjoint(libraries):
        yield from _of_variables(code)
        for folder in sorted(code.folders):
            yield Difference(f"may depend on {folder}, and a task has its own", "work out such paths at home")
    if ("getpass" in libraries or "os" in libraries) and not code.calls.isdisjoint(_GET_USER):
        yield Difference("asks for its user, and a task has another", "pass what it needs as an argument")
    if (depth := sys.getrecursionlimit()) < USUAL_DEPTH:  # the guest's own code may need more than that
        yield Difference(f"gets a recursion limit of {USUAL_DEPTH}, not {depth}", "lower it inside the function")
    if not code.members.isdisjoint((("plt", "show"), ("pyplot", "show"))):
        yield Difference("shows a plot, and a server has no screen", "return the bytes of savefig(io.BytesIO())")
    if ("sys", "argv") in code.members or not code.calls.isdisjoint(_PARSE_ARGV):
        yield Difference("reads sys.argv, which is not sent", "pass it as an argument")


def _has_times(libraries: Collection[str]) -> bool:
    return "time" in libraries or "datetime" in libraries


def _of_time_zone(code: Mentions, libraries: Collection[str]) -> Iterator[Difference]:
    has_times = _has_times(libraries)
    calls = code.calls if has_times else code.calls & _METHODS_OF_TIMES
    why, fix = f"a task's time zone is UTC, not {time.tzname[0]}", "name the zone, as by tz=ZoneInfo(...)"
    for name, _ in sorted(calls & _IN_LOCAL_TIME):
        yield Difference(f"calls {name}, but {why}", fix, is_certain=has_times)
    for name, _ in sorted(calls & _MAYBE_IN_LOCAL_TIME):
        yield Difference(f"calls {name}, and {why}", fix)


def _of_locale(code: Mentions, libraries: Collection[str]) -> Iterator[Difference]:
    def formats(pattern: re.Pattern[str]) -> bool:
        return COMPUTED in code.formats or any(map(pattern.search, code.formats))

    def is_used(category: int) -> bool:
        if "locale" in libraries or "_locale" in libraries:
            return True
        if category == locale.LC_TIME:
            is_passed_on = _has_times(libraries) and any(map(_NAMES_IN_DATES.search, code.texts))
            return is_passed_on or "calendar" in libraries or formats(_NAMES_IN_DATES)
        return category == locale.LC_NUMERIC and formats(_LOCAL_NUMBER)

    for category in (locale.LC_NUMERIC, locale.LC_COLLATE, locale.LC_MONETARY, locale.LC_TIME):
        if (chosen := locale.setlocale(category)).partition(".")[0] not in {"C", "POSIX"} and is_used(category):
            yield Difference(f"may depend on the locale, and a task's is C, not {chosen}", "format the result at home")
            return


def _of_variables(code: Mentions) -> Iterator[Difference]:
    for name in sorted(code.environment):
        if name == COMPUTED:
            yield UNKNOWN_VARIABLES
        elif name in os.environ:
            use = f"reads the environment variable {name}, which is not sent"
            yield Difference(use, "pass its value as an argument")


def looks_for_files(code: Mentions, libraries: Collection[str]) -> bool:
    return not FILE_LIBRARIES.isdisjoint(libraries) and code.has_call(*_QUIET_QUERIES)


def check_paths(code: Mentions, data: Iterable[str], files: Sequence[tuple[str | None, Path]], user: str) -> None:
    """Raise Refused for a path or a pattern, in the code or in its data, that finds something here and not among `files`."""
    sent = [PurePath(each) for name, path in files for each in ((path, path.name) if name is None else (name,))]
    paths = code.paths.union(data if code.open_calls & _QUIET_QUERIES else ())
    if code.has_call("mkdir", "makedirs") and not code.has_call(*_LISTINGS):  # it only makes a folder for its output
        paths = {path for path in paths if not os.path.isdir(path)}  # noqa: PTH112 - it never raises
    for text in sorted(paths):
        if len(text) > _LONGEST_PATH or "\0" in text or not text.strip("./\\* "):
            continue
        start, *is_pattern = re.split(r"[^/]*[*?]", text, maxsplit=1)
        place = PurePath(start)
        if text == tempfile.gettempdir() or any(place.is_relative_to(e) or e.is_relative_to(place) for e in sent):
            continue
        if any(iglob(text)) if is_pattern else os.path.exists(text):  # noqa: PTH110, PTH207 - these never raise
            detail = f"{user} looks for files, and {text} is not sent"
            raise Refused(detail, field="files", fix=f"give files=[{str(place)!r}]")
