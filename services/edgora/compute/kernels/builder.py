"""Builds the kernel binaries, which are committed to git, from their WebAssembly text (WAT) sources."""

import re
from typing import Final

import msgspec

from edgora import kernels
from edgora.compute.runtimes.classic.engine import assemble
from edgora.wire.tasks.module import inspect

_INCLUDE: Final = re.compile(r"^\s*;; include (\S+)\n", re.MULTILINE)
_FOLDER: Final = kernels.FOLDER


def source(name: str) -> str:
    """Return a kernel's WAT source with its includes expanded."""
    return with_includes((_FOLDER / name / f"{name}.wat").read_text(encoding="utf-8"))


def with_includes(text: str) -> str:
    """Replace each line `;; include FILE` with that file of `edgora.kernels`."""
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
        kernels.parse_manifest(name, msgspec.json.encode(document))  # only to validate it
        (_FOLDER / name / f"{name}.wasm").write_bytes(wasm)
        manifest_path.write_bytes(msgspec.json.format(msgspec.json.encode(document), indent=2) + b"\n")
