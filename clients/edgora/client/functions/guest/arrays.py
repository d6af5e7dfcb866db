"""What a function gets for a numpy array, in a sandbox that has no numpy."""

import builtins
import struct
import sys
import weakref
from collections.abc import Iterator
from functools import partial
from math import prod
from typing import Any

from edgora.client.functions.guest.calls import part, stderr, stdout
from edgora.client.functions.guest.scalars import FORMATS, Bytes, Scalar, Text, cast, missing, scalar, unknown


def array(code: str, shape: tuple[int, ...] | None, data: bytes, *_layout: str) -> Any:
    """Without a shape it is a scalar."""
    if shape is not None:
        return Array(code, shape, data)
    if code[1] == "U":
        return Text(data.decode("utf-32-le", "surrogatepass").rstrip("\0"))
    if code[1] == "S":
        return Bytes(data.rstrip(b"\0"))
    if code not in FORMATS:
        return part("rare_scalars").rare_scalar(code, data)
    return scalar(code, struct.unpack(FORMATS[code], data)[0])


def _index(index: Any) -> Any:
    if isinstance(index, tuple):
        return tuple(map(_index, index))
    return index.value if isinstance(index, Scalar) and index.code in FORMATS else index


class _Code(str):
    """An array's type, such as "<f8". numpy has many other names for it, which must not compare as unequal."""

    __slots__ = ()
    __hash__ = str.__hash__

    def __eq__(self, other: object) -> bool:
        if not (isinstance(other, str) and other.startswith(("<", "|"))):
            raise TypeError(f"without numpy, a dtype can only be compared with a code such as {self[:]!r}")
        return str.__eq__(self, other)

    def __ne__(self, other: object) -> bool:
        return not self == other

    def __str__(self) -> str:
        if self not in FORMATS:
            raise unknown("the name of this dtype")
        return type(scalar(self[:], 0)).__name__

    def __repr__(self) -> str:
        return f"dtype({str(self)!r})"


class Array:
    """An array's bytes in C order, with its shape and type. Indexing gives rows or numbers, and writes through."""

    def __init__(self, dtype: str, shape: tuple[int, ...], data: Any, base: "Array | None" = None) -> None:
        self._base = base
        self._copies: Any = weakref.WeakValueDictionary() if base is None else base._copies  # noqa: SLF001 - of this class
        """The slices with a step. Each is a copy, where numpy's would show later changes."""
        self.dtype, self.shape, self.ndim, self.size = _Code(dtype[:]), shape, len(shape), prod(shape)
        view: Any = memoryview(bytearray(data) if isinstance(data, bytes) else data)
        self.data = view.cast(FORMATS[dtype]) if dtype in FORMATS and view.format == "B" else view
        """All elements in one row: as numbers if a memoryview knows their type, else as bytes."""
        self.nbytes = self.data.nbytes

    def __buffer__(self, flags: int) -> Any:
        return self.data

    def __len__(self) -> int:
        if not self.shape:
            raise TypeError("len() of an array without dimensions")
        return self.shape[0]

    def __eq__(self, other: object) -> bool:
        raise TypeError("without numpy, arrays cannot be compared: compare their elements, or .tolist()")

    __hash__ = None  # type: ignore[assignment]

    def __bool__(self) -> bool:
        if self.size != 1:
            raise ValueError(f"the truth value of an array with {self.size} elements is ambiguous")
        return bool(self._numbers()[0])

    def __copy__(self, _memo: object = None) -> "Array":
        return Array(self.dtype, self.shape, self.tobytes())

    copy = __deepcopy__ = __copy__

    def __reduce__(self) -> Any:
        return Array, (self.dtype[:], self.shape, self.tobytes())

    def _numbers(self) -> Any:
        if self.dtype not in FORMATS:
            raise TypeError(f"the elements of a {self.dtype[:]} array can only be read as bytes: use .tobytes()")
        return self.data

    def __getitem__(self, index: Any) -> Any:
        if isinstance(index := _index(index), tuple):
            if len(index) > 1 and not isinstance(index[0], int):
                raise TypeError("without numpy, only the last index of an array may be a slice")
            return self[index[0]][index[1:]] if len(index) > 1 else self[index[0]]
        if isinstance(index, bool):
            raise TypeError("without numpy, an array has no masks")
        rows = range(len(self))[index]
        width = len(self.data) // max(1, len(self))
        if isinstance(rows, range):
            if rows.step == 1:
                data = self.data[rows.start * width : rows.stop * width]
            else:
                data = b"".join(self.data[row * width : (row + 1) * width] for row in rows)
            sliced = Array(self.dtype, (len(rows), *self.shape[1:]), data, self)
            if rows.step != 1:
                self._copies[id(sliced.data)] = sliced.data
            return sliced
        if self.ndim == 1:
            return scalar(self.dtype[:], self._numbers()[rows])
        return Array(self.dtype, self.shape[1:], self.data[rows * width : (rows + 1) * width], self)

    def __setitem__(self, index: Any, value: Any) -> None:
        *outer, last = _index(index if isinstance(index, tuple) else (index,))
        if len(outer) != self.ndim - 1 or not all(
            isinstance(number, int) and type(number) is not bool for number in (*outer, last)
        ):
            raise TypeError("without numpy, an array is written one element at a time")
        if self._copies:
            raise TypeError("without numpy, an array cannot be written while it has a slice with a step: use .copy()")
        if type(value := _index(value)) not in {bool, int, float}:
            raise unknown(f"an element from a {type(value).__name__}")
        if self.dtype[1] in "iu" and cast(self.dtype[:], value := int(value)) != value:
            raise unknown(f"{value} as {self.dtype}")
        (self[tuple(outer)] if outer else self)._numbers()[last] = value  # noqa: SLF001 - a row of this array

    def __iter__(self) -> Iterator[Any]:
        if self.ndim == 1:
            return map(partial(scalar, self.dtype[:]), self._numbers())
        return map(self.__getitem__, range(len(self)))

    def tolist(self) -> Any:
        if self.ndim > 1:
            return [row.tolist() for row in self]
        return self._numbers().tolist() if self.ndim else self._numbers()[0]

    def tobytes(self) -> bytes:
        return bytes(self.data)

    def __getattr__(self, name: str) -> Any:
        raise missing(name)

    def __repr__(self) -> str:
        if not _printing:
            raise unknown("the text of an array")
        return f"Array({self.dtype[:]!r}, {self.shape})"


_printing: list[None] = []
_print = builtins.print


def _print_arrays(*values: Any, **options: Any) -> None:
    """Print an array as its type and shape, but only for the user to read. Text that can reach a result must be numpy's."""
    is_for_user = (options.get("file") or sys.stdout) in (stdout, stderr)
    _printing.extend([None] * is_for_user)
    try:
        _print(*values, **options)
    finally:
        del _printing[:is_for_user]


if "wasi" in sys.platform:
    vars(builtins)["print"] = _print_arrays
