"""Range-checked number types for files and settings, and checks of an array's shape and range."""

from collections.abc import Mapping
from dataclasses import fields
from typing import Annotated, Any, NamedTuple

import msgspec
import numpy as np
from numpy.typing import ArrayLike, NDArray

from edgora.wire.errors import Refused

SMALLEST = 1e-15
"""The smallest positive quantity that a file may hold."""
LARGEST = 1e15
"""The largest quantity that a file may hold."""

Seed = Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)]
Count = Annotated[int, msgspec.Meta(ge=1, le=10**9)]
CountOrZero = Annotated[int, msgspec.Meta(ge=0, le=10**9)]
Share = Annotated[float, msgspec.Meta(ge=0, le=1)]
Discount = Annotated[float, msgspec.Meta(ge=0, lt=1)]  # a learner's discount factor for future rewards
Positive = Annotated[float, msgspec.Meta(ge=SMALLEST, le=LARGEST)]
NotNegative = Annotated[float, msgspec.Meta(ge=0, le=LARGEST)]
Decibels = Annotated[float, msgspec.Meta(ge=-400, le=400)]
Switch = Annotated[int, msgspec.Meta(ge=0, le=1)]  # 0 is off, 1 is on
Settings = Mapping[str, object]
"""Values by name, as given with `--set` on the command line."""
Floats = NDArray[np.float64]
Floats32 = NDArray[np.float32]
Ints = NDArray[np.int64]
Bools = NDArray[np.bool_]


class StrictStruct(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Base class for the contents of files and settings. Unknown fields are refused."""


class FieldRule(NamedTuple):
    """The allowed shape and range of one field of an instance, the input of an allocation problem."""

    shape: str
    """One character per axis: N for users, M for servers, 2 for coordinates. "" means a scalar."""
    low: float
    high: float
    allow_zero: bool = False
    """Whether 0 is allowed even though it is below `low`."""
    default: float | None = None  # fills a field that is not given; only `dpe.instance` reads it
    is_integer: bool = False
    """Whether the values must be integers."""
    allow_null: bool = False
    """Whether a value may be None, which becomes NaN."""


_FINITE = FieldRule("N", -1e300, 1e300)


def checked_array(
    name: str, values: ArrayLike, rule: FieldRule, sizes: Mapping[str, int], *, broadcast: bool = False
) -> Floats:
    """Check `values` against `rule` and return them as a read-only array.

    `sizes` gives the length of each axis. With `broadcast`, a scalar is repeated to the full shape. Raises Refused.
    """
    shape = tuple(sizes[axis] for axis in rule.shape)
    try:
        has_booleans = np.asarray(values).dtype.kind == "b"  # first, so that a long list is in memory only once
        array = np.array(values, dtype=np.float64)
    except OverflowError, TypeError, ValueError:  # integers of hundreds of digits, text, rows of unequal length
        has_booleans, array = False, np.empty((0, 0))  # a wrong shape, which is refused below
    if broadcast and array.ndim == 0:
        array = np.full(shape, array)
    if array.shape != shape or has_booleans:
        raise Refused(f"{name} must be {'integers' if rule.is_integer else 'numbers'} of the shape {shape}", field=name)
    valid = array >= rule.low
    valid &= array <= rule.high
    if rule.is_integer:
        valid &= array == np.rint(array)
    if rule.allow_zero:
        valid |= array == 0.0
    if rule.allow_null:
        valid |= np.isnan(array)
    if not valid.all():
        index = np.unravel_index(int(np.argmin(valid)), array.shape)
        path = name + "".join(f"[{i}]" for i in index)
        qualifier = "0 or " if rule.allow_zero else ("whole and " if rule.is_integer else "")
        detail = f"{path} is {array[index].item()!r}: must be {qualifier}within {rule.low:g}..{rule.high:g}"
        raise Refused(detail, field=path)
    array.flags.writeable = False
    return array


def read_decision[T](kind: type[T], source: object, users: int, servers: int) -> T:
    """Build a decision of the dataclass `kind` from an object or a mapping.

    A decision is a plan whose fields are arrays with one entry per user. `assoc`, the user's server, must hold valid
    server indices, and all other fields finite numbers. Raises Refused.
    """
    arrays = {}
    rules = {"assoc": FieldRule("N", 0, servers - 1, is_integer=True)}
    for name in (field.name for field in fields(kind)):  # type: ignore[arg-type]  # kind is a dataclass
        arrays[name] = checked_array(name, get_field(source, name), rules.get(name, _FINITE), {"N": users})
    return kind(**{**arrays, "assoc": arrays["assoc"].astype(np.int64)})


def get_field(source: object, name: str) -> Any:
    """Return the attribute or mapping entry `name` of `source`, or None if there is none."""
    return source.get(name) if isinstance(source, Mapping) else getattr(source, name, None)
