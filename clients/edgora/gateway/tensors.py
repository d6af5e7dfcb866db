"""A caller's numbers as arrays, and back. This needs the extra `models`."""

import math
from collections.abc import Mapping, Sequence
from functools import reduce
from operator import iadd
from typing import Any

import numpy as np
from msgspec import DecodeError, Raw, json
from numpy.typing import NDArray

from edgora.client.model_tools import TensorInfo, check_shape
from edgora.wire.encoding.large_json import PIECE_BYTES, is_array, is_object, pieces
from edgora.wire.errors import Refused

__all__ = ["from_bytes", "from_json", "to_bytes", "to_json"]

_JSON_TYPES: Mapping[str, set[type]] = {"f": {int, float}, "i": {int}, "u": {int}, "b": {bool}, "T": {str}}
"""By numpy's kind of type."""
_NOT_FINITE: Mapping[str, Any] = {"Infinity": np.isposinf, "-Infinity": np.isneginf, "NaN": np.isnan}
"""JSON has no such numbers. These texts are those of protobuf's JSON, and numpy and JavaScript read them."""
_LENGTH_BYTES = 4


def from_json(
    name: str, data: Any, dtype: str, shape: Sequence[int] | None = None, wanted_by: TensorInfo | None = None
) -> NDArray[Any]:
    """Convert nested lists, or an unparsed value. Raises Refused, where numpy would round a fraction or accept `null`."""
    # A short text takes 16 bytes in a StringDType, and 70 as an object. Each instance keeps its first array's texts.
    wanted = np.dtypes.StringDType() if dtype == "str" else np.dtype(dtype)
    try:
        if not isinstance(data, Raw):
            return _shaped(name, _converted(data, wanted), shape)
        most = min(bytes(data).count(b",") + 1, len(data) // (3 if dtype == "str" else 2) + 1)
        own_shape = _fill(flat := np.empty(most, wanted), data)
        array = _shaped(name, flat[: math.prod(own_shape)].reshape(own_shape), shape)
    except FloatingPointError:
        raise Refused(f"{name!r} has a number that is too large for {dtype}", field="inputs") from None
    except (ValueError, OverflowError, DecodeError):
        fix = "send rows of equal length and that type"
        raise Refused(f"{name!r} is not an array of {dtype}", field="inputs", fix=fix) from None
    if wanted_by is not None:  # the model's input: refuse a large array before the SDK copies it
        check_shape(array.shape, wanted_by)
    return array


def _converted(data: Any, wanted: np.dtype[Any]) -> NDArray[Any]:
    flat, shape = [data], list[int]()
    while (types := set(map(type, flat))) == {list}:  # numpy is far slower for short rows
        [length] = set(map(len, flat))
        flat, shape = reduce(iadd, flat, []), [*shape, length]
    if wanted.kind == "f" and str in types and all(one in _NOT_FINITE for one in flat if isinstance(one, str)):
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


def to_json(array: NDArray[Any]) -> Any:
    if array.dtype.kind != "f" or np.isfinite(array).all():
        return array.tolist()
    objects = array.astype(object)
    for text, is_it in _NOT_FINITE.items():
        objects[is_it(array)] = text
    return objects.tolist()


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
            raise Refused(
                f"text {len(texts):,} of {name!r} is not UTF-8",
                field="inputs",
                fix="ONNX has only texts; send other bytes as UINT8",
            ) from None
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
