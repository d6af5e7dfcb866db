"""Reads JSON without building many values at once.

Parsed, a value takes tens of times the memory of its text, and a parser stops all other threads until it is done. So a
large body is either refused for its count of values, or read part by part. msgspec hands out the members of an object
and the items of a short array unparsed, as `Raw`. `json_arrays` reads long arrays.
"""

import re
from contextlib import suppress
from functools import cache
from itertools import count
from typing import Any, Final

import msgspec
from msgspec import Raw

from edgora.foundation.decoding import prepared
from edgora.wire.errors import Refused, TooLarge

LARGE_BYTES: Final = 10**6
"""Up to this size, even a body of empty lists is parsed in a moment."""
MOST_VALUES: Final = 2**16
"""Of a body, apart from its long arrays. No request that could be answered comes near it."""
PIECE_BYTES: Final = 2**13
"""A part of this size is parsed at once."""
LONG_TEXT: Final = "(a very long text)"
"""It stands for a name that an error could not quote without many copies of the body."""
MAX_DEPTH: Final = 32
"""Our deepest file nests about six levels. Parsers and their callers recurse, and a dotted key takes quadratic time."""
_BRACKETS_AT_ONCE: Final = re.compile(rb"(?s).{1,262144}\]?")
"""Other threads run between such parts. No part ends within a pair."""
_TO_SQUARE: Final = bytes.maketrans(b"{}", b"[]")
_MOST_MEMBERS: Final = 1_024
_FEW_ITEMS: Final = 2_048
_NO_STRUCTURE: Final = bytes(set(range(256)) - set(b'[]{},"'))


def _structure(text: bytes) -> bytes:
    """Return the brackets and commas that are outside of texts."""
    if b"\\" in text:
        text = text.replace(b"\\\\", b"").replace(b'\\"', b"")
    marks, outside, quotes = text.translate(None, _NO_STRUCTURE), [], 0
    for start in range(0, len(marks), PIECE_BYTES):
        parts = marks[start : start + PIECE_BYTES].split(b'"')
        outside.append(b"".join(parts[quotes % 2 :: 2]))
        quotes += len(parts) - 1
    return b"".join(outside)


def check_json_depth(text: str | bytes, what: str, field: str) -> None:
    """Raise Refused for deep nesting. A RecursionError cannot be relied on: py_ecc raises Python's limit past the stack."""
    brackets = _structure(text.encode(errors="replace") if isinstance(text, str) else text).translate(_TO_SQUARE, b",")
    for _ in range(MAX_DEPTH):
        brackets = b"".join([part.replace(b"[]", b"") for part in _BRACKETS_AT_ONCE.findall(brackets)])
    if brackets.count(b"[") > MAX_DEPTH:
        raise too_deep(what, field)


def too_deep(what: str, field: str) -> Refused:
    return Refused(f"{what} is nested too deeply: over {MAX_DEPTH} levels", field=field, fix="is it the right file?")


def check_count(body: bytes, fix: str, what: str = "the body", field: str = "body") -> None:
    """Raise TooLarge if JSON has more than MOST_VALUES values."""
    if has_many_values(body):
        raise TooLarge(f"{what} has more than {MOST_VALUES:,} values", field=field, fix=fix)


def has_many_values(text: bytes) -> bool:
    return _count_values(text) > MOST_VALUES and _count_values(_structure(text)) > MOST_VALUES


def _count_values(text: bytes) -> int:
    """Each comma and each opening bracket announces a value, unless it is in a text."""
    return sum(map(text.count, b",[{"))


def is_object(value: Raw) -> bool:
    return bytes(memoryview(value)[:1]) == b"{"


def is_array(value: Raw) -> bool:
    return bytes(memoryview(value)[:1]) == b"["


class _Name(str):
    """msgspec calls a hook for each key of this type."""

    __slots__ = ()


def members(value: Raw) -> dict[str, Raw]:
    """Return the members of an object. Raises TooLarge if it has far more than any format."""
    numbers = count(1)

    def counted(_: type, name: str) -> _Name:
        if next(numbers) > _MOST_MEMBERS:
            raise TooLarge(f"an object has more than {_MOST_MEMBERS:,} fields", field="$", fix="is it the right file?")
        return _Name(name if len(name) <= PIECE_BYTES else LONG_TEXT)

    found = msgspec.json.decode(value, type=prepared(dict[_Name, Raw]), dec_hook=counted)
    return {str(name): member for name, member in found.items()}


def few_items(array: Raw) -> list[Raw] | None:
    """Return the items of an array, or None if it has more than 2,048, or is no array."""
    with suppress(msgspec.ValidationError):
        return list(filter(None, msgspec.structs.astuple(msgspec.json.decode(array, type=prepared(_short_array())))))
    return None


@cache
def _short_array() -> Any:
    """msgspec gives up at the first item that a struct has no field for. It would build a list to its end."""
    fields = [(f"item{index}", Raw, Raw()) for index in range(_FEW_ITEMS)]
    return msgspec.defstruct("ShortArray", fields, array_like=True, forbid_unknown_fields=True)
