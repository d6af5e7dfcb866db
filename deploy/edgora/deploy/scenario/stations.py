"""Turns a `[[servers]]` table that names a file of stations into a table for each station.

The scenario then holds plain servers, so neither a node nor a stored run needs the file.
"""

import logging
import math
import random
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any, Literal

import numpy as np

from edgora.allocator.formats.arrays import Bools, Count, Floats, Ints, StrictStruct
from edgora.allocator.formats.files import read_settings
from edgora.city.settings import Degrees, model_name
from edgora.city.tracks.headings import Role
from edgora.city.tracks.points import Unit
from edgora.city.tracks.reading import PlaceTable, project, read_place_table
from edgora.deploy.scenario.station_columns import StationColumns
from edgora.deploy.scenario.tables import MAX_IDEAL_SERVERS
from edgora.wire.errors import Refused

_STRAY_FACTOR, _MIN_STRAY_M = 4, 20_000
"""A stray is so many times as far from the middle as three quarters of the stations are, and at least so far."""
_MAX_STRAY_SHARE = 0.05
"""More are no mistakes, but another town."""
_MAX_CITY_M = 500_000
"""Up to here, the map changes distances by about a thousandth."""
_NAMED_LINES = 50


class _Stations(StrictStruct, frozen=True):
    """The keys of the table that say which stations it stands for (city.md)."""

    file: str
    count: Count | None = None
    near: tuple[float, float] | None = None
    columns: dict[Role, str | int] | None = None
    unit: Unit | None = None
    strays: Literal["drop", "keep"] = "drop"


class _Map(StrictStruct, frozen=True):
    origin: Degrees | None


