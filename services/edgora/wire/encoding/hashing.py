"""keccak-256 and Merkle trees (ledger.md 2).

A leaf is H(0x00 || data), and an inner node is H(0x01 || left || right). The last node of a level moves up unchanged if
it has no sibling. The root of an empty tree is H("").
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import lru_cache
from typing import cast

from tiny_keccak import keccak256

from edgora.wire.units import Digest

keccak = cast(Callable[[bytes], Digest], keccak256)
"""Return the keccak-256 hash of the bytes."""

EMPTY_ROOT = keccak(b"")
_LARGE_BYTES = 2**20


def keccak_large(data: bytes) -> Digest:
    """As `keccak`, for a thread of a node. `keccak` holds the GIL, which stops the event loop for 5 ms a megabyte."""
    if len(data) > _LARGE_BYTES:
        with suppress(ImportError):  # it comes with the extra `node`
            from Crypto.Hash.keccak import new

            return Digest(new(data=data, digest_bits=256).digest())
    return keccak(data)


def merkle_leaf(data: bytes) -> Digest:
    return keccak(b"\x00" + data)


def _parents(row: Sequence[bytes]) -> list[bytes]:
    paired = [keccak(b"\x01" + row[i] + row[i + 1]) for i in range(0, len(row) - 1, 2)]
    unpaired = row[2 * len(paired) :]
    return [*paired, *unpaired]


def merkle_root(leaves: Sequence[bytes]) -> Digest:
    if not leaves:
        return EMPTY_ROOT
    row: list[bytes] = [merkle_leaf(leaf) for leaf in leaves]
    while len(row) > 1:
        row = _parents(row)
    return Digest(row[0])


def merkle_path(leaves: Sequence[bytes], index: int) -> list[bytes]:
    """Sibling hashes from a leaf up to the root. A node that moves up unchanged has no sibling."""
    if not 0 <= index < len(leaves):
        raise IndexError(index)
    path: list[bytes] = []
    for row in _rows(tuple(leaves)):
        sibling = index ^ 1
        if sibling < len(row):
            path.append(row[sibling])
        index //= 2
    return path


@lru_cache(64)  # each transaction of a block gets its own proof from the same tree
def _rows(leaves: tuple[bytes, ...]) -> Sequence[Sequence[bytes]]:
    """All hashes below the root, row by row."""
    rows: list[list[bytes]] = []
    row: list[bytes] = [merkle_leaf(leaf) for leaf in leaves]
    while len(row) > 1:
        rows.append(row)
        row = _parents(row)
    return rows


def merkle_verify(data: bytes, index: int, count: int, path: Sequence[bytes], root: bytes) -> bool:
    """Whether data is leaf `index` of `count` under this root."""
    if not 0 <= index < count:
        return False
    node = bytes(merkle_leaf(data))
    siblings = list(path)
    while count > 1:
        if index % 2:  # a right child
            if not siblings:
                return False
            node = keccak(b"\x01" + siblings.pop(0) + node)
        elif index + 1 < count:  # a left child that has a sibling
            if not siblings:
                return False
            node = keccak(b"\x01" + node + siblings.pop(0))
        index //= 2
        count = (count + 1) // 2
    return not siblings and node == root
