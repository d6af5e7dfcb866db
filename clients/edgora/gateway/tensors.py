"""A caller's numbers as arrays, and back. This needs the extra `models`."""

import math
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from edgora.wire.errors import Refused

__all__ = ["from_bytes", "from_json", "to_bytes"]

_JSON_TYPES: Mapping[str, set[type]] = {"f": {int, float}, "i": {int}, "u": {int}, "b": {bool}, "O": {str}}
"""By numpy's kind of type."""
_LENGTH_BYTES = 4


def from_json(name: str, data: Any, dtype: str, shape: Sequence[int] | None = None) -> NDArray[Any]:
    """Convert nested lists. Raises Refused, where numpy would round a fraction, or take `null` for a number."""
    wanted = np.dtype(object if dtype == "str" else dtype)
    try:
        objects = np.array(data, object)  # left to guess, numpy pads every text to the longest
        if set(map(type, objects.reshape(-1))) <= _JSON_TYPES[wanted.kind]:
            return _shaped(name, objects.astype(wanted), shape)
    except (ValueError, OverflowError):
        pass
    raise Refused(f"{name!r} is not an array of {dtype}", field="inputs", fix="send rows of equal length and that type")


def from_bytes(name: str, raw: bytes, dtype: str, shape: Sequence[int]) -> NDArray[Any]:
    """Read little-endian numbers, or texts that each follow their length. Raises Refused."""
    if dtype != "str":
        if len(raw) % np.dtype(dtype).itemsize:
            raise Refused(f"the {len(raw):,} bytes of {name!r} are not whole numbers of {dtype}", field="inputs")
        return _shaped(name, np.frombuffer(raw, np.dtype(dtype).newbyteorder("<")), shape)
    texts, end = [], 0
    while end < len(raw):
        start = end + _LENGTH_BYTES
        end = start + int.from_bytes(raw[end:start], "little")
        if end > len(raw):
            raise Refused(f"the last text of {name!r} ends early", field="inputs")
        try:
            texts.append(raw[start:end].decode())
        except UnicodeDecodeError:
            raise Refused(f"text {len(texts):,} of {name!r} is not UTF-8", field="inputs") from None
    return _shaped(name, np.array(texts, object), shape)


def to_bytes(array: NDArray[Any]) -> bytes:
    if array.dtype.kind != "O":
        return array.astype(array.dtype.newbyteorder("<"), copy=False).tobytes()
    texts = (text.encode() for text in array.flat)
    return b"".join(len(text).to_bytes(_LENGTH_BYTES, "little") + text for text in texts)


def _shaped(name: str, array: NDArray[Any], shape: Sequence[int] | None) -> NDArray[Any]:
    try:
        return array if shape is None else array.reshape(shape)
    except ValueError:
        detail = (
            f"{name!r} has {array.size:,} elements, and its shape {list(shape or ())} has {math.prod(shape or ()):,}"
        )
        raise Refused(detail, field="inputs") from None