def with_stations(tables: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the tables with those servers. Unless stated, `city.origin` and `fleet.area_m` frame the first file."""
    city, fleet, servers = tables.get("city", {}), tables.get("fleet", {}), []
    if not (isinstance(city, dict) and isinstance(fleet, dict)):
        return tables  # they are refused with their path
    mobility = city["mobility"] if isinstance(city.get("mobility"), dict) else {}
    origin = read_settings({"origin": city.get("origin", mobility.get("origin"))}, _Map, "city").origin
    corner_m = np.zeros(2) if "area_m" in fleet or _follows_files(tables) else None
    for index, table in enumerate(tables["servers"]):
        if not (isinstance(table, dict) and "file" in table):
            servers.append(table)
            continue
        field = f"servers.{index}"
        terms = {key: value for key, value in table.items() if key not in _Stations.__struct_fields__}
        for key in sorted({"x_m", "y_m"} & terms.keys()):
            detail = f"{field}.{key} is {terms[key]}, but its file gives the positions"
            raise Refused(detail, field=f"{field}.{key}", fix="leave it out")
        stations = read_settings({key: table[key] for key in table.keys() - terms.keys()}, _Stations, field)
        try:
            found = read_place_table(Path(stations.file), stations.columns or {}, stations.unit)
            described = _describe(found, stations.file, terms)
        except Refused as error:
            error.field = f"{field}.file"
            raise
        places, in_degrees = found.places, found.in_degrees
        is_cloud = np.array([own.get("radio") is False for own in described])  # a cloud may be anywhere
        is_kept = ~_strays(found, is_cloud, stations)
        indices = _choose(places, is_kept, stations, field, in_degrees=in_degrees)
        # A sample keeps the frame of the whole file, so that a sweep of `count` moves no phone.
        frame = np.flatnonzero(is_kept) if stations.near is None else indices
        chosen, framed = places[indices], places[frame if is_cloud[frame].all() else frame[~is_cloud[frame]]]
        if in_degrees:
            origin = origin or (float(framed[:, 1].min()), float(framed[_east(framed).argmin(), 0]))
            city, chosen, framed = {**city, "origin": origin}, project(chosen, origin), project(framed, origin)
        else:
            corner_m = framed.min(axis=0) if corner_m is None else corner_m
            chosen, framed = chosen - corner_m, framed - corner_m
        if framed.max() > 0:
            fleet = {"area_m": math.ceil(framed.max()), **fleet}
        if (span_m := np.ptp(framed, axis=0).max()) > _MAX_CITY_M and not is_cloud.all():
            _say(f"{stations.file}: its stations span {span_m / 1000:,.0f} km; near and count choose those of one city")
        servers += [
            {**described[i], "x_m": x, "y_m": y} for i, (x, y) in zip(indices, chosen.round(2).tolist(), strict=True)
        ]
    return {**tables, "city": city, "fleet": fleet, "servers": servers}


@cache
def _say(note: str) -> None:
    """Warn once, although a sweep reads the file for each of its runs."""
    logging.getLogger(__name__).warning("%s", note)


def _describe(found: PlaceTable, file: str, terms: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Return each station's keys, and name what is not used."""
    columns = StationColumns(file, found, terms)
    for note in columns.notes():
        _say(note)
    if found.skipped:
        _say(f"{file}: rows without a position, or at 0° 0°, are left out: {found.skipped:,}")
    return [{**columns.terms(rows), **terms} for rows in found.rows]


def _east(places: Floats) -> Floats:
    """Return the longitudes without a jump at the date line."""
    east: Floats = places[:, 0] % 360 if np.median(np.abs(places[:, 0])) > 90 else places[:, 0]
    return east


def _strays(found: PlaceTable, is_cloud: Bools, stations: _Stations) -> Bools:
    """Return which stations are left out for being far from all others, and name them."""
    places, nobody = found.places, np.zeros_like(is_cloud)
    if stations.near is not None or stations.strays == "keep":
        return nobody
    if found.in_degrees:
        places = project(places, (float(np.median(places[:, 1])), float(np.median(_east(places)))))
    metres = np.hypot(*(places - np.median(places, axis=0)).T)
    limit_m = max(_MIN_STRAY_M, _STRAY_FACTOR * float(np.quantile(metres, 0.75, method="lower")))
    is_far: Bools = (metres > limit_m) & ~is_cloud
    if not (lines := [str(found.rows[index][0].line) for index in np.flatnonzero(is_far)]):
        return nobody
    are_few = len(lines) <= max(1, _MAX_STRAY_SHARE * len(places))
    _say(
        f"{stations.file}: {'left out' if are_few else 'kept'} {len(lines):,} of {len(places):,} stations, "
        f"over {limit_m / 1000:,.0f} km from the middle, in line{'s' * (len(lines) > 1)} "
        f"{', '.join(lines[:_NAMED_LINES])}{' and more' * (len(lines) > _NAMED_LINES)}; "
        + ('strays = "keep" keeps them' if are_few else "near and count choose those of one city")
    )
    return is_far if are_few else nobody


def _follows_files(tables: Mapping[str, Any]) -> bool:
    """Whether phones have positions from a file, whose metres must then stay those of the stations."""
    groups = tables["groups"] if isinstance(tables.get("groups"), list) else []
    ways = (table.get("mobility") for table in (tables.get("city"), *groups) if isinstance(table, dict))
    return any(isinstance(way, str | dict) and model_name(way) == "file" for way in ways)


def _choose(places: Floats, is_kept: Bools, stations: _Stations, field: str, *, in_degrees: bool) -> Ints:
    """Return the nearest stations, or a sample that no seed changes, in the file's order. A larger count adds to them."""
    total = int(is_kept.sum())
    count, most = stations.count or total, min(total, MAX_IDEAL_SERVERS)
    if count > most or (stations.near and not stations.count):
        detail = f"{field}.count is {stations.count or 'not set'}, and {stations.file} has {total:,} stations"
        raise Refused(detail, field=f"{field}.count", fix=f"give a count of at most {most:,}")
    if stations.near is None:
        rng = random.Random("stations")
        ranks = np.array([rng.random() for _ in places])
    elif in_degrees and abs(stations.near[0]) > 90:
        detail = f"{field}.near is {list(stations.near)}"
        raise Refused(detail, field=f"{field}.near", fix="write [latitude, longitude]")
    else:
        ranks = np.hypot(*(project(places, stations.near) if in_degrees else places - stations.near).T)
    return np.sort(np.argsort(np.where(is_kept, ranks, np.inf), kind="stable")[:count])
