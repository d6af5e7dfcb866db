"""What the readers of all layouts return, and how they read a number and a time."""

import math
import re
from array import array
from datetime import UTC, datetime
from typing import Literal, NamedTuple

from edgora.allocator.formats.traces import plain_seconds
from edgora.wire.errors import Refused

__all__ = [
    "CLOCK",
    "DAY_S",
    "DEGREES",
    "FIELD",
    "LEAST_UNIX_S",
    "METRES",
    "Found",
    "PlaceRow",
    "Rows",
    "Unit",
    "after_midnights",
    "number",
    "seconds",
]

FIELD = "city.mobility"
DEGREES = "degrees"
METRES = {"m": 1.0, "km": 1e3, "cm": 1e-2, "mm": 1e-3, "ft": 0.3048, "mi": 1609.344}
Unit = Literal["m", "km", "cm", "mm", "ft", "mi", "degrees"]
CLOCK = re.compile(r"(\d{1,2}):(\d\d)(?::(\d\d(?:\.\d+)?))?")
DAY_S = 86_400
LEAST_UNIX_S = 1e8
"""In 1973."""
_DOTTED_DATE = re.compile(r"(\d{1,2})\.(\d{1,2})\.(\d{4})")
_YEAR_FIRST_DATE = re.compile(r"(\d{4})/(\d\d)/(\d\d)")

Rows = dict[str, "array[float]"]
"""For each track, a flat list of (time or NaN, x or longitude, y or latitude).

What follows the first space of a key is the track's name. The part before it keeps namesakes apart.
"""


class PlaceRow(NamedTuple):
    """A table's row that has a position."""

    line: int
    place: tuple[float, ...]
    cells: tuple[str, ...]
    """Those under `Found.unread`."""
    separator: str


class Found(NamedTuple):
    rows: Rows
    layout: str
    unit: str | None
    """`DEGREES` or one of `METRES`; None if the file does not say."""
    shares_clock: bool = True
    """Otherwise the tracks are outings on different days, and each begins at once."""
    skipped: int = 0
    """The rows without a position."""
    unread: tuple[str, ...] = ()
    """The headings of the other columns."""
    lists_all_present: bool = False
    """Whether somebody who has no position at a time is not there, as in the output of SUMO."""


def number(text: str, name: str, where: str) -> float:
    most = {"latitude": 90.0, "longitude": 180.0}.get(name, 1e8)
    try:
        value = float(text)
    except ValueError:
        value = math.nan
    if not abs(value) <= most:
        detail = f"{where}: {name} is {text[:40]!r}, which is not a number within -{most:g}..{most:g}"
        raise Refused(detail, field=FIELD, fix="fix or remove this line")
    return value


def after_midnights(at_s: float, previous_s: float) -> float:
    """Return a time of day, with the days that have passed if it lies far before the previous time."""
    return at_s + DAY_S * round((previous_s - at_s) / DAY_S) if previous_s - at_s > DAY_S / 2 else at_s


def seconds(text: str, where: str, field: str = FIELD) -> float:
    """Parse seconds, a time of day, or a date with a time. An empty text gives NaN."""
    if not text:
        return math.nan
    try:
        value = float(text)
        if math.isfinite(value):
            return plain_seconds(value)
    except ValueError:
        pass
    if clock := CLOCK.fullmatch(text):
        return 3600 * int(clock[1]) + 60 * int(clock[2]) + float(clock[3] or 0)
    iso = _YEAR_FIRST_DATE.sub(r"\1-\2-\3", text.removesuffix(" UTC"))
    iso = _DOTTED_DATE.sub(lambda date: f"{date[3]}-{date[2]:0>2}-{date[1]:0>2}", iso)
    try:
        moment = datetime.fromisoformat(re.sub(r" (\d:)", r" 0\1", iso))
    except ValueError:
        fix = "write seconds, 14:30:05 or 2024-05-17 14:30:05"  # 05/06/2024 could be May or June
        raise Refused(f"{where}: the time is {text[:40]!r}, which cannot be read", field=field, fix=fix) from None
    return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp()
