"""A decorator that compiles the solvers' hot loops with numba, if numba is installed (the `fast` extra).

    @compiled
    def loop(...): ...

Without numba the function runs as plain Python, and both forms must give bit-identical results. So the function may use
only float64, int64, bool and arrays of these types, and only operations that numba and Python evaluate in the same
order. Random numbers come from a `numpy.random.Generator` that the caller passes in; numba draws the same sequence as
NumPy. `loop.py_func` is the plain Python form, and tests compare it with the compiled one.

Machine code is cached next to the source or in numba's cache folder, so only the first run on a machine compiles. A
solver calls its compiled functions once when it is constructed, so that compilation is not timed.

Numba invalidates a function's cache only when that function's own file changes. If you edit a compiled function that
compiled functions in other files call, delete the callers' `*.nbi` cache files.
"""

import importlib
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, cast

from edgora.foundation.systems import lock_file

_COMPILING_S = 120
"""A process that takes longer for one function is not waited for."""

_numba: Any
try:
    _numba = importlib.import_module("numba")
except ModuleNotFoundError:
    _numba = None

COMPILED = _numba is not None and not _numba.config.DISABLE_JIT
"""Whether `@compiled` functions run as machine code: numba is installed, and NUMBA_DISABLE_JIT is not set."""


def compiled[**P, T](kernel: Callable[P, T]) -> Callable[P, T]:
    """Return the function `kernel` wrapped so that its first call compiles it. Without numba, return it unchanged."""
    if not COMPILED:
        return kernel
    dispatcher: Callable[P, T]
    try:
        dispatcher = _numba.njit(cache=True)(kernel)
    except RuntimeError:  # no writable cache folder: compile again in each process
        dispatcher = _numba.njit(kernel)
    else:
        _compile_in_one_process(dispatcher)
    _ignore_literal_values(dispatcher)
    return cast("Callable[P, T]", dispatcher)


def _compile_in_one_process(dispatcher: Any) -> None:
    """Let processes that start together, as a platform's allocators do, take the first one's code from the cache."""
    original, source = dispatcher.compile, dispatcher.py_func

    def compile_first(signature: Any) -> Any:
        dispatcher.compile = original
        folder, name = Path(dispatcher.stats.cache_path), f"{Path(source.__code__.co_filename).stem}.{source.__name__}"
        changed = Path(source.__code__.co_filename).stat().st_mtime
        with ExitStack() as turn:
            with suppress(OSError, ImportError):  # it is then compiled twice
                if not any(index.stat().st_mtime >= changed for index in folder.glob(f"{name}-*.nbi")):
                    _await_lock(turn.enter_context((folder / f"{name}.lock").open("a")).fileno())
            return original(signature)

    dispatcher.compile = compile_first


def _await_lock(descriptor: int) -> None:
    for _ in range(10 * _COMPILING_S):
        if lock_file(descriptor, wait=False):
            return
        time.sleep(0.1)


def _ignore_literal_values(dispatcher: Any) -> None:
    """Make numba compile `dispatcher` once per combination of argument types.

    By default, numba compiles a separate version for each literal value that a compiled caller passes.
    """
    original = dispatcher.get_call_template
    unliteral = _numba.types.unliteral

    def template(arguments: Any, keywords: Any) -> Any:
        return original(tuple(map(unliteral, arguments)), {name: unliteral(kind) for name, kind in keywords.items()})

    dispatcher.get_call_template = template
