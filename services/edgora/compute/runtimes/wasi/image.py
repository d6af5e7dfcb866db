"""The state of an instance that has loaded a model or made its imports, as a file that lives in memory.

A run maps the file privately over its own memory. So its start copies nothing, all runs share the weights, and the
system's page table tells the trace which pages the run has written.

The file has the memory from offset 0, with holes for zeros, then a packed Image, then that one's length.
"""

import ctypes
import mmap
import os
from collections.abc import Iterator
from typing import Final, Self

import msgspec

from edgora.foundation.decoding import prepared
from edgora.wire.tasks.runtimes import PAGE

_STEP: Final = 16 * PAGE
"""Memory is kept or left out in pieces of this size, which bounds the number of mappings."""
_ZEROS: Final = bytes(_STEP)
_LENGTH_BYTES: Final = 4
_MAP_FIXED: Final = 0x10

_libc: Final = ctypes.CDLL(None, use_errno=True)
_libc.mmap.restype = ctypes.c_void_p
_libc.mmap.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_int64)
_libc.madvise.argtypes = (ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int)


class Image(msgspec.Struct, frozen=True):
    size: int
    """Of the memory, in bytes."""
    stretches: list[tuple[int, int]]
    """The start and the end of what is not all zeros."""
    values: list[int]
    """The rest of the state."""

    @classmethod
    def write(cls, file: int, address: int, memory: memoryview, values: list[int], initial_bytes: int = 0) -> None:
        """Move a memory to an empty file. Its content is lost, so that it never exists twice. Raises OSError.

        `initial_bytes` are kept even if they are zeros, because a new instance has data there.
        """
        stretches: list[tuple[int, int]] = []
        for start, piece in _pieces(memory):
            if start < initial_bytes or piece != _ZEROS[: len(piece)]:
                _write(file, piece, start)
                first = stretches.pop()[0] if stretches and stretches[-1][1] == start else start
                stretches.append((first, start + len(piece)))
            _libc.madvise(address + start, len(piece), mmap.MADV_DONTNEED)
        packed = msgspec.msgpack.encode(cls(len(memory), stretches, values))
        _write(file, packed + len(packed).to_bytes(_LENGTH_BYTES, "little"), len(memory))

    @classmethod
    def read(cls, file: int) -> Self:
        end = os.fstat(file).st_size - _LENGTH_BYTES
        length = int.from_bytes(os.pread(file, _LENGTH_BYTES, end), "little")
        return msgspec.msgpack.decode(os.pread(file, length, end - length), type=prepared(cls))

    def map(self, file: int, address: int) -> None:
        """Put the image into a memory of its size that is all zeros. Raises MemoryError."""
        access, flags = mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_PRIVATE | _MAP_FIXED
        for start, end in self.stretches:
            if _libc.mmap(address + start, end - start, access, flags, file, start) != address + start:
                raise MemoryError


def _pieces(memory: memoryview) -> Iterator[tuple[int, bytes]]:
    return ((start, bytes(memory[start : start + _STEP])) for start in range(0, len(memory), _STEP))


def _write(file: int, data: bytes, offset: int) -> None:
    if os.pwrite(file, data, offset) != len(data):
        raise MemoryError
