"""Reads a file or a folder of positions, whatever its layout, into tracks in seconds and metres."""

import math
from array import array
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import numpy as np

from edgora.allocator.formats.arrays import Floats
from edgora.city.tracks.headings import Columns
from edgora.city.tracks.markup import read_xml
from edgora.city.tracks.movements import is_ns2, read_bonnmotion, read_ns2
from edgora.city.tracks.points import DEGREES, FIELD, METRES, Found, PlaceRow, Rows
from edgora.city.tracks.tables import read_table
from edgora.foundation.wording import three_digits
from edgora.reading.tables import Table, read_whole
from edgora.wire.errors import Refused

MAX_BYTES = 128 * 2**20
"""The largest file or folder, after decompression: some three million positions."""
_EARTH_M = 6_371_000.0
_SLOWEST_M_S = 0.005
"""Nobody walks so slowly, and in degrees it is faster than an airliner."""
_FASTEST_M_S = 10_000
"""More than a satellite."""
_USUAL_M_S = 0.05, 60
"""A car is slower if milliseconds are read as seconds, and a walker faster if minutes are."""
_DAYS_OF_SPREADSHEETS = 25_000, 75_000
"""From about 1970 to 2100."""
_SAME_PLACE_M = 100
"""A logger that rounds its times has several positions at one time, but near each other."""
_MOST_CORNERS = 20
"""A way that is written by hand may have so many, and long steps between them."""


class Tracks(NamedTuple):
    tracks: list[Floats]
    """For each person, in the order of the file, rows of (seconds, x, y) in order of time."""
    is_centred: bool
    """Whether (0, 0) is the middle of all tracks, because the file has degrees and no origin was given."""
    summary: str
    """One line that says how the file was read."""
    lists_all_present: bool
    """As `Found.lists_all_present`."""
    period_s: float
    """The usual time between two positions; infinite if all have one time."""
    names: Sequence[str] = ()
    """That of each track; empty where the file gives none."""
    zero_s: float | None = None
    """The file's own time at second 0 of the tracks. None if they share no clock."""
    own_zeros_s: Sequence[float] = ()
    """Then that of each track, or NaN if it has no times."""


class PlaceTable(NamedTuple):
    """A table's distinct places, with what else it says of them."""

    places: Floats
    """East and north (k,2)."""
    in_degrees: bool
    rows: list[list[PlaceRow]]
    """Those of each place."""
    table: Table
    unread: Mapping[int, str]
    """As `Found.unread`."""
    skipped: int
    """The rows without a position."""


def read_tracks(
    path: Path,
    origin: tuple[float, float] | None,
    speed_m_s: float,
    columns: Columns | None = None,
    unit: str | None = None,
    time_unit_s: float | None = None,
) -> Tracks:
    """Raises Refused, naming line and value.

    `origin` is the latitude and longitude of (0, 0). A track without times is followed at `speed_m_s`. `unit` is that of
    x and y, and `time_unit_s` that of a table's times, where the file does not say.
    """
    if path.is_dir():
        found = _read_folder(path, columns or {}, time_unit_s)
    else:
        found = _read_file(path, columns or {}, time_unit_s)[0]
    tracks = [np.array(values).reshape(-1, 3) for values in found.rows.values()]
    if not tracks:
        raise Refused(f"{path} has no positions", field=FIELD, fix="name a file with at least one")
    unit, count = _unit_of(path, found.unit, unit, tracks), sum(map(len, tracks))
    names = [key.partition(" ")[2] for key in found.rows]
    if unit == DEGREES:
        tracks = _with_a_fix(tracks)
        names = [name for name, track in zip(names, tracks, strict=True) if len(track)]
        tracks = list(filter(len, tracks))
        _to_metres(tracks, origin)
    else:
        tracks = [track * (1, METRES[unit], METRES[unit]) for track in tracks]
    starts = [np.nanmin(track[:, 0]) for track in tracks if not np.isnan(track[:, 0]).all()]
    zero_s = min(starts, default=0.0) if found.shares_clock else None
    own_zeros_s = [] if found.shares_clock or not starts else [float(np.fmin.reduce(each[:, 0])) for each in tracks]
    tracks = [_with_times(track, zero_s, speed_m_s) for track in tracks]
    took_s, metres = _steps(tracks)
    if (
        "" in found.rows
        and "who" not in (columns or ())
        and 4 * (metres[took_s == 0] > _SAME_PLACE_M).sum() > len(metres)
    ):
        detail = f"{path} has places far apart at the same time, and no column that says who is where"
        raise Refused(detail, field=f"{FIELD}.columns", fix='add a column `user`, or give columns = { who = "" }')
    if not starts and list(found.rows) == [""] and "who" not in (columns or ()) and _is_scattered(tracks[0], metres):
        tracks = list((tracks[0] * (0, 1, 1))[:, None])
        found, names = found._replace(layout="a list of places"), [""] * len(tracks)
    is_like_days = zero_s is not None and _DAYS_OF_SPREADSHEETS[0] < zero_s < _DAYS_OF_SPREADSHEETS[1]
    if is_like_days and metres.sum() > _FASTEST_M_S * took_s.sum() > 0:
        detail = f"{path}: times such as {zero_s:g} seem to be a spreadsheet's days, since nobody is so fast"
        raise Refused(detail, field=FIELD, fix="write the heading as `time (days)`")
    found = found._replace(unit=unit, skipped=found.skipped + count - sum(map(len, tracks)))
    summary = _summary(path, found, tracks, has_times=bool(starts))
    gaps_s = _steps(tracks)[0]
    if not gaps_s.any():  # each was seen once
        gaps_s = np.diff(np.sort([track[0, 0] for track in tracks]))
    period_s = float(np.median(gaps_s[gaps_s > 0])) if gaps_s.any() else math.inf
    return Tracks(
        tracks,
        unit == DEGREES and origin is None,
        summary,
        found.lists_all_present,
        period_s,
        names,
        zero_s if starts else None,
        own_zeros_s,
    )


