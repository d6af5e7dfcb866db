"""Runs a user's script as the server's Python would, with the caller's date, and under `watch`, `zone` and `emulation`.

The arguments of `script_boot` are its settings, and then what `python` would be given.
"""

# ruff: noqa: PTH103, PTH107, PTH109, PTH123 - pathlib takes long to import

import atexit
import builtins
import json
import marshal
import os
import sys
import time
from collections.abc import Callable
from importlib.util import MAGIC_NUMBER
from types import ModuleType
from typing import Any

RECORD = ".edgora/record"
_LIBRARY = json.__file__.rpartition("/json/")[0]
_compile, _standard = compile, sys.modules.copy()


def _import(name: str, *rest: Any) -> Any:
    """Once the script has started, a file of its own may hide a module."""
    return _standard.get(name) or __import__(name, *rest)


def _load(name: str, source: bytes, magic: bytes, code: bytes, **variables: Any) -> Any:
    module = ModuleType(name)
    vars(module).update(variables)
    exec(marshal.loads(code) if magic == MAGIC_NUMBER else _compile(source, f"<edgora {name}>", "exec"), vars(module))  # noqa: S102, S302 - our own code
    return module


def run(parts: dict[str, Any], run_main: Callable[..., None]) -> None:
    """`run_main` is the runtime's own way to start a script."""
    name, given, *words = sys.argv
    settings, root = json.loads(given), os.getcwd().rstrip("/") + "/"
    os.remove("tmp/.edgora")
    os.environ.pop("EDGORA_SALT", None)
    # Before version 11 of the rules, the sandbox's clock starts in 2000. To sleep there only sets it.
    time.sleep(max(0, int(os.environ.pop("EDGORA_TIME_MS", "0")) / 1000 - time.time()))
    recorders: list[Any] = []
    if "zone" in settings:
        (zone := _load("zone", *parts["zone"])).start(settings["zone"], root)
        recorders = zone.recorders
    record = _watch(parts, root, settings) if "kinds" in settings else lambda *_: None
    recorders.append(record)
    _emulate(parts["emulation"], settings, record)
    sys.orig_argv, sys.modules["__main__"] = [name, *words], ModuleType("__main__")
    try:
        run_main(name, *words)
    except (SystemExit, MemoryError):
        raise
    except BaseException as error:
        trace = error.__traceback__
        while trace and (
            trace.tb_frame.f_globals is run_main.__globals__ or trace.tb_frame.f_code.co_filename.startswith("<edgora ")
        ):
            trace = trace.tb_next
        if sys.excepthook is sys.__excepthook__:
            __import__("traceback").print_exception(error.with_traceback(trace))
        else:
            sys.excepthook(type(error), error.with_traceback(trace), trace)
        raise SystemExit(1) from None


def _emulate(part: Any, settings: dict[str, Any], record: Any) -> None:
    """Have `emulation` compile the script and its own modules, if they have one of its words. Few scripts need it."""
    loaded: list[Any] = []

    def emulation() -> Any:
        if not loaded:
            loaded.append(_load("emulation", *part, __builtins__=vars(builtins) | {"__import__": _import}))
            loaded[0].start(settings, record)
        return loaded[0]

    def compiling(source: Any, filename: Any, mode: str, flags: int = 0, *rest: Any, **more: Any) -> Any:
        path = os.fsdecode(filename)
        is_own = "/site-packages/" not in path and not path.startswith(("<", "/proc/self/fd/6", _LIBRARY))
        if is_own and mode == "exec" and not flags and isinstance(source, str | bytes):
            text = source if isinstance(source, str) else source.decode("latin-1")
            if "struct" in text or ".cast(" in text:
                emulation().use_struct_sizes()
            if any(word in text for word in settings["words"]):
                return emulation().compiled(source, filename)
        return _compile(source, filename, mode, flags, *rest, **more)

    if "text" in settings:
        emulation()
    vars(builtins)["compile"] = compiling


def _watch(parts: dict[str, Any], root: str, settings: dict[str, Any]) -> Any:
    """Return what takes a finding. The record is written when the script ends."""
    loaded: dict[str, Any] = {}

    def load(name: str) -> Any:
        return loaded.get(name) or loaded.setdefault(name, _load(name, *parts[name]))

    watcher, plain_exit = load("watch").Watcher(root, load, settings["variables"]), os._exit

    def write_record() -> None:
        watcher.is_listening = False
        found = watcher.findings()
        # Most scripts only write files, which their caller gets anyway.
        if any(kind in settings["kinds"] or path.startswith("/tmp/") for kind, path, _ in found):  # noqa: S108 - the task's
            watcher.return_files()
            os.makedirs(root + ".edgora", exist_ok=True)
            with open(root + RECORD, "wb") as file:
                file.write(json.dumps(found).encode())

    def leave(status: int) -> None:
        write_record()
        plain_exit(status)

    vars(os)["_exit"] = leave
    atexit.register(write_record)
    if "stdin" in settings["kinds"]:
        watcher.tap_input()
    watcher.listen()
    return watcher.record
