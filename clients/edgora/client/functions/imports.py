"""What a piece of code imports, where each module comes from, and what cannot run in a task."""

import ast
import site
import sys
import sysconfig
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cache
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from pathlib import Path
from typing import Literal, NamedTuple

from edgora.client.functions.array_uses import names_used_as_numpy
from edgora.wire.errors import Refused
from edgora.wire.tasks.missing_modules import LEFT_OUT, ONLY_NATIVE

_THREADS = "the sandbox has one thread", ""
_PROCESSES = "a task cannot start a process", "let `map` spread the work"
_NETWORK = "a task has no network", "do that part at home, and pass the data as an argument or by files="
_MISSING = "the servers' Python lacks this C extension", "do that part at home"
_NATIVE = "the sandbox's Python lacks this C extension", ""
_CANNOT_RUN = {
    name: why
    for why, names in {  # a later reason replaces an earlier one
        _MISSING: " ".join(LEFT_OUT),
        _NATIVE: " ".join(ONLY_NATIVE)
        + " _bz2 _lzma hashlib.pbkdf2_hmac hashlib.scrypt _hashlib.pbkdf2_hmac _hashlib.scrypt",
        _THREADS: "threading _thread.start_new_thread concurrent.futures.ThreadPoolExecutor concurrent.futures.thread "
        "asyncio.to_thread",
        _PROCESSES: "multiprocessing subprocess concurrent.futures.ProcessPoolExecutor concurrent.futures.process "
        "os.fork os.system os.popen posix.fork posix.system nt.system pty webbrowser "
        "asyncio.create_subprocess_exec asyncio.create_subprocess_shell",
        _NETWORK: "socket _socket socketserver ssl http.client http.server urllib.request ftplib imaplib poplib smtplib "
        "xmlrpc.client xmlrpc.server asyncio.open_connection asyncio.start_server "
        "requests httpx httpx2 aiohttp urllib3",
    }.items()
    for name in names.split()
}
_NEEDS_NO_THREAD = frozenset(("threading.Lock", "threading.RLock", "threading.local"))
COMPUTED = "\0"
"""It stands for a format that the source does not show."""
_FORGIVING = frozenset(("ImportError", "ModuleNotFoundError", "Exception", "BaseException"))


class NeedsNative(Refused):
    """The sandbox cannot run this, and a native environment could."""

    def __init__(self, detail: str, field: str = "function") -> None:
        super().__init__(detail, field=field, fix="leave runtime= out, so that it runs in a native environment")


class Import(NamedTuple):
    module: str
    """With leading dots if it is relative."""
    names: tuple[str, ...]
    is_optional: bool
    """Whether the code goes on if the import fails."""


@dataclass
class Mentions:
    """The words in some code, from which it is guessed what the code may look at."""

    attributes: set[str] = field(default_factory=set)
    members: set[tuple[str, str]] = field(default_factory=set)
    """Each attribute with the word before its dot."""
    names: set[str] = field(default_factory=set)
    """The variables and attributes that are used whole, without a further dot."""
    calls: set[tuple[str, int]] = field(default_factory=set)
    """The last word of what is called, with the number of arguments."""
    texts: set[str] = field(default_factory=set)
    evaluated: set[str] = field(default_factory=set)
    """The texts that are given to `eval` or looked up in `globals()`."""
    factories: set[str] = field(default_factory=set)
    """What is given to `defaultdict`."""
    values: set[str] = field(default_factory=set)
    """The variables and attributes that are read for more than to call them; and `type`, which gives a class."""
    keywords: set[str] = field(default_factory=set)
    """The names of keyword arguments."""
    written: set[str] = field(default_factory=set)
    """The variables and attributes whose content is changed in place."""
    formats: set[str] = field(default_factory=set)
    """Those of values and times, and the templates of `str.format`."""

    def add(self, other: "Mentions") -> None:
        for name, words in vars(other).items():
            getattr(self, name).update(words)

    def copy(self) -> "Mentions":
        return Mentions(*(words.copy() for words in vars(self).values()))

    def has_name(self, *names: str) -> bool:
        return any(not words.isdisjoint(names) for words in (self.attributes, self.names, dict(self.members).keys()))

    def has_call(self, *words: str) -> bool:
        return any(word in words for word, _ in self.calls)

    def may_reach(self, attribute: str) -> bool:
        """A private name is written without its class, and `getattr` may be given the start of a name."""
        private = attribute[attribute.find("__") :] if "__" in attribute else attribute
        starts = (attribute[: end + 1] for end, letter in enumerate(attribute) if end and letter == "_")
        return not (self.attributes.isdisjoint((attribute, private)) and self.texts.isdisjoint((attribute, *starts)))


