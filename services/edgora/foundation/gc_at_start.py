"""Shortens the start and the end of Edgora's own processes, a third of which would be garbage collection."""

import atexit
import gc
import sys

_NEW_OBJECTS = 20_000


def collect_seldom() -> None:
    """Collect garbage less often from now on, and not at exit. Call this before the large imports."""
    gc.set_threshold(_NEW_OBJECTS)
    atexit.register(_skip_last_collection)


def _skip_last_collection() -> None:
    # torch's build for CUDA loads triton, which would list all its objects as leaks, after our own last words.
    if "triton" not in sys.modules:
        gc.freeze()
