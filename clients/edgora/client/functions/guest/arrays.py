"""What a function gets for a numpy array, in a sandbox that has no numpy."""

from collections.abc import Iterator
from math import prod
from typing import Any

_FORMATS = {
    "|b1": "?",
    "|i1": "b",
    "|u1": "B",
    "<i2": "h",
    "<u2": "H",
    "<i4": "i",
    "<u4": "I",
    "<i8": "q",
    "<u8": "Q",
    "<f2": "e",
    "<f4": "f",
    "<f8": "d",
}


class Array:
    """An array's bytes in C order, with its shape and type. Indexing gives rows or numbers, and writes through."""

    def __init__(self, dtype: str, shape: tuple[int, ...], data: Any) -> None:
        self.dtype, self.shape, self.ndim, self.size = dtype, shape, len(shape), prod(shape)
        view: Any = memoryview(bytearray(data) if isinstance(data, bytes) else data)
        self.data = view.cast(_FORMATS[dtype]) if dtype in _FORMATS and view.format == "B" else view
        """All elements in one row: as numbers if a memoryview knows their type, else as bytes."""
        self.nbytes = self.data.nbytes

    def __buffer__(self, flags: int) -> Any:
        return self.data

    def __len__(self) -> int:
        if not self.shape:
            raise TypeError("len() of an array without dimensions")
        return self.shape[0]

    def _numbers(self) -> Any:
        if self.dtype not in _FORMATS:
            raise TypeError(f"the elements of a {self.dtype} array can only be read as bytes: use .tobytes()")
        return self.data

    def __getitem__(self, index: Any) -> Any:
        if isinstance(index, tuple):
            if len(index) > 1 and not isinstance(index[0], int):
                raise TypeError("without numpy, only the last index of an array may be a slice")
            return self[index[0]][index[1:]] if len(index) > 1 else self[index[0]]
        rows = range(len(self))[index]
        width = len(self.data) // max(1, len(self))
        if isinstance(rows, range):
            if rows.step == 1:
                data = self.data[rows.start * width : rows.stop * width]
            else:
                data = b"".join(self.data[row * width : (row + 1) * width] for row in rows)
            return Array(self.dtype, (len(rows), *self.shape[1:]), data)
        if self.ndim == 1:
            return self._numbers()[rows]
        return Array(self.dtype, self.shape[1:], self.data[rows * width : (rows + 1) * width])

    def __setitem__(self, index: Any, value: Any) -> None:
        *outer, last = index if isinstance(index, tuple) else (index,)
        if len(outer) != self.ndim - 1 or not all(isinstance(number, int) for number in (*outer, last)):
            raise TypeError("without numpy, an array is written one element at a time")
        (self[tuple(outer)] if outer else self)._numbers()[last] = value  # noqa: SLF001 - a row of this array

    def __iter__(self) -> Iterator[Any]:
        return iter(self._numbers()) if self.ndim == 1 else map(self.__getitem__, range(len(self)))

    def tolist(self) -> Any:
        if self.ndim > 1:
            return [row.tolist() for row in self]
        return self._numbers().tolist() if self.ndim else self._numbers()[0]

    def tobytes(self) -> bytes:
        return bytes(self.data)

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(f"servers have no numpy, so an array has no {name!r}: index it, or use .tolist() or .data")

    def __repr__(self) -> str:
        return f"Array({self.dtype!r}, {self.shape})"
