"""Lets a module export the names of others, and import each only at its first use. Commands start sooner for that."""

import ast
from collections.abc import Callable
from functools import cache
from importlib import import_module
from typing import Any


def lazy_exports(namespace: dict[str, Any]) -> tuple[Callable[[str], object], Callable[[], list[str]]]:
    """Return `__getattr__` and `__dir__` for the module with these globals.

    Its imports under `if TYPE_CHECKING` are the one list of its names, and `NAME as NAME` tells type checkers to export
    them. Call this under the `else`: a type checker that saw a `__getattr__` would accept any misspelt name.
    """

    @cache
    def homes() -> dict[str, str]:
        source = ast.parse(namespace["__loader__"].get_source(namespace["__name__"]))
        imports = (line for block in source.body if isinstance(block, ast.If) for line in block.body)
        return {
            name.name: line.module or "" for line in imports if isinstance(line, ast.ImportFrom) for name in line.names
        }

    def find(name: str) -> object:
        if name == "__all__":
            return sorted(homes(), key=lambda each: (not each.isupper(), each))  # constants first
        if name in homes():
            return namespace.setdefault(name, getattr(import_module(homes()[name]), name))
        if (submodule := f"{namespace['__name__']}.{name}") in homes().values():
            return import_module(submodule)
        raise AttributeError(f"module {namespace['__name__']!r} has no attribute {name!r}")

    return find, lambda: sorted({*namespace, *homes()})
