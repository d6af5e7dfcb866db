"""The sources of the kernels that ship with Edgora, and the builder of their binaries.

The build needs only the WASM engine. It replaces each `;; include FILE` line with that file and runs wat2wasm. Then it
writes the binary next to its manifest in wire/kernels/, and records the digest in the manifest.

    python -m edgora.compute.kernels build     write binaries and digests
    python -m edgora.compute.kernels check     rebuild and compare bytes; exit 1 on a difference (CI)
    python -m edgora.compute.kernels measure   print the fuel and speed of each kernel on this machine

*.wat     the sources; a new kernel needs NAME.wat here, and its manifest NAME.json in wire/kernels/
builder   `build` and `check`
measure   `measure`
"""

from edgora.compute.kernels.builder import check, source, write
from edgora.wire.kernels import Kernel, load, names

__all__ = ["Kernel", "check", "load", "names", "source", "write"]
