"""Reads files of positions: CSV as spreadsheets, loggers and traffic simulators write it, and GPX."""

import csv
import gzip
import io
import math
import re
import zlib
from array import array
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from itertools import chain, islice
from pathlib import Path
from typing import NamedTuple
from xml.parsers import expat

import numpy as np

from edgora.allocator.formats.arrays import Floats
from edgora.allocator.formats.spreadsheets import detect_separator, with_decimal_point
from edgora.wire.errors import Refused
from edgora.wire.text import decode_text

__all__ = ["MAX_BYTES", "Tracks", "read_tracks"]

MAX_BYTES = 128 * 2**20
"""The largest file, after decompression: some three million positions."""
_FIELD = "city.mobility"
_EARTH_M = 6_371_000.0
_HEAD_LINES = 20
"""The column headings must appear within this many lines."""
_DAY_S = 86_400
_HEADINGS = {
    "who": ("ue", "user", "userid", "phone", "device", "deviceid", "vehicle", "vehicleid", "taxiid", "personid", "node",
            "nodeid", "track", "trackid", "id", "name"),
    "time": ("time", "timestamp", "datetime", "t", "times", "ts", "seconds", "timesteptime", "unixtime", "utc"),
    "ms": ("timems", "atms", "tms", "ms", "timestampms"),
    "date": ("date",),
    "x": ("x", "xm", "posx", "vehiclex", "personx", "easting"),
    "y": ("y", "ym", "posy", "vehicley", "persony", "northing"),
    "latitude": ("latitude", "lat"),
    "longitude": ("longitude", "lon", "lng", "long"),
}  # fmt: skip
"""The names that each column may have, by preference, without punctuation and in lower case."""
_MILLISECONDS_SINCE_1970 = 1e11
"""A larger time would be seconds beyond the year 5000, so it counts milliseconds."""
_CLOCK = re.compile(r"(\d{1,2}):(\d\d)(?::(\d\d(?:\.\d+)?))?")
_DOTTED_DATE = re.compile(r"(\d{1,2})\.(\d{1,2})\.(\d{4})")
_YEAR_FIRST_DATE = re.compile(r"(\d{4})/(\d\d)/(\d\d)")

_Rows = dict[str, "array[float]"]
"""For each track, a flat list of (time or NaN, x or longitude, y or latitude)."""


class Tracks(NamedTuple):
    tracks: list[Floats]
    """For each person, in the order of the file, rows of (seconds, x, y) in order of time."""
    is_centred: bool
    """Whether (0, 0) is the middle of all tracks, because the file has degrees and no origin was given."""


def read_tracks(path: Path, origin: tuple[float, float] | None, speed_m_s: float) -> Tracks:
    """Read a file of positions. Raises Refused, naming line and value.

    `origin` is the latitude and longitude of (0, 0). A track without times is followed at `speed_m_s`.
    """
    text = _read_text(path)
    is_gpx = text.lstrip().startswith("<")
    rows, in_degrees = (_read_gpx(text, str(path)), True) if is_gpx else _read_csv(text, str(path))
    tracks = [np.array(values).reshape(-1, 3) for values in rows.values()]
    if not tracks:
        raise Refused(f"{path} has no positions", field=_FIELD, fix="name a file with at least one")
    if in_degrees:
        _to_metres(tracks, origin)
    # Rows of a table share a clock. The tracks of a GPX file are outings on different days, so each begins at once.
    earliest_s = min((np.nanmin(track[:, 0]) for track in tracks if not np.isnan(track[:, 0]).all()), default=0.0)
    timed = [_with_times(track, None if is_gpx else earliest_s, speed_m_s) for track in tracks]
    return Tracks(timed, is_centred=in_degrees and origin is None)


def _read_text(path: Path) -> str:
    try:
        with path.open("rb") as file:
            is_gzipped = file.read(2) == b"\x1f\x8b"
            file.seek(0)
            data = (gzip.GzipFile(fileobj=file) if is_gzipped else file).read(MAX_BYTES + 1)
    except (OSError, EOFError, zlib.error) as error:
        detail = f"{path} cannot be read: {getattr(error, 'strerror', None) or error}"
        raise Refused(detail, field=_FIELD, fix="name a CSV or GPX file") from None
    if len(data) > MAX_BYTES:
        raise Refused(f"{path} has more than {MAX_BYTES >> 20} MiB", field=_FIELD, fix="keep the hours that you need")
    if data.startswith(b"PK\x03\x04"):
        raise Refused(f"{path} is a workbook or a ZIP archive", field=_FIELD, fix="save it as CSV, or unpack it")
    try:
        return decode_text(data, str(path), _FIELD)
    except Refused:  # an old code page. It can only affect names, which merely tell tracks apart
        return data.decode("latin-1")


