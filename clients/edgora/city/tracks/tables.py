"""Reads a table of positions, as spreadsheets, loggers and traffic simulators write it."""

import logging
import math
import re
from array import array
from collections.abc import Mapping, Sequence
from typing import NoReturn

import numpy as np

from edgora.allocator.formats.arrays import Floats
from edgora.city.tracks.headings import SECONDS, Columns, Layout, Role, find_layout, name_and_unit
from edgora.city.tracks.points import DEGREES, FIELD, LEAST_UNIX_S, METRES, Found, PlaceRow, Rows, largest
from edgora.reading.names import check_spellings, name_key
from edgora.reading.tables import Table
from edgora.reading.times import CLOCK, after_midnights
from edgora.wire.errors import Refused

_log = logging.getLogger(__name__)
_NUMBER = re.compile(r"[-+]?(\d{1,30}\.?\d*|\.\d+)([eE][-+]?\d\d?)?")
_LIKE_A_TIME = re.compile(r".*(time|date|zeit|epoch|step|frame|tick|slot|second|minute|hour|edat)s?|time(?!zone).*")
_LIKE_A_NAME = re.compile(
    r"(user|person|agent|subject|participant|individual|driver|car|taxi|bus|veh|ped|traj|trip|object).*"
)
_SINCE_1970 = frozenset(("", "utc", "unix", "epoch"))
_JUMP_FACTOR = 3
"""A column tells people apart if the steps within each of its values are so many times shorter."""


def read_table(
    table: Table, columns: Columns, time_unit_s: float | None = None, placed: list[PlaceRow] | None = None
) -> Found:
    """Raises Refused, also if a column that would be left out looks like that of the people or of the times.

    Each row with a position is added to `placed`.
    """
    file, layout = table.name, find_layout(table, columns)
    said = layout.unit_of("time")
    if time_unit_s and SECONDS.get(said, time_unit_s) != time_unit_s:
        detail = f"time_unit is {time_unit_s:g} s, but {file} gives its times in {said}"
        raise Refused(detail, field=f"{FIELD}.time_unit", fix="leave it out")
    reader = _Reader(table, layout, time_unit_s)
    for line, cells in table.rows(has_free_end=not table.headings or len(table.headings) - 1 in reader.unread):
        reader.add(cells, line)
        if placed is not None and reader.place:
            placed.append(PlaceRow(line, reader.place, cells))
    unread, tracks = {index: table.headings[index] for index in reader.unread}, reader.tracks
    if not {"time", "date"} & {*layout.groups[0], *columns}:
        for heading in unread.values():
            if _LIKE_A_TIME.fullmatch(name_and_unit(heading)[0]):
                raise _question(file, heading, "time", "may be the time")
    if "who" not in columns and reader.labels is not None and tracks:
        points = np.concatenate(list(tracks.values())).reshape(-1, 3)
        for heading, labels in zip(unread.values(), reader.labels, strict=True):
            if _tells_apart(heading, np.array(labels), points):
                raise _question(file, heading, "who", "seems to tell people apart")
        is_numbered = all(any(map(str.isdigit, key.partition(" ")[2])) for key in tracks)
        if is_numbered and (np.diff(points[:, 0]) > 0).all():  # ids that each occur once count the points of one track
            tracks = {"": array("d", points.ravel())}
    if "who" not in columns:
        _join_spellings(file, tracks)
    unit = DEGREES if "latitude" in layout.groups[0] else layout.unit_of("x")
    for axis in reader.axes:
        said = layout.unit_of(axis)
        if said.startswith("rad") or (axis in {"x", "y"} and (said != unit or said not in {"", DEGREES, *METRES})):
            detail = f"{file} gives {axis} in {said or 'no unit'!r}"
            raise Refused(detail, field=FIELD, fix=f"give both axes in one of {', '.join((*METRES, DEGREES))}")
    is_sumo = "timestep_time" in table.headings
    return Found(tracks, layout.name, unit or None, layout.name != "Geolife", reader.skipped, unread, is_sumo)


def _question(file: str, heading: str, role: Role, why: str) -> Refused:
    fix = f'give columns = {{ {role} = "{heading}" }}, or {role} = "" if there is no such column'
    return Refused(f"{file}: the column {heading!r} {why}", field=f"{FIELD}.columns", fix=fix)


def _join_spellings(file: str, tracks: Rows) -> None:
    """Make one track of `North` and `north`. Other names that look alike, such as SUMO's `1` and `1.0`, are refused."""
    first: dict[str, str] = {}
    for key in list(tracks):
        if (known := first.setdefault(name_key(key).rstrip("."), key)) != key:
            other, name = known.partition(" ")[2], key.partition(" ")[2]
            if other.casefold() != name.casefold():
                fix = "correct that, or name the column by columns = { who = ... } to take it as it is"
                raise Refused(f"{file}: {other!a:.40} and {name!a:.40} may be one person", field=FIELD, fix=fix)
            check_spellings(other, name, file, FIELD)
            _log.warning("%s: %.40r is read as %.40r", file, name, other)
            tracks[known].extend(tracks.pop(key))


