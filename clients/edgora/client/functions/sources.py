"""Finds the text of a function, and makes sure that it is the text of the code that is running.

A file may have changed since it was imported, a line may have two lambdas, and a prompt's history may have five
versions of a function. So each candidate is compiled, and its instructions are compared with the function's.
"""

import __future__

import ast
import dis
import inspect
import linecache
import re
import threading
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from importlib.machinery import SourceFileLoader
from itertools import pairwise
from types import CodeType, FunctionType
from typing import Any, NamedTuple

from edgora.client.functions.guest.calls import code_in
from edgora.client.functions.imports import Uses, uses_of
from edgora.client.functions.prompts import typed_statements
from edgora.foundation.quiet_parsing import QUIET_FILE, parse_quietly, quietly
from edgora.wire.errors import Refused

_Node = ast.FunctionDef | ast.AsyncFunctionDef | ast.Lambda
_FILLERS = frozenset(("NOP", "EXTENDED_ARG", "PUSH_NULL"))
"""These depend on the text around a function, as does the choice between LOAD_METHOD and LOAD_ATTR."""
_JUMPS = frozenset((*dis.hasjrel, *dis.hasjabs))
_MAX_REMEMBERED = 4096


class Source(NamedTuple):
    """What the guest needs to compile a function. It reads these fields by position."""

    text: str
    """The definition, inside as much of a function and a class as gives its names their meaning. It is never run."""
    filename: str
    name: str
    flags: int
    first_line: int
    lines: tuple[str, ...]
    """The lines as the user wrote them, for tracebacks."""


class Definition(NamedTuple):
    source: Source
    variables: tuple[str, ...]
    """The global names that the function reads."""
    uses: Uses


_found: dict[tuple[CodeType, str, str], Definition] = {}
_lock = threading.Lock()


def definition_of(function: FunctionType) -> Definition:
    """Raises Refused if the function's text is nowhere."""
    code = function.__code__
    key = code, code.co_filename, code.co_qualname  # equal code may stand in two files or classes
    with _lock:
        if key not in _found:
            if len(_found) >= _MAX_REMEMBERED:
                _found.clear()
            _found[key] = _search(function)
        return _found[key]


def without_salted_hash(source: Source) -> Source:
    """attrs writes the hash of a text into the `__hash__` that it generates, and that is another in each process."""
    if source.name != "__hash__" or not source.filename.startswith("<attrs"):
        return source
    return source._replace(text=re.sub(r"(hash\(\(\s*)-?\d+,", r"\g<1>0,", source.text), lines=())


def _search(function: FunctionType) -> Definition:
    code = function.__code__
    running, has_text = _instructions(code), False
    # An import hook, such as pytest's, compiles other code than the text says. Then the line has to do.
    loader = function.__globals__.get("__loader__")
    is_rewritten = hasattr(loader, "exec_module") and not isinstance(loader, type)
    is_rewritten &= type(loader) is not SourceFileLoader
    on_line: list[tuple[_Node, Source]] = []
    for text in _texts(function):
        has_text = True
        lines, nodes = _parsed(text)
        for node in sorted(nodes.get(code.co_name, ()), key=lambda node: abs(_first_line(node) - code.co_firstlineno)):
            source = _source(code, node, lines)
            with suppress(SyntaxError):  # another function of this name may need other surroundings
                candidate = _compiled(source)
                if _instructions(candidate) == running:
                    return Definition(source, _variables(candidate), uses_of(node))
                if is_rewritten and _first_line(node) == code.co_firstlineno:
                    on_line.append((node, source))
        if len(on_line) == 1:
            node, source = on_line[0]
            return Definition(source, _variables(_compiled(source)), uses_of(node))
    if has_text and not code.co_filename.startswith("<"):
        detail = f"{code.co_filename} has changed since {code.co_qualname} was loaded from it"
        raise Refused(detail, field="function", fix="start your program again, or reload the module")
    raise Refused(
        f"Python has kept no source of {code.co_qualname}, which comes from {code.co_filename}",
        field="function",
        fix="define it in a file, in IPython or in a notebook",
    )


def _compiled(source: Source) -> CodeType:
    with quietly():
        return code_in(source.text, QUIET_FILE, source.name, source.flags)


