"""Finds the user's own source files that a module imports, so that a result is not reused after one of them has changed."""

import ast
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path


def imported_files(source: Path, roots: Sequence[Path]) -> list[Path]:
    """Return the files below `roots` that `source` imports, directly or through them, in a fixed order.

    Nothing is run, so it finds import statements wherever they stand, and no import by a computed name.
    """
    found, unread = {source}, [source]
    while unread:
        further = set(_imports_of(unread.pop(), roots)) - found
        found |= further
        unread += further
    return sorted(found - {source})


def _imports_of(source: Path, roots: Sequence[Path]) -> Iterator[Path]:
    nodes: list[ast.AST] = []
    with suppress(SyntaxError, ValueError, OSError):  # to import it will say what is wrong
        nodes = list(ast.walk(ast.parse(source.read_bytes())))
    for node in nodes:
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield from _files_along(roots, alias.name.split("."))
        elif isinstance(node, ast.ImportFrom):
            folders = source.parents[node.level - 1 : node.level] if node.level else roots
            for alias in node.names:
                yield from _files_along(folders, [*filter(None, (node.module or "").split(".")), alias.name])


def _files_along(folders: Sequence[Path], names: Sequence[str]) -> Iterator[Path]:
    """Importing a.b runs a and then b, each of which is a file or a package."""
    for folder in folders:
        for depth in range(1, len(names) + 1):
            path = folder.joinpath(*names[:depth])
            yield from filter(Path.is_file, (path.with_suffix(".py"), path / "__init__.py"))