class Uses(NamedTuple):
    imports: tuple[Import, ...]
    paths: tuple[str, ...]
    """Each longest dotted name that is read, such as "os.path.join". What the code itself imports has its full name."""
    mentions: Mentions
    as_numpy: frozenset[str]
    """The variables that need numpy if they hold an array."""
    first_imports: tuple[str, ...]
    """The modules that a function imports before it does anything else, in order; with `from`, as MODULE:NAME,NAME."""


def uses_of(tree: ast.AST, *, may_skip_functions: bool = False) -> Uses:
    """may_skip_functions: Whether the functions in it may never be called, so that their imports are optional."""
    imports, paths, mentions, aliases = [], [], Mentions(), dict[str, str]()
    before_a_dot, called = set[ast.AST](), set[ast.AST]()
    for node, is_optional in _walk(tree, may_skip_functions):
        _note_words(node, mentions, before_a_dot)
        if isinstance(node, ast.Call):
            called.add(node.func)
            mentions.keywords.update(keyword.arg for keyword in node.keywords if keyword.arg)
        elif (word := last_word(node)) == "type" or (word and node not in called and node not in before_a_dot):
            mentions.values.add(word)
        if isinstance(node, ast.Import):
            imports += [Import(alias.name, (), is_optional) for alias in node.names]
            aliases |= {alias.asname: alias.name for alias in node.names if alias.asname}
        elif isinstance(node, ast.ImportFrom):
            names = tuple(alias.name for alias in node.names)
            imports.append(Import("." * node.level + (node.module or ""), names, is_optional))
        elif isinstance(node, ast.Attribute):
            path = [node.attr]
            while isinstance(node := node.value, ast.Attribute):
                path.append(node.attr)
            if isinstance(node, ast.Name):
                paths.append((node.id, *reversed(path)))
    mentions.formats = _formats_used(tree)
    dotted = dict.fromkeys(".".join((aliases.get(first, first), *rest)) for first, *rest in paths)
    return Uses(tuple(imports), tuple(dotted), mentions, names_used_as_numpy(tree), tuple(_first_imports(tree)))


def _first_imports(tree: ast.AST) -> Iterator[str]:
    for statement in tree.body if isinstance(tree, ast.FunctionDef | ast.AsyncFunctionDef) else ():
        match statement:
            case ast.Import(names):
                yield from (alias.name for alias in names)
            case ast.ImportFrom(str(module), names, 0):
                yield f"{module}:{','.join(alias.name for alias in names)}"
            case ast.Expr(ast.Constant()):
                pass
            case _:
                return


def _note_words(node: ast.AST, mentions: Mentions, before_a_dot: set[ast.AST]) -> None:
    if node not in before_a_dot and (word := last_word(node)):
        mentions.names.add(word)
    match node:
        case ast.Attribute(value, attribute):
            before_a_dot.add(value)
            mentions.attributes.add(attribute)
            mentions.members.add((last_word(value), attribute))
        case ast.ImportFrom(module, names):
            mentions.attributes.update(alias.name for alias in names)
            mentions.members.update(((module or "").rpartition(".")[2], alias.name) for alias in names)
        case ast.alias(name, str()):
            mentions.names.add(name.rpartition(".")[2])
        case ast.MatchClass():
            mentions.attributes.update(node.kwd_attrs)
        case ast.FormattedValue():
            mentions.names.add("format")
        case ast.Constant(str(text)):
            mentions.texts.add(text)
        case ast.Subscript(ast.Call(ast.Name("globals")), key) | ast.Compare(key, _, [ast.Call(ast.Name("globals"))]):
            mentions.evaluated.update(_texts_in(key))
        case ast.AugAssign(target) | ast.Subscript(target, _, ast.Store()) | ast.keyword("out", target):
            while isinstance(target, ast.Subscript):
                target = target.value
            mentions.written.add(last_word(target))
            mentions.calls.add(("__setitem__", 2))
        case ast.Call():
            _note_call(node, mentions)


def _texts_in(node: ast.AST) -> list[str]:
    return [each.value for each in ast.walk(node) if isinstance(each, ast.Constant) and isinstance(each.value, str)]


def _note_call(call: ast.Call, mentions: Mentions) -> None:
    word, args = last_word(call.func), call.args
    mentions.calls.add((word, len(args) + len(call.keywords)))
    match call.func, args:
        case (ast.Attribute(_, "copyto"), [target, *_]) | (ast.Attribute(target, "fill" | "flush"), _):
            mentions.written.add(last_word(target))
        case ((ast.Name("eval") | ast.Attribute(ast.Call(ast.Name("globals")), "get")), [first, *_]):
            mentions.evaluated.update(_texts_in(first))
        case ast.Name("getattr" | "hasattr"), [owner, name, *_]:
            mentions.members.update((last_word(owner), text) for text in _texts_in(name))
        case _, [first, *_] if word == "defaultdict":
            mentions.factories.add(last_word(first))


