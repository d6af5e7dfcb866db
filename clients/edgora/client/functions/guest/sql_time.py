"""Gives the sandbox's SQLite the modifiers 'localtime' and 'utc', for which it would return NULL.

SQLite chooses a function by its number of arguments, so a call without modifiers stays as quick as it is.
"""

import sqlite3
import sys
import time
from functools import cache, partial
from typing import Any

_VALUE_PLACES = {"date": 0, "time": 0, "datetime": 0, "julianday": 0, "unixepoch": 0, "strftime": 1}
_MOST_MODIFIERS = 12


def add_once_open(connection: sqlite3.Connection) -> None:
    """The audit event comes just before a connection can be used, so this waits for the thread's next call."""
    earlier = sys.getprofile()

    def add(*_: object) -> None:
        sys.setprofile(earlier)
        for name, place in _VALUE_PLACES.items():
            for count in range(place + 2, place + 2 + _MOST_MODIFIERS):
                connection.create_function(name, count, partial(_evaluate, name), deterministic=True)

    if type(connection) is not _Plain:
        sys.setprofile(add)


class _Plain(sqlite3.Connection):
    """It keeps SQLite's own functions."""


@cache
def _plain() -> sqlite3.Connection:
    return _Plain(":memory:")


def _builtin(name: str, *arguments: Any) -> Any:
    return _plain().execute(f"select {name}({','.join('?' * len(arguments))})", arguments).fetchone()[0]


def _evaluate(name: str, *arguments: Any) -> Any:
    place = _VALUE_PLACES[name]
    steps, kept, zone = [arguments[place]], [], ""
    for modifier in arguments[place + 1 :]:
        word = str(modifier).lower()
        if word in {"subsec", "subsecond"}:  # it concerns the result's form
            kept.append(word)
        elif word not in {"localtime", "utc"}:
            steps.append(modifier)
        elif word != zone and (word == "localtime" or zone or not _names_its_zone(steps[0])):
            if (seconds := _builtin("unixepoch", *steps, "subsec")) is None:
                return None
            whole = seconds // 1
            if word == "localtime":
                shift = time.localtime(whole).tm_gmtoff
            else:
                shift = time.mktime((*time.gmtime(whole)[:8], -1)) - whole
            steps, zone = [seconds + shift, "unixepoch"], word
    return _builtin(name, *arguments[:place], *steps, *kept)


def _names_its_zone(value: Any) -> bool:
    text = str(value).strip().lower()
    return text == "now" or text.endswith("z") or (text[-6:-5] in {"+", "-"} and text[-3:-2] == ":")
