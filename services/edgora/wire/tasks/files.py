"""The format in which files travel and are stored: chunks, and the manifest that lists them (protocol.md 3).

    manifest = uint8 sealed || uint64 size of the plaintext || SHA-256 of each chunk as it is stored
    id       = SHA-256(manifest)

Whoever knows an id can check the manifest, and with it every chunk on its own. So chunks may come from anybody, in any
order. The hash is SHA-256 and not keccak, because processors and browsers compute it several times faster.
"""

from collections.abc import Container
from dataclasses import dataclass
from functools import cache
from hashlib import sha256
from struct import Struct
from typing import Self

from edgora.wire.errors import WireError
from edgora.wire.tasks.runtimes import RUNTIMES, WASI

CHUNK_BYTES = 2**20
"""The plaintext in one chunk. Decrypting it takes under a millisecond."""
_SEAL_BYTES = 12 + 16  # nonce and tag
_HASH_BYTES = 32
_HEAD = Struct(">BQ")
MAX_CHUNK_BYTES = CHUNK_BYTES + _SEAL_BYTES
MAX_RUN_CHUNKS = 4
"""A run is what one request carries: consecutive chunks, joined. A request costs as much as checking two chunks."""
MAX_CHUNKS = RUNTIMES[WASI].file_bytes // CHUNK_BYTES
MAX_MANIFEST_BYTES = _HEAD.size + MAX_CHUNKS * _HASH_BYTES
MEDIA_TYPE = "application/octet-stream"


def chunk_count(size: int) -> int:
    return -(-size // CHUNK_BYTES)


def run_from(first: int, wanted: Container[int], most: int) -> range:
    """Return the longest run of at most so many chunks that goes on from `first` with wanted ones."""
    return range(first, next((index for index in range(first + 1, first + most) if index not in wanted), first + most))


@cache
def reuse_chunk_memory() -> None:
    """Have the C library keep freed chunks. Else it returns each to the system, and new pages cost more than hashing them.

    glibc keeps up to twice the largest block that it has seen freed. This one is never touched, so it takes no memory.
    """
    bytes(30 * CHUNK_BYTES)


def file_path(file_id: bytes) -> str:
    return f"/v1/files/0x{file_id.hex()}"


def manifest_path(file_id: bytes) -> str:
    return f"{file_path(file_id)}/manifest"


def chunk_path(file_id: bytes, index: int, count: int = 1) -> str:
    return f"{file_path(file_id)}/chunks/{index}" + (f"?count={count}" if count > 1 else "")


@dataclass(frozen=True, slots=True, repr=False)
class Manifest:
    id: bytes
    sealed: bool
    size: int
    """The bytes of plaintext."""
    packed: bytes

    @classmethod
    def of(cls, size: int, hashes: bytes, *, sealed: bool) -> Self:
        """`hashes` are those of all chunks, joined."""
        return cls.unpack(_HEAD.pack(sealed, size) + hashes)

    @classmethod
    def unpack(cls, packed: bytes, file_id: bytes | None = None) -> Self:
        """Raises WireError if `packed` is not a manifest, or not that of `file_id`."""
        actual = sha256(packed).digest()
        if file_id not in {None, actual}:
            fix = "a file's id is the SHA-256 of its manifest"
            raise WireError(f"the manifest hashes to 0x{actual.hex()}, not to the file's id", field="body", fix=fix)
        if not _HEAD.size <= len(packed) <= MAX_MANIFEST_BYTES or packed[0] > 1:
            detail = f"a manifest has {_HEAD.size} to {MAX_MANIFEST_BYTES} bytes, and starts with 0 or 1"
            raise WireError(detail, field="body")
        sealed, size = _HEAD.unpack_from(packed)
        if len(packed) != _HEAD.size + chunk_count(size) * _HASH_BYTES:
            raise WireError(f"the manifest of {size:,} bytes must list {chunk_count(size):,} hashes", field="body")
        return cls(actual, bool(sealed), size, packed)

    @staticmethod
    def length(head: bytes) -> int:
        """Return the length of the manifest that starts with `head`, which has at least nine bytes."""
        size: int = _HEAD.unpack_from(head)[1]
        return _HEAD.size + chunk_count(size) * _HASH_BYTES

    @property
    def chunks(self) -> int:
        return chunk_count(self.size)

    @property
    def stored_bytes(self) -> int:
        """The length of all chunks together."""
        return self.size + self.chunks * self._overhead

    @property
    def _overhead(self) -> int:
        return _SEAL_BYTES if self.sealed else 0

    def plain_length(self, index: int) -> int:
        return min(CHUNK_BYTES, self.size - index * CHUNK_BYTES)

    def span(self, index: int) -> tuple[int, int]:
        """Return the offset and the length of a chunk, if all chunks are joined."""
        return index * (CHUNK_BYTES + self._overhead), self.plain_length(index) + self._overhead

    def cut(self, first: int, run: bytes) -> dict[int, memoryview]:
        """Return the chunks of a run by index, unchecked. Whatever does not fit is part of the last one."""
        view, step = memoryview(run), CHUNK_BYTES + self._overhead
        count = max(1, min(-(-len(run) // step), self.chunks - first))
        return {first + n: view[n * step : (n + 1) * step if n < count - 1 else None] for n in range(count)}

    def matches(self, index: int, chunk: bytes | memoryview) -> bool:
        start = _HEAD.size + index * _HASH_BYTES
        return len(chunk) == self.span(index)[1] and sha256(chunk).digest() == self.packed[start : start + _HASH_BYTES]

    def __repr__(self) -> str:
        return f"Manifest(0x{self.id.hex()}, {self.size} bytes)"
