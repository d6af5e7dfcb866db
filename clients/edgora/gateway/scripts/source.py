"""Reads a `.py` or `.pyz` file for what it is sure to import."""

import ast
import zipfile
import zlib
from collections.abc import Iterable, Iterator
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

from edgora.foundation.quiet_parsing import QUIET_FILE, quietly

_MAX_SOURCE_BYTES = 2**19
"""Parsed, a source takes a hundred times its size or more. A longer one is left to its run."""


class Script(NamedTuple):
    name: str
    first_imports: tuple[str, ...] = ()
    """The top-level modules that it imports before anything that could end it, or change where modules are found."""
    own_modules: frozenset[str] = frozenset()
    """Those in its archive."""


def read_script(path: Path) -> Script:
    """Like Python, this goes by the content and not by the suffix."""
    try:
        found = path.stat()
        return _read(path, found.st_mtime_ns, found.st_size)
    except OSError, zipfile.BadZipFile, zlib.error, RuntimeError, KeyError, ValueError, EOFError:
        return Script(path.name)  # the run says what is wrong with the file


@lru_cache(maxsize=256)
def _read(path: Path, _modified_ns: int, _size: int) -> Script:
    own = frozenset[str]()
    if zipfile.is_zipfile(path):
        with zipfile.ZipFile(path) as archive, archive.open("__main__.py") as main:
            if {"__main__.pyc", "__main__/__init__.py"} & set(archive.namelist()):  # Python looks at these first
                return Script(path.name)
            own, source = module_names(archive.namelist()), main.read(_MAX_SOURCE_BYTES + 1)
    else:
        with path.open("rb") as file:
            source = file.read(_MAX_SOURCE_BYTES + 1)
    try:
        with quietly():
            parsed = ast.parse(source if len(source) <= _MAX_SOURCE_BYTES else b"", QUIET_FILE)
    except SyntaxError, MemoryError:  # the servers' Python may have a newer grammar, or a deeper stack
        return Script(path.name)
    return Script(path.name, tuple(_first_imports(parsed.body)), own)


def module_names(paths: Iterable[str]) -> frozenset[str]:
    """Return the top-level modules that files with these paths may provide."""
    return frozenset(path.lstrip("./").partition("/")[0].partition(".")[0] for path in paths)


def _first_imports(statements: Iterable[ast.stmt]) -> Iterator[str]:
    for statement in statements:
        match statement:
            case ast.Import(names):
                yield from (alias.name.partition(".")[0] for alias in names)
            case ast.ImportFrom(str(module), _, 0):
                yield module.partition(".")[0]
            case ast.Expr(ast.Constant()) | ast.Assign([ast.Name()], ast.Constant()):
                pass
            case _:
                return
