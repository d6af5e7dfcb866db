"""Stand-ins for numpy's complex numbers and times. Like those of `scalars`, each answers as numpy does, or raises."""

import math
import operator
import struct
from datetime import date, datetime, timedelta
from typing import Any

from edgora.client.functions.guest.scalars import Scalar, scalar, settings, unknown

_COMPARISONS = ("lt", "le", "eq", "ne", "ge", "gt")
_UNITS = {
    "W": "weeks",
    "D": "days",
    "h": "hours",
    "m": "minutes",
    "s": "seconds",
    "ms": "milliseconds",
    "us": "microseconds",
}


def rare_scalar(code: str, data: bytes) -> Any:
    if code[1] == "c":
        return Complex(complex(*struct.unpack("dd" if code == "<c16" else "ff", data)), code)
    return Time(int.from_bytes(data, "little", signed=True), code)


class _Rare(Scalar):
    def __init__(self, value: Any, code: str) -> None:
        self.value, self.code = value, code

    def __reduce__(self) -> Any:
        return rare_scalar, (self.code, self.tobytes())

    def tolist(self) -> Any:
        return self.item()

    def _refuse(self, *_: Any, **__: Any) -> Any:
        raise unknown(f"this with a value of type {self.code}")

    __int__ = __float__ = __invert__ = __round__ = __repr__ = _refuse


class Complex(_Rare):
    """It computes only with 128 bits and finite parts."""

    @property  # type: ignore[misc]  # for isinstance: numpy's complex128 is a subclass of Python's type
    def __class__(self) -> Any:
        return complex if self.code == "<c16" else Complex

    @property
    def real(self) -> Any:
        return scalar(f"<f{int(self.code[2:]) // 2}", self.value.real)

    @property
    def imag(self) -> Any:
        return scalar(self.real.code, self.value.imag)

    def conjugate(self) -> Any:
        return Complex(self.value.conjugate(), self.code)

    def tobytes(self) -> bytes:
        return struct.pack("dd" if self.code == "<c16" else "ff", self.value.real, self.value.imag)

    def __complex__(self) -> Any:
        return self.value

    def __neg__(self) -> Any:
        return Complex(-self.value, self.code)

    def __abs__(self) -> Any:
        return scalar("<f8", abs(self._regular(self.value)))

    def __str__(self) -> str:
        return str(self._regular(self.value))

    def _regular(self, value: complex) -> complex:
        if self.code != "<c16" or not math.isfinite(value.real + value.imag) or settings.keys() & {"under", "legacy"}:
            self._refuse()
        return value

    def compute(self, name: str, other: Any, *, is_reflected: bool) -> Any:
        if type(other) is Time or not isinstance(other, Scalar | int | float | complex):
            self._refuse()
        if type(other) is Complex and other.code != self.code:
            self._refuse()
        a, b = self._regular(self.value), self._regular(complex(other))
        if is_reflected:
            a, b = b, a
        if name in {"eq", "ne"}:
            return scalar("|b1", getattr(operator, name)(a, b))
        if name == "pow" and b == 2:
            return Complex(self._regular(a * a) if a else 0j, self.code)
        if name not in {"add", "sub", "mul"}:  # numpy divides by another method than Python, with other last digits
            self._refuse()
        return Complex(self._regular(getattr(operator, name)(a, b)), self.code)


class Time(_Rare):
    """A datetime64 or timedelta64 that Python's types can hold. Its `value` counts its unit."""

    __abs__ = __neg__ = __pos__ = __bool__ = _Rare._refuse  # noqa: SLF001 - of its base
    real = imag = property(__abs__)

    def item(self) -> Any:
        unit = self.code[4:-1]
        if unit in {"Y", "M"} and self.code[1] == "M":
            years, months = divmod(self.value * (12 if unit == "Y" else 1), 12)
            return date(1970 + years, 1 + months, 1)
        if unit not in _UNITS:
            self._refuse()
        span = timedelta(**{_UNITS[unit]: self.value})
        return span if self.code[1] == "m" else (date if unit in {"W", "D"} else datetime)(1970, 1, 1) + span

    def tobytes(self) -> bytes:
        return struct.pack("q", self.value)

    def __hash__(self) -> int:
        item = self.item()
        return hash(datetime(*item.timetuple()[:3]) if type(item) is date else item)  # noqa: DTZ001 - numpy has no zones

    def __format__(self, form: str) -> str:
        return format(str(self), form)

    def __str__(self) -> str:
        item, unit = self.item(), self.code[4:-1]
        if self.code[1] == "m":
            return f"{self.value} {_UNITS[unit]}"
        return str(item)[: {"Y": 4, "M": 7}.get(unit)] if type(item) is date else item.isoformat("T", _UNITS[unit])

    def compute(self, name: str, other: Any, *, is_reflected: bool) -> Any:
        if type(other) is not Time or other.code[2:] != self.code[2:] or is_reflected:
            self._refuse()
        kinds = self.code[1] + other.code[1]
        if name in _COMPARISONS and kinds in {"MM", "mm"}:
            return scalar("|b1", getattr(operator, name)(self.value, other.value))
        if name not in {"add", "sub"} or (name, kinds) in {("add", "MM"), ("sub", "mM")}:
            self._refuse()
        return Time(
            getattr(operator, name)(self.value, other.value), f"<{'m' if kinds in {'MM', 'mm'} else 'M'}{self.code[2:]}"
        )
