"""Finds what a piece of code takes from its process: environment variables, folders, and formats that obey the locale."""

import ast
import os

__all__ = ["COMPUTED", "folders_used", "formats_used", "last_word", "reader_name", "variables_read"]

COMPUTED = "\0"
"""It stands for a name or a format that the source does not show."""
_WORKING_FOLDER, _HOME_FOLDER = "the working directory", "the home folder"
_READERS = {id(os.environ): "environ", id(os.getenv): "getenv", id(os.path.expandvars): "expandvars"}
_READER_NAMES = frozenset((*_READERS.values(), "environb", "getenvb"))
_FOLDER_FUNCTIONS = {
    **dict.fromkeys(("getcwd", "getcwdb", "chdir", "abspath", "realpath", "relpath"), _WORKING_FOLDER),
    "expanduser": _HOME_FOLDER,
}
_FOLDER_METHODS = {**dict.fromkeys(("cwd", "absolute", "resolve"), _WORKING_FOLDER), "home": _HOME_FOLDER}
"""Other classes than `Path` have these names too, but mostly take arguments."""


def reader_name(value: object) -> str | None:
    """Return the name that the standard library gives to this object, if code can read the environment through it."""
    return _READERS.get(id(value))


def variables_read(tree: ast.AST) -> set[str]:
    nodes = list(ast.walk(tree))
    signatures = [node for node in nodes if isinstance(node, ast.arguments)]
    parameters = {node.arg for node in nodes if isinstance(node, ast.arg)}  # as `environ` is in WSGI
    parameters -= {last_word(default) for each in signatures for default in (*each.defaults, *each.kw_defaults)}
    uses = {node for node in nodes if last_word(node) in _READER_NAMES}
    uses = {node for node in uses if not (isinstance(node, ast.Name) and node.id in parameters)}
    names = set[str]()
    for node in nodes:
        match node:
            case ast.Subscript(owner, _, ast.Store()) | ast.Attribute(owner, "update"):
                uses.discard(owner)
            case (
                ast.Subscript(owner, ast.Constant(str(name)))
                | ast.Compare(ast.Constant(str(name)), [ast.In() | ast.NotIn()], [owner])
                | ast.Call(ast.Attribute(owner, "get" | "pop" | "setdefault"), [ast.Constant(str(name)), *_])
                | ast.Call(ast.Name("getenv") | ast.Attribute(_, "getenv") as owner, [ast.Constant(str(name)), *_])
            ) if owner in uses:
                uses.remove(owner)
                names.add(name)
            case ast.alias(name, str()) if name in _READER_NAMES:
                names.add(COMPUTED)
    return names | {COMPUTED} if uses else names


def folders_used(tree: ast.AST) -> set[str]:
    folders, harmless = set[str](), set[ast.AST]()
    for node in ast.walk(tree):
        word = last_word(node.func) if isinstance(node, ast.Call) else ""
        if isinstance(node, ast.Call) and (word in _FOLDER_FUNCTIONS or word in _FOLDER_METHODS):
            if word not in {"relpath", "chdir"} and "__file__" in map(last_word, ast.walk(node)):  # that is absolute
                harmless.add(node.func)
            elif word in _FOLDER_METHODS and isinstance(node.func, ast.Attribute) and not node.args:
                folders.add(_FOLDER_METHODS[word])
        elif last_word(node) in _FOLDER_FUNCTIONS and node not in harmless:
            folders.add(_FOLDER_FUNCTIONS[last_word(node)])
    return folders


def formats_used(tree: ast.AST) -> set[str]:
    """Return the formats of values and times, and the templates of `str.format`."""
    formats = set[str]()
    for node in ast.walk(tree):
        match node:
            case ast.FormattedValue(format_spec=ast.JoinedStr(pieces)) if pieces:
                shown = "".join(str(each.value) for each in pieces if isinstance(each, ast.Constant))
                formats.add(shown or COMPUTED)
            case (
                ast.Call(ast.Name("format"), [_, given])
                | ast.Call(ast.Attribute(given, "format" | "format_map"))
                | ast.Call(ast.Name("strftime") | ast.Attribute(_, "strftime"), [given, *_])
                | ast.Call(ast.Name("strftime") | ast.Attribute(_, "strftime"), [], [ast.keyword(_, given)])
                | ast.Call(ast.Name("strptime") | ast.Attribute(_, "strptime"), [_, given])
            ):
                formats.add(str(given.value) if isinstance(given, ast.Constant) else COMPUTED)
    return formats


def last_word(node: ast.AST | None) -> str:
    """Return the name of a variable or an attribute, and "" for any other node."""
    return node.id if isinstance(node, ast.Name) else node.attr if isinstance(node, ast.Attribute) else ""