def _formats_used(tree: ast.AST) -> set[str]:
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


def _walk(tree: ast.AST, may_skip_functions: bool) -> Iterator[tuple[ast.AST, bool]]:
    """Yield the nodes that can run, each with whether a failed import there is caught."""
    pending = [(tree, False)]
    while pending:
        node, is_optional = pending.pop()
        yield node, is_optional
        guarded: list[ast.stmt] = []
        children = list(ast.iter_child_nodes(node))
        if isinstance(node, ast.If) and ast.unparse(node.test).endswith("TYPE_CHECKING"):
            children = list(node.orelse)
        elif node is tree and isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            children = list(node.body)  # decorators, defaults and annotations have been evaluated at home
        elif isinstance(node, ast.Try) and any(map(_forgives, node.handlers)):
            guarded = node.body
        is_optional |= may_skip_functions and isinstance(node, ast.FunctionDef)
        pending += [(child, is_optional or child in guarded) for child in reversed(children)]


def _forgives(handler: ast.ExceptHandler) -> bool:
    caught = handler.type.elts if isinstance(handler.type, ast.Tuple) else [handler.type]
    return any(kind is None or ast.unparse(kind) in _FORGIVING for kind in caught)


def check_name(path: str, user: str, uses: Uses | None = None, *, is_native: bool = False) -> None:
    """Raise Refused if this dotted name is known not to work in a task.

    A lock is harmless, so code may import `threading` if `uses` shows that it wants one.
    """
    if path in _NEEDS_NO_THREAD or (path == "threading" and uses and not _NEEDS_NO_THREAD.isdisjoint(uses.paths)):
        return
    names = path.split(".")
    for count in range(1, len(names) + 1):
        if (found := _CANNOT_RUN.get(".".join(names[:count]))) is not None:
            if found in {_NATIVE, _THREADS} and is_native:
                return
            if found in {_NATIVE, _THREADS}:
                raise NeedsNative(f"{user} uses {path}, but {found[0]}")
            raise Refused(f"{user} uses {path}, but {found[0]}", field="function", fix=found[1])


def check_import(statement: Import, uses: Uses, user: str, *, is_native: bool = False) -> None:
    """Raise Refused if what is imported from the standard library, or then read of it, cannot work in a task."""
    top = statement.module.partition(".")[0]
    imported = [f"{statement.module}.{name}" for name in statement.names] or [statement.module]
    for path in (*(path for path in uses.paths if path.startswith(f"{top}.")), *imported):
        check_name(path, user, uses, is_native=is_native)


def not_installed(module: str, user: str) -> Refused:
    detail = f"{user} imports {module}, which is not installed here"
    return Refused(detail, field="packages", fix="install it; packages are taken from your environment")


def spec_of(top: str) -> ModuleSpec | None:
    """Find a top-level module without running it."""
    try:
        return find_spec(top)
    except ImportError, ValueError:  # a module that was made by hand has no spec
        return None


@cache
def _library_folders() -> tuple[Path, ...]:
    paths = sysconfig.get_paths()
    return tuple(map(Path, (paths["purelib"], paths["platlib"], *site.getsitepackages(), site.getusersitepackages())))


def origin_of(module: str) -> Literal["standard", "installed", "own", "missing"]:
    """Say where a module comes from. A project that is installed as editable is the user's own."""
    top = module.partition(".")[0]
    if top == "__main__":
        return "own"
    if top == "edgora":  # the demo and the benchmarks have functions to call, like any user
        return "own" if module.startswith("edgora.lab.") else "installed"
    spec = spec_of(top)
    if spec is None:
        return "standard" if top in sys.stdlib_module_names else "own" if module in sys.modules else "missing"
    place = Path(spec.origin or next(iter(spec.submodule_search_locations or ()), ""))
    if not {"site-packages", "dist-packages"}.isdisjoint(place.parts):
        return "installed"
    if top in sys.stdlib_module_names:
        # A file of the user's may hide a module of the standard library.
        is_hidden = spec.has_location and not place.is_relative_to(sys.base_prefix) and place.suffix == ".py"
        return "own" if is_hidden and not place.is_relative_to(Path(ast.__file__).parent) else "standard"
    return "installed" if any(map(place.is_relative_to, _library_folders())) else "own"
