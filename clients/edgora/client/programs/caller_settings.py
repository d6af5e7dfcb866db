"""What a Python run is told of its caller's machine: sizes, time zone and text conventions."""

import codecs
import json
import locale
import os
import sys
import time
import zlib
import zoneinfo
from base64 import b64encode
from bisect import bisect_left
from contextlib import suppress
from functools import lru_cache
from itertools import pairwise
from operator import attrgetter
from pathlib import Path
from typing import Any

from edgora.foundation.systems import IS_WINDOWS

IMPERSONAL: dict[str, Any] = {"maxsize": 2**63 - 1, "words": ["maxsize"]}
"""For a run on behalf of somebody else. Code is rewritten only if it has one of the `words`."""
_CONSTANTS = ("timezone", "altzone", "daylight", "tzname")
_KIND = attrgetter("tm_gmtoff", "tm_isdst", "tm_zone")
_FIRST_S, _END_S = 0 if IS_WINDOWS else -(2**31), 4_102_444_800
"""A zone's table goes from 1902 to 2099. Windows has no local time before 1970."""
_STEP_S = 6 * 86_400
"""No zone has had an offset for a shorter time."""
_MAX_ZONE_BYTES = 16_384


def zone_identity() -> tuple[object, ...] | None:
    """Return what changes with the time zone, or None if that is UTC."""
    if time.timezone or time.altzone or time.tzname[0] != "UTC":
        return os.environ.get("TZ"), time.timezone, time.altzone, time.tzname
    return None


def caller_settings() -> dict[str, Any]:
    settings: dict[str, Any] = {"maxsize": sys.maxsize, "words": ["maxsize", "show"]}
    encoding = codecs.lookup(locale.getpreferredencoding(do_setlocale=False)).name
    if encoding not in {"utf-8", "ascii"} or os.linesep != "\n":
        settings["text"] = encoding, os.linesep
    return settings | ({"is_windows": True} if os.altsep else {})


def zone_settings(*, is_native: bool) -> dict[str, Any]:
    """Return the entry for `functions.guest.zone`, unless the zone is UTC."""
    if (identity := zone_identity()) is None:
        return {}
    zone = {"table": _table(identity), "constants": {name: getattr(time, name) for name in _CONSTANTS}}
    return {"zone": zone | ({"rules": text} if is_native and (text := _zone_rules(os.environ.get("TZ"))) else {})}


@lru_cache(maxsize=4)
def _table(_identity: object) -> str:
    """Return the periods with one offset, as the C library has them. Asking it works on each system, and for any TZ."""
    moments = range(_FIRST_S, _END_S + _STEP_S, _STEP_S)
    samples = list(map(_KIND, map(time.localtime, moments)))
    starts, kinds = [_FIRST_S], samples[:1]
    for moment, kind in zip(moments, samples, strict=True):
        if kind != kinds[-1]:
            between = range(moment - _STEP_S, moment + 1)
            starts.append(between[bisect_left(between, True, key=lambda each: _KIND(time.localtime(each)) == kind)])
            kinds.append(kind)
    lengths = [end - start for start, end in pairwise([0, *starts, moments[-1]])]
    known = list(dict.fromkeys(kinds))
    text = json.dumps([lengths, list(map(known.index, kinds)), known], separators=(",", ":"))
    return b64encode(zlib.compress(text.encode(), 9)).decode()


@lru_cache(maxsize=4)
def _zone_rules(variable: str | None) -> str | None:
    """Return the zone's file in Latin-1, or else the rule that TZ spells. Windows has neither."""
    name = (variable or "/etc/localtime").removeprefix(":")
    for folder in zoneinfo.TZPATH:
        with suppress(OSError), Path(folder, name).open("rb") as file:
            if (content := file.read(_MAX_ZONE_BYTES + 1)).startswith(b"TZif") and len(content) <= _MAX_ZONE_BYTES:
                return content.decode("latin-1")
    return variable if hasattr(time, "tzset") else None
