"""onnxruntime with the options that fix its bits, and the inputs of trial runs. No other module imports it."""

import ctypes
import importlib
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from hashlib import shake_128
from math import prod
from pathlib import Path
from types import ModuleType
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from edgora.compute.runtimes.own_models.folder import Input

Array = NDArray[Any]
_ALIGNMENT: Final = 64
_MAX_TRIAL_NUMBERS: Final = 2**26
"""Of one input. Every start of a worker repeats the trials."""
_ONLY_FATAL: Final = 4
"""Lesser messages may quote an input."""


def _onnxruntime() -> ModuleType:
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"  # its wheel reads this when it loads, and else reports to its makers
    module = importlib.import_module("onnxruntime")
    module.disable_telemetry_events()
    module.set_default_logger_severity(_ONLY_FATAL)
    return module


def version() -> str:
    return str(_onnxruntime().__version__)


class RunFailed(Exception):
    """onnxruntime could not load a model, or run it on an input. Its own exceptions have no common base."""


@contextmanager
def library_errors(*passed_on: type[Exception]) -> Iterator[None]:
    """Raise RunFailed or MemoryError for whatever else goes wrong."""
    try:
        yield
    except Exception as error:
        if isinstance(error, (MemoryError, *passed_on)):
            raise
        if any(words in str(error) for words in ("bad_alloc", "Failed to allocate", "Could not allocate")):
            raise MemoryError from None
        raise RunFailed(str(error)) from None


def return_free_memory() -> None:
    with suppress(AttributeError):  # only glibc has it
        ctypes.CDLL(None).malloc_trim(0)


class Session:
    def __init__(self, graph: Path | bytes, *, optimised: bool = True) -> None:
        """Raises RunFailed."""
        onnxruntime = _onnxruntime()
        options, levels = onnxruntime.SessionOptions(), onnxruntime.GraphOptimizationLevel
        options.graph_optimization_level = levels.ORT_ENABLE_ALL if optimised else levels.ORT_DISABLE_ALL
        options.intra_op_num_threads = options.inter_op_num_threads = 1
        options.log_severity_level = _ONLY_FATAL
        # Both would keep the memory of the largest run, and of every shape, for good.
        options.enable_cpu_mem_arena = options.enable_mem_pattern = False
        try:
            self._session = onnxruntime.InferenceSession(graph, options, ["CPUExecutionProvider"])
        except Exception as error:
            raise RunFailed(str(error)) from None
        self._session.disable_fallback()

    def run(self, inputs: Mapping[str, Array], outputs: Sequence[str]) -> list[Array]:
        """Raises RunFailed or MemoryError."""
        with library_errors():
            arrays: list[Array] = self._session.run(list(outputs), dict(inputs))
        return arrays


def aligned(data: bytes | memoryview, dtype: str, shape: Sequence[int]) -> Array:
    """Return an array on a fixed boundary. Vector code sums in an order that depends on where its data begin."""
    room = np.empty(len(data) + _ALIGNMENT, np.uint8)
    start = -room.ctypes.data % _ALIGNMENT
    window = room[start : start + len(data)]
    window[:] = np.frombuffer(data, np.uint8)
    return window.view(dtype).reshape(shape)


def trial_inputs(inputs: Iterable[Input], lengths: Mapping[str, int]) -> dict[str, Array]:
    """Return the same noise on every machine. Wide integers are 0 or 1, which is a valid index, mask or token.

    Raises RunFailed.
    """
    arrays = {}
    for tensor in inputs:
        shape = [lengths[length] if isinstance(length, str) else length for length in tensor.shape]
        if prod(shape) > _MAX_TRIAL_NUMBERS:
            raise RunFailed(f"{tensor.name!r} would have more than {_MAX_TRIAL_NUMBERS:,} numbers")
        dtype = np.dtype(tensor.dtype)
        noise: Array = np.frombuffer(shake_128(tensor.name.encode()).digest(prod(shape)), np.uint8)
        if dtype.kind == "f":
            noise = noise / 255
        elif dtype.kind == "b" or dtype.itemsize > 1:
            noise = noise >= 64
        arrays[tensor.name] = aligned(noise.astype(dtype).tobytes(), tensor.dtype, shape)
    return arrays
