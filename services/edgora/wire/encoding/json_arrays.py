"""Reads a long array of JSON, some hundreds of values at a time. This needs numpy.

numpy finds the commas between the items, and msgspec parses what lies between some of them. So a number is the same as
in a short array. A streaming parser such as ijson leaves numbers to C's `strtod`, which follows the locale.
"""

import math
import re
from collections.abc import Iterator, Mapping
from functools import reduce
from operator import iadd
from types import NoneType
from typing import Any, Final

import numpy as np
from msgspec import Raw, json
from numpy.typing import NDArray

from edgora.foundation.decoding import prepared
from edgora.wire.encoding.large_json import PIECE_BYTES, is_array, is_object

NOT_FINITE: Final[Mapping[str, Any]] = {"Infinity": np.isposinf, "-Infinity": np.isneginf, "NaN": np.isnan}
"""JSON has no such numbers. These texts are those of protobuf's JSON, and numpy and JavaScript read them."""
_JSON_TYPES: Final[Mapping[str, set[type]]] = {"f": {int, float}, "i": {int}, "u": {int}, "b": {bool}, "T": {str}}
"""By numpy's kind of type."""
_CHUNK_BYTES: Final = 2**11
"""With more short rows at a time, Python's garbage collector would run often."""
_WINDOW_BYTES: Final = 2**15
"""So much is searched for commas at once."""
_COMMA: Final = 2
_QUOTE: Final = 3
_MARKS: Final = bytes(
    {"[": 1, "{": 1, "]": 255, "}": 255, ",": _COMMA, '"': _QUOTE}.get(chr(byte), 0) for byte in range(256)
)
"""As an int8, a bracket's mark is its change of the depth."""
_NOT_BLANK: Final = re.compile(rb"\S")


def pieces(array: Raw) -> Iterator[bytes | Raw]:
    """Yield the items of a valid array: small ones together as the text of an array, and each large one alone as `Raw`."""
    text, start = memoryview(array), 0
    for commas in _item_ends(text):
        is_large = np.diff(commas, prepend=start) > PIECE_BYTES
        is_cut = np.diff(commas // _CHUNK_BYTES, prepend=start // _CHUNK_BYTES) > 0
        is_cut |= np.append(is_large[1:], True)
        for end, is_alone in zip(commas[is_cut].tolist(), is_large[is_cut].tolist(), strict=True):
            part, start = text[start + 1 : end], end
            if is_alone and _NOT_BLANK.search(part):
                yield json.decode(part, type=prepared(Raw))
            else:
                yield b"".join((b"[", part, b"]"))


def _item_ends(text: memoryview) -> Iterator[NDArray[np.intp]]:
    """Yield the positions of the commas between an array's items, some at a time, and last that of its closing bracket."""
    start = depth = quotes = 0
    while start < len(text):
        window = bytes(text[start : start + _WINDOW_BYTES])
        if b"\\" in window:  # an escape that the window cuts in two is left to the next one
            window = window.replace(b"\\\\", b"__").replace(b'\\"', b"__").removesuffix(b"\\")
        marks = np.frombuffer(window.translate(_MARKS), np.int8)
        places = np.flatnonzero(marks != 0)
        if quotes % 2 or b'"' in window:
            places = places[(np.cumsum(marks[places] == _QUOTE) + quotes) % 2 == 0]
            quotes += window.count(b'"')
        marks = marks[places]
        steps = marks * (marks < _COMMA)
        places = places[(marks == _COMMA) & (np.cumsum(steps, dtype=np.int32) == 1 - depth)]
        if len(places):
            yield start + places
        start, depth = start + len(window), depth + int(steps.sum())
    yield np.array([len(text) - 1])


def to_array(data: Any, wanted: np.dtype[Any], *, nulls: bool = False) -> NDArray[Any]:
    """Convert nested lists, or an unparsed value. Raises ValueError, where numpy would round a fraction or accept `null`.

    Raises ArithmeticError for a number that is too large for the type. With `nulls`, a float is a number or `null`,
    which becomes NaN.
    """
    if not isinstance(data, Raw):
        return _converted(data, wanted, nulls)
    most = min(bytes(data).count(b",") + 1, len(data) // (3 if wanted.kind == "T" else 2) + 1)
    shape = _fill(flat := np.empty(most, wanted), data, nulls)
    return flat[: math.prod(shape)].reshape(shape)


def _converted(data: Any, wanted: np.dtype[Any], nulls: bool) -> NDArray[Any]:
    flat, shape = [data], list[int]()
    while (types := set(map(type, flat))) == {list}:  # numpy is far slower for short rows
        [length] = set(map(len, flat))
        flat, shape = reduce(iadd, flat, []), [*shape, length]
    if nulls:
        types.discard(NoneType)
    elif wanted.kind == "f" and str in types and all(one in NOT_FINITE for one in flat if isinstance(one, str)):
        types.remove(str)
    if not types <= _JSON_TYPES[wanted.kind]:
        raise ValueError("a value has another type")
    with np.errstate(over="raise"):
        exact = np.dtype(float) if wanted.kind == "f" else wanted
        values = np.array(flat, exact) if wanted.kind == "T" else np.fromiter(flat, exact, len(flat))
        return values.astype(wanted, copy=False).reshape(shape)


def _fill(flat: NDArray[Any], data: Any, nulls: bool) -> tuple[int, ...]:
    """Put the values at the start of `flat`, and return their shape. Raises ValueError."""
    if isinstance(data, Raw) and is_array(data) and len(data) > 4 * PIECE_BYTES:
        length, rows = 0, set[tuple[int, ...]]()
        for piece in pieces(data):
            rest = flat[length * sum(map(math.prod, rows)) :]
            is_alone = isinstance(piece, Raw)
            count, *row = (1, *_fill(rest, piece, nulls)) if is_alone else _fill(rest, json.decode(piece), nulls)
            length, rows = length + count, rows | {tuple(row)}
            if len(rows) > 1:
                raise ValueError("the rows are not equally long")
        return length, *next(iter(rows), ())
    if isinstance(data, Raw) and is_object(data):
        raise ValueError("a value has another type")
    values = _converted(json.decode(data) if isinstance(data, Raw) else data, flat.dtype, nulls)
    flat[: values.size] = values.reshape(-1)
    return values.shape
