"""Decodes a large instance or solution, so that a wrong one is refused before its values fill the memory.

An instance may have millions of numbers, so their count alone cannot refuse it. As Python's objects they would take up
to 30 times the memory of their text. A `LongList` keeps the text instead, and 8 bytes for each number.
"""

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cached_property
from itertools import chain, islice
from types import GenericAlias, UnionType
from typing import Any, Union, cast, get_args, get_origin

import msgspec
import numpy as np
from msgspec import Raw

from edgora.allocator.formats.arrays import Floats
from edgora.foundation.decoding import prepared
from edgora.wire.encoding.json_arrays import pieces, to_array
from edgora.wire.encoding.large_json import LONG_TEXT, PIECE_BYTES, is_array, is_object, members
from edgora.wire.errors import TooLarge

_AXES: Mapping[Any, set[int]] = {
    float: {1},
    list[float]: {2},
    float | list[float]: {1, 2},
    float | list[float | None]: {1, 2},
}
"""By the type of the items of a list of floats, which one reading both checks and converts."""
_ERROR_PLACE = re.compile(r"(?s)(?P<detail>.*?)(?: - at `\$(?:\[(?P<index>\d+)\])?(?P<rest>[^`]*)`)?")


def decode_in_pieces(text: bytes, kind: Any) -> Any:
    """Decode UTF-8 as msgspec does. But a long list is a `LongList`, and a large mapping is empty."""
    return _decode(msgspec.json.decode(text, type=prepared(Raw)), kind)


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
    """A list whose items all have their type. Floats are kept in an array, and other items are decoded at each use."""

    def __init__(self, value: Raw, item_kind: Any) -> None:
        """Raises msgspec.ValidationError."""
        self._value, self._item_kind, self._is_floats = value, item_kind, False
        self._takes_nulls = list[float | None] in get_args(item_kind)
        with suppress(ValueError, ArithmeticError, msgspec.ValidationError):  # `_pieces` is slower, but names the place
            fits = item_kind in _AXES and self._numbers.ndim in _AXES[item_kind]
            has_null_cells = fits and self._takes_nulls and self._numbers.ndim == 2
            self._is_floats = fits and (has_null_cells or bool(np.isfinite(self._numbers).all()))
        self._length = len(self._numbers) if self._is_floats else sum(map(len, self._pieces()))

    def __len__(self) -> int:
        return self._length

    def __iter__(self) -> Iterator[Any]:
        return iter(self._numbers) if self._is_floats else chain.from_iterable(self._pieces())

    def __getitem__(self, index: int) -> Any:
        return next(islice(self, range(self._length)[index], None))

    def __array__(self, dtype: object = None, copy: object = None) -> Floats:
        """Raises ValueError unless all rows are equally long."""
        return self._numbers

    @cached_property
    def _numbers(self) -> Floats:
        return to_array(self._value, np.dtype(float), nulls=self._takes_nulls)

    def _pieces(self) -> Iterator[list[Any]]:
        index, kind = 0, GenericAlias(list, self._item_kind)
        for piece in pieces(self._value):
            if isinstance(piece, Raw):
                with _inside(f"[{index}]"):
                    items = [_decode(piece, self._item_kind)]
            else:
                with _inside("", index):
                    items = msgspec.json.decode(piece, type=prepared(kind))
            yield items
            index += len(items)


def _decode(value: Raw, kind: Any) -> Any:
    if is_array(value) and (list_kind := _container(value, kind, (list, Sequence))):
        return LongList(value, get_args(list_kind)[0])
    if len(value) <= PIECE_BYTES or not (is_object(value) and isinstance(kind, msgspec.StructMeta)):
        return msgspec.json.decode(value, type=prepared(kind))
    given, long_lists = members(value), {}  # msgspec decodes the struct with its large members emptied
    for field in msgspec.structs.fields(cast("Any", kind)):
        member = given.get(name := field.encode_name, Raw())
        if is_array(member) and _container(member, field.type, (list, Sequence)):
            with _inside(f".{name}"):
                given[name], long_lists[field.name] = Raw(b"[]"), _decode(member, field.type)
        elif is_object(member) and _container(member, field.type, (dict, Mapping)):
            given[name] = Raw(b"{}")
    return msgspec.structs.replace(msgspec.json.decode(msgspec.json.encode(given), type=prepared(kind)), **long_lists)


@contextmanager
def _inside(place: str, first_index: int = 0) -> Iterator[None]:
    """Put `place` before the place that an error names, and count its first index from `first_index`."""
    try:
        yield
    except msgspec.ValidationError as error:
        detail, index, rest = cast("re.Match[str]", _ERROR_PLACE.fullmatch(str(error))).groups("")
        place += f"[{first_index + int(index)}]" if index else ""
        raise msgspec.ValidationError(f"{detail} - at `${place}{rest}`") from None


def _container(value: Raw, kind: Any, origins: Collection[Any]) -> Any:
    """If the value is large, return the part of its type that is one of these containers."""
    choices = get_args(kind) if get_origin(kind) in {Union, UnionType} else (kind,)
    return next((each for each in choices if get_origin(each) in origins), None) if len(value) > PIECE_BYTES else None
