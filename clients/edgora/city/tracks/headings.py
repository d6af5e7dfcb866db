"""Finds the columns of a table of positions: by their headings, by the scenario's `columns`, or by a published layout."""

import re
from collections.abc import Mapping, Sequence
from typing import Literal, NamedTuple

from edgora.city.tracks.points import DEGREES, FIELD, METRES
from edgora.reading import quantities
from edgora.reading.tables import HeadLine, Table
from edgora.wire.errors import Refused

Role = Literal["who", "time", "date", "x", "y", "latitude", "longitude"]
Columns = Mapping[Role, str | int]
"""A heading, or a number from 1. An empty text says that there is no such column."""

SECONDS = {unit: float(size) for unit, size in quantities.SECONDS.items()}
_SPELLINGS = {
    "m": "meter metre", "km": "kilometer kilometre", "ft": "feet", "mi": "mile", DEGREES: "deg degree °",
    "s": "sec second", "ms": "msec milli millisecond", "us": "μs usec micro microsecond",
    "ns": "nsec nano nanosecond", "min": "min minute", "h": "hr hour", "d": "day",
}  # fmt: skip
_UNITS = {word + plural: unit for unit, words in _SPELLINGS.items() for word in words.split() for plural in ("", "s")}
_UNITS |= {unit: unit for unit in (*METRES, *SECONDS)}
_HEADINGS: Mapping[Role, str] = {
    "who": "ue ueid user userid uid phone device deviceid vehicle vehicleid taxiid personid node nodeid track trackid id name",
    "time": "time timestamp datetime t times ts seconds timesteptime unixtime utc trackedat at",
    "date": "date",
    "x": "x xm posx vehiclex personx easting",
    "y": "y ym posy vehicley persony northing",
    "latitude": "latitude lat",
    "longitude": "longitude lon lng long",
}
"""The names that each column may have, by preference, without punctuation and in lower case."""
_IN_MS = frozenset(("timems", "atms", "tms", "ms", "timestampms"))
_T_DRIVE = re.compile(r"\d+,2008-02-\d\d \d\d:\d\d:\d\d,[\d.]+,[\d.]+\s*")
_GEOLIFE_TITLE_LINES = 6


class Layout(NamedTuple):
    name: str
    headings: Sequence[str]
    """Empty if the file has none."""
    groups: Sequence[Mapping[Role, int]]
    """The index of each column. SUMO has one group of columns for vehicles, and others for persons and containers."""

    def unit_of(self, role: Role) -> str:
        """Return what the heading says, which may be nothing or no unit."""
        return name_and_unit(self.headings[self.groups[0][role]])[1] if self.headings and role in self.groups[0] else ""


def name_and_unit(heading: str) -> tuple[str, str]:
    """Split `Time (ms)`, `x [km]`, `time_min` or `elapsedMillis`."""
    heading = re.sub(r"(?<=[a-z])(?=[A-Z][a-z])", " ", heading)
    before, _, inside = heading.casefold().replace("[", "(").partition("(")
    words, unit = re.findall(r"[^\W_]+", before), inside.strip(" )]")
    if not unit and len(words) > 1 and words[-1] in _UNITS:
        unit = words.pop()
    name = "".join(words)
    if not unit and len(name) > 2 and _UNITS.get(name) in SECONDS.keys() - {"s"}:  # such as `minutes`
        unit = name
    return ("time", "ms") if name in _IN_MS else (name, _UNITS.get(unit, unit))


def find_layout(table: Table, columns: Columns) -> Layout:
    """Begin the table at its headings or its first row. Raises Refused."""
    first, file = "".join(table.first_lines[:1]), table.name
    if first.startswith("Geolife trajectory") and not columns:
        table.begin(HeadLine(_GEOLIFE_TITLE_LINES + 1, [""] * 7, ","), has_headings=False)
        return Layout("Geolife", (), [{"latitude": 0, "longitude": 1, "date": 5, "time": 6}])
    if _T_DRIVE.fullmatch(first) and not columns:
        table.begin(next(table.head()), has_headings=False)
        return Layout("T-Drive", (), [{"who": 0, "time": 1, "longitude": 2, "latitude": 3}])
    for start in table.head():
        if group := _group(start.cells, columns):
            is_row = re.fullmatch(r"[-+\d.,eE ]+", start.cells[group.get("x", group.get("longitude", 0))])
            table.begin(start, has_headings=not is_row)
            return Layout("a table", table.headings, [group, *_further_groups(table.headings, group)])
    if named := [column for column in columns.values() if column != ""]:
        detail = f"{file} has no line with a position and the columns {', '.join(map(repr, named))}"
        raise Refused(detail, field=f"{FIELD}.columns", fix=f"it begins with {first.strip()[:100]!r}")
    fix = "begin it with a line such as `user,time,x,y`, or give columns = { who = 1, time = 2, latitude = 3, longitude = 4 }"
    raise Refused(f"{file} has no line that names columns of positions", field=FIELD, fix=fix)


def _group(cells: Sequence[str], columns: Columns) -> dict[Role, int]:
    """Return the columns, if this line has those of a position and all that were given."""
    parts, plain, group = list(map(name_and_unit, cells)), [c.strip().casefold() for c in cells], dict[Role, int]()
    for role, given in columns.items():
        if isinstance(given, int) and 1 <= given <= len(cells):
            group[role] = given - 1
        elif given and str(given).casefold() in plain:
            group[role] = plain.index(str(given).casefold())
        elif given != "":
            return {}
    names = ["" if index in group.values() else name for index, (name, _) in enumerate(parts)]
    for role in _HEADINGS.keys() - columns.keys():
        found = [index for known in _HEADINGS[role].split() for index, name in enumerate(names) if name == known]
        if found:
            group[role] = next((index for index in found if parts[index][1] == "ms"), found[0])
    in_metres = {"x", "y"} <= group.keys() and not {"latitude", "longitude"} & columns.keys()
    if not (in_metres or {"latitude", "longitude"} <= group.keys()):
        return {}
    return {
        role: at for role, at in group.items() if role not in (("latitude", "longitude") if in_metres else ("x", "y"))
    }


def _further_groups(cells: Sequence[str], first: Mapping[Role, int]) -> list[Mapping[Role, int]]:
    names = {name_and_unit(cell)[0]: index for index, cell in enumerate(cells)}
    return [
        {**first, "who": names[f"{kind}id"], "x": names[f"{kind}x"], "y": names[f"{kind}y"]}
        for kind in ("person", "container")
        if {f"{kind}id", f"{kind}x", f"{kind}y"} <= names.keys() and first.get("x") not in {None, names[f"{kind}x"]}
    ]
