"""Engines with their loaded modules. Those of the bundled kernels are kept, since loading takes longer than a small run."""

from collections import defaultdict, deque
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import wasmtime

from edgora.compute.runtimes.classic.engine import new_engine

_MOST_IDLE = 8
"""Of each kernel."""


class LoadedEngine:
    """One run uses it at a time, because an interruption concerns all of an engine's runs."""

    def __init__(self, *, portable: bool) -> None:
        self.engine = new_engine(portable=portable)
        self._modules: dict[bytes, wasmtime.Module] = {}

    def module(self, code: bytes) -> wasmtime.Module:
        """Load machine code. A module has no state: memory and globals belong to a run's own store."""
        if code not in self._modules:
            self._modules[code] = wasmtime.Module.deserialize(self.engine, code)
        return self._modules[code]


_idle = defaultdict[tuple[bytes, bool], deque[LoadedEngine]](partial(deque, maxlen=_MOST_IDLE))


@contextmanager
def engine_for(digest: bytes, *, is_kept: bool, portable: bool) -> Iterator[LoadedEngine]:
    """Yield an engine for one run of a module. Nothing may interrupt it after the block."""
    idle = _idle[digest, portable] if is_kept else deque[LoadedEngine]()
    try:
        loaded = idle.pop()
    except IndexError:
        loaded = LoadedEngine(portable=portable)
    yield loaded
    idle.append(loaded)
