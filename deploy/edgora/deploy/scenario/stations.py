"""Turns a `[[servers]]` table that names a file of stations into a table for each station.

The scenario then holds plain servers, so neither a node nor a stored run needs the file.
"""

import math
import random
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from edgora.allocator.formats.arrays import Count, Floats, StrictStruct
from edgora.allocator.formats.files import read_settings
from edgora.city.settings import Degrees, model_name
from edgora.city.tracks.headings import Role
from edgora.city.tracks.points import Unit
from edgora.city.tracks.reading import project, read_places
from edgora.deploy.scenario.tables import MAX_IDEAL_SERVERS
from edgora.wire.errors import Refused

__all__ = ["with_stations"]


class _Stations(StrictStruct, frozen=True):
    """The keys of the table that say which stations it stands for (city.md)."""

    file: str
    count: Count | None = None
    near: tuple[float, float] | None = None
    columns: dict[Role, str | int] | None = None
    unit: Unit | None = None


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
            places, in_degrees = read_places(Path(stations.file), stations.columns or {}, stations.unit)
        except Refused as error:
            error.field = f"{field}.file"
            raise
        chosen = _choose(places, stations, field, in_degrees=in_degrees)
        # A sample keeps the frame of the whole file, so that a sweep of `count` moves no phone.
        framed = places if stations.near is None else chosen
        if in_degrees:
            origin = origin or (float(framed[:, 1].min()), float(framed[:, 0].min()))
            city, chosen, framed = {**city, "origin": origin}, project(chosen, origin), project(framed, origin)
        else:
            corner_m = framed.min(axis=0) if corner_m is None else corner_m
            chosen, framed = chosen - corner_m, framed - corner_m
        if framed.max() > 0:
            fleet = {"area_m": math.ceil(framed.max()), **fleet}
        servers += [{**terms, "x_m": x, "y_m": y} for x, y in chosen.round(2).tolist()]
    return {**tables, "city": city, "fleet": fleet, "servers": servers}


def _follows_files(tables: Mapping[str, Any]) -> bool:
    """Whether phones have positions from a file, whose metres must then stay those of the stations."""
    groups = tables["groups"] if isinstance(tables.get("groups"), list) else []
    ways = (table.get("mobility") for table in (tables.get("city"), *groups) if isinstance(table, dict))
    return any(isinstance(way, str | dict) and model_name(way) == "file" for way in ways)


def _choose(places: Floats, stations: _Stations, field: str, *, in_degrees: bool) -> Floats:
    """Return the nearest stations, or a sample that no seed changes, in the file's order. A larger count adds to them."""
    count, most = stations.count or len(places), min(len(places), MAX_IDEAL_SERVERS)
    if count > most or (stations.near and not stations.count):
        detail = f"{field}.count is {stations.count or 'not set'}, and {stations.file} has {len(places):,} stations"
        raise Refused(detail, field=f"{field}.count", fix=f"give a count of at most {most:,}")
    if stations.near is None:
        rng = random.Random("stations")
        ranks = np.array([rng.random() for _ in places])
    elif in_degrees and abs(stations.near[0]) > 90:
        detail = f"{field}.near is {list(stations.near)}"
        raise Refused(detail, field=f"{field}.near", fix="write [latitude, longitude]")
    else:
        ranks = np.hypot(*(project(places, stations.near) if in_degrees else places - stations.near).T)
    return places[np.sort(np.argsort(ranks, kind="stable")[:count])]
