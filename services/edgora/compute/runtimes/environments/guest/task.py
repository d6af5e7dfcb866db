"""Does in a confined child what `python ARGUMENTS` does."""

import atexit
import faulthandler
import gc
import io
import json
import linecache
import os
import runpy
import sys
import threading
import traceback
from contextlib import suppress
from types import ModuleType
from typing import Any

from . import pools, surroundings
from .places import ANSWERED, COMMAND, CONTROL, LOG_BYTES, OUT_OF_MEMORY, PIECE, ROOT, SHOW_STACK

_YEAR_2000_MS = 946_684_800_000
"""Where the sandbox's clock starts too."""


def run(readable: list[str], cores: int) -> int:
    """Return the exit status."""
    with open(COMMAND, "rb") as command:
        argv, variables, seed, is_resident = json.load(command)
    faulthandler.register(SHOW_STACK, 2)
    pools.use_cores(cores, repeats=bool(seed))
    os.environ.update(variable.split("=", 1) for variable in variables)
    start_ms = int(os.environ.pop("EDGORA_TIME_MS", _YEAR_2000_MS))
    if os.environ.pop("EDGORA_LOG_APART", None):
        os.environ["EDGORA_LOG_BYTES"] = str(LOG_BYTES)
    measures = bool(os.environ.pop("EDGORA_REAL_DURATIONS", None))
    surroundings.enter(readable, bytes.fromhex(seed) or None, start_ms, measures=measures)
    stdin = _Calls() if is_resident else io.FileIO(0, closefd=False)
    sys.stdin = io.TextIOWrapper(io.BufferedReader(stdin), "utf-8")
    sys.path[:0] = [f"{ROOT}/{folder.lstrip('/')}" for folder in os.environ.get("PYTHONPATH", "").split(":") if folder]
    atexit._clear()  # noqa: SLF001 - no public way
    status = _status_of(argv)
    vars(threading)["_shutdown"]()  # waits for the threads that are no daemons
    atexit._run_exitfuncs()  # noqa: SLF001 - no public way
    kinds = {io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom}
    _flush([each for each in gc.get_objects() if type(each) in kinds])
    sys.modules.pop("__main__", None)
    gc.collect()  # archives that were left open write their last part now
    _flush([sys.stdout, sys.stderr, sys.__stdout__, sys.__stderr__])
    return status


def _status_of(argv: list[str]) -> int:
    try:
        _run_main(*argv)
    except SystemExit as exiting:
        if exiting.code is None or isinstance(exiting.code, int):
            return (exiting.code or 0) & 0xFF
        sys.stderr.write(f"{exiting.code}\n")
        return 1
    except BaseException as error:
        trace = error.__traceback__
        while trace is not None and trace.tb_frame.f_globals is globals():
            trace = trace.tb_next
        with suppress(MemoryError):
            traceback.print_exception(error.with_traceback(trace))
        return OUT_OF_MEMORY if isinstance(error, MemoryError) else 1
    return 0


def _run_main(name: str = "python", first: str = "-", *rest: str) -> None:
    main = sys.modules["__main__"] = ModuleType("__main__")
    path, source = f"{ROOT}/{first}", b""
    if first == "-m":
        sys.argv, sys.path[:0] = list(rest), [ROOT]
        runpy.run_module(rest[0], run_name="__main__", alter_sys=True)
    elif first in {"-c", "-"}:
        text, *arguments = rest if first == "-c" else (sys.stdin.read(), *rest)
        sys.argv, sys.path[:0], path, source = [name, *arguments], [ROOT], name, text.encode()
        linecache.cache[name] = len(text), None, io.StringIO(text).readlines(), name
    elif first.endswith(".py"):
        sys.argv, sys.path[:0], main.__file__ = [first, *rest], [os.path.dirname(path)], path
        with open(path, "rb") as script:
            source = script.read()
    else:
        sys.argv = [first, *rest]
        runpy.run_path(path, run_name="__main__")
    exec(compile(source, path, "exec", dont_inherit=True), vars(main))  # noqa: S102 - the task


def _flush(streams: list[Any]) -> None:
    for stream in streams:
        with suppress(AttributeError, OSError, ValueError):  # None, or closed
            stream.flush()


class _Calls(io.RawIOBase):
    """The standard input of a resident program. As in the sandbox, to read past the end of a call is to answer it."""

    def __init__(self) -> None:
        self._has_seen_end = False
        read, sync = os.read, os.fsync
        vars(os)["read"] = lambda file, size: read(file, size) if file else self.read(size)
        vars(os)["fsync"] = lambda file: self._say(PIECE) if file in {1, sys.__stdout__} else sync(file)

    def _say(self, word: bytes) -> None:
        os.write(CONTROL, word)
        os.read(CONTROL, 1)

    def readable(self) -> bool:
        return True

    def fileno(self) -> int:
        return 0

    def readinto(self, buffer: Any) -> int:
        if self._has_seen_end:
            self._say(ANSWERED)
        count = os.readv(0, [buffer])
        self._has_seen_end = not count
        return count
