"""Finds where code would ask for what only the caller's machine has: its files, time zone, locale and environment.

A task would answer, and wrongly. What is certain to differ is refused, and what may differ gets a warning.
"""

import locale
import os
import re
import tempfile
import time
import warnings
from collections.abc import Collection, Iterable, Sequence
from glob import iglob
from pathlib import Path, PurePath

from edgora.client.functions.imports import Mentions
from edgora.wire.errors import Refused

__all__ = ["FILE_LIBRARIES", "check_paths", "check_surroundings", "looks_for_files", "warn"]

FILE_LIBRARIES = frozenset(("os", "posix", "nt", "posixpath", "ntpath", "genericpath", "glob", "pathlib"))
_LISTINGS = ("glob", "iglob", "rglob", "walk")
_QUIET_QUERIES = frozenset((*_LISTINGS, "exists", "isfile", "isdir", "is_file", "is_dir"))
"""These raise nothing for a path that is not there."""
_LONGEST_PATH = 1024
_IN_LOCAL_TIME = frozenset((("fromtimestamp", 1), ("localtime", 1), ("ctime", 1), ("mktime", 1), ("astimezone", 0)))
_MAYBE_IN_LOCAL_TIME = frozenset((("now", 0), ("today", 0), ("localtime", 0), ("timestamp", 0)))
"""Each with its number of arguments."""
_NAMES_IN_DATES = re.compile(r"%[aAbBcpxX]")


def warn(text: str) -> None:
    warnings.warn(text, stacklevel=1)


def check_surroundings(code: Mentions, libraries: Collection[str], user: str) -> None:
    """Raises Refused."""
    has_times = "time" in libraries or "datetime" in libraries
    if has_times and (time.timezone or time.altzone):
        why, fix = f"a task's time zone is UTC, not {time.tzname[0]}", "name the zone, as by tz=ZoneInfo(...)"
        for name, _ in sorted(code.calls & _IN_LOCAL_TIME):
            raise Refused(f"{user} calls {name}, but {why}", field="function", fix=fix)
        for name, _ in sorted(code.calls & _MAYBE_IN_LOCAL_TIME):
            warn(f"{user} calls {name}, and {why}; {fix}")
    categories = [locale.LC_NUMERIC, locale.LC_COLLATE, locale.LC_MONETARY] * bool({"locale", "_locale"} & {*libraries})
    if "calendar" in libraries or (has_times and any(map(_NAMES_IN_DATES.search, code.texts))):
        categories.append(locale.LC_TIME)
    for chosen in map(locale.setlocale, categories):
        if chosen.partition(".")[0] not in {"C", "POSIX"}:
            warn(f"{user} may depend on the locale, and a task's is C, not {chosen}; format the result at home")
    if not code.members.isdisjoint((("plt", "show"), ("pyplot", "show"))):
        warn(f"{user} shows a plot, and a server has no screen; return the bytes of savefig(io.BytesIO())")
    if ("sys", "argv") in code.members:
        warn(f"{user} reads sys.argv, which is not sent; pass it as an argument")
    if code.has_name("environ", "getenv"):
        for name in sorted(code.texts.intersection(os.environ)):
            warn(f"{user} reads the environment variable {name}, which is not sent; pass its value as an argument")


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