def read_place_table(path: Path, columns: Columns, unit: str | None) -> PlaceTable:
    """Raises Refused."""
    placed: list[PlaceRow] = []
    table = _open(path)
    found = read_table(table, {"who": "", "time": "", "date": "", **columns}, placed=placed)
    rows = [np.array(values).reshape(-1, 3) for values in found.rows.values()]
    if not rows:
        raise Refused(f"{path} has no positions", field=FIELD, fix="name a file with at least one")
    unit = _unit_of(path, found.unit, unit, rows)
    places = np.concatenate(_with_a_fix(rows) if unit == DEGREES else rows)[:, 1:]
    by_place: dict[tuple[float, ...], list[PlaceRow]] = {tuple(place): [] for place in places.tolist()}
    for row in placed:
        by_place.get(row.place, []).append(row)
    distinct, skipped = np.array(list(by_place)) * METRES.get(unit, 1.0), found.skipped + len(placed) - len(places)
    return PlaceTable(distinct, unit == DEGREES, list(by_place.values()), table, found.unread, skipped)


def project(places: Floats, origin: tuple[float, float]) -> Floats:
    """Return longitudes and latitudes (k,2) as the metres that tracks with this origin have."""
    track = np.insert(places, 0, 0.0, axis=1)
    _to_metres([track], origin)
    return track[:, 1:]


def _open(path: Path) -> Table:
    return Table(path, str(path), FIELD, MAX_BYTES, has_comments=True)


def _read_file(path: Path, columns: Columns, time_unit_s: float | None) -> tuple[Found, int]:
    """Also return the length of the file's text."""
    text = read_whole(path, str(path), FIELD, MAX_BYTES)
    is_xml, is_bonnmotion, size = text.lstrip().startswith("<"), ".movements" in path.name.lower(), len(text)
    if not (is_xml or is_bonnmotion or is_ns2(text)):
        del text
        return read_table(_open(path), columns, time_unit_s), size
    if time_unit_s:
        detail = f"time_unit is {time_unit_s:g} s, but the format of {path} fixes the unit"
        raise Refused(detail, field=f"{FIELD}.time_unit", fix="leave it out")
    if columns:
        raise Refused(f"{path} is no table, so it has no columns", field=f"{FIELD}.columns", fix="leave them out")
    return (read_xml if is_xml else read_ns2 if is_ns2(text) else read_bonnmotion)(text, str(path)), size


def _read_folder(folder: Path, columns: Columns, time_unit_s: float | None) -> Found:
    """Geolife has a file for each outing, beside lists of labels. T-Drive has one for each taxi, and some are empty."""
    files = sorted(path for path in folder.rglob("[!.]*") if path.is_file() and path.stat().st_size)
    files = [path for path in files if path.suffix.lower() == ".plt"] or files
    rows: Rows = {}
    whole, size, stored = Found(rows, "", None), 0, sum(path.stat().st_size for path in files)
    for path in files:
        found, length = _read_file(path, columns, time_unit_s)
        size += length
        if max(size, stored) > MAX_BYTES:
            raise Refused(
                f"{folder} has more than {MAX_BYTES >> 20} MiB", field=FIELD, fix="keep the files that you need"
            )
        if whole.layout and (found.layout, found.unit) != (whole.layout, whole.unit):
            raise Refused(
                f"{path} has another layout or unit than {files[0]}", field=FIELD, fix="move one of them away"
            )
        for name, values in found.rows.items():
            # A track without a name of its own takes that of its file.
            rows.setdefault(name if name and found.shares_clock else f"{len(rows)}: {path.stem}", array("d")).extend(
                values
            )
        whole = found._replace(rows=rows, skipped=whole.skipped + found.skipped)
    return whole


def _steps(tracks: Sequence[Floats]) -> tuple[Floats, Floats]:
    """Return the duration and the length of every step."""
    steps = np.concatenate([np.diff(track, axis=0) for track in tracks])
    return steps[:, 0], np.hypot(steps[:, 1], steps[:, 2])


