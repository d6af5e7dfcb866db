"""Disk usage per owner within one storage quota, and the eviction policy when the quota is full.

Rule 1: an owner's total may not exceed the free space before the write, so an owner who stores small blobs gets about
        half of the quota at most.
Rule 2: eviction starts with the owner who stores the most, and with that owner's least recently used blob.
Rule 3: a blob that is still needed is never evicted. If nothing else can be evicted, the new blob is refused.
"""

from collections import Counter, OrderedDict
from collections.abc import Callable, Iterator
from heapq import heapify, heappop, heapreplace

from edgora.wire.errors import TooMany

Owner = str | bytes
"""An authenticated account (bytes), or the network address (str) of a stranger, who uses no known account."""
DISK_BLOCK_OCTETS = 4_096
"""The minimum size in bytes that is charged for a blob, because even the smallest file occupies one disk block."""
RETRY_AFTER_S = 5


class Quota:
    """An index of the blobs within one quota. It chooses which blobs to evict, and the caller deletes them."""

    def __init__(self, limit_octets: int, is_needed: Callable[[bytes], bool]) -> None:
        """`is_needed` returns whether the blob with a given key must be kept."""
        self.limit, self._is_needed = limit_octets, is_needed
        self._blobs: dict[Owner, OrderedDict[bytes, int]] = {}
        """For each owner, blob sizes by key, least recently used first."""
        self._owner_by_key: dict[bytes, Owner] = {}
        self._octets_by_owner = Counter[Owner]()
        self.used_octets = 0

    def __contains__(self, key: bytes) -> bool:
        return key in self._owner_by_key

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._owner_by_key)

    def size_of(self, key: bytes) -> int:
        """Return the bytes charged for a key, or 0 if the key is not in the index."""
        return self._blobs[self._owner_by_key[key]][key] if key in self._owner_by_key else 0

    def fits(self, owner: Owner, size: int) -> bool:
        """Return whether `owner` may add `size` bytes without an eviction."""
        return self._octets_by_owner[owner] + size <= self.limit - self.used_octets

    def add(self, owner: Owner, key: bytes, octets: int) -> list[bytes]:
        """Add a key and return the keys evicted for it. Raises TooMany, without any change, if it does not fit."""
        evicted = [] if key in self else self._choose_victims(owner, max(octets, DISK_BLOCK_OCTETS))
        for victim in evicted:
            self.drop(victim)
        self.add_existing(owner, key, octets)
        return evicted

    def add_existing(self, owner: Owner, key: bytes, octets: int) -> None:
        """Add a blob that is already on disk, without checking the quota."""
        self.drop(key)
        octets = max(octets, DISK_BLOCK_OCTETS)
        self._blobs.setdefault(owner, OrderedDict())[key] = octets
        self._owner_by_key[key] = owner
        self._octets_by_owner[owner] += octets
        self.used_octets += octets

    def drop(self, key: bytes) -> None:
        """Remove a key from the index."""
        owner = self._owner_by_key.pop(key, None)
        if owner is None:
            return
        octets = self._blobs[owner].pop(key)
        self._octets_by_owner[owner] -= octets
        self.used_octets -= octets
        if not self._blobs[owner]:
            del self._blobs[owner], self._octets_by_owner[owner]

    def touch(self, key: bytes) -> None:
        """Mark a key as recently used."""
        if key in self._owner_by_key:
            self._blobs[self._owner_by_key[key]].move_to_end(key)

    def _choose_victims(self, owner: Owner, octets: int) -> list[bytes]:
        """Return the keys to evict so that `owner` can store `octets` more bytes. Raises TooMany."""
        owner_total = self._octets_by_owner[owner] + octets
        free = self.limit - self.used_octets
        victims: list[bytes] = []
        if owner_total <= free:
            return victims
        # A max-heap of the owners by size. The sizes are negated, because heapq keeps the smallest entry on top.
        largest = [
            (-owner_total if holder == owner else -size, holder) for holder, size in self._octets_by_owner.items()
        ]
        heapify(largest)
        candidates: dict[Owner, Iterator[tuple[bytes, int]]] = {}
        while owner_total > free:
            if not largest or -largest[0][0] < owner_total:  # nobody who stores as much as `owner` has more to evict
                raise TooMany(
                    f"{self.used_octets} of {self.limit} bytes are taken here, {self._octets_by_owner[owner]} of them by you",
                    retry_after_s=RETRY_AFTER_S,
                    fix="use another node, or wait until tasks have ended",
                )
            negated_size, holder = largest[0]
            key, freed = next(candidates.setdefault(holder, self._evictable(holder)), (b"", 0))
            if not freed:  # this holder has nothing left to evict
                heappop(largest)
                continue
            victims.append(key)
            free += freed
            if holder == owner:
                owner_total -= freed
            heapreplace(largest, (negated_size + freed, holder))
        return victims

    def _evictable(self, owner: Owner) -> Iterator[tuple[bytes, int]]:
        return ((key, octets) for key, octets in self._blobs[owner].items() if not self._is_needed(key))
