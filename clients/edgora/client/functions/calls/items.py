"""Items, which are encoded calls, and the other bytes that a guest reads.

An item is a plain pickle, or begins with a zero byte, a byte that says whether it has arrays, and three for its stages.
Its seeds may follow it.
"""

import io
import pickle
from collections.abc import Sequence

from edgora.client.files.local import InMemory
from edgora.client.functions.capture import PROTOCOL


class LargeItem(bytes):
    """An encoded call whose large values travel as files."""

    values: Sequence[InMemory]
    new_bytes: int
    """Of those values that the call before it did not have."""


def size_of(item: bytes) -> int:
    """Return the bytes that an item adds to a task which has the item before it."""
    return len(item) + getattr(item, "new_bytes", 0)


def stages_of(item: bytes) -> int:
    """Return how many stages a guest must have loaded for this item."""
    return 1 if item[0] else int.from_bytes(item[2:5])


def named_stream(stream: Sequence[bytes | InMemory]) -> list[bytes | str]:
    """Return a stream for the guest. Unless it has files, it is one piece."""
    named = [each if isinstance(each, bytes) else each.path for each in stream]
    return named if str in map(type, named) else [b"".join(each for each in named if isinstance(each, bytes))]


def pickled(*values: object) -> bytes:
    """Return pickles one after the other."""
    stream = io.BytesIO()
    for value in values:
        pickle.dump(value, stream, PROTOCOL)
    return stream.getvalue()