def _is_scattered(track: Floats, steps_m: Floats) -> bool:
    """Whether it is a list of places rather than a way: its steps are about as long as the places are spread."""
    places = track[:, 1:]
    # Random places in a square are a third of its diagonal apart. Those of a country crowd in a few towns.
    long_m = min(np.hypot(*np.ptp(places, axis=0)) / 5, np.hypot(*places.std(axis=0)) / 2)
    return len(track) > _MOST_CORNERS and bool(steps_m.mean() > long_m)


def _unit_of(path: Path, stated: str | None, given: str | None, tracks: Sequence[Floats]) -> str:
    field, places = f"{FIELD}.unit", np.concatenate(tracks)[:, 1:]
    if stated and given and stated != given:
        raise Refused(f"{path} is in {stated}, not in {given}", field=field, fix="leave the unit out")
    if (unit := stated or given) == DEGREES and (np.abs(places) > (180, 90)).any():
        raise Refused(f"{path} has an x beyond 180 or a y beyond 90 degrees", field=field, fix="x is the longitude")
    if unit is None and np.abs(places).max() <= 180:
        took_s, lengths = _steps(tracks)
        moves = (took_s > 0) & (lengths > 0)
        creeps = (
            moves.any() and np.median(lengths[moves] / took_s[moves]) < _SLOWEST_M_S and np.median(lengths[moves]) < 1
        )
        if creeps or 0 < np.ptp(places, axis=0).max() < 1:
            detail = f"{path}: x and y, such as {places[0, 0]:g} and {places[0, 1]:g}, change too little for metres"
            raise Refused(detail, field=field, fix='give unit = "degrees" if x is the longitude, or else "km" or "m"')
    return unit or "m"


def _with_a_fix(tracks: Sequence[Floats]) -> list[Floats]:
    """Leave out 0° 0°, which receivers write while they find no satellite, unless the others are near it."""
    distances = np.abs(np.concatenate(tracks)[:, 1:]).max(axis=1)
    if not distances.any() or distances[distances > 0].min() < 1:
        return list(tracks)
    return [track[track[:, 1:].any(axis=1)] for track in tracks]


def _summary(path: Path, found: Found, tracks: Sequence[Floats], *, has_times: bool) -> str:
    took_s, metres = _steps(tracks)
    duration, width, height = map(three_digits, np.ptp(np.concatenate(tracks), axis=0))
    speeds = metres[took_s > 0] / took_s[took_s > 0]
    top = three_digits(speeds.max(initial=0))
    is_odd = has_times and speeds.any() and not _USUAL_M_S[0] < np.median(speeds[speeds > 0]) < _USUAL_M_S[1]
    people = "1 person" if len(tracks) == 1 else f"{len(tracks):,} people"
    parts = (
        f"{path} is read as {found.layout} in {found.unit}: {people}, {duration} s, {width} x {height} m, up to {top} m/s",
        "it has no times" * (not has_times),
        "if each row is a person, add a column `user`" * (not has_times and len(tracks) == 1 and len(metres) > 0),
        'such speeds are unusual: if its times are not seconds, give time_unit, such as "ms"' * bool(is_odd),
        f"rows without a position: {found.skipped:,}" * bool(found.skipped),
        f"columns not read: {', '.join(map(repr, found.unread.values())):.200}" * bool(found.unread),
    )
    return "; ".join(filter(None, parts))


def _to_metres(tracks: Sequence[Floats], origin: tuple[float, float] | None) -> None:
    """Project degrees onto the plane that touches the earth at the origin, in place."""
    first = tracks[0][0, 1] if origin is None else origin[1]
    for track in tracks:
        track[:, 1] = (track[:, 1] - first + 180.0) % 360.0 - 180.0  # also across the date line
    if origin is not None:
        for track in tracks:
            track[:, 1:] = _equidistant(np.radians(track[:, 1]), np.radians(track[:, 2]), math.radians(origin[0]))
        return
    points = np.concatenate(tracks)[:, 1:]
    east, north = (points.min(axis=0) + points.max(axis=0)) / 2
    for track in tracks:
        track[:, 1] = np.radians(track[:, 1] - east) * _EARTH_M * math.cos(math.radians(north))
        track[:, 2] = np.radians(track[:, 2] - north) * _EARTH_M


def _equidistant(east: Floats, north: Floats, origin_north: float) -> Floats:
    """The azimuthal equidistant projection of radians. An origin lies in a corner, so its latitude's scale fits no other."""
    x = np.cos(north) * np.sin(east)
    bend = 2 * np.cos(north) * np.sin(east / 2) ** 2
    y = np.sin(north - origin_north) + math.sin(origin_north) * bend
    angle = np.arctan2(np.hypot(x, y), np.cos(north - origin_north) - math.cos(origin_north) * bend)
    metres: Floats = np.column_stack((x, y)) * (_EARTH_M / np.sinc(angle / np.pi))[:, None]
    return metres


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
