"""The runtimes that a task can name, and the limits of each. Operators and consortia may allow less.

The ledger applies RUNTIMES and `host_bytes`, so they are part of version 3 of the rules: a change needs a new version.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

__all__ = [
    "CLASSIC",
    "INSTALLED",
    "ONNX",
    "PAGE",
    "PYTHON",
    "PYTHON_PAGES",
    "RUNTIMES",
    "WASI",
    "RuntimeLimits",
    "host_bytes",
]

CLASSIC: Final = ""
"""The runtime of offers that name none: standard streams, a frozen clock, small limits. It never changes."""
WASI: Final = "wasi"
"""The runtime for ordinary programs: files, environment, virtual time and exceptions."""
PYTHON: Final = "python"
"""CPython, in the sandbox of `wasi`. A task's input has the command line of `python`."""
ONNX: Final = "onnx"
"""ONNX Runtime, in the sandbox of `wasi`. A task's files are a model, and its input is tensors (`models`)."""
INSTALLED: Final = (PYTHON, ONNX)
"""The runtimes that a server has only if it installs them. The engine is their module, so an offer names the empty one."""

PAGE: Final = 65_536
"""The size of a page of WASM memory, in bytes."""
_MIB: Final = 2**20
PYTHON_PAGES: Final = 32 * _MIB // PAGE
"""The memory that clients allow for the started interpreter and its standard library."""


@dataclass(frozen=True, slots=True)
class RuntimeLimits:
    """The most that one task of a runtime may ask for."""

    module_bytes: int
    memory_pages: int
    output_bytes: int
    file_bytes: int
    """The size of all input files together."""
    fuel: int


_WASI_LIMITS: Final = RuntimeLimits(
    module_bytes=64 * _MIB,
    memory_pages=2048 * _MIB // PAGE,  # above 2 GiB, addresses are negative as C's int
    output_bytes=256 * _MIB,
    file_bytes=2048 * _MIB,
    fuel=10**13,  # ten minutes of tight floating-point loops, which use some 16 Gfuel a second
)
RUNTIMES: Final[Mapping[str, RuntimeLimits]] = {
    CLASSIC: RuntimeLimits(module_bytes=4 * _MIB, memory_pages=1024, output_bytes=16 * _MIB, file_bytes=0, fuel=10**12),
    WASI: _WASI_LIMITS,
    PYTHON: _WASI_LIMITS,
    ONNX: _WASI_LIMITS,
}

_OVERHEAD_BYTES: Final = {CLASSIC: 4 * _MIB, WASI: 96 * _MIB, PYTHON: 96 * _MIB, ONNX: 96 * _MIB}
"""What a run takes whatever its limits. For `wasi`: a worker process, the stack, blocks of input files and the input."""


def host_bytes(memory_pages: int, output_bytes: int, runtime: str) -> int:
    """Return how much of a server's memory to set aside for a run with these limits.

    The files that a program writes count as its memory. The output exists twice while it is handed over.
    """
    return memory_pages * PAGE + 2 * output_bytes + _OVERHEAD_BYTES.get(runtime, _OVERHEAD_BYTES[WASI])