def _to_metres(tracks: Sequence[Floats], origin: tuple[float, float] | None) -> None:
    """Project degrees onto the plane that touches the earth at the origin, in place."""
    first = tracks[0][0, 1] if origin is None else origin[1]
    for track in tracks:
        track[:, 1] = (track[:, 1] - first + 180.0) % 360.0 - 180.0  # also across the date line
    if origin is None:
        points = np.concatenate(tracks)[:, 1:]
        east, north = (points.min(axis=0) + points.max(axis=0)) / 2
    else:
        east, north = 0.0, origin[0]
    for track in tracks:
        track[:, 1] = np.radians(track[:, 1] - east) * _EARTH_M * math.cos(math.radians(north))
        track[:, 2] = np.radians(track[:, 2] - north) * _EARTH_M


def _with_times(track: Floats, zero_s: float | None, speed_m_s: float) -> Floats:
    """Return the track in order of time, counted from `zero_s` or from its own start."""
    way_m = np.concatenate(([0.0], np.hypot(*np.diff(track[:, 1:], axis=0).T).cumsum()))
    known = ~np.isnan(track[:, 0])
    if not known.any():
        track[:, 0] = way_m / speed_m_s
        return track
    track[~known, 0] = np.interp(way_m[~known], way_m[known], track[known, 0])
    track[:, 0] -= track[:, 0].min() if zero_s is None else zero_s
    return track[np.argsort(track[:, 0], kind="stable")]


def _number(text: str, name: str, where: str) -> float:
    most = {"latitude": 90.0, "longitude": 180.0}.get(name, 1e8)
    try:
        value = float(text)
    except ValueError:
        value = math.nan
    if not abs(value) <= most:
        detail = f"{where}: {name} is {text[:40]!r}, which is not a number within -{most:g}..{most:g}"
        raise Refused(detail, field=_FIELD, fix="fix or remove this line")
    return value


def _seconds(text: str, where: str) -> float:
    """Parse seconds, a time of day, or a date with a time. An empty text gives NaN."""
    if not text:
        return math.nan
    try:
        value = float(text)
        if math.isfinite(value):
            return value / 1000 if value > _MILLISECONDS_SINCE_1970 else value
    except ValueError:
        pass
    if clock := _CLOCK.fullmatch(text):
        return 3600 * int(clock[1]) + 60 * int(clock[2]) + float(clock[3] or 0)
    iso = _YEAR_FIRST_DATE.sub(r"\1-\2-\3", text.removesuffix(" UTC"))
    iso = _DOTTED_DATE.sub(lambda date: f"{date[3]}-{date[2]:0>2}-{date[1]:0>2}", iso)
    try:
        moment = datetime.fromisoformat(re.sub(r" (\d:)", r" 0\1", iso))
    except ValueError:
        fix = "write seconds, 14:30:05 or 2024-05-17 14:30:05"  # 05/06/2024 could be May or June
        raise Refused(f"{where}: the time is {text[:40]!r}, which cannot be read", field=_FIELD, fix=fix) from None
    return (moment if moment.tzinfo else moment.replace(tzinfo=UTC)).timestamp()


# ---- CSV


def _columns(cells: Sequence[str]) -> dict[str, int]:
    """Return the position of each known column in a line of headings."""
    names = []
    for cell in cells:
        name, _, unit = re.sub(r"[^a-z0-9(]", "", cell.casefold().replace("[", "(")).partition("(")
        names.append(name + unit if unit == "ms" else name)
    found = {
        column: next((names.index(name) for name in known if name in names), None)
        for column, known in _HEADINGS.items()
    }
    return {column: index for column, index in found.items() if index is not None}


def _table(text: str, file: str) -> tuple[dict[str, int], str, Iterator[tuple[int, list[str]]]]:
    """Return the columns, the separator, and the numbered rows below the headings."""
    lines = io.StringIO(text, newline="")
    head = list(islice(lines, _HEAD_LINES))
    for separator in dict.fromkeys((detect_separator("".join(head)), *",;\t ")):
        for skipped, line in enumerate(head):
            columns = _columns(next(csv.reader([line], delimiter=separator, skipinitialspace=True), []))
            if {"x", "y"} <= columns.keys() or {"latitude", "longitude"} <= columns.keys():
                rows = csv.reader(chain(head[skipped + 1 :], lines), delimiter=separator, skipinitialspace=True)
                return columns, separator, ((skipped + 1 + rows.line_num, cells) for cells in rows)
    fix = "begin it with a line such as `user,time,x,y` or `user,time,latitude,longitude`"
    raise Refused(f"{file} has no line that names columns of positions", field=_FIELD, fix=fix)


