"""Decodes a large instance or solution, so that a wrong one is refused before its values fill the memory.

An instance may have millions of numbers, so their count alone cannot refuse it. As Python's objects they would take up
to 30 times the memory of their text. A `LongList` keeps the text instead, and numpy reads it into 8 bytes for a number.
"""

import math
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import chain, islice
from types import UnionType
from typing import Any, Union, cast, get_args, get_origin

import msgspec
import numpy as np
from msgspec import Raw

from edgora.allocator.formats.arrays import Floats
from edgora.foundation.decoding import prepared
from edgora.wire.encoding.large_json import LONG_TEXT, PIECE_BYTES, decode_part, is_array, is_object, members, pieces
from edgora.wire.errors import TooLarge

__all__ = ["LongList", "decode_in_pieces", "refuse_long_names"]


def decode_in_pieces(text: bytes, kind: Any) -> Any:
    """Decode UTF-8 as msgspec does, with the same errors. But a long list is a `LongList`, and a large mapping is empty."""
    return _decode(msgspec.json.decode(text, type=prepared(Raw)), kind, "$")


def refuse_long_names(text: bytes, decode: Callable[[bytes], object]) -> None:
    """Raise the ValidationError for a very long text that is no field's name or no choice, before msgspec quotes it all."""
    try:
        decode(msgspec.json.encode(_shortened(msgspec.json.decode(text, type=prepared(Raw)))))
    except msgspec.DecodeError as error:
        if LONG_TEXT in str(error):
            raise


def _shortened(value: Raw) -> object:
    if len(value) <= PIECE_BYTES:
        return value
    if not is_object(value):
        return [] if is_array(value) else LONG_TEXT
    with suppress(TooLarge):
        return {name: _shortened(member) for name, member in members(value).items()}
    return {}


class LongList:
    """A list whose items all have their type, and are decoded anew whenever they are read."""

    def __init__(self, value: Raw, item_kind: Any, path: str) -> None:
        """Raises msgspec.ValidationError, whose place begins with `path`."""
        self._value, self._item_kind, self._path, self._length = value, item_kind, path, 0
        self._long_rows: dict[int, LongList] = {}
        """By index. Any other item would take too much memory."""
        for items in self._pieces():
            if isinstance(items[0], LongList):
                self._long_rows[self._length] = items[0]
            self._length += len(items)

    def __len__(self) -> int:
        return self._length

    def __iter__(self) -> Iterator[Any]:
        return chain.from_iterable(self._pieces())

    def __getitem__(self, index: int) -> Any:
        return next(islice(self, range(self._length)[index], None))

    def __array__(self, dtype: object = None, copy: object = None) -> Floats:
        """Raises ValueError unless all rows are equally long."""
        shape: list[int] = []
        first: Any = self
        while isinstance(first, LongList | list):
            shape.append(len(first))
            first = next(iter(first), None)
        if math.prod(shape) > len(self._value):  # the first row is far longer than the others
            raise ValueError("the rows are not equally long")
        self._fill(array := np.empty(shape))
        return array

    def _fill(self, array: Floats) -> None:
        if len(array) != self._length:
            raise ValueError("the rows are not equally long")
        end = 0
        for items in self._pieces():
            rows, end = array[end : end + len(items)], end + len(items)
            if isinstance(items[0], LongList):
                items[0]._fill(rows[0])  # noqa: SLF001 - a row is of this class too
            elif (numbers := np.array(items, np.float64)).shape == rows.shape:
                rows[:] = numbers
            else:
                raise ValueError("the rows are not equally long")

    def _pieces(self) -> Iterator[list[Any]]:
        index = 0
        for piece in pieces(self._value, self._item_kind, self._path):
            if isinstance(piece, Raw):
                yield [self._long_rows.get(index) or _decode(piece, self._item_kind, f"{self._path}[{index}]")]
            else:
                yield piece
            index += 1 if isinstance(piece, Raw) else len(piece)


def _decode(value: Raw, kind: Any, path: str) -> Any:
    if is_array(value) and (list_kind := _container(value, kind, (list, Sequence))):
        return LongList(value, get_args(list_kind)[0], path)
    if len(value) <= PIECE_BYTES or not (is_object(value) and isinstance(kind, msgspec.StructMeta)):
        return decode_part(value, kind, path)
    given, long_lists = members(value), {}  # msgspec decodes the struct with its large members emptied
    for field in msgspec.structs.fields(cast("Any", kind)):
        member = given.get(name := field.encode_name, Raw())
        if is_array(member) and _container(member, field.type, (list, Sequence)):
            given[name], long_lists[field.name] = Raw(b"[]"), _decode(member, field.type, f"{path}.{name}")
        elif is_object(member) and _container(member, field.type, (dict, Mapping)):
            given[name] = Raw(b"{}")
    return msgspec.structs.replace(decode_part(msgspec.json.encode(given), kind, path), **long_lists)


def _container(value: Raw, kind: Any, origins: Collection[Any]) -> Any:
    """If the value is large, return the part of its type that is one of these containers."""
    choices = get_args(kind) if get_origin(kind) in {Union, UnionType} else (kind,)
    return next((each for each in choices if get_origin(each) in origins), None) if len(value) > PIECE_BYTES else None
