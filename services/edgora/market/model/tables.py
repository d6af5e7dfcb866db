"""In-memory tables of records that track their changes. The market's state consists of these tables.

After each block, the market drains them: it collects their changes as writes to the ledger's key-value state.
"""

from collections.abc import Callable, Iterator, Sequence

from edgora.wire.encoding.codec import decode_own, encode


class Table[K, R]:
    """Records of one kind by key. `letter` names the table in the keys of the ledger's state."""

    def __init__(
        self,
        letter: str,
        key: Callable[[K], bytes],
        unkey: Callable[[bytes], K],
        to_bytes: Callable[[R], bytes],
        from_bytes: Callable[[bytes], R],
    ) -> None:
        """`key` and `unkey` encode and decode a key, `to_bytes` and `from_bytes` a record."""
        self.prefix = b"m/" + letter.encode() + b"/"
        self._encode_key, self._decode_key = key, unkey
        self._to_bytes, self._from_bytes = to_bytes, from_bytes
        self._rows: dict[K, R] = {}
        self.before: dict[K, R | None] = {}
        """For each key that was written since the last drain, its record at that drain; None if it had none."""
        self._sorted_keys: list[K] | None = None
        """The cached sorted keys; None after a key was added or removed."""
        self.revision = 0
        """Grows with every change, so that what was derived from the records can be kept until they change."""

    def get(self, key: K) -> R | None:
        return self._rows.get(key)

    def __getitem__(self, key: K) -> R:
        return self._rows[key]

    def __contains__(self, key: K) -> bool:
        return key in self._rows

    def __len__(self) -> int:
        return len(self._rows)

    def ordered(self) -> Sequence[K]:
        """The keys, sorted by their encoded form."""
        if self._sorted_keys is None:
            self._sorted_keys = sorted(self._rows, key=self._encode_key)
        return self._sorted_keys

    def values(self) -> Iterator[R]:
        """The records, sorted by encoded key."""
        return map(self._rows.__getitem__, self.ordered())

    def put(self, key: K, row: R | None) -> None:
        """Set a record, or delete it with None."""
        self.revision += 1
        self.before.setdefault(key, self._rows.get(key))
        if (row is None) == (key in self._rows):  # a key is removed or added
            self._sorted_keys = None
        if row is None:
            self._rows.pop(key, None)
        else:
            self._rows[key] = row

    def delete(self, key: K) -> None:
        self.put(key, None)

    def drain(self, into: dict[bytes, bytes | None]) -> None:
        """Add the changes since the last drain to `into`. A deleted record appears as None."""
        for key, before in self.before.items():
            after = self._rows.get(key)
            if after != before:
                into[self.prefix + self._encode_key(key)] = None if after is None else self._to_bytes(after)
        self.before = {}

    def forget_changes(self) -> None:
        """Discard the tracked changes, so that the next drain does not report them."""
        self.before = {}

    def dump(self, into: dict[bytes, bytes]) -> None:
        """Add all records to `into`, encoded."""
        for key, row in self._rows.items():
            into[self.prefix + self._encode_key(key)] = self._to_bytes(row)

    def decode_write(self, key: bytes, value: bytes | None) -> tuple[K, R | None]:
        """Decode a key and a value that `drain` wrote."""
        return self._decode_key(key[len(self.prefix) :]), None if value is None else self._from_bytes(value)

    def load(self, key: bytes, value: bytes) -> None:
        """Insert a record that `dump` wrote, without tracking it as a change. Call `clear` before the first one."""
        row_key, row = self.decode_write(key, value)
        assert row is not None
        self.revision += 1
        self._rows[row_key] = row

    def clear(self) -> None:
        self.revision += 1
        self._rows = {}
        self.before = {}
        self._sorted_keys = None


def int_key_codec(width: int) -> tuple[Callable[[int], bytes], Callable[[bytes], int]]:
    """The encoder and the decoder for integer keys of `width` bytes."""
    return lambda key: key.to_bytes(width, "big"), lambda data: int.from_bytes(data, "big")


def int_keyed_table[R](letter: str, width: int, kind: type[R]) -> Table[int, R]:
    """A table whose keys are integers of `width` bytes."""
    encode_key, decode_key = int_key_codec(width)
    return Table(letter, encode_key, decode_key, encode, lambda data: decode_own(data, kind))


def bytes_keyed_table[R](letter: str, kind: type[R]) -> Table[bytes, R]:
    """A table whose keys are byte strings."""
    return Table(letter, bytes, bytes, encode, lambda data: decode_own(data, kind))
