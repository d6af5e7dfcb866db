"""What runs inside the interpreter of the runtime `python`. The host never imports this file.

A build calls `compile_modules` and then `prepare`, after which it takes the snapshot. Each task begins in `run_task`.
Any change here, even of a comment, gives another build.
"""

from __future__ import annotations

import atexit
import gc
import io
import marshal
import os
import sys
import zlib
from importlib import import_module, machinery, util
from types import CodeType, ModuleType

TYPE_CHECKING = False  # `typing` cannot be imported before the library is loaded
if TYPE_CHECKING:
    from collections.abc import Sequence
    from typing import Any, NoReturn

LIBRARY = "/usr/lib/python3.14"
"""Where the standard library seems to be. It is in memory, so an import makes no host call and reads no source."""
PRELOADED = (
    "__future__ array ast base64 bisect cmath collections.abc contextlib copy csv dataclasses datetime decimal encodings.ascii "
    "encodings.cp437 encodings.latin_1 encodings.utf_8_sig enum fractions functools hashlib heapq importlib.metadata "
    "inspect itertools json linecache math operator pathlib pickle pkgutil random re runpy statistics string struct "
    "textwrap time traceback typing unicodedata warnings weakref zipfile zipimport"
)
"""Imported before the snapshot. A module that reads the clock or the environment when it is imported must not be."""

_modules: dict[str, tuple[bytes, bytes]] = {}
"""The marshalled code and the compressed source, by path."""
_spare_memory = [bytes(2**19)]
"""Freed when the script has ended, so that one which used up the memory still gets its traceback and its files."""


# ---- the build


def compile_modules(paths: list[str]) -> None:
    """Write the entries of `_modules` for these files to standard output."""
    compiled = {}
    for path in paths:
        with io.FileIO(path) as file:
            source = file.readall()
        compiled[path] = marshal.dumps(compile(source, path, "exec", dont_inherit=True)), zlib.compress(source)
    marshal.dump(compiled, sys.stdout.buffer)
    sys.stdout.flush()


def prepare(paths: list[str]) -> None:
    """Load what `compile_modules` wrote, and leave the interpreter as each task will find it."""
    for path in paths:
        with io.FileIO(path) as file:
            _modules.update(marshal.loads(file.readall()))  # noqa: S302 - the build's own output
    sys.path[:] = [LIBRARY]
    sys.path_hooks.insert(0, _Library)
    sys.path_importer_cache.clear()
    sys.meta_path.append(_SecondLook())
    for module in sys.modules.values():  # those that were needed to get this far
        if getattr(module, "__file__", None) in _modules and isinstance(module.__loader__, machinery.SourceFileLoader):
            vars(module)["__loader__"] = _Loader(module.__file__ or "")
    os.environ.clear()
    for name in PRELOADED.split():
        import_module(name)
    sys.dont_write_bytecode = True  # or __pycache__ would be part of a task's output
    vars(sys)["_run_task"] = run_task
    gc.collect()
    gc.freeze()  # a collection would write to every object, and so copy every page of the snapshot


# ---- the standard library


class _Library:
    """Finds modules in one folder of the standard library."""

    def __init__(self, folder: str) -> None:
        if not f"{folder}/".startswith(f"{LIBRARY}/"):
            raise ImportError
        self._folder = folder

    def find_spec(self, name: str, _target: object = None) -> machinery.ModuleSpec | None:
        stem = f"{self._folder}/{name.rpartition('.')[2]}"
        for path, folders in ((f"{stem}/__init__.py", [stem]), (f"{stem}.py", None)):
            if path in _modules:
                loader: Any = _Loader(path)
                return util.spec_from_file_location(name, path, loader=loader, submodule_search_locations=folders)
        return None

    def iter_modules(self, prefix: str = "") -> list[tuple[str, bool]]:
        """For pkgutil."""
        inside = [path[len(self._folder) + 1 : -3] for path in _modules if path.startswith(f"{self._folder}/")]
        names = [(name.removesuffix("/__init__"), name.endswith("/__init__")) for name in inside if name != "__init__"]
        return sorted((prefix + name, is_package) for name, is_package in names if "/" not in name)


class _Loader:
    def __init__(self, path: str) -> None:
        self._path = path

    def create_module(self, _spec: object) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        exec(self.get_code(module.__name__), vars(module))  # noqa: S102 - what a loader is for
        if module.__name__ == "asyncio.selector_events":
            # The loop's pair of sockets lets threads and signals wake it. There are none of the three.
            loop = module.BaseSelectorEventLoop
            loop._make_self_pipe = loop._close_self_pipe = loop._write_to_self = lambda _: None  # noqa: SLF001 - no hook

    def get_code(self, _name: str) -> Any:
        return marshal.loads(_modules[self._path][0])  # noqa: S302 - the build's own output

    def get_source(self, _name: str) -> str:
        return util.decode_source(zlib.decompress(_modules[self._path][1]))


# ---- a task


