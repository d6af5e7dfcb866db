"""Builds the kernel binaries, which are committed to git, from their WebAssembly text (WAT) sources."""

import re
from importlib.resources import files
from pathlib import Path
from typing import Final

import msgspec

from edgora import kernels
from edgora.compute.runtimes.classic.engine import assemble
from edgora.kernels import Manifest
from edgora.wire.tasks.module import inspect

__all__ = ["binary", "check", "source", "write"]

_INCLUDE: Final = re.compile(r"^\s*;; include (\S+)\n", re.MULTILINE)
_FOLDER: Final = Path(str(files(kernels.__name__)))
"""Holds a folder for each kernel, and the WAT files that several of them include."""


def source(name: str) -> str:
    """Return a kernel's WAT source with its includes expanded."""
    text = (_FOLDER / name / f"{name}.wat").read_text(encoding="utf-8")
    return _INCLUDE.sub(lambda match: (_FOLDER / match[1]).read_text(encoding="utf-8"), text)


def binary(name: str) -> bytes:
    """Build a kernel's WASM binary from its source."""
    return assemble(source(name))


def check() -> list[str]:
    """Return the names of the kernels whose committed binary or digest differs from a fresh build."""
    stale = []
    for name in kernels.names():
        kernel = kernels.load(name)
        wasm = binary(name)
        if kernel.wasm != wasm or kernel.digest != inspect(wasm).digest:
            stale.append(name)
    return stale


def write() -> None:
    """Write every binary and record its digest in its manifest."""
    for name in kernels.names():
        wasm = binary(name)
        manifest_path = _FOLDER / name / f"{name}.json"
        document = msgspec.json.decode(manifest_path.read_bytes(), type=dict[str, object])
        document["digest"] = inspect(wasm).digest.hex()
        msgspec.convert(document, Manifest)  # only to validate it
        (_FOLDER / name / f"{name}.wasm").write_bytes(wasm)
        manifest_path.write_bytes(msgspec.json.format(msgspec.json.encode(document), indent=2) + b"\n")
