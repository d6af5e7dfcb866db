"""Points in time as people and loggers write them."""

import math
import re
from contextlib import suppress
from datetime import UTC, datetime

from edgora.wire.numerals import to_float

CLOCK = re.compile(r"(\d{1,2}):(\d\d)(?::(\d\d(?:[.,]\d+)?))?")
DAY_S = 86_400
TIME_FIX = "write seconds, 14:30:05 or 2024-05-17 14:30:05"
_MOST_SECONDS = 1e11
"""A larger time would be beyond the year 5000, so it counts milli-, micro- or nanoseconds."""
_COMPACT_DATE = re.compile(r"(20\d{6})(\d{4}|\d{6})")
"""As a count since 1970, such a number would lie in the 1970s."""
_DOTTED_DATE = re.compile(r"(\d{1,2})\.(\d{1,2})\.(\d{4})")
_YEAR_FIRST_DATE = re.compile(r"(\d{4})/(\d\d)/(\d\d)")


def plain_seconds(value: float) -> float:
    """Return the seconds of a time that may count milli- to nanoseconds since 1970, or be written as 20240517143005."""
    if value > _MOST_SECONDS and (digits := _COMPACT_DATE.fullmatch(f"{value:.0f}")):
        with suppress(ValueError):
            return datetime.fromisoformat(f"{digits[1]}T{digits[2]}Z").timestamp()
    while math.inf > value > _MOST_SECONDS:
        value /= 1000
    return value


def parse_time(text: str) -> float:
    """Return the seconds of a number, a time of day or a date, which is in UTC unless it has a zone. Raises ValueError.

    05/06/2024 is refused, because it could be in May or in June.
    """
    if ":" not in text and math.isfinite(value := to_float(text)):
        return plain_seconds(value)
    if clock := CLOCK.fullmatch(text):
        return 3600 * int(clock[1]) + 60 * int(clock[2]) + float((clock[3] or "0").replace(",", "."))
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        iso = _YEAR_FIRST_DATE.sub(r"\1-\2-\3", text.removesuffix(" UTC"))
        iso = _DOTTED_DATE.sub(lambda date: f"{date[3]}-{date[2]:0>2}-{date[1]:0>2}", iso)
        moment = datetime.fromisoformat(re.sub(r" (\d:)", r" 0\1", iso))
    return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp()


def after_midnights(at_s: float, previous_s: float) -> float:
    """Return a time of day, with the days that have passed if it lies far before the previous time."""
    return at_s + DAY_S * round((previous_s - at_s) / DAY_S) if previous_s - at_s > DAY_S / 2 else at_s
