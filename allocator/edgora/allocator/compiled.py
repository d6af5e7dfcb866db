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
from collections.abc import Callable
from typing import Any, ParamSpec, TypeVar

__all__ = ["COMPILED", "compiled"]

P = ParamSpec("P")
T = TypeVar("T")

_numba: Any
try:
    _numba = importlib.import_module("numba")
except ModuleNotFoundError:
    _numba = None

COMPILED = _numba is not None and not _numba.config.DISABLE_JIT
"""Whether `@compiled` functions run as machine code: numba is installed, and NUMBA_DISABLE_JIT is not set."""


def compiled(kernel: Callable[P, T]) -> Callable[P, T]:
    """Return the function `kernel` wrapped so that its first call compiles it. Without numba, return it unchanged."""
    if not COMPILED:
        return kernel
    dispatcher: Callable[P, T]
    try:
        dispatcher = _numba.njit(cache=True)(kernel)
    except RuntimeError:  # no writable cache folder: compile again in each process
        dispatcher = _numba.njit(kernel)
    _ignore_literal_values(dispatcher)
    return dispatcher


def _ignore_literal_values(dispatcher: Any) -> None:
    """Make numba compile `dispatcher` once per combination of argument types.

    By default, numba compiles a separate version for each literal value that a compiled caller passes.
    """
    original = dispatcher.get_call_template
    unliteral = _numba.types.unliteral

    def template(arguments: Any, keywords: Any) -> Any:
        return original(tuple(map(unliteral, arguments)), {name: unliteral(kind) for name, kind in keywords.items()})

    dispatcher.get_call_template = template
