"""Proofs of state values under a certified state root, as returned by `certified` reads (ledger.md 3 and 8).

The state tree has 4096 buckets. The first 12 bits of a key's keccak hash select its bucket. A proof holds the whole
bucket, so it can also prove that a key is absent.
"""

from collections.abc import Iterable, Iterator
from functools import lru_cache

import msgspec

from edgora.wire.encoding.codec import B32, U64
from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger.blocks import Certificate, Header
from edgora.wire.units import Digest

DEPTH = 12
"""Levels of the tree above its buckets."""


@lru_cache(4_096)  # a task's keys are written in several blocks
def bucket_of(key: bytes) -> int:
    """Number of the bucket that a key lives in."""
    return int.from_bytes(keccak(key)[:2], "big") >> (16 - DEPTH)  # the first DEPTH bits


def bucket_hash(pairs: Iterable[tuple[bytes, bytes]]) -> Digest:
    """Hash one bucket's (key, value) pairs, which must be sorted by key."""
    parts = [b"\x02"]  # sets a bucket apart from an inner node, which has the prefix 0x01
    for key, value in pairs:
        parts += (len(key).to_bytes(4, "big"), key, len(value).to_bytes(4, "big"), value)
    return keccak(b"".join(parts))


class StateProof(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    key: bytes
    height: U64
    """The proof is for the state after this block."""
    pairs: tuple[tuple[bytes, bytes], ...]
    """All pairs in the key's bucket, sorted by key."""
    path: tuple[B32, ...]
    """Sibling hashes from the bucket up to the root."""
    headers: tuple[Header, ...]
    """A chain of headers. The first, a later block's, holds the root of that state. The certificate signs the last."""
    certificate: Certificate

    @property
    def value(self) -> bytes | None:
        """The key's value, or None if the key is absent."""
        return dict(self.pairs).get(self.key)

    def root(self) -> bytes:
        """Compute the state root from the bucket and the path."""
        node = bucket_hash(self.pairs)
        index = bucket_of(self.key)
        for sibling in self.path:
            node = keccak(b"\x01" + (sibling + node if index % 2 else node + sibling))
            index //= 2
        return node

    def included(self) -> bool:
        """Whether bucket and path lead to the first header's state root; `crypto.proof` checks the rest."""
        keys = [key for key, _ in self.pairs]
        first = self.headers[0]
        well_formed = len(self.path) == DEPTH and keys == sorted(set(keys)) and first.exec_height == self.height
        return well_formed and self.root() == first.state_root


class StateProofs(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Proofs of several values in the same state. They share the headers and the certificate."""

    height: U64
    values: tuple[tuple[bytes, tuple[tuple[bytes, bytes], ...], tuple[B32, ...]], ...]
    """The (key, pairs, path) of each value, as in a `StateProof`."""
    headers: tuple[Header, ...]
    certificate: Certificate

    def single_proofs(self) -> Iterator[StateProof]:
        """Yield a separate `StateProof` for each value."""
        for key, pairs, path in self.values:
            yield StateProof(key, self.height, pairs, path, self.headers, self.certificate)
