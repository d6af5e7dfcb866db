"""Gives a run the caller's time zone. Functions and scripts use it.

A native run gives it to the C library. That of the sandbox knows only UTC, so there each function of `time` and
`datetime` that asks the C library for local time is replaced by one that reads the caller's table of offsets.
"""

# ruff: noqa: PTH107, PTH123 - pathlib takes long to import

import binascii
import gc
import json
import os
import sys
import time
import zlib
from bisect import bisect_right
from datetime import date, datetime, timedelta, timezone
from itertools import accumulate
from typing import Any

_DAY_S, _YEAR_S = 86_400, 366 * 86_400
_EPOCH = datetime(1970, 1, 1)  # noqa: DTZ001 - it is subtracted from naive times
_plain: dict[str, Any] = {}
"""The functions that were replaced."""
_packed: list[str] = []
_starts: list[int] = []
"""The Unix time at which each period with one offset begins, and that at which the last one ends."""
_periods: list[tuple[int, int, str]] = []
"""The offset of each in seconds, whether it is summer time, and its name."""
recorders: list[Any] = []
"""Each takes a finding."""


def start(zone: dict[str, Any], root: str) -> None:
    """`zone` is as `client.programs.caller_settings.zone_settings` returns it."""
    if "rules" in zone and hasattr(time, "tzset"):
        _set_rules(zone["rules"], f"{root}tmp/.zone")
    else:
        _packed.append(zone["table"])
        vars(time).update(zone["constants"], tzname=tuple(zone["constants"]["tzname"]))
        _replace_functions()


def _set_rules(rules: str, path: str) -> None:
    """`rules` are a value of TZ, or the zone's file in Latin-1. The C library reads that only once."""
    if is_file := rules.startswith("TZif"):
        with open(path, "wb") as file:
            file.write(rules.encode("latin-1"))
    os.putenv("TZ", path if is_file else rules)
    time.tzset()
    if is_file:
        os.remove(path)


class _Function:
    """Like a built-in function, it does not become a method in a class, and is pickled by its name."""

    __module__ = "time"

    def __init__(self, function: Any) -> None:
        self._function, self.__name__, self.__qualname__ = function, function.__name__, function.__name__

    def __call__(self, /, *args: Any) -> Any:
        return self._function(*args)

    def __reduce__(self) -> Any:
        return self.__name__


def _replace_functions() -> None:
    for function in (localtime, ctime, asctime, strftime, mktime):
        _plain[function.__name__] = vars(time)[function.__name__]
        vars(time)[function.__name__] = _Function(function)
    if "logging" in sys.modules:
        sys.modules["logging"].Formatter.converter = time.localtime
    # The classes are written in C and refuse assignments. Subclasses in their place would miss what C code makes.
    of_date, of_datetime = gc.get_referents(vars(date), vars(datetime))
    _plain.update(of_datetime, today=of_date["today"], fromdate=of_date["fromtimestamp"])
    of_date.update(today=classmethod(today), fromtimestamp=classmethod(fromdate))
    of_datetime.update(now=classmethod(now), fromtimestamp=classmethod(fromtimestamp))
    of_datetime.update(timestamp=timestamp, astimezone=astimezone)
    fromdate.__name__ = "fromtimestamp"
    vars(sys)["_clear_internal_caches" if sys.version_info >= (3, 13) else "_clear_type_cache"]()


def _period_at(moment: float) -> int:
    if not _starts:
        lengths, order, kinds = json.loads(zlib.decompress(binascii.a2b_base64(_packed[0])))
        _starts.extend(accumulate(lengths))
        _periods.extend(map(kinds.__getitem__, order))
    if 0 < (after := bisect_right(_starts, moment)) < len(_starts):
        return after - 1
    for record in recorders:
        record("zone", "a date so far from today")
    return after and len(_periods) - 1


