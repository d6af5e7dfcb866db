"""Check numpy arrays against a model's inputs, and turn them into the tensors of a task and back."""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from edgora.client.models.graphs import TensorInfo
from edgora.wire.errors import Refused
from edgora.wire.tasks.models import ELEMENT_TYPES, STRING, Tensor, pack_tensors, unpack_tensors

Arrays = Mapping[str, NDArray[Any]]

_NUMBERS = {kind.name: number for number, kind in ELEMENT_TYPES.items()}


def checked(given: object, inputs: Sequence[TensorInfo]) -> Arrays:
    """Return the arrays in the model's order. Raises Refused for a wrong name, type or shape."""
    takes = f"the model takes {'; '.join(map(str, inputs)) or 'nothing'}"
    if not isinstance(given, Mapping):
        raise Refused(
            f"the inputs are a {type(given).__name__}, not a dict of arrays by name", field="inputs", fix=takes
        )
    names = {info.name for info in inputs}
    for name in given:
        if name not in names:
            raise Refused(f"the model has no input {name!r}", field="inputs", fix=takes)
    arrays: dict[str, NDArray[Any]] = {}
    for info in inputs:
        if info.name in given and not (info.is_optional and given[info.name] is None):
            arrays[info.name] = _typed(given[info.name], info)
            check_shape(arrays[info.name].shape, info)
        elif not info.is_optional:
            raise Refused(f"the input {info.name!r} is missing", field="inputs", fix=takes)
    return arrays


def _typed(value: Any, info: TensorInfo) -> NDArray[Any]:
    """As in onnxruntime, an array must have the model's type, and Python's numbers and lists are converted."""
    try:
        array = np.asarray(value)
    except (ValueError, TypeError, RuntimeError) as error:
        raise Refused(
            f"{info.name!r} is not an array: {error}", field="inputs", fix=f"the model takes {info}"
        ) from None
    if info.dtype == "str":
        array = array if array.dtype.kind == "T" else np.asarray(value, object)
        if all(isinstance(text, str) and "\0" not in text for text in array.flat):
            return array
        raise Refused(f"{info.name!r} is not all text, or has a NUL", field="inputs", fix=f"the model takes {info}")
    if isinstance(value, list | tuple | int | float) and array.dtype.kind in "biuf":
        with np.errstate(all="ignore"):
            converted = array.astype(info.dtype)
        if (lost := array[np.isinf(converted) & np.isfinite(array)]).size:
            raise Refused(f"{info.name!r} has {lost[0]}, which is too large for {info.dtype}", field="inputs")
        if converted.dtype.kind == "f" or np.array_equal(converted, array):
            return converted
    if array.dtype.name != info.dtype:
        fix = f"convert it with .astype({info.dtype!r})" if array.dtype.kind in "biuf" else "give an array of numbers"
        raise Refused(f"{info.name!r} is {array.dtype.name}, and the model takes {info.dtype}", field="inputs", fix=fix)
    return array


def check_shape(shape: tuple[int, ...], info: TensorInfo) -> None:
    if info.shape is None:
        return
    pairs = list(zip(info.shape, shape, strict=False))
    if len(shape) != len(info.shape) or any(isinstance(axis, int) and axis != length for axis, length in pairs):
        fix = "for a batch of one, add an axis with array[None]" if len(shape) + 1 == len(info.shape) else None
        raise Refused(f"{info.name!r} has the shape {list(shape)}, and the model takes {info}", field="inputs", fix=fix)


def uneven_axis(given: Mapping[str, Any], inputs: Sequence[TensorInfo]) -> str:
    """Say which named axis has two lengths, if one has. Exporters reuse names, and onnxruntime allows it."""
    lengths: dict[str, tuple[int, str]] = {}
    for info in inputs:
        for axis, length in zip(info.shape or (), getattr(given.get(info.name), "shape", ()), strict=False):
            if isinstance(axis, str) and (first := lengths.setdefault(axis, (length, info.name)))[0] != length:
                return f"{axis!r} has the length {first[0]} in {first[1]!r}, and {length} in {info.name!r}"
    return ""


def pack(arrays: Arrays) -> bytes:
    return pack_tensors(_tensor(name, array) for name, array in arrays.items())


def _tensor(name: str, array: NDArray[Any]) -> Tensor:
    if array.dtype.kind in "OT":
        return Tensor(name, STRING, array.shape, "".join(f"{text}\0" for text in array.flat).encode(errors="replace"))
    data = array.astype(array.dtype.newbyteorder("<"), copy=False).tobytes()
    return Tensor(name, _NUMBERS[array.dtype.name], array.shape, data)


def unpack(packed: bytes) -> Arrays:
    """Raises Refused."""
    return {tensor.name: _array(tensor) for tensor in unpack_tensors(packed)}


def _array(tensor: Tensor) -> NDArray[Any]:
    if tensor.type == STRING:
        return np.array(tensor.data.decode(errors="replace").split("\0")[:-1], object).reshape(tensor.shape)
    dtype = np.dtype(ELEMENT_TYPES[tensor.type].name)
    return np.frombuffer(tensor.data, dtype.newbyteorder("<")).astype(dtype).reshape(tensor.shape)
