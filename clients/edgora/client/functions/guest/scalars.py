"""What a function gets for numpy's scalars in the sandbox. Each answers as numpy does, or raises TypeError.

Python's own numbers would not do: numpy's integers wrap around, `~` negates its booleans, a float32 is compared in 32
bits, and the root of a negative float is not complex.
"""

import math
import numbers
import operator
import struct
from typing import Any

from edgora.client.functions.guest.calls import part

FORMATS = dict(
    zip(
        ["|b1", "|i1", "|u1", "<i2", "<u2", "<i4", "<u4", "<i8", "<u8", "<f2", "<f4", "<f8"],
        "?bBhHiIqQefd",
        strict=True,
    )
)
settings: dict[str, Any] = {}
"""Those of the caller's numpy that are not its defaults."""
_COMPARISONS = frozenset(("lt", "le", "eq", "ne", "ge", "gt"))
_OPERATORS = ("add", "sub", "mul", "truediv", "floordiv", "mod", "pow", "and", "or", "xor", "lshift", "rshift")


def unknown(what: str) -> TypeError:
    return TypeError(f"without numpy, the sandbox cannot compute {what}: use .item() or .tolist() first")


def _irregular(value: Any) -> Any:
    """Return the result of an overflow or the like, unless the caller's numpy would raise."""
    if any(settings.get(kind, "warn") not in {"warn", "ignore"} for kind in ("over", "under", "divide", "invalid")):
        raise unknown("this under your numpy.seterr")
    return value


def cast(code: str, value: Any) -> Any:
    """Return a number of Python as that type holds it."""
    if code[1] == "f":
        try:
            return (
                float(value)
                if code == "<f8"
                else struct.unpack(FORMATS[code], struct.pack(FORMATS[code], float(value)))[0]
            )
        except OverflowError:
            return _irregular(math.copysign(math.inf, value))
    if code[1] == "b":
        return bool(value)
    span = 256 ** int(code[2])
    least = -span // 2 if code[1] == "i" else 0
    return int(value) if least <= value < least + span else _irregular((value - least) % span + least)


def _common(code: str, other: Any) -> str:
    """Return the type in which numpy computes with two operands. One of Python takes the other's size."""
    if type(other) in {bool, int, float}:
        is_wider = (type(other) is float and code[1] != "f") or (type(other) is int and code[1] == "b")
        return ("<f8" if type(other) is float else "<i8") if is_wider else code
    low, high = sorted((code, other.code), key=lambda each: ("buif".index(each[1]), each[2]))
    if low[1] in {"b", high[1]}:
        return str(high)
    size = max(2 * int(low[2]), int(high[2]))
    return "<f8" if size > 8 else f"<{high[1]}{size}"


def _of_floats(name: str, a: float, b: float) -> Any:
    try:
        value = getattr(operator, f"__{name}__")(a, b)
    except (ZeroDivisionError, OverflowError):
        if name == "pow":
            raise unknown("an infinite power") from None
        value = math.nan if name == "mod" else a * math.copysign(math.inf, b)
    if type(value) is complex:
        value = math.nan
    return value if math.isfinite(value) and "under" not in settings else _irregular(value)


def _compute(name: str, own: "Scalar", other: Any, *, is_reflected: bool = False) -> Any:
    if own.code not in FORMATS:  # one of `rare_scalars`
        return own.compute(name, other, is_reflected=is_reflected)
    if isinstance(other, Scalar) and other.code not in FORMATS:
        return other.compute(name, own, is_reflected=not is_reflected)
    if type(other) is complex and own.code in {"<f8", "<i8"}:
        return part("rare_scalars").Complex(complex(own.value), "<c16").compute(name, other, is_reflected=is_reflected)
    if not isinstance(other, Scalar) and type(other) not in {bool, int, float}:
        if other is None or type(other) is str or (name == "mul" and type(other) in {list, tuple, bytes}):
            return NotImplemented
        raise unknown(f"{name} with a {type(other).__name__}")
    code, a, b = _common(own.code, other), own.value, getattr(other, "value", other)
    if name in _COMPARISONS and float not in {type(a), type(b)} and own.code != "|b1":
        return scalar("|b1", getattr(operator, name)(a, b))
    if name == "truediv" and code[1] != "f":
        code = "<f8"
    if code[1] == "f":
        a, b = cast(code, a), cast(code, b)
    elif cast(code, b) != b:
        raise OverflowError(f"Python integer {b} out of bounds for {_KINDS[code].__name__}")
    if is_reflected:
        a, b = b, a
    if name in _COMPARISONS:
        return scalar("|b1", getattr(operator, name)(a, b))
    if code[1] == "f":
        is_odd_power = name == "pow" and (not math.isfinite(a) or (not a and math.copysign(1, a) < 0))
        if is_odd_power or (code != "<f8" and name in {"floordiv", "mod", "pow"} and (name, b) != ("pow", 2)):
            raise unknown(f"{name} of this {_KINDS[code].__name__}")
        value = _of_floats(name, a, b)
    elif (code == "|b1" and name not in {"add", "mul", "and", "or", "xor"}) or (
        b < 0 and name in {"pow", "lshift", "rshift"}
    ):
        raise unknown(f"{name} of {a} and {b}")
    elif name in {"floordiv", "mod"} and not b:
        value = _irregular(0)
    else:
        value = (
            pow(a, b, 2**64)
            if name == "pow" and b > 64
            else getattr(operator, f"__{name}__")(a, min(b, 64) if "shift" in name else b)
        )
    return scalar(code, cast(code, value))