class _SecondLook:
    """Finds a module that the script has just written. Python would notice by the folder's time, which stands still."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, _target: object = None, /
    ) -> machinery.ModuleSpec | None:
        for finder in sys.path_importer_cache.values():
            if isinstance(finder, machinery.FileFinder):
                finder.invalidate_caches()
        return machinery.PathFinder.find_spec(name, path)


def run_task(arguments: bytes, variables: bytes) -> NoReturn:
    """Do what `python ARGUMENTS` does, and exit. Each argument and variable ends with NUL."""
    sys.modules["random"].seed()
    for variable in variables.decode().split("\0")[:-1]:
        name, _, value = variable.partition("=")
        os.environ[name] = value
    sys.orig_argv = arguments.decode().split("\0")[:-1]
    sys.modules["__main__"] = ModuleType("__main__")
    status = 0
    try:
        try:
            _run_main(*sys.orig_argv)
        finally:
            _spare_memory.clear()
    except SystemExit as exiting:
        status = _exit_status(exiting.code)
    except BaseException as error:
        status, trace = 1, error.__traceback__
        while trace is not None and trace.tb_frame.f_globals is globals():
            trace = trace.tb_next
        sys.excepthook(type(error), error.with_traceback(trace), trace)
    try:
        _finalise()
    except MemoryError:
        status = status or 1
    _flush([sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__])
    os._exit(status)


def _run_main(name: str = "python", first: str = "-", *rest: str) -> None:
    main = vars(sys.modules["__main__"])
    main["__builtins__"] = sys.modules["builtins"]
    run_module, lines = sys.modules["runpy"]._run_module_as_main, sys.modules["linecache"].cache  # noqa: SLF001 - as CPython does
    if first in {"-c", "-m"} and not rest:
        _refuse(f"{first} needs an argument")
    if first == "-m":
        _set_path("/")
        sys.argv = ["-m", *rest[1:]]
        run_module(rest[0])
        return
    if first in {"-c", "-"}:
        _set_path("")
        source, sys.argv = (rest[0], [name, *rest[1:]]) if first == "-c" else (sys.stdin.read(), [name, *rest])
        lines[name] = len(source), None, io.StringIO(source).readlines(), name
        code = compile(source, name, "exec", dont_inherit=True)
    else:
        sys.argv = [first, *rest]
        path = os.path.abspath(first)  # noqa: PTH100 - as CPython does
        if sys.modules["pkgutil"].get_importer(path) is not None:  # a folder or a zip file
            _set_path(path)
            run_module("__main__", alter_argv=False)
            return
        _set_path(path.rpartition("/")[0] or "/")
        code = _script(path, main)
    exec(code, main)  # noqa: S102 - the task


def _script(path: str, main: dict[str, Any]) -> CodeType:
    kind = machinery.SourcelessFileLoader if path.endswith(".pyc") else machinery.SourceFileLoader
    loader = kind("__main__", path)
    main.update(__file__=path, __loader__=loader, __cached__=None)
    try:
        content = loader.get_data(path)
    except OSError as error:
        _refuse(f"can't open file {path!r}: {error.strerror}")
    if isinstance(loader, machinery.SourcelessFileLoader) and (code := loader.get_code("__main__")):
        return code
    return compile(content, path, "exec", dont_inherit=True)


def _refuse(message: str) -> NoReturn:
    sys.stderr.write(f"python: {message}\n")
    raise SystemExit(2)


def _set_path(first: str) -> None:
    """Put the task's folders before the standard library. Their modules hide those of the snapshot, too."""
    more = os.environ.get("PYTHONPATH", "").split(":")
    folders = [first, *(os.path.abspath(folder) for folder in more if folder)]  # noqa: PTH100 - as CPython does
    sys.path[:0] = folders
    for folder in folders:
        try:
            entries = os.listdir(folder or ".")  # noqa: PTH208 - pathlib would double the cost of a trivial task
        except OSError:
            continue
        for entry in entries:
            name = entry.removesuffix(".py")
            is_ours = isinstance(getattr(sys.modules.get(name), "__loader__", None), _Loader) and name != "encodings"
            if is_ours and (name != entry or os.access(f"{folder}/{name}/__init__.py", os.F_OK)):
                for hidden in [each for each in sys.modules if each.partition(".")[0] == name]:
                    del sys.modules[hidden]


def _exit_status(code: object) -> int:
    if code is None or isinstance(code, int):
        return (code or 0) & 0xFF
    sys.stderr.write(f"{code}\n")
    return 1


def _finalise() -> None:
    """Do the part of the interpreter's shutdown that a script can notice. All of it would take ten times a short task."""
    atexit._run_exitfuncs()  # noqa: SLF001 - no public way
    kinds = {io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom}
    _flush([each for each in gc.get_objects() if type(each) in kinds])
    sys.modules.pop("__main__", None)
    gc.collect()  # archives that were left open write their last part now


def _flush(streams: list[Any]) -> None:
    for stream in streams:
        try:  # noqa: SIM105 - a task may have a `contextlib` of its own
            stream.flush()
        except (AttributeError, OSError, ValueError):  # None, or closed
            pass
