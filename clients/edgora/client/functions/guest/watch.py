"""Records what a run looks for and does not get, and the files that it writes. Functions and scripts both use it.

The record is a list of findings, each a kind, a name and a number. `client.programs.findings` reads it. Servers compare
it, so a path is named as the task sees it, wherever the server keeps the task's files.
"""

# ruff: noqa: PTH103, PTH104, PTH109, PTH112, PTH114, PTH115, PTH118, PTH120, PTH208 - pathlib takes long to import

import io
import json
import os
import re
import sys
from _thread import get_ident
from types import ModuleType
from typing import Any

Finding = tuple[str, str, int]
"""The number of a lookup is 1 if the user's own code has made it, and 0 if a package has."""
MOVED = ".edgora/written/"
"""Servers return nothing below /tmp, so what the caller may want from there is moved to this folder."""
_WRITING = (os.O_WRONLY | os.O_RDWR | os.O_CREAT) & ~os.O_RDONLY  # in WASI, reading has a bit too
_CHANGES = {
    "os.remove": 1,
    "os.rmdir": 1,
    "os.rename": 2,
    "os.link": 2,
    "os.symlink": 2,
    "os.truncate": 1,
    "shutil.rmtree": 1,
}
"""Audit events, each with its number of paths."""
_GLOBS = ("glob.glob/2", "pathlib.Path.glob", "pathlib.Path.rglob")
_USES = {
    "os.listdir": "list",
    "os.scandir": "list",
    "os.mkdir": "make",
    "os.chdir": "look",
    "os.chmod": "look",
    "os.utime": "look",
}
_EVENTS = frozenset(("open", "sqlite3.connect", "sqlite3.connect/handle", "array.__new__", *_USES, *_GLOBS, *_CHANGES))
_CACHE_FOLDER = r"(?i)((?<![a-z])(py)?cache(s|_?dir|__)?|(^|/)joblib)/"
_TOOL = 4
"""An id of `sys.monitoring` that no debugger or profiler claims."""
_NATIVE_ROOT, _NATIVE_PACKAGES = "/proc/self/fd/4/", "/proc/self/fd/6"
_IMPORTING = frozenset(("importlib", "_frozen_importlib", "_frozen_importlib_external", "zipimport"))
_INCIDENTAL = _IMPORTING | {"inspect", "traceback", "warnings", "_py_warnings", "tempfile", "glob"}
_INCIDENTAL_FUNCTIONS = frozenset(("realpath", "relpath", "glob", "rglob", "rmtree"))
"""Like those modules, they try several places of their own accord."""
_SEARCHING_THE_SYSTEM = frozenset(("zoneinfo", "gettext", "mimetypes"))
"""The absolute paths that they try are their own, and a relative one is their caller's."""
_PASSING_ON = frozenset(("os", "posixpath", "pathlib", "collections", "_collections_abc", "getpass", "string"))
"""Other modules read variables for themselves, as argparse reads COLUMNS."""
_ARGUMENT_PARSERS = frozenset(("argparse", "optparse", "fileinput", "click", "docopt", "fire"))
_OF_THE_SERVER = frozenset(("_run_main", "_Replaceable"))
"""Names by which the modules of the runtimes are known."""
_INPUT = (0, "/dev/stdin", "/dev/fd/0", "/proc/self/fd/0")
_QUIET_IN_OPENCV = ("imread", "imreadmulti", "imwrite", "imwritemulti")
"""They raise nothing if they fail, and leave no trace."""