class Scalar:
    """A number or a boolean of numpy. There is a subclass for each `code`."""

    code = ""
    shape, ndim, size = (), 0, 1

    def __init__(self, value: Any) -> None:
        self.value = value

    def item(self) -> Any:
        return self.value

    tolist = item

    def tobytes(self) -> bytes:
        return struct.pack(FORMATS[self.code], self.value)

    def __reduce__(self) -> Any:
        return scalar, (self.code, self.value)

    def __bool__(self) -> bool:
        return bool(self.value)

    def __int__(self) -> int:
        return int(self.value)

    def __float__(self) -> float:
        return float(self.value)

    def __hash__(self) -> int:
        return hash(self.value)

    def __abs__(self) -> Any:
        return scalar(self.code, cast(self.code, abs(self.value)))

    def __neg__(self) -> Any:
        return scalar(self.code, cast(self.code, -(+self).value))

    def __pos__(self) -> Any:
        if self.code == "|b1":
            raise unknown("the sign of a boolean")
        return self

    def __invert__(self) -> Any:
        return scalar(self.code, not self.value if self.code == "|b1" else cast(self.code, ~self.value))

    def __divmod__(self: Any, other: Any) -> Any:
        return self // other, self % other

    def __rdivmod__(self: Any, other: Any) -> Any:
        return other // self, other % self

    def __round__(self, digits: int | None = None) -> Any:
        if digits is None:
            return round((+self).value)
        if self.code[1] in "iu" and digits >= 0:
            return self
        if self.code != "<f8" or not (0 <= digits <= 22 and math.isfinite(scaled := self.value * 10.0**digits)):
            raise unknown("this rounding")
        return scalar(self.code, math.copysign(round(scaled) / 10.0**digits, scaled))

    def __format__(self, form: str) -> str:
        return format(self.value, form) if form else str(self)

    def __str__(self) -> str:
        if self.code in {"<f2", "<f4"} or "legacy" in settings:
            raise unknown(f"the text of a {type(self).__name__}")
        return str(self.value)

    def __repr__(self) -> str:
        return f"np.{self}_" if self.code == "|b1" else f"np.{type(self).__name__}({self})"

    def __getattr__(self, name: str) -> Any:
        raise missing(name)


class Text(str):
    """A text of numpy."""

    __slots__ = ()

    def __repr__(self) -> str:
        return f"np.str_({str(self)!r})"


class Bytes(bytes):
    """A byte string of numpy."""

    __slots__ = ()

    def __repr__(self) -> str:
        return f"np.bytes_({bytes(self)!r})"


_OF_NUMPY = """T all any argmax argmin argsort astype base byteswap choose clip compress conj conjugate copy cumprod cumsum data diagonal
dot dtype fill flags flat flatten imag item itemsize max mean min nbytes nonzero prod put ravel real repeat reshape resize round
searchsorted sort squeeze std strides sum swapaxes take trace transpose var view __array__ __array_interface__"""


def missing(name: str) -> Exception:
    """Return the error for an attribute. If numpy has it, an AttributeError would have `hasattr` answer wrongly."""
    kind = TypeError if name in _OF_NUMPY.split() else AttributeError
    return kind(f"the sandbox has no numpy, so this value has no {name!r}: index it, or use .tolist()")


def _kind(code: str) -> Any:
    name = {"b": "bool", "i": "int", "u": "uint", "f": "float"}[code[1]] + (
        "" if code[1] == "b" else str(8 * int(code[2]))
    )
    whole = {"__index__": Scalar.item, "numerator": property(Scalar.item), "denominator": 1} if code[1] in "iu" else {}
    kind = type(name, (Scalar, float) if code == "<f8" else (Scalar,), {"code": code, "__module__": __name__, **whole})
    return kind if code[1] == "b" else (numbers.Integral if whole else numbers.Real).register(kind)


def scalar(code: str, value: Any) -> Any:
    return _KINDS[code](value)


def _method(name: str, *, is_reflected: bool = False) -> Any:
    return lambda own, other: _compute(name, own, other, is_reflected=is_reflected)


for _name in (*_COMPARISONS, *_OPERATORS):
    setattr(Scalar, f"__{_name}__", _method(_name))
for _name in _OPERATORS:
    setattr(Scalar, f"__r{_name}__", _method(_name, is_reflected=True))
_KINDS = {code: _kind(code) for code in FORMATS}
