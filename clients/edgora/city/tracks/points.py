"""What the readers of all layouts return, and how they read a number and a time."""

import math
from array import array
from collections.abc import Mapping, Sequence
from typing import Literal, NamedTuple

from edgora.reading.times import TIME_FIX, parse_time
from edgora.wire.errors import Refused
from edgora.wire.numerals import to_float

FIELD = "city.mobility"
DEGREES = "degrees"
METRES = {"m": 1.0, "km": 1e3, "cm": 1e-2, "mm": 1e-3, "ft": 0.3048, "mi": 1609.344}
Unit = Literal["m", "km", "cm", "mm", "ft", "mi", "degrees"]
LEAST_UNIX_S = 1e8
"""In 1973."""

Rows = dict[str, "array[float]"]
"""For each track, a flat list of (time or NaN, x or longitude, y or latitude).

What follows the first space of a key is the track's name. The part before it keeps namesakes apart.
"""


class PlaceRow(NamedTuple):
    """A table's row that has a position."""

    line: int
    place: tuple[float, ...]
    cells: Sequence[str]


class Found(NamedTuple):
    rows: Rows
    layout: str
    unit: str | None
    """`DEGREES` or one of `METRES`; None if the file does not say."""
    shares_clock: bool = True
    """Otherwise the tracks are outings on different days, and each begins at once."""
    skipped: int = 0
    """The rows without a position."""
    unread: Mapping[int, str] = {}
    """The headings of the other columns, by their indices."""
    lists_all_present: bool = False
    """Whether somebody who has no position at a time is not there, as in the output of SUMO."""


def largest(name: str) -> float:
    """Return the bound of a coordinate's absolute value."""
    return {"latitude": 90.0, "longitude": 180.0}.get(name, 1e8)


def number(text: str, name: str, where: str) -> float:
    if not abs(value := to_float(text)) <= (most := largest(name)):
        detail = f"{where}: {name} is {text[:40]!r}, which is not a number within -{most:g}..{most:g}"
        raise Refused(detail, field=FIELD, fix="fix or remove this line")
    return value


def seconds(text: str, where: str) -> float:
    """Parse seconds, a time of day, or a date with a time. An empty text gives NaN."""
    try:
        return parse_time(text) if text else math.nan
    except ValueError:
        raise Refused(f"{where}: the time is {text[:40]!r}, which is not a time", field=FIELD, fix=TIME_FIX) from None
