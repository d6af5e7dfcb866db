"""Reads a long array of JSON with ijson, some thousands of values at a time. This needs numpy."""

import math
import re
from collections.abc import Iterator, Mapping
from functools import reduce
from itertools import groupby, islice
from operator import iadd
from typing import Any, Final

import numpy as np
from msgspec import Raw, ValidationError, json
from numpy.typing import NDArray

from edgora.foundation.decoding import prepared
from edgora.wire.encoding.large_json import PIECE_BYTES, few_items, has_many_values, is_array, is_object

NOT_FINITE: Final[Mapping[str, Any]] = {"Infinity": np.isposinf, "-Infinity": np.isneginf, "NaN": np.isnan}
"""JSON has no such numbers. These texts are those of protobuf's JSON, and numpy and JavaScript read them."""
_JSON_TYPES: Final[Mapping[str, set[type]]] = {"f": {int, float}, "i": {int}, "u": {int}, "b": {bool}, "T": {str}}
"""By numpy's kind of type."""
_CHUNK_BYTES: Final = 2**11
"""With more short rows at a time, Python's garbage collector would run often."""
_ENDLESS_NUMBER: Final = re.compile(rb"(?<![0-9])[0-9]{640}")
"""ijson 3.6 crashes the process on an integer that `int` refuses for its length, unless it has `use_float`."""
_WITH_DECIMALS: Final = json.Encoder(decimal_format="number")


class UnevenItems(ValidationError):
    """The array may be valid, but cannot be read within bounded memory."""


def pieces(array: Raw) -> Iterator[list[Any] | Raw]:
    """Yield the items of a valid array: in lists, or one by one and unparsed if they are large. Raises ValidationError."""
    has_few_texts = b'"' in (text := bytes(array)) and not has_many_values(text)  # these may differ much in length
    del text  # or each level of nesting would keep a copy
    rows = json.decode(array, type=prepared(list[Raw])) if has_few_texts else few_items(array)
    if not rows or max(map(len, rows)) <= PIECE_BYTES:
        yield from _small_items(memoryview(array))
        return
    for is_large, group in groupby(rows, lambda row: len(row) > PIECE_BYTES):
        alike = list(group)
        yield from alike if is_large else _small_items(memoryview(json.encode(alike)))


def _small_items(text: memoryview, *, use_float: bool = True) -> Iterator[list[Any]]:
    """ijson builds an item whole, and reads an unfinished text anew with each chunk. So the size of an item is limited."""
    import ijson

    start, last_item, lists, most_bytes = 0, 0, 0, 4 * PIECE_BYTES + len(text) // 64

    def chunks() -> Iterator[bytes]:
        nonlocal start
        while start < len(text) and start - last_item <= most_bytes:
            size = max(_CHUNK_BYTES, (start - last_item) // 2)  # or a long item would take quadratic time
            yield bytes(text[start : (start := start + size)])

    items = ijson.items(ijson.from_iter(chunks()), "item", use_float=use_float)  # `items_coro` takes thrice as long
    try:
        for _, of_chunk in groupby(items, lambda _: start):
            last_item = start
            piece = list(of_chunk)
            yield piece if use_float else json.decode(_WITH_DECIMALS.encode(piece))
            lists += 1
    except ijson.JSONError, ArithmeticError, ValidationError:
        if start - last_item > most_bytes:
            raise UnevenItems("One item is far longer than the others") from None
        if not use_float or _ENDLESS_NUMBER.search(text):
            raise ValidationError("Number out of range") from None
        yield from islice(_small_items(text, use_float=False), lists, None)  # `use_float` refuses integers from 2^63


def to_array(data: Any, wanted: np.dtype[Any]) -> NDArray[Any]:
    """Convert nested lists, or an unparsed value. Raises ValueError, where numpy would round a fraction or accept `null`.

    Raises ArithmeticError for a number that is too large for the type.
    """
    if not isinstance(data, Raw):
        return _converted(data, wanted)
    most = min(bytes(data).count(b",") + 1, len(data) // (3 if wanted.kind == "T" else 2) + 1)
    shape = _fill(flat := np.empty(most, wanted), data)
    return flat[: math.prod(shape)].reshape(shape)


def _converted(data: Any, wanted: np.dtype[Any]) -> NDArray[Any]:
    flat, shape = [data], list[int]()
    while (types := set(map(type, flat))) == {list}:  # numpy is far slower for short rows
        [length] = set(map(len, flat))
        flat, shape = reduce(iadd, flat, []), [*shape, length]
    if wanted.kind == "f" and str in types and all(one in NOT_FINITE for one in flat if isinstance(one, str)):
        types.remove(str)
    if not types <= _JSON_TYPES[wanted.kind]:
        raise ValueError("a value has another type")
    with np.errstate(over="raise"):
        exact = np.dtype(float) if wanted.kind == "f" else wanted
        values = np.array(flat, exact) if wanted.kind == "T" else np.fromiter(flat, exact, len(flat))
        return values.astype(wanted, copy=False).reshape(shape)


def _fill(flat: NDArray[Any], data: Any) -> tuple[int, ...]:
    """Put the values at the start of `flat`, and return their shape. Raises ValueError."""
    if isinstance(data, Raw) and is_array(data) and len(data) > 4 * PIECE_BYTES:
        length, rows = 0, set[tuple[int, ...]]()
        for piece in pieces(data):
            rest = flat[length * sum(map(math.prod, rows)) :]
            count, *row = (1, *_fill(rest, piece)) if isinstance(piece, Raw) else _fill(rest, piece)
            length, rows = length + count, rows | {tuple(row)}
            if len(rows) > 1:
                raise ValueError("the rows are not equally long")
        return length, *next(iter(rows), ())
    if isinstance(data, Raw) and is_object(data):
        raise ValueError("a value has another type")
    values = _converted(json.decode(data) if isinstance(data, Raw) else data, flat.dtype)
    flat[: values.size] = values.reshape(-1)
    return values.shape
