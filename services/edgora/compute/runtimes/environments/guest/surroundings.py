"""Gives Python code what it has in the sandbox: a root folder of its own and, if asked, a run that repeats.

None of this confines anything. Functions are replaced before any package is imported, since packages keep their own
references to them.
"""

import builtins
import ctypes
import hashlib
import io
import itertools
import os
import random
import sys
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial, update_wrapper
from types import FrameType
from typing import Any

from .places import PACKAGES, ROOT

_CLOCKS = ("time", "monotonic", "perf_counter", "process_time", "thread_time")
_WITH_A_PATH = "access chdir listdir lstat mkdir open remove rmdir scandir stat unlink"
_TICKS_PER_S = 2**20
"""Each reading adds a tick to a repeatable clock, so that no duration is 0. A power of two keeps differences exact."""
_LIBRARY_FILES = (f"{PACKAGES}/", "<edgora ")
"""The environment's packages, and the client's code that calls a function."""
_ARCHIVERS = frozenset(("gzip", "tarfile", "zipfile"))
_SQLITE_PRNG_SEED = 28
_PROCESS_ID = 2**22
"""Linux gives it to no process."""
_replacements: dict[str, Callable[..., Any]] = {}
"""Each gets the original function, and its arguments."""


class _Replaceable:
    """Like a built-in function, it does not become a method in a class, and is pickled by its name."""

    def __init__(self, original: Callable[..., Any]) -> None:
        self._original, self._name = original, original.__name__
        update_wrapper(self, original)

    def __call__(self, /, *arguments: Any, **options: Any) -> Any:
        if self._name in _replacements:
            return _replacements[self._name](self._original, *arguments, **options)
        return self._original(*arguments, **options)

    def __reduce__(self) -> str:
        return self._name


def prepare() -> None:
    for name in (*_CLOCKS, *(f"{clock}_ns" for clock in _CLOCKS), "sleep", "gmtime", "localtime"):
        setattr(time, name, _Replaceable(getattr(time, name)))
    for name in (*_WITH_A_PATH.split(), "rename", "replace", "urandom", "getpid", "kill"):
        setattr(os, name, _Replaceable(getattr(os, name)))
    vars(builtins)["open"] = vars(io)["open"] = _Replaceable(open)
    vars(random)["_urandom"] = os.urandom
    vars(os)["cpu_count"] = lambda: 1


def enter(readable: Iterable[str], seed: bytes | None, start_ms: int, *, measures: bool) -> None:
    """Begin a task. With a seed, it is to give the same on every server, apart from durations if it `measures` them."""
    outside = tuple(f"{path}/" for path in (*readable, os.getcwd(), "/proc", os.devnull))
    _replacements.update(dict.fromkeys(_WITH_A_PATH.split(), partial(_in_root, outside, 1)))
    _replacements.update(dict.fromkeys(("rename", "replace"), partial(_in_root, outside, 2)))
    _replacements["scandir"] = partial(_scan, _replacements["scandir"])
    vars(sys.modules["tempfile"])["tempdir"] = os.environ["TMPDIR"] = os.path.join(ROOT, "tmp")
    os.environ["MPLCONFIGDIR"] = os.path.join(ROOT, "tmp")
    if seed is not None:
        _repeat_clocks(start_ms, measures=measures)
        _repeat_chance(seed)
        _repeat_process_id()
    # Or each child would go on from the state of the warm process.
    random.seed(os.urandom(32))
    if generator := sys.modules.get("numpy.random"):
        generator.seed(list(os.urandom(32)))
    if torch := sys.modules.get("torch"):
        torch.default_generator.manual_seed(int.from_bytes(os.urandom(7)))


def _in_root(outside: tuple[str, ...], paths: int, original: Any, /, *arguments: Any, **options: Any) -> Any:
    moved = list(arguments)
    for place, given in enumerate(arguments[:paths]):
        path = os.fspath(given) if isinstance(given, os.PathLike) else given
        if isinstance(path, str) and path.startswith("/") and not f"{path}/".startswith(outside):
            moved[place] = ROOT + path
    try:
        result = original(*moved, **options)
    except OSError as error:
        if moved and moved[0] is not arguments[0]:
            error.filename = os.fspath(arguments[0])
        raise
    if isinstance(result, io.IOBase) and moved and moved[0] is not arguments[0]:
        binary: Any = getattr(result, "buffer", result)
        with suppress(AttributeError):
            getattr(binary, "raw", binary).name = os.fspath(arguments[0])
    return result


class _Entry:
    """An `os.DirEntry` with the path by which the task knows it."""

    def __init__(self, folder: str, entry: os.DirEntry[str]) -> None:
        self._entry, self.path = entry, os.path.join(folder, entry.name)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._entry, name)

    def __fspath__(self) -> str:
        return self.path


