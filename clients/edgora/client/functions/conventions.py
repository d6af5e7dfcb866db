"""Finds where code relies on how the caller's system spells paths and writes text. A task does both as Linux does.

Whether that changes a result shows only when the code runs, so these are warnings. None quotes a value, or a map would
give one for each item.
"""

import codecs
import locale
import os
import re
from collections.abc import Collection, Iterable
from typing import Any

from edgora.client.functions.imports import Mentions
from edgora.client.functions.surroundings import FILE_LIBRARIES, warn
from edgora.systems import IS_WINDOWS

__all__ = ["check_conventions", "check_spelling", "is_windows_path", "reduce_windows_function"]

_WINDOWS_PATH = re.compile(r'(?:[A-Za-z]:[\\/]|\\{0,2}[\w.~/][^\\\n"<>|:*?]{0,255}\\)[^\n"<>|]{0,1024}')
_SPELLING = ("sep", "pathsep", "abspath", "realpath", "relpath", "normpath", "normcase", "getcwd", "__file__")
_SEARCHES = ("glob", "iglob", "rglob", "walk", "scandir", "fnmatch")
_ON_PATHS = ("str", "repr", "print", "format", "fspath", "sorted", "sort", "match", "resolve", "absolute")
"""With a `Path`, these show its separators or its drive, or ignore its case."""


def is_windows_path(value: object) -> bool:
    """Whether this is a text that looks like a path with a drive or a backslash."""
    return type(value) is str and _WINDOWS_PATH.fullmatch(value) is not None


def check_conventions(code: Mentions, libraries: Collection[str], user: str) -> None:
    if "encoding" in code.text_defaults:
        encoding = codecs.lookup(locale.getpreferredencoding(do_setlocale=False)).name
        if encoding not in {"utf-8", "ascii"}:
            warn(f"{user} opens text in the default encoding, and a task's is UTF-8, not {encoding}; give encoding=")
    if not IS_WINDOWS:
        return
    if "newline" in code.text_defaults or code.has_name("linesep"):
        warn(rf"{user} writes the default line ends, and a task's are \n, not \r\n; name them, as by newline=")
    joins = ("path", "join") in code.members or ("ntpath" in libraries and code.has_call("join"))
    makes_paths = joins or code.has_name(*_SPELLING) or code.has_call(*_SEARCHES)
    if (makes_paths and _handles_paths(libraries)) or ("pathlib" in libraries and code.has_name(*_ON_PATHS)):
        warn(rf"{user} may depend on how paths are spelt, and a task's have / for \, no drive, and case that matters")


def check_spelling(
    code: Mentions, libraries: Collection[str], values: Iterable[object], user: str, *, has_files: bool
) -> None:
    """Warn of a path of Windows in the code or among `values`, unless it can only be meant as a text."""
    may_be_used = IS_WINDOWS and (has_files or _handles_paths(libraries) or code.has_call("open"))
    if may_be_used and any(map(is_windows_path, (*values, *code.texts))):
        warn(f"{user} has a path with a drive or a backslash, and a task's paths have neither; give a relative Path")


def _handles_paths(libraries: Collection[str]) -> bool:
    return not FILE_LIBRARIES.isdisjoint(libraries) or "fnmatch" in libraries


def reduce_windows_function(function: object) -> Any:
    """Return None unless `os` or `os.path` has it from a module for Windows. A task then takes its own of that name."""
    for module in (os, os.path) if getattr(function, "__module__", None) in {"nt", "ntpath"} else ():
        for name in module.__all__:
            if getattr(module, name, None) is function:
                return getattr, (module, name)
    return None