class _Callers:
    """The code between the user's own and the watcher."""

    def __init__(self) -> None:
        self.modules: set[str] = set()
        self.functions: set[str] = set()
        """Those of the standard library."""
        self.has_package = self.has_ours = False
        frame: Any = sys._getframe(1)  # noqa: SLF001 - `inspect` takes long to import
        while frame:
            code, module = frame.f_code, str(frame.f_globals.get("__name__")).partition(".")[0]
            if code.co_filename == "<edgora script>":  # the runtime is only loading the script
                self.modules.add("importlib")
                break
            if code.co_filename == "<edgora calls>" and code.co_name == "answer":  # the callable is a library's
                break
            if code.co_filename.startswith("<edgora ") or not frame.f_globals.keys().isdisjoint(_OF_THE_SERVER):
                self.has_ours |= code.co_filename != "<edgora watch>"
            elif "/site-packages/" in code.co_filename or code.co_filename.startswith(_NATIVE_PACKAGES):
                self.has_package = True
                self.modules.add(module)
            elif module in sys.stdlib_module_names:
                self.functions.add(code.co_name)
                self.modules.add(module)
            else:
                break
            frame = frame.f_back
        self.is_importing = not self.modules.isdisjoint(_IMPORTING)
        self.is_incidental = bool(self.modules & _INCIDENTAL or self.functions & _INCIDENTAL_FUNCTIONS)


class _Entries:
    """What `os.scandir` returns."""

    def __init__(self, entries: Any) -> None:
        self._entries = iter(list(entries))

    def __iter__(self) -> Any:
        return self

    def __next__(self) -> Any:
        return next(self._entries)

    def close(self, *_: object) -> None:
        self._entries = iter(())

    __enter__, __exit__ = __iter__, close


class _Tapped:
    """Like a built-in function, it does not become a method in a class, and is pickled by its name."""

    function: Any

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return self.function(*args, **kwargs)

    def __reduce__(self) -> Any:
        return vars(self)["__name__"]


def _replace(module: ModuleType, name: str, function: Any) -> None:
    plain, tapped = getattr(module, name), _Tapped()
    vars(tapped).update(function=function, __name__=name, __qualname__=name, __module__=module.__name__)
    setattr(module, name, tapped)
    for supporters in (os.supports_dir_fd, os.supports_fd, os.supports_follow_symlinks):
        if plain in supporters:
            supporters.add(tapped)