def _read_csv(text: str, file: str) -> tuple[_Rows, bool]:
    """Return the rows, and whether they are in degrees."""
    tracks: _Rows = {}
    first_s = math.nan
    try:
        columns, separator, rows = _table(text, file)
        in_degrees = not {"x", "y"} <= columns.keys()
        axes = ("longitude", "latitude") if in_degrees else ("x", "y")
        for line, cells in rows:
            row = {name: cells[index].strip() if index < len(cells) else "" for name, index in columns.items()}
            if not any(row[axis] for axis in axes) or cells[0].startswith("#") or row[axes[0]] == row[axes[1]] == "NaN":
                continue  # a logger without a fix, or a comment
            if row[axes[0]][:1].isalpha() and _columns(cells) == columns:
                continue  # the headings again, where files were joined
            where = f"{file}, line {line}"
            place = [_number(with_decimal_point(row[axis], separator), axis, where) for axis in axes]
            track = tracks.setdefault(row.get("who", ""), array("d"))
            at_s = _time_of(row, separator, where, previous_s=track[-3] if track else first_s)
            first_s = at_s if math.isnan(first_s) else first_s
            track.extend((at_s, *place))
    except csv.Error as error:
        raise Refused(f"{file} cannot be read: {error}", field=_FIELD, fix="name a CSV or GPX file") from None
    if len(tracks) > 1 and all(len(track) == 3 for track in tracks.values()) and _numbers_rows(tracks):
        tracks = {"": array("d", chain.from_iterable(tracks.values()))}
    return tracks, in_degrees


def _numbers_rows(points: _Rows) -> bool:
    """Whether ids that each occur once count the points of one track, as their growing times show."""
    times = np.array([point[0] for point in points.values()])
    return bool((np.diff(times) > 0).all())


def _time_of(row: dict[str, str], separator: str, where: str, previous_s: float) -> float:
    if "ms" in row:
        at_ms = with_decimal_point(row["ms"], separator)
        return float(at_ms) / 1000 if re.fullmatch(r"\d+\.?\d*", at_ms) else _seconds(at_ms, where)
    text = with_decimal_point(row.get("time", ""), separator)
    if row.get("date") and (not text or _CLOCK.fullmatch(text)):
        text = f"{row['date']} {text}".strip()
    at_s = _seconds(text, where)
    if _CLOCK.fullmatch(text) and previous_s - at_s > _DAY_S / 2:  # midnight has passed
        at_s += _DAY_S * round((previous_s - at_s) / _DAY_S)
    return at_s


# ---- GPX


def _read_gpx(text: str, file: str) -> _Rows:
    """Return the file's tracks and routes; if it has none, its waypoints as people who stand."""
    ways: _Rows = {}
    places: _Rows = {}
    open_tags: list[str] = []
    time_text: list[str] = []
    point = [math.nan] * 3
    way_count = 0
    parser = expat.ParserCreate("utf-8")
    skipped_lines = text[: len(text) - len(text.lstrip())].count("\n")

    def where() -> str:
        return f"{file}, line {parser.CurrentLineNumber + skipped_lines}"

    def begin(tag: str, attributes: dict[str, str]) -> None:
        nonlocal way_count
        open_tags.append(tag := tag.rpartition(":")[2])
        if len(open_tags) == 1 and tag != "gpx":
            raise Refused(f"{file} is XML of the kind <{tag[:40]}>", field=_FIELD, fix="export it as GPX or CSV")
        way_count += tag in {"trk", "rte"}
        if tag in {"trkpt", "rtept", "wpt"}:
            time_text.clear()
            point[1] = _number(attributes.get("lon", ""), "longitude", where())
            point[2] = _number(attributes.get("lat", ""), "latitude", where())

    def characters(data: str) -> None:
        if open_tags[-2:] in (["trkpt", "time"], ["rtept", "time"]):
            time_text.append(data)

    def end(_: str) -> None:
        tag = open_tags.pop()
        if tag in {"trkpt", "rtept", "wpt"}:
            point[0] = _seconds("".join(time_text).strip(), where())
            rows, name = (places, len(places)) if tag == "wpt" else (ways, way_count)
            rows.setdefault(str(name), array("d")).extend(point)

    def refuse_entities(*_: object) -> None:
        raise Refused(f"{where()}: GPX declares no entities", field=_FIELD, fix="export the file again")

    parser.StartElementHandler, parser.EndElementHandler, parser.CharacterDataHandler = begin, end, characters
    parser.EntityDeclHandler = refuse_entities
    try:
        parser.Parse(text.lstrip().encode(), True)
    except expat.ExpatError as error:
        detail = f"{where()}: the GPX is damaged or cut off: {expat.ErrorString(error.code)}"
        raise Refused(detail, field=_FIELD, fix="export the file again") from None
    return ways or places