def _texts(function: FunctionType) -> Iterator[str]:
    code = function.__code__
    if lines := linecache.getlines(code.co_filename, function.__globals__):
        yield "".join(lines)
    with suppress(OSError, TypeError):  # this reads a changed file again, and knows the prompt if it gets the function
        yield "".join(inspect.findsource(function)[0])
    if code.co_filename.startswith("<"):
        yield from typed_statements(code.co_name.strip("<>"))


@lru_cache(maxsize=32)
def _parsed(text: str) -> tuple[list[str], dict[str, list[_Node]]]:
    """Return a text's lines, and its functions by name."""
    nodes: dict[str, list[_Node]] = {}
    with suppress(SyntaxError, ValueError):
        for node in ast.walk(parse_quietly(text)):
            if isinstance(node, _Node):
                nodes.setdefault(getattr(node, "name", "<lambda>"), []).append(node)
    return [f"{line}\n" for line in text.split("\n")], nodes


def _first_line(node: _Node) -> int:
    return node.lineno if isinstance(node, ast.Lambda) or not node.decorator_list else node.decorator_list[0].lineno


def _source(code: CodeType, node: _Node, file: list[str]) -> Source:
    lines = file[_first_line(node) - 1 : node.end_lineno]
    if isinstance(node, ast.Lambda):  # columns count bytes, and stay as they are for the marks in a traceback
        cut = [*(line.encode() for line in lines[:-1]), lines[-1].encode()[: node.end_col_offset]]
        indent, body = "  ", f"  (\n{' ' * node.col_offset}{b''.join(cut)[node.col_offset :].decode()})\n"
    else:
        indent, body = file[node.lineno - 1][: node.col_offset], "".join(lines)
    scopes = pairwise(code.co_qualname.split("."))
    classes = [outer for outer, inner in scopes if inner != "<locals>" and not outer.startswith("<")]
    free = [name for name in code.co_freevars if name != "__class__"]
    head = [f"def _edgora({', '.join(free)}):\n"] if free else []
    if classes:  # private names are mangled with the class's name, less its leading underscores
        head.append(f"{indent[: len(head)]}class _{classes[-1]}:\n")
    elif indent and not head:
        head.append("if True:\n")
    if free and not classes and code.co_name not in {*free, "<lambda>"}:
        head.append(f"{indent}global {code.co_name}\n")
    flags = code.co_flags & __future__.annotations.compiler_flag
    return Source("".join(head) + body, code.co_filename, code.co_name, flags, code.co_firstlineno, tuple(lines))


def _instructions(code: CodeType) -> list[Any]:
    """Return what a function does, in a form that is the same wherever its text stands."""
    kept, index_at = list[dis.Instruction](), {}
    for instruction in dis.get_instructions(code):
        index_at[instruction.offset] = len(kept)
        if instruction.opname not in _FILLERS:
            kept.append(instruction)
    steps: list[Any] = [code.co_varnames, code.co_argcount, code.co_posonlyargcount, code.co_kwonlyargcount]
    for instruction in kept:
        name, value = instruction.opname.replace("LOAD_METHOD", "LOAD_ATTR"), instruction.argval
        if name == "KW_NAMES":
            value = code.co_consts[instruction.arg or 0]
        if name == "STORE_NAME" and value in {"__qualname__", "__firstlineno__"}:
            steps.pop()
        elif isinstance(value, CodeType):
            steps.append(_instructions(value))
        elif instruction.opcode in _JUMPS:
            steps.append((name, index_at[value]))
        else:
            steps.append((name, value if isinstance(value, frozenset | int) else repr(value), type(value)))
    return steps


def _variables(code: CodeType) -> tuple[str, ...]:
    reads = {"LOAD_GLOBAL", "LOAD_NAME", "LOAD_FROM_DICT_OR_GLOBALS", "DELETE_GLOBAL"}
    names = [instruction.argval for instruction in dis.get_instructions(code) if instruction.opname in reads]
    inner = (name for constant in code.co_consts if isinstance(constant, CodeType) for name in _variables(constant))
    return tuple(dict.fromkeys((*names, *inner)))