def _tells_apart(heading: str, labels: Floats, points: Floats) -> bool:
    if not 1 < len(np.unique(labels)) <= len(labels) / 2:
        return False
    name = name_and_unit(heading)[0]
    if (named := _LIKE_A_NAME.fullmatch(name)) and (
        name == named[1] or name.endswith(("id", "no", "name", "identifier"))
    ):
        return True
    in_time = np.argsort(points[:, 0], kind="stable")
    grouped = in_time[np.argsort(labels[in_time], kind="stable")]
    together, apart = (np.hypot(*np.diff(points[order, 1:], axis=0).T) for order in (in_time, grouped))
    is_mixed = np.count_nonzero(np.diff(labels[in_time])) >= len(np.unique(labels))  # unlike the stages of one journey
    return bool(is_mixed and _JUMP_FACTOR * apart[np.diff(labels[grouped]) == 0].mean() < together.mean())


class _Reader:
    def __init__(self, table: Table, layout: Layout, time_unit_s: float | None) -> None:
        self._groups, self._time_unit_s = layout.groups, time_unit_s
        self._table, self._time_unit, self._first_s = table, layout.unit_of("time"), math.nan
        self.axes: tuple[Role, Role] = ("x", "y") if "x" in layout.groups[0] else ("longitude", "latitude")
        self._bounds = list(map(largest, self.axes))
        read = {index for group in layout.groups for index in group.values()}
        self.unread = [index for index, heading in enumerate(table.headings) if index not in read and heading]
        self.labels: list[array[float]] | None = [array("d") for _ in self.unread]
        """A hash of each of their cells; None once it is clear who is who."""
        self.tracks: Rows = {}
        self.skipped = 0
        self.place: tuple[float, ...] = ()
        """That of the newest row, if it has one."""
        self._edge = [
            index for index, heading in enumerate(table.headings) if heading in {"vehicle_edge", "person_edge"}
        ]
        """SUMO's own CSV has persons in the columns of vehicles, perhaps with equal ids. Only persons fill this one."""

    def add(self, cells: Sequence[str], line: int) -> None:
        self.place = ()
        for kind, group in enumerate(self._groups):
            self._add_point(cells, kind, group, line)
        self.skipped += not self.place

    def _add_point(self, cells: Sequence[str], kind: int, group: Mapping[Role, int], line: int) -> None:
        row, (x, y), (most_x, most_y) = {role: cells[index] for role, index in group.items()}, self.axes, self._bounds
        if row[x].casefold() in {"", "nan"} and row[y].casefold() in {"", "nan"}:
            return  # a logger without a fix
        number = self._table.number
        self.place = number(row[x], line, group[x], -most_x, most_x), number(row[y], line, group[y], -most_y, most_y)
        if self._edge:
            kind = kind or int(any(cells[index] for index in self._edge))
        if (track := self.tracks.get(key := f"{kind} {row['who']}" if "who" in row else "")) is None:
            track = self.tracks[key] = array("d")
        if kind or (track and "who" in row):
            self.labels = None
        if self.labels:
            for index, labels in zip(self.unread, self.labels, strict=True):
                labels.append(hash(cells[index]))
        at_s = self._time_of(
            row, line, group.get("time", group.get("date", 0)), previous_s=track[-3] if track else self._first_s
        )
        self._first_s = at_s if math.isnan(self._first_s) else self._first_s
        track.extend((at_s, *self.place))

    def _time_of(self, row: Mapping[Role, str], line: int, column: int, previous_s: float) -> float:
        table, text = self._table, row.get("time", "")
        if self._time_unit_s and (text or "time" not in row):
            if not _NUMBER.fullmatch(plain := table.plain(text, line, column)):
                detail = f"{table.where(line)}: the time is {text[:40]!r}, and time_unit scales only numbers"
                raise Refused(detail, field=f"{FIELD}.time_unit", fix="leave it out, or name the column of times")
            return float(plain) * self._time_unit_s
        if self._time_unit not in _SINCE_1970 and _NUMBER.fullmatch(plain := table.plain(text, line, column)):
            if self._time_unit not in SECONDS:
                detail = f"{table.where(line)}: the time is in {self._time_unit!r}"
                raise Refused(detail, field=FIELD, fix=f"give it in one of {', '.join(SECONDS)}")
            return float(plain) * SECONDS[self._time_unit]
        if not text and _NUMBER.fullmatch(day := row.get("date", "")) and abs(float(day)) < LEAST_UNIX_S:
            self._refuse_as_time(day, table.where(line))
        if row.get("date") and (not text or CLOCK.fullmatch(text)):
            text = f"{row['date']} {text}".strip()
        at_s = table.time(text, line, column) if text else math.nan
        return after_midnights(at_s, previous_s) if CLOCK.fullmatch(text) else at_s

    def _refuse_as_time(self, date: str, where: str) -> NoReturn:
        """A day of the month, or 20240517, would be read as so many seconds."""
        for index in self.unread:
            if _LIKE_A_TIME.fullmatch(name_and_unit(heading := self._table.headings[index])[0]):
                raise _question(where, heading, "time", f"may be the time, since the date is just {date}")
        fix = "write it as 2024-05-17 14:30:05, or name a column of seconds by columns = { time = ... }"
        raise Refused(f"{where}: the date is {date!r}, which is no point in time", field=FIELD, fix=fix)
