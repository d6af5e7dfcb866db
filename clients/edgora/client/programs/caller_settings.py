"""What a Python run is told of its caller's machine (`functions.guest.emulation`): sizes, time zone and text conventions."""

import codecs
import locale
import os
import sys
import time
import zoneinfo
from bisect import bisect_left
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import Any

IMPERSONAL: dict[str, Any] = {"maxsize": 2**63 - 1, "words": ["maxsize"]}
"""For a run on behalf of somebody else. Code is rewritten only if it has one of the `words`."""
_DATE_WORDS = ("now", "today", "fromtimestamp", "timestamp", "astimezone")
_HOUR_S, _WEEK_S, _YEAR_S = 3600, 7 * 86_400, 366 * 86_400
_MAX_ZONE_BYTES = 16_384


def utc_offset() -> int | None:
    """Return that of this moment in seconds, or None if the time zone is UTC all year."""
    return time.localtime().tm_gmtoff if time.timezone or time.altzone else None


def caller_settings() -> dict[str, Any]:
    settings: dict[str, Any] = {"maxsize": sys.maxsize, "words": ["maxsize", "show"]}
    encoding = codecs.lookup(locale.getpreferredencoding(do_setlocale=False)).name
    if encoding not in {"utf-8", "ascii"} or os.linesep != "\n":
        settings["text"] = encoding, os.linesep
    return settings | ({"is_windows": True} if os.altsep else {})


def zone_settings(settings: dict[str, Any], *, is_native: bool) -> dict[str, Any]:
    """Return settings with the time zone added. They change with the season, so a map's name leaves them out."""
    if utc_offset() is None:
        return settings
    now, variable = time.localtime(), os.environ.get("TZ")
    season = {"offset": now.tm_gmtoff, "name": now.tm_zone, "is_summer": now.tm_isdst}
    season["constants"] = {name: getattr(time, name) for name in ("timezone", "altzone", "daylight", "tzname")}
    season["from"], season["until"] = _span(now.tm_gmtoff, int(time.time()) // _HOUR_S, now.tm_year, variable)
    rules = {"zone_rules": text} if is_native and (text := _zone_rules(variable)) else {}
    return settings | {"season": season, "words": [*settings["words"], *_DATE_WORDS]} | rules


@lru_cache(maxsize=4)
def _span(offset: int, hour: int, year: int, _variable: str | None) -> tuple[int, int]:
    """Return the Unix times between which the offset holds, without the hours in which local times are ambiguous."""

    def differs(moment: int) -> bool:
        return time.localtime(moment).tm_gmtoff != offset

    def end(direction: int, limit: int) -> int:
        weeks = range(hour * _HOUR_S, limit, direction * _WEEK_S)
        if (changed := next(filter(differs, weeks), None)) is None:
            return limit
        hours = range(changed - direction * _WEEK_S, changed + direction, direction * _HOUR_S)
        return hours[bisect_left(hours, True, key=differs)] - direction * 2 * _HOUR_S

    new_year = (year - 1970) * _YEAR_S * 1461 // 1464
    return end(-1, max(_WEEK_S, new_year - 30 * _YEAR_S)), end(1, new_year + 30 * _YEAR_S)


@lru_cache(maxsize=4)
def _zone_rules(variable: str | None) -> str | None:
    """Return the zone's file in Latin-1, or else the rule that TZ spells. Windows has neither."""
    name = (variable or "/etc/localtime").removeprefix(":")
    for folder in zoneinfo.TZPATH:
        with suppress(OSError), Path(folder, name).open("rb") as file:
            if (content := file.read(_MAX_ZONE_BYTES + 1)).startswith(b"TZif") and len(content) <= _MAX_ZONE_BYTES:
                return content.decode("latin-1")
    return variable if hasattr(time, "tzset") else None
