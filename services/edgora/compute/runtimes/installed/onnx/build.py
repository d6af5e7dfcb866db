"""Builds the runtime `onnx` from Microsoft's package. No step depends on the machine, so each gives the same bytes."""

import hashlib
import tarfile
from collections.abc import Callable, Sequence
from importlib.resources import files
from pathlib import Path
from typing import Final

from edgora.compute.runtimes.installed.builds import NpmPackage, Recipe
from edgora.compute.runtimes.installed.onnx.linker import link

__all__ = ["RECIPE"]

_REVISION: Final = 1
"""Increase it in each release that changes the build: a consortium moves only to a higher one."""
_PACKAGE: Final = NpmPackage(
    "onnxruntime-web", "1.31.1", "bdccdb9fbb9ab537247c0c734e9b1d2b1b338b4f2a09faa58f0dc1cfa27c312c"
)
_MODULE: Final = "package/dist/ort-wasm-simd-threaded.wasm"


def _build(packages: Sequence[Path], report: Callable[[str], None]) -> bytes:
    report("linking ONNX Runtime")
    with tarfile.open(packages[0], "r|gz") as archive:
        module = archive.extractfile(next(member for member in archive if member.name == _MODULE))
        assert module is not None  # the package is pinned
        return link(module.read())


def _fingerprint() -> str:
    sources = (files(__package__).joinpath(name).read_bytes() for name in ("build.py", "linker.py", "sgemm.py"))
    return hashlib.sha256(b"".join(sources)).hexdigest()[:16]


RECIPE: Final = Recipe(f"ONNX Runtime {_PACKAGE.version}", _REVISION, _fingerprint(), (_PACKAGE,), _build)