def _period_of(wall_s: float, fold: int) -> int:
    """Return the period of a local time. `fold` chooses for one that occurs twice or never, as in PEP 495."""
    earlier, later = _period_at(wall_s - _DAY_S), _period_at(wall_s + _DAY_S)
    if earlier == later:
        return earlier
    change_s = _starts[later] + (min if fold else max)(_periods[earlier][0], _periods[later][0])
    return later if wall_s >= change_s else earlier


def _seconds(naive: datetime) -> float:
    return datetime.__sub__(naive, _EPOCH).total_seconds()


def _local(utc: datetime) -> datetime:
    at = _period_at(moment := _seconds(utc))
    local = datetime.__add__(utc, timedelta(0, offset := _periods[at][0]))
    return local.replace(fold=1) if at and moment - _starts[at] < _periods[at - 1][0] - offset else local


def _zone(period: int) -> timezone:
    return timezone(timedelta(0, _periods[period][0]), _periods[period][2])


def now(cls: Any, tz: Any = None) -> Any:
    value = _plain["now"](cls, tz)
    return _local(value) if tz is None else value


def fromtimestamp(cls: Any, timestamp: float, tz: Any = None) -> Any:
    value = _plain["fromtimestamp"](cls, timestamp, tz)
    return _local(value) if tz is None else value


def today(cls: Any) -> Any:
    return cls.fromtimestamp(time.time())


def fromdate(cls: Any, timestamp: float, /) -> Any:
    _plain["fromdate"](date, timestamp)  # raises for what is no time
    return cls(*localtime(timestamp)[:3])


def timestamp(self: datetime) -> Any:
    if self.tzinfo is not None:
        return _plain["timestamp"](self)
    wall_s = round(_seconds(datetime.replace(self, microsecond=0)))
    return wall_s - _periods[_period_of(wall_s, self.fold)][0] + self.microsecond / 1e6


def astimezone(self: datetime, tz: Any = None) -> Any:
    if self.utcoffset() is None:
        naive = datetime.replace(self, tzinfo=None)
        self = datetime.replace(self, tzinfo=_zone(_period_of(_seconds(naive), self.fold)))
    return _plain["astimezone"](self, _zone(_period_at(_plain["timestamp"](self))) if tz is None else tz)


def localtime(seconds: float | None = None, /) -> Any:
    moment = time.time() if seconds is None else seconds
    time.gmtime(moment)  # raises for what is no time
    offset, is_summer, name = _periods[_period_at(moment)]
    return time.struct_time((*time.gmtime(moment // 1 + offset)[:8], is_summer, name, offset))


def ctime(seconds: float | None = None, /) -> Any:
    return _plain["asctime"](localtime(seconds))


def asctime(*fields: Any) -> Any:
    return _plain["asctime"](*fields or [localtime()])


def strftime(form: str, fields: Any = None, /) -> Any:
    fields = localtime() if fields is None else fields
    pieces = form.split("%%")
    if "%s" in form:
        pieces = [each.replace("%s", str(int(mktime(fields)))) for each in pieces]
    if "%Z" in form and getattr(fields, "tm_zone", None) is None:
        pieces = [each.replace("%Z", "" if fields[8] < 0 else time.tzname[fields[8] > 0]) for each in pieces]
    return _plain["strftime"]("%%".join(pieces), fields)


def mktime(fields: Any, /) -> Any:
    wall_s = _plain["mktime"]((*fields[:8], 0))
    at = _period_of(wall_s, 0)
    if fields[8] >= 0 and (is_summer := fields[8] > 0) != _periods[at][1]:  # C then takes the nearest such period
        beside = ((wall_s - _starts[at], at - 1), (_starts[at + 1] - wall_s, at + 1))
        near = [
            (gap, n) for gap, n in beside if gap < _YEAR_S and 0 <= n < len(_periods) and _periods[n][1] == is_summer
        ]
        for record in () if near else recorders:
            record("zone", "a summer time that the year has not")
        at = min(near)[1] if near else at
    return wall_s - _periods[at][0]
