"""The state as a Merkle tree, whose root is in each header (ledger.md 3).

The keys are spread over 4096 buckets, which are the leaves of a binary tree. After a block, only the changed buckets
and their ancestors are hashed again.

Buckets are copy-on-write: each is copied before its first write in a block. So `freeze` copies only references, and a
checkpoint keeps its state while execution continues.
"""

from collections.abc import Mapping, Sequence

from edgora.wire.encoding.hashing import keccak
from edgora.wire.ledger import pbft
from edgora.wire.ledger.state_proof import DEPTH, bucket_hash, bucket_of
from edgora.wire.units import Digest

_INNER_NODE = b"\x01"
"""The first byte of what an inner node hashes, as in `wire.encoding.hashing`."""


def _parent_row(row: Sequence[bytes]) -> list[bytes]:
    return [keccak(_INNER_NODE + row[i] + row[i + 1]) for i in range(0, len(row), 2)]


def root_of_buckets(bucket_hashes: Sequence[bytes]) -> Digest:
    """Return the Merkle root of the bucket hashes."""
    row = list(bucket_hashes)
    while len(row) > 1:
        row = _parent_row(row)
    return Digest(row[0])


def _empty_levels() -> list[list[bytes]]:
    node: bytes = bucket_hash(())
    levels = []
    for depth in range(DEPTH + 1):
        levels.append([node] * (pbft.BUCKETS >> depth))
        node = keccak(_INNER_NODE + node + node)
    return levels


class FrozenState:
    """An immutable copy of the state. Later writes to the tree do not change it."""

    __slots__ = ("_buckets", "_rows", "hashes", "root")

    def __init__(
        self,
        buckets: tuple[Mapping[bytes, bytes], ...],
        hashes: tuple[bytes, ...],
        root: Digest,
        rows: Sequence[Sequence[bytes]] = (),
    ) -> None:
        self._buckets = buckets
        self._rows = list(rows)
        """The levels of the tree, from the bucket hashes up. If none are given, the first proof computes them."""
        self.hashes = hashes
        self.root = root

    def pairs(self, bucket: int) -> tuple[tuple[bytes, bytes], ...]:
        """Return the (key, value) pairs of one bucket, sorted by key."""
        return tuple(sorted(self._buckets[bucket].items()))

    def path(self, bucket: int) -> tuple[bytes, ...]:
        """Sibling hashes from this bucket up to the root."""
        if not self._rows:
            row: Sequence[bytes] = self.hashes
            while len(row) > 1:
                self._rows.append(row)
                row = _parent_row(row)
        return tuple(row[(bucket >> depth) ^ 1] for depth, row in enumerate(self._rows))

    def merged(self) -> dict[bytes, bytes]:
        """The whole state as one mapping, in bucket order."""
        return {key: value for bucket in filter(None, self._buckets) for key, value in sorted(bucket.items())}


class StateTree:
    """A key-value store with a Merkle root."""

    def __init__(self, state: Mapping[bytes, bytes] | None = None) -> None:
        self._buckets: list[dict[bytes, bytes]] = [{}] * pbft.BUCKETS
        """The empty buckets are all one object, which `write` copies like any other."""
        self._levels = _empty_levels()
        """The tree's hashes, level by level from the buckets up to the root."""
        self._dirty: set[int] = set()
        """The buckets that were copied and changed since `root` was last computed."""
        self._root = Digest(self._levels[DEPTH][0])
        if state:
            self.write(state)

    def get(self, key: bytes) -> bytes | None:
        return self._buckets[bucket_of(key)].get(key)

    def write(self, writes: Mapping[bytes, bytes | None]) -> None:
        """Set keys, or delete those whose value is None."""
        for key, value in writes.items():
            index = bucket_of(key)
            bucket = self._buckets[index]
            if bucket.get(key) == value:
                continue
            if index not in self._dirty:
                bucket = self._buckets[index] = dict(bucket)
                self._dirty.add(index)
            if value is None:
                del bucket[key]
            else:
                bucket[key] = value

    @property
    def root(self) -> Digest:
        """State root after all writes so far."""
        if self._dirty:
            changed, self._dirty = self._dirty, set()
            row = self._levels[0]
            for index in changed:
                row[index] = bucket_hash(sorted(self._buckets[index].items()))
            for depth in range(1, DEPTH + 1):
                children, row = row, self._levels[depth]
                changed = {index >> 1 for index in changed}
                for index in changed:
                    row[index] = keccak(_INNER_NODE + children[2 * index] + children[2 * index + 1])
            self._root = Digest(row[0])
        return self._root

    def freeze(self) -> FrozenState:
        """Return an immutable copy of the current state."""
        root = self.root  # from here on each bucket is copied before it is written
        rows = [tuple(row) for row in self._levels[:DEPTH]]
        return FrozenState(tuple(self._buckets), rows[0], root, rows)
