"""Gives a run the caller's `sys.maxsize`, sizes of C types and text conventions. Functions and scripts use it.

The sandbox's own functions refuse a size of more than 31 bits, so `sys.maxsize` cannot change there. The user's own
code is compiled with the caller's number in its place.
"""

import ast
import builtins
import gc
import io
import os
import struct
import sys
from functools import lru_cache
from operator import attrgetter
from types import MethodType
from typing import Any

_TAKE_A_SIZE = ("deque", "field_size_limit", "islice", "read", "replace", "split")
"""These would refuse a larger number than the guest's `sys.maxsize`."""
caller: dict[str, Any] = {}
"""As `client.programs.caller_settings` returns it, and `record`, which takes a finding."""


def start(settings: dict[str, Any], record: Any) -> None:
    if caller:
        return
    caller.update(settings, record=record)
    vars(builtins).update(_edgora_watched=_watched)
    if "text" in settings:
        _use_text_defaults(*settings["text"])
    if "is_windows" in settings:
        _watch_windows_paths()


def compiled(source: Any, filename: str, flags: int = 0) -> Any:
    tree = compile(source, filename, "exec", flags | ast.PyCF_ONLY_AST, dont_inherit=True)
    tree = ast.fix_missing_locations(_Rewriter(tree).visit(tree))
    return compile(tree, filename, "exec", flags, dont_inherit=True, optimize=caller.get("optimize", 0))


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
    """Return what stands for a value whose name may be that of `sys.maxsize`, or of a use of the screen."""
    if not callable(value):
        return caller["maxsize"] if value is sys.maxsize else value
    if getattr(value, "__name__", "") == "show" and getattr(value, "__module__", None) == "matplotlib.pyplot":
        caller["record"]("plot")
    return value


def use_struct_sizes() -> None:
    """Give longs and pointers the caller's sizes, in the native formats of `struct` and `memoryview.cast`."""
    pointer = "qQ" if caller["maxsize"] > 2**32 else "iI"
    long = "iI" if "is_windows" in caller else pointer
    if "codes" in caller or long + pointer == ("qQqQ" if sys.maxsize > 2**32 else "iIiI"):
        return
    caller["codes"] = codes = str.maketrans("lLnNP", long + pointer + pointer[1])

    @lru_cache(maxsize=256)
    def sized(form: Any) -> Any:
        text = form.decode() if isinstance(form, bytes) else form
        return text.translate(codes) if isinstance(text, str) and text[:1] not in "<>=!" else form

    def call(plain: Any, form: Any, /, *args: Any, **kwargs: Any) -> Any:
        return plain(sized(form), *args, **kwargs)

    def begin(self: Any, format: Any) -> None:
        of_struct["Struct"].__init__(self, sized(format))

    def cast(view: memoryview, format: str, *args: Any, **kwargs: Any) -> Any:
        return plain_cast(view, sized(format), *args, **kwargs)

    of_struct, plain_cast = vars(struct).copy(), vars(memoryview)["cast"]
    names = ("calcsize", "pack", "pack_into", "unpack", "unpack_from", "iter_unpack")
    replaced: dict[str, Any] = {name: MethodType(call, of_struct[name]) for name in names}
    replaced["Struct"] = type("Struct", (struct.Struct,), {"__init__": begin, "__module__": "_struct"})
    for module in (struct, sys.modules["_struct"]):
        vars(module).update(replaced)
    gc.get_referents(vars(memoryview))[0]["cast"] = cast  # a class that is written in C refuses assignments
    vars(sys)["_clear_internal_caches" if sys.version_info >= (3, 13) else "_clear_type_cache"]()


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
