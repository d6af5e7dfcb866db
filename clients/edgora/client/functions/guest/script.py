"""Runs a user's script as the server's Python would, with the caller's date, and under `watch` and `emulation`.

The arguments of `script_boot` are its settings, and then what `python` would be given.
"""

# ruff: noqa: PTH103, PTH107, PTH109, PTH123 - pathlib takes long to import

import atexit
import json
import os
import sys
import time
from collections.abc import Callable
from types import ModuleType
from typing import Any

RECORD = ".edgora/record"


def run(parts: dict[str, Any], run_main: Callable[..., None]) -> None:
    """`run_main` is the runtime's own way to start a script."""
    name, given, *words = sys.argv
    settings, root = json.loads(given), os.getcwd().rstrip("/") + "/"
    os.remove("tmp/.edgora")
    os.environ.pop("EDGORA_SALT", None)
    # Before version 11 of the rules, the sandbox's clock starts in 2000. To sleep there only sets it.
    time.sleep(max(0, int(os.environ.pop("EDGORA_TIME_MS", "0")) / 1000 - time.time()))
    record = _watch(parts["watch"], root, settings) if "kinds" in settings else lambda *_: None
    parts["emulation"].start(settings, record, root)
    parts["emulation"].rewrite_scripts()
    sys.orig_argv, sys.modules["__main__"] = [name, *words], ModuleType("__main__")
    try:
        run_main(name, *words)
    except (SystemExit, MemoryError):
        raise
    except BaseException as error:
        trace = error.__traceback__
        ours = globals(), run_main.__globals__, vars(parts["emulation"])
        while trace and any(trace.tb_frame.f_globals is each for each in ours):
            trace = trace.tb_next
        if sys.excepthook is sys.__excepthook__:
            __import__("traceback").print_exception(error.with_traceback(trace))
        else:
            sys.excepthook(type(error), error.with_traceback(trace), trace)
        raise SystemExit(1) from None


def _watch(watch: Any, root: str, settings: dict[str, Any]) -> Any:
    """Return what takes a finding. The record is written when the script ends."""
    watcher, plain_exit = watch.Watcher(root, settings["variables"]), os._exit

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
