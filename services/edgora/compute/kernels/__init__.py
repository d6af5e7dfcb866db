"""Builds and measures the binaries of the bundled kernels, whose sources are in `edgora.kernels`.

The build needs only the WASM engine. It replaces each `;; include FILE` line with that file and runs wat2wasm. Then it
writes the binary next to its manifest, and records the digest in the manifest.

    python -m edgora.compute.kernels build     write binaries and digests
    python -m edgora.compute.kernels check     rebuild and compare bytes; exit 1 on a difference (CI)
    python -m edgora.compute.kernels measure   print the fuel and speed of each kernel on this machine
"""

from edgora.compute.kernels.builder import check, source, write
from edgora.kernels import Kernel, load, names

__all__ = ["Kernel", "check", "load", "names", "source", "write"]
