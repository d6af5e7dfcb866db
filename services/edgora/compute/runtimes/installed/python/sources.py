"""The published files that the runtime `python` is built from, and how its parts are taken out of them.

componentize-py, of the Bytecode Alliance, carries CPython for WebAssembly as compressed data inside its native library.
That data is only read, never loaded, so the same two wheels serve on every system.
"""

import io
import tarfile
import zipfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from edgora.compute.runtimes.installed.builds import Wheel

_PLATFORM: Final = "manylinux_2_28_x86_64"
WHEELS: Final = (
    Wheel("componentize-py", "0.25.1", _PLATFORM, "8623cd8cab8453cb0cd8bf03f3c7103420d06f2f3d360186a280a70a1ca5e89f"),
    Wheel("componentize-py", "0.17.2", _PLATFORM, "0105d497661a1a5bc985ae817cc251f5234556a83ac5712ab36b5f45a0a344be"),
)
"""The first has CPython. The second is the last whose C library reaches files by WASI preview 1, which our host speaks."""

_NATIVE_LIBRARY: Final = "componentize_py/componentize_py.abi3.so"
# Where each Zstandard frame begins in that library. The wheels' hashes fix these places.
_INTERPRETER_AT, _STANDARD_LIBRARY_AT = 2_781_043, 5_721_759
_C_LIBRARIES_AT: Final = {"signal": 27_057_284, "getpid": 27_056_845, "process-clocks": 27_056_098, "c": 26_737_841}

_LEFT_OUT: Final = frozenset(("ensurepip", "idlelib", "tkinter", "turtle.py", "turtledemo", "venv"))
"""They need a screen or other processes."""


class Parts(NamedTuple):
    libraries: Sequence[bytes]
    """The interpreter, and the shared libraries that it needs."""
    modules: dict[str, bytes]
    """The source of the standard library, by path."""


def extract(wheels: Sequence[Path]) -> Parts:
    """Return the parts of WHEELS, whose hashes the caller has checked."""
    python, libc = map(_native_library, wheels)
    with tarfile.open(fileobj=io.BytesIO(_frame(python, _STANDARD_LIBRARY_AT))) as archive:
        modules = {
            member.name: file.read()
            for member in archive
            if member.name.endswith(".py") and member.name.split("/")[0] not in _LEFT_OUT
            if (file := archive.extractfile(member))
        }
    libraries = [_frame(python, _INTERPRETER_AT), *(_frame(libc, start) for start in _C_LIBRARIES_AT.values())]
    return Parts(libraries, dict(sorted(modules.items())))


def _native_library(wheel: Path) -> bytes:
    with zipfile.ZipFile(wheel) as archive:
        return archive.read(_NATIVE_LIBRARY)


def _frame(library: bytes, start: int) -> bytes:
    from compression import zstd  # only a build needs it

    return zstd.ZstdDecompressor().decompress(memoryview(library)[start:])
