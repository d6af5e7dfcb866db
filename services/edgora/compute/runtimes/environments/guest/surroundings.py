"""Gives Python code what it has in the sandbox: a root folder of its own and, if asked, repeatable clocks and chance.

None of this confines anything. Functions are replaced before any package is imported, since packages keep their own
references to them.
"""

import builtins
import hashlib
import io
import itertools
import os
import random
import selectors
import sys
import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial, update_wrapper
from typing import Any

from .places import ROOT

__all__ = ["enter", "prepare"]

_CLOCKS = ("time", "monotonic", "perf_counter", "process_time", "thread_time")
_WITH_A_PATH = "access chdir listdir lstat mkdir open remove rmdir scandir stat unlink"
_TICK_NS = 1000
"""What each reading adds to a repeatable clock, so that no duration is 0."""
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
    for name in (*_CLOCKS, *(f"{clock}_ns" for clock in _CLOCKS), "sleep"):
        setattr(time, name, _Replaceable(getattr(time, name)))
    for name in (*_WITH_A_PATH.split(), "rename", "replace", "urandom"):
        setattr(os, name, _Replaceable(getattr(os, name)))
    vars(builtins)["open"] = vars(io)["open"] = _Replaceable(open)
    vars(random)["_urandom"] = os.urandom
    vars(os)["cpu_count"] = lambda: 1


def enter(readable: Iterable[str], seed: bytes | None, start_ms: int) -> None:
    """Begin a task. With a seed, it is to give the same on every server."""
    outside = tuple(f"{path}/" for path in (*readable, os.getcwd(), "/proc", os.devnull))
    _replacements.update(dict.fromkeys(_WITH_A_PATH.split(), partial(_in_root, outside, 1)))
    _replacements.update(dict.fromkeys(("rename", "replace"), partial(_in_root, outside, 2)))
    _replacements["scandir"] = partial(_scan, _replacements["scandir"])
    vars(sys.modules["tempfile"])["tempdir"] = os.environ["TMPDIR"] = os.path.join(ROOT, "tmp")
    os.environ["MPLCONFIGDIR"] = os.path.join(ROOT, "tmp")
    if seed is not None:
        _repeat_clocks(start_ms)
        _repeat_chance(seed)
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


def _repeat_clocks(start_ms: int) -> None:
    passed_ns, select_as_usual = 0, selectors.DefaultSelector.select

    def read(first_ns: int, in_seconds: bool, _original: object) -> float:
        nonlocal passed_ns
        passed_ns += _TICK_NS
        return (first_ns + passed_ns) / 1e9 if in_seconds else first_ns + passed_ns

    def sleep(original: Callable[[float], None], seconds: float) -> None:
        nonlocal passed_ns
        original(min(0, seconds))  # raises what it would
        passed_ns += round(1e9 * seconds)

    def select(selector: Any, timeout: float | None = None) -> list[Any]:
        # Another thread needs real time. To skip the wait would make every timeout on its work expire.
        may_be_woken = timeout is None or threading.active_count() > 1
        ready = select_as_usual(selector, timeout) if may_be_woken else []
        time.sleep(0 if ready else timeout or 0)
        return ready

    for clock in _CLOCKS:
        first_ns = 10**6 * start_ms * (clock == "time")
        _replacements[clock], _replacements[f"{clock}_ns"] = (
            partial(read, first_ns, True),
            partial(read, first_ns, False),
        )
    _replacements["sleep"] = sleep
    type.__setattr__(selectors.DefaultSelector, "select", select)  # asyncio sleeps by it


def _repeat_chance(seed: bytes) -> None:
    draws, seed_as_usual = itertools.count(), random.Random.seed

    def seed_generator(generator: random.Random, a: Any = None, version: int = 2) -> None:
        seed_as_usual(generator, os.urandom(32) if a is None else a, version)

    _replacements["urandom"] = lambda _, size: hashlib.shake_256(seed + next(draws).to_bytes(8)).digest(size)
    type.__setattr__(random.Random, "seed", seed_generator)
    vars(random)["seed"] = vars(random)["_inst"].seed
