"""Cuts the large values out of a pickle, as files. The same value gives the same file, and so is uploaded once."""

from collections.abc import Iterator, Sequence
from itertools import groupby
from pickle import PickleBuffer
from typing import Any
from weakref import WeakValueDictionary

from edgora.client.files.local import InMemory, LocalFile

LARGE_BYTES = 256 * 1024
"""Below this, the requests for a file would take longer than to send the value again."""
_BORROWED_BYTES = 32 * 2**20
_MOST_BUFFERS = 8
"""If a value has more, they share a file."""
_held = WeakValueDictionary[bytes, InMemory]()
"""Calls that wait with the same value share one copy of it."""


def pieces_of(records: Sequence[Sequence[Any]], *, may_borrow: bool) -> Iterator[bytes | InMemory]:
    """Yield a stream in pieces. Each record has what pickle has written for one value: frames, and whole buffers.

    may_borrow: Whether the caller waits until the stream is sent, so that a very large array needs no copy.
    """
    for record in records:
        views = [PickleBuffer(each).raw() for each in record]
        runs = [views]
        if sum(len(view) >= LARGE_BYTES for view in views) <= _MOST_BUFFERS:
            runs = [list(run) for _, run in groupby(views, lambda view: len(view) >= LARGE_BYTES)]
        for run in runs:
            if (size := sum(map(len, run))) < LARGE_BYTES:
                yield b"".join(run)
                continue
            value = InMemory(run)
            if may_borrow and size >= _BORROWED_BYTES and bytearray not in map(type, record):  # that could not grow
                yield value
            else:
                yield _held.get(value.digest) or _held.setdefault(value.digest, value.detached())


def uploads_of(values: Sequence[InMemory], most: int) -> list[LocalFile]:
    """Return a file for each value. Beyond `most` of them, the smallest share one."""
    named = sorted({value.path: value for value in values}.items(), key=lambda pair: -pair[1].size)
    groups = [*([pair] for pair in named[: most - 1]), named[most - 1 :]]
    return [LocalFile.pack(dict(group)) for group in groups if group]
