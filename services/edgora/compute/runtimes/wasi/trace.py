"""The trace of a run: a digest of all that it wrote, which a server can know only by running the task.

It covers each page of memory that differs from the module's initial memory, the files that the run wrote, and its
standard output. No sample would do: beside a model's weights, the few pages of the computation would be missed.

The bulk is hashed with GMAC under a fixed key, several times as fast as SHA-256. Collisions could be constructed, but
that is of no use to a server that has to guess the digest of an honest run.
"""

import ctypes
import hashlib
import mmap
import os
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from edgora.wire.tasks.runtimes import PAGE

_UNTRACED_TAIL: Final = 16
"""A write that crosses the end of memory traps, but some processors perform part of it first."""
_PIECE: Final = 2**20
"""The most bytes that are hashed in one call, which may hold the GIL."""
_ZEROS: Final = ctypes.create_string_buffer(PAGE)
_MAYBE_WRITTEN: Final = bytes(flags & 0x40 != 0 or flags & 0xA0 == 0x80 for flags in range(256))
"""By the top byte of an entry of Linux's pagemap: whether the page is swapped out, or present and not a file's."""

_memcmp = (ctypes.cdll.msvcrt if os.name == "nt" else ctypes.PyDLL(None))["memcmp"]
_memcmp.argtypes = (ctypes.c_void_p, ctypes.c_void_p, ctypes.c_size_t)


def trace(memory: tuple[int, memoryview], initial: tuple[int, memoryview], files: Iterable[bytearray]) -> bytes:
    """Return the digest. `memory` and the untouched `initial` memory are each an address and the bytes there."""
    (address, view), (initial_address, initial_view) = memory, initial
    bulk = Cipher(algorithms.AES(bytes(16)), modes.GCM(bytes(12))).encryptor()
    layout = hashlib.sha256()
    for start in _touched_pages(address, len(view)):
        size = min(PAGE, len(view) - _UNTRACED_TAIL - start)
        if _memcmp(address + start, initial_address + start if start < len(initial_view) else _ZEROS, size):
            layout.update(start.to_bytes(4, "little"))
            bulk.authenticate_additional_data(view[start : start + size])
    for content in files:
        layout.update(len(content).to_bytes(8, "little"))
        with memoryview(content) as whole:
            for start in range(0, len(whole), _PIECE):
                bulk.authenticate_additional_data(whole[start : start + _PIECE])
    bulk.finalize()
    return hashlib.sha256(layout.digest() + bulk.tag).digest()


def _touched_pages(address: int, size: int) -> Iterable[int]:
    """Return the offsets of the pages that may have changed. This only saves time: all pages give the same trace."""
    starts = range(0, size, PAGE)
    flags = _page_flags(address, size) if sys.platform == "linux" else b""
    if len(flags) != size // mmap.PAGESIZE or not any(flags):  # some sandboxes report nothing
        return starts
    return [start for start in starts if 1 in flags[start // mmap.PAGESIZE : (start + PAGE) // mmap.PAGESIZE]]


def _page_flags(address: int, size: int) -> bytes:
    """Return 1 for each of the system's pages that this process may have written, else 0; nothing if it is unknown."""
    try:
        with Path("/proc/self/pagemap").open("rb", buffering=0) as pagemap:
            entries = os.pread(pagemap.fileno(), size // mmap.PAGESIZE * 8, address // mmap.PAGESIZE * 8)
    except OSError:
        return b""
    return entries[7::8].translate(_MAYBE_WRITTEN)
