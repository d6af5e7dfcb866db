"""Finds the environment variables that a piece of code reads."""

import ast
import os

__all__ = ["ANY_VARIABLE", "reader_name", "variables_read"]

ANY_VARIABLE = ""
"""It stands for a variable whose name the source does not show."""
_READERS = {id(os.environ): "environ", id(os.getenv): "getenv", id(os.path.expandvars): "expandvars"}
_WORDS = frozenset((*_READERS.values(), "environb", "getenvb"))


def reader_name(value: object) -> str | None:
    """Return the name that the standard library gives to this object, if code can read the environment through it."""
    return _READERS.get(id(value))


def variables_read(tree: ast.AST) -> set[str]:
    nodes = list(ast.walk(tree))
    parameters = {node.arg for node in nodes if isinstance(node, ast.arg)}  # as `environ` is in WSGI
    uses: set[ast.AST] = {node for node in nodes if isinstance(node, ast.Attribute) and node.attr in _WORDS}
    uses |= {node for node in nodes if isinstance(node, ast.Name) and node.id in _WORDS and node.id not in parameters}
    names = set[str]()
    for node in nodes:
        match node:
            case ast.Subscript(owner, _, ast.Store()):
                uses.discard(owner)
            case (
                ast.Subscript(owner, ast.Constant(str(name)))
                | ast.Compare(ast.Constant(str(name)), [ast.In() | ast.NotIn()], [owner])
                | ast.Call(ast.Attribute(owner, "get" | "pop" | "setdefault"), [ast.Constant(str(name)), *_])
                | ast.Call(ast.Name("getenv") | ast.Attribute(_, "getenv") as owner, [ast.Constant(str(name)), *_])
            ) if owner in uses:
                uses.remove(owner)
                names.add(name)
            case ast.alias(name, str()) if name in _WORDS:
                names.add(ANY_VARIABLE)
    return names | {ANY_VARIABLE} if uses else names