class _Listing(itertools.chain[_Entry]):
    def __enter__(self) -> Any:
        return self

    def close(self, *_: object) -> None:
        pass

    __exit__ = close


def _scan(in_root: Any, original: Any, /, path: Any = None) -> Any:
    entries = in_root(original, path)
    folder = os.fspath(path) if isinstance(path, os.PathLike) else path
    return _Listing([_Entry(folder, each) for each in entries]) if str(folder).startswith("/") else entries


def _library() -> str | None:
    """Return the library that has called a replaced function, or None for the task's own code.

    The standard library waits and measures for whoever calls it, so it counts as the task's, unless it dates a file.
    """
    frame: FrameType | None = sys._getframe()  # noqa: SLF001 - `inspect` is too slow for each reading of a clock
    # The client's watcher wraps `os.stat` for everybody.
    while frame is not None and (frame.f_globals is globals() or frame.f_code.co_filename == "<edgora watch>"):
        frame = frame.f_back
    if frame is None:
        return None
    package = str(frame.f_globals.get("__name__")).partition(".")[0]
    return package if frame.f_code.co_filename.startswith(_LIBRARY_FILES) or package in _ARCHIVERS else None


def _repeat_clocks(start_ms: int, *, measures: bool) -> None:
    """Give a clock that counts its readings to what dates a file, and to all libraries unless the task `measures`.

    Each library counts for itself in each thread, because the order in which threads run does not repeat.
    """
    ticks, began_ns = threading.local(), time.monotonic_ns()

    def advance(library: str, count: int) -> int:
        passed: int = vars(ticks).get(library, 0) + count
        vars(ticks)[library] = passed
        return passed

    def read(is_date: bool, in_seconds: bool, original: Callable[[], float], *, for_calendar: bool = False) -> float:
        if (library := _library()) is not None and (not measures or for_calendar or library in _ARCHIVERS):
            passed = advance(library, 1) + is_date * (start_ms * _TICKS_PER_S // 1000)
            return passed / _TICKS_PER_S if in_seconds else passed * 10**9 // _TICKS_PER_S
        if not is_date:
            return original()
        now_ns = 10**6 * start_ms + time.clock_gettime_ns(time.CLOCK_MONOTONIC) - began_ns
        return now_ns / 1e9 if in_seconds else now_ns

    def sleep(original: Callable[[float], None], seconds: float) -> None:
        original(seconds)
        if (library := _library()) is not None:
            advance(library, round(seconds * _TICKS_PER_S))

    def split(original: Callable[[float], object], seconds: float | None = None) -> object:
        return original(read(True, True, time.time, for_calendar=True) if seconds is None else seconds)

    def stat(in_root: Any, /, *arguments: Any, **options: Any) -> Any:
        found = in_root(*arguments, **options)
        if _library() not in _ARCHIVERS:
            return found
        # The server has made the file just now, as a user of its own.
        return os.stat_result((*found[:4], 0, 0, found.st_size, *[start_ms // 1000] * 3))

    for clock in _CLOCKS:
        _replacements[clock] = partial(read, clock == "time", True)
        _replacements[f"{clock}_ns"] = partial(read, clock == "time", False)
    _replacements.update(sleep=sleep, gmtime=split, localtime=split)
    _replacements.update({name: partial(stat, _replacements[name]) for name in ("stat", "lstat")})
    os.environ.setdefault("SOURCE_DATE_EPOCH", str(start_ms // 1000))  # matplotlib dates its files by it


def _repeat_process_id() -> None:
    real = os.getpid()
    _replacements["getpid"] = lambda _: _PROCESS_ID
    _replacements["kill"] = lambda kill, process, signal: kill(real if process == _PROCESS_ID else process, signal)


def _repeat_chance(seed: bytes) -> None:
    draws, seed_as_usual = itertools.count(), random.Random.seed

    def seed_generator(generator: random.Random, a: Any = None, version: int = 2) -> None:
        seed_as_usual(generator, os.urandom(32) if a is None else a, version)

    _replacements["urandom"] = lambda _, size: hashlib.shake_256(seed + next(draws).to_bytes(8)).digest(size)
    type.__setattr__(random.Random, "seed", seed_generator)
    vars(random)["seed"] = vars(random)["_inst"].seed
    # SQLite has a generator of its own, with which it salts a write-ahead log. A seed of 0 would mean none.
    with suppress(KeyError, AttributeError, OSError):
        sqlite = ctypes.CDLL(getattr(sys.modules["_sqlite3"], "__file__", None), os.RTLD_NOLOAD)
        sqlite.sqlite3_test_control(_SQLITE_PRNG_SEED, int.from_bytes(seed[:4]) >> 1 | 1, None)