def _dated(status: Any, modified_ns: int) -> Any:
    fields, extras = status.__reduce__()[1]
    extras |= {"st_mtime": modified_ns / 10**9, "st_mtime_ns": modified_ns}
    return os.stat_result((*fields[:8], modified_ns // 10**9, fields[9]), extras)


class Watcher:
    """It records while it listens. `load` returns another part of the guest.

    `variables` are those that a script was given; a function has no `sys.argv` either.
    """

    def __init__(self, root: str, load: Any, variables: list[str] | None = None) -> None:
        self.is_listening, self._load = False, load
        self._busy: set[int] = set()
        """The threads in which the watcher itself is looking at files."""
        self._found: set[Finding] = set()
        self._earlier: dict[str, str] = {}
        """By full path: the name of what was there before the run has changed it."""
        self._replaced: set[str] = set()
        """The full paths of the new files that the run has written from their start."""
        self._times = {root + path: ns for path, ns in json.loads(os.environ.pop("EDGORA_FILE_TIMES", "{}")).items()}
        self._new: dict[str, tuple[str, str]] = {}
        """By full path: the name of what the run may have made, and whether as a "file", "folder" or "scratch"."""
        self._touched: set[str] = set()
        """The full paths that the run has changed. What it then misses there is its own doing."""
        self._absolute: set[str] | None = None
        """Once the run has asked for its working folder: the absolute paths that it has used."""
        self._left_in_tmp: list[str] = []
        self._tapped_opencv = self._lacks_input = False
        self._root, self._getcwd, self._start = root, os.getcwd, os.getcwd()
        self._of_the_system: tuple[str, ...] = "/proc/", "/sys/", "/dev/", "/site-packages/"
        if os.path.islink(_NATIVE_PACKAGES):
            packages = os.path.dirname(os.readlink(_NATIVE_PACKAGES))
            self._of_the_system += f"{packages}/", f"{os.path.dirname(os.__file__)}/"
            if monitoring := getattr(sys, "monitoring", None):
                monitoring.use_tool_id(_TOOL, "edgora")
                monitoring.register_callback(_TOOL, monitoring.events.RAISE, self._see_error)
                monitoring.set_events(_TOOL, monitoring.events.RAISE)
        sys.addaudithook(self._hear)
        for name in ("stat", "lstat", "access", "readlink"):  # they have no audit event
            self._tap(os, name, "look")
        self._tap(os, "getcwd", "folder")
        self._tap(os, "getcwdb", "folder")
        self._hide_our_folders()
        sys.meta_path.append(self)
        self._tap_variables(set(variables or ()))
        if variables is None:
            self._tap_arguments()
            self.tap_input()

    def record(self, kind: str, name: str = "", number: int = 1) -> None:
        if self.is_listening:
            self._found.add((kind, name, number))

    def listen(self) -> None:
        self.is_listening = True
        if "cv2" in sys.modules and not self._tapped_opencv:
            self._tapped_opencv = True
            for function in _QUIET_IN_OPENCV:
                self._tap(sys.modules["cv2"], function, "replace" if "write" in function else "look")

    def _tap(self, module: ModuleType, name: str, use: str) -> None:
        plain = getattr(module, name)

        def tapped(*args: Any, **kwargs: Any) -> Any:
            full = None
            if self.is_listening and kwargs.get("dir_fd") is None:
                full = self._note(use, args[0] if args else kwargs.get("filename", kwargs.get("path", ".")))
            value = plain(*args, **kwargs)
            is_as_sent = full in self._times and full not in self._touched and type(value) is os.stat_result
            return _dated(value, self._times[full]) if is_as_sent and full else value

        _replace(module, name, tapped)

    def find_spec(self, name: str, path: object = None, _target: object = None) -> None:
        """As the last of `sys.meta_path`, it learns of each import that fails."""
        if (
            self.is_listening
            and path is None
            and (callers := _Callers()).modules <= _IMPORTING
            and not callers.has_ours
        ):
            place = self._locate(os.path.join(sys.path[0] or self._root, f"{name}.py"))
            self._found.update([("missed", place[0], 1)] if place else [])

    def _hide_our_folders(self) -> None:
        """The task's root is the run's working folder, and has some that the caller's has not."""
        hidden = {".edgora", *os.environ.get("PYTHONPATH", "").replace("/", "").split(":")} & {
            ".edgora",
            "site-packages",
        }
        hidden |= {"tmp"} if os.path.isdir(f"{self._root}tmp") and not os.listdir(f"{self._root}tmp") else set()
        listdir, scandir = os.listdir, os.scandir

        def is_root(path: Any) -> bool:
            if not self.is_listening or isinstance(path, int):
                return False
            place = self._locate(os.fsdecode("." if path is None else path) or "-")
            return place is not None and f"{place[1]}/".replace("//", "/") == self._root

        def listing(path: Any = None) -> Any:
            return [name for name in listdir(path) if name not in hidden] if is_root(path) else listdir(path)

        def scanning(path: Any = None) -> Any:
            return (
                _Entries(each for each in scandir(path) if each.name not in hidden) if is_root(path) else scandir(path)
            )

        _replace(os, "listdir", listing)
        _replace(os, "scandir", scanning)

    def _tap_variables(self, given: set[str]) -> None:
        watcher, plain = self, vars(os)["_Environ"]

        def note(environ: Any, name: str) -> None:
            callers = _Callers()
            if callers.modules <= _PASSING_ON:
                watcher.record("variable", "USER" if "getpass" in callers.modules else name)  # it tries four
            elif name and not callers.is_importing and os.fsencode(name) not in vars(environ)["_data"]:
                watcher.record("variable", name, 0)

        def read(environ: Any, key: Any) -> Any:
            if watcher.is_listening and isinstance(key, str | bytes) and key and os.fsdecode(key) not in given:
                note(environ, os.fsdecode(key))
            return plain.__getitem__(environ, key)

        def write(environ: Any, key: Any, value: Any) -> None:
            plain.__setitem__(environ, key, value)
            given.add(os.fsdecode(key))

        def names(environ: Any) -> Any:
            if watcher.is_listening:
                note(environ, "")
            return plain.__iter__(environ)

        tapped = type(plain.__name__, (plain,), {"__getitem__": read, "__setitem__": write, "__iter__": names})
        os.environ.__class__ = os.environb.__class__ = tapped

    def tap_input(self) -> None:
        """Record each read of the standard input, for a run that was given none."""
        watcher, self._lacks_input = self, True

        class Empty(io.RawIOBase):
            name = "<stdin>"

            def readable(self) -> bool:
                return True

            def fileno(self) -> int:
                return 0

            def readinto(self, _buffer: Any) -> int:
                watcher.record("stdin")
                return 0

        empty = io.TextIOWrapper(io.BufferedReader(Empty()), "utf-8")
        vars(sys).update(stdin=empty, __stdin__=empty)
        self._tap(os, "read", "read")

    def _tap_arguments(self) -> None:
        def tapped(name: str) -> Any:
            def method(words: list[str], *given: Any) -> Any:
                if self.is_listening:
                    modules, is_name = _Callers().modules, given == (0,)  # every parser reads the program's name
                    if not modules or not (is_name or modules.isdisjoint(_ARGUMENT_PARSERS)):
                        self.record("argv", "0" * is_name)
                return getattr(list, name)(words, *given)

            return method

        methods = {name: tapped(name) for name in ("__getitem__", "__len__", "__iter__", "__contains__", "__repr__")}
        sys.argv = type("list", (list,), methods)(sys.argv)

    def _hear(self, event: str, given: tuple[Any, ...]) -> None:
        if event not in _EVENTS or not self.is_listening:
            return
        if event == "sqlite3.connect/handle":
            if sys.platform == "wasi":
                self._load("sql_time").add_once_open(given[0])
        elif event == "open":
            flags = given[2]
            self._note("look" if not flags & _WRITING else "replace" if flags & os.O_TRUNC else "update", given[0])
        elif event == "shutil.rmtree":
            self._note("remove", given[0])
        elif event in _CHANGES:
            if event in {"os.remove", "os.rmdir"} and given[1] != -1:  # relative to a descriptor, as in `rmtree`
                return
            for path, use in zip(given[: _CHANGES[event]], ("update", "replace"), strict=False):
                self._note("look" if use == "update" and "link" in event else use, path)
        elif event in _GLOBS:
            pattern, folder = (given[0], given[2]) if event == _GLOBS[0] else given[::-1]
            middle = "**" if event == _GLOBS[2] else ""
            self._note("pattern", os.path.join(os.fsdecode(folder or ""), middle, os.fsdecode(pattern)))
        elif event == "sqlite3.connect":
            path = os.fsdecode(given[0]).removeprefix("file:").partition("?")[0].removeprefix(":memory:")
            self._note("connect", "" if "mode=memory" in os.fsdecode(given[0]) else path)
        elif event == "array.__new__":
            if given[0] in "lL" and (isinstance(given[1], bytes | bytearray) or not _Callers().has_package):
                self.record("long", given[0], 8 if sys.maxsize > 2**32 else 4)
        else:
            self._note(_USES[event], "." if given[0] is None else given[0])

    def _see_error(self, _code: Any, _offset: int, error: BaseException) -> None:
        """C code opens files without an audit event, and its error has the path alone, in quotes, or at its end."""
        if self.is_listening and isinstance(error, FileNotFoundError) and error.filename is None and error.args:
            text = str(error.args[-1])
            self._note("look", text.split("'")[1] if text.count("'") > 1 else text.rpartition(": ")[2])

    def _note(self, use: str, given: Any) -> str | None:
        """Return the full path, unless it is none of the task's."""
        if self._lacks_input and isinstance(given, int | str | os.PathLike) and (given and str(given)) in _INPUT:
            self.record("stdin")
            return None
        if (
            not isinstance(given, str | bytes | os.PathLike)
            or not (path := os.fsdecode(given))
            or get_ident() in self._busy
        ):
            return None
        self._busy.add(get_ident())
        try:
            if use == "folder":
                callers = _Callers()
                if callers.modules <= _PASSING_ON and "relpath" not in callers.functions and not callers.has_ours:
                    self._absolute = self._absolute or set()
            elif (place := self._locate(path)) is not None:
                self._note_path(use, *place)
                return place[1]
        finally:
            self._busy.discard(get_ident())
        return None

    def _locate(self, path: str) -> tuple[str, str] | None:
        """Return a path's name for the caller, and the full path. None is for the system's files and the packages."""
        for root in (_NATIVE_ROOT, self._root):
            if f"{path}/".startswith(root):
                path = "/" + path[len(root) :]
        if f"{path}/".startswith(self._of_the_system) or path[0] + path[-1] == "<>":  # as a SyntaxError looks for
            return None
        name = os.path.normpath(path)
        if path[0] == "/":
            return name, os.path.normpath(self._root + name.lstrip("/"))
        full = os.path.normpath(os.path.join(here := self._getcwd(), name))
        return name if here == self._start else os.path.relpath(full, self._start), full

    def _note_path(self, use: str, name: str, full: str) -> None:
        exists = use == "pattern" or os.path.lexists(full)
        if self._absolute is not None and name[0] == "/" and name != "/":
            self._absolute.add(name)
        if exists and use in {"look", "make"}:
            return
        above = full
        while above and above not in self._new:
            above = above.rpartition("/")[0]
        if above and (self._new[above][1] == "scratch" or (above == full and use != "list")):
            return
        callers = _Callers()
        is_own = int(not callers.has_package)
        if use in {"look", "list", "pattern"}:
            is_searching = name[0] == "/" and not callers.modules.isdisjoint(_SEARCHING_THE_SYSTEM)
            if not (callers.is_importing if use == "pattern" else callers.is_incidental or is_searching):
                if exists:
                    self._found.add(("listed" if use == "list" else use, name, is_own))
                elif full not in self._touched:
                    self._found.add(("missed", name, is_own))
        elif exists:
            self._touched.add(full)
            if not above:
                self._earlier[full] = name
            if use != "connect" and not callers.is_incidental:
                self._found.add(("wrote", name, is_own))
        elif use == "remove":
            self._found.update([] if full in self._touched else [("missed", name, is_own)])
        else:
            is_scratch = "tempfile" in callers.modules or callers.is_importing
            self._new[full] = name, "scratch" if is_scratch else "folder" if use == "make" else "file"
            if use in {"update", "connect"} and not callers.is_incidental and full not in self._touched:
                self._found.add(("missed", name, is_own))
            elif use == "replace":
                self._replaced.add(full)
                if not (
                    callers.is_incidental or os.path.lexists(os.path.dirname(full))
                ):  # OpenCV then fails in silence
                    self._found.add(("missed", os.path.dirname(name), is_own))
            self._touched.add(full)

    def findings(self, result: str | None = None) -> list[Finding]:
        """Return those since the last time. `result` is the text of what a function has returned."""
        if not (self._found or self._new or self._earlier or self._absolute is not None):
            return []
        found, new, absolute = self._found, self._new, self._absolute
        found.update(("removed", name, 1) for full, name in self._earlier.items() if not os.path.lexists(full))
        self._found, self._new, self._earlier, self._absolute = set(), {}, {}, None
        for full, (name, kind) in new.items():
            is_gone = not os.path.lexists(full)
            if kind == "folder" or (is_gone and full in self._replaced):  # it was only missed on the way to be made
                found -= {("missed", name, 0), ("missed", name, 1)}
            if is_gone:
                continue
            if kind == "scratch" and name not in (result or ""):
                found.add(("left", "", 0))
                continue
            found.add(("made" if kind == "folder" else "wrote", name, 1))
            if kind != "folder" and full.startswith(f"{self._root}tmp/") and not re.search(_CACHE_FOLDER, name):
                self._left_in_tmp.append(full)
        if absolute is not None:  # a path that only leads to a file is harmless, unless the result shows it
            found.update(("folder", name, 1) for name in absolute if result is None or name in result)
            if not absolute:
                found.add(("folder", "", int(bool(re.search(r"(?<![\w.:/<])/", result or "")))))
        return sorted(found)

    def return_files(self) -> None:
        """Move what the run has left below /tmp to where the server returns it."""
        for top in self._left_in_tmp:
            inside = [f"{folder}/{name}" for folder, _, names in os.walk(top) for name in names]
            for path in filter(os.path.isfile, (top, *inside)):
                target = f"{self._root}{MOVED}{path.removeprefix(self._root)}"
                os.makedirs(os.path.dirname(target), exist_ok=True)
                os.rename(path, target)
