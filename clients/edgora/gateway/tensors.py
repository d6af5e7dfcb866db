"""A caller's numbers as arrays, and back. This needs the extra `models`."""

import math
from collections.abc import Sequence
from typing import Any

import numpy as np
from msgspec import DecodeError, Raw
from numpy.typing import NDArray

from edgora.client.model_tools import TensorInfo, check_shape
from edgora.wire.encoding.json_arrays import NOT_FINITE, to_array
from edgora.wire.errors import Refused

_LENGTH_BYTES = 4


def from_json(
    name: str, data: Any, dtype: str, shape: Sequence[int] | None = None, wanted_by: TensorInfo | None = None
) -> NDArray[Any]:
    """Convert nested lists, or an unparsed value. Raises Refused, where numpy would round a fraction or accept `null`."""
    # A short text takes 16 bytes in a StringDType, and 70 as an object. Each instance keeps its first array's texts.
    wanted = np.dtypes.StringDType() if dtype == "str" else np.dtype(dtype)
    try:
        array = _shaped(name, to_array(data, wanted), shape)
    except FloatingPointError:
        raise Refused(f"{name!r} has a number that is too large for {dtype}", field="inputs") from None
    except ValueError, OverflowError, DecodeError:
        fix = "send rows of equal length and that type"
        raise Refused(f"{name!r} is not an array of {dtype}", field="inputs", fix=fix) from None
    if wanted_by is not None and isinstance(data, Raw):  # refuse a large array before the SDK copies it
        check_shape(array.shape, wanted_by)
    return array


def to_json(array: NDArray[Any]) -> Any:
    if array.dtype.kind != "f" or np.isfinite(array).all():
        return array.tolist()
    objects = array.astype(object)
    for text, is_it in NOT_FINITE.items():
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
