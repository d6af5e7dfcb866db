"""A node's archived records of one kind, such as tasks, with a write-back cache of the most recently used ones."""

from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping, Sequence

import msgspec

from edgora.ports.archive_store import ArchiveRecord, ArchiveStore, RecordKind
from edgora.wire.encoding.codec import decoder

RECORDS_PER_READ = 64
_encoder = msgspec.msgpack.Encoder()


class RecordsByKey[K: (bytes, int), V]:
    """A mapping from keys to mutable records.

    A caller may modify a record that it looked up, until the next call of `mark_saved`. `changed` therefore yields
    every record that was looked up or set since the last save. To save, the caller writes those records to the store
    and then calls `mark_saved`.
    """

    def __init__(
        self,
        store: ArchiveStore,
        record_kind: RecordKind,
        record_type: type[V],
        number_of: Callable[[V], int],
        cache_size: int,
        labels_of: Callable[[V], Mapping[str, int | bytes | None]] = lambda _: {},
    ) -> None:
        """`number_of` returns a record's sort key in listings. `cache_size` records stay cached after a save.

        `labels_of` returns the values of a record by which listings can be filtered.
        """
        self._store, self._kind = store, record_kind
        self._number_of, self._labels_of = number_of, labels_of
        self._cache_size = cache_size
        self._decoder: msgspec.msgpack.Decoder[V] = decoder(record_type)
        self._cache: OrderedDict[K, V] = OrderedDict()
        self._dirty: set[K] = set()

    def _decode(self, data: bytes) -> V:
        try:
            return self._decoder.decode(data)
        except (msgspec.DecodeError, UnicodeDecodeError) as error:
            raise self._store.report_damage(f"a record of {self._kind} cannot be read: {error}") from error

    def get(self, key: K) -> V | None:
        record = self._cache.get(key)
        if record is None:
            data = self._store.get(self._kind, _encode_key(key))
            if data is None:
                return None
            record = self._cache[key] = self._decode(data)
        self._dirty.add(key)
        return record

    def peek(self, key: K) -> V | None:
        """Return a record for reading only. The lookup neither caches the record nor marks it as changed."""
        if key in self._cache:
            return self._cache[key]
        data = self._store.get(self._kind, _encode_key(key))
        return None if data is None else self._decode(data)

    def __contains__(self, key: K) -> bool:
        return self.get(key) is not None

    def __getitem__(self, key: K) -> V:
        record = self.get(key)
        if record is None:
            raise KeyError(key)
        return record

    def __setitem__(self, key: K, value: V) -> None:
        self._cache[key] = value
        self._dirty.add(key)

    def newest(self, below: int | None = None, labels: Mapping[str, int | bytes] = {}) -> Iterator[tuple[int, V]]:
        """Yield (number, record) for the saved records numbered under `below` that match `labels`, highest first."""
        while page := self._store.list_newest(self._kind, below, RECORDS_PER_READ, labels):
            for number, data in page:
                yield number, self._decode(data)
            below, _ = page[-1]

    def keys_naming(self, part: bytes, newest: int, limit: int) -> Sequence[bytes]:
        """Return the stored keys of the saved records that contain these bytes, as `ArchiveStore.keys_naming` does."""
        return self._store.keys_naming(self._kind, part, newest, limit)

    def changed(self) -> Iterator[tuple[RecordKind, ArchiveRecord]]:
        """Yield the records that need saving."""
        for key in self._dirty:
            record = self._cache[key]
            number = self._number_of(record)
            yield self._kind, ArchiveRecord(_encode_key(key), number, _encoder.encode(record), self._labels_of(record))

    def mark_saved(self) -> None:
        """Mark the records from `changed` as saved, and trim the cache to its limit."""
        for key in self._dirty:
            self._cache.move_to_end(key)
        self._dirty.clear()
        while len(self._cache) > self._cache_size:
            self._cache.popitem(last=False)


def _encode_key(key: bytes | int) -> bytes:
    return key if isinstance(key, bytes) else key.to_bytes(8, "big")
