"""Samples a neighbourhood of real base stations and users from traces.

A random station becomes the centre of a square. The side of the square doubles until it holds enough stations and
users, and the requested numbers are then sampled from it. Degrees are projected to metres around the centre. Within a
city, the projection error is far below one metre.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.formats.traces import Trace, TraceKind, TraceSource
from edgora.allocator.radio import uniform_square
from edgora.wire.errors import Refused

_EARTH_RADIUS_M = 6_371_008.8
"""The Earth's mean radius in metres."""
_MAX_GAP_M = 100_000
"""About the reach of the largest cells. Users who are farther from all stations belong to another data set."""
_STATIONS_FIX = "if it lists stations, add a column SITE_ID, or call the file stations.csv"


@dataclass(frozen=True, eq=False)
class TracePositions:
    """Positions from traces, as (latitude, longitude) in degrees, shape (k,2).

    If `users` is None, users are drawn uniformly within the square. `sources` are the files that were read.
    """

    stations: Floats
    users: Floats | None = None
    sources: Sequence[TraceSource] = ()

    def sample_neighbourhood(
        self, rng: np.random.Generator, stations: int, users: int, side_m: float
    ) -> tuple[Floats, Floats]:
        """Sample station and user positions, in metres, from one neighbourhood.

        `side_m` is the initial side of the square. Raises Refused if the traces have too few stations or users.
        """
        _require_enough("stations", stations, self.stations)
        if self.users is not None:
            _require_enough("users", users, self.users)
        centre = self.stations[rng.integers(len(self.stations))]
        all_stations = _to_metres(self.stations, centre)
        all_users = None if self.users is None else _to_metres(self.users, centre)
        # Grow the square until it holds enough stations and, if there is a trace of users, enough users.
        while len(_indices_inside(all_stations, side_m)) < stations or (
            all_users is not None and len(_indices_inside(all_users, side_m)) < users
        ):
            side_m *= 2.0
        chosen_stations = _sample(rng, all_stations, stations, side_m)
        if all_users is None:
            return chosen_stations, uniform_square(rng, users, side_m) - side_m / 2.0
        return chosen_stations, _sample(rng, all_users, users, side_m)


def positions_from_traces(traces: Sequence[Trace]) -> TracePositions:
    """Combine a trace of stations and an optional trace of users.

    Raises Refused for a trace of arrivals, for two traces of the same kind, and if there are no stations.
    """
    by_kind: dict[TraceKind, Floats] = {}
    for source, values in traces:
        if source.kind == "arrivals":
            fix = "give it to a scenario, as edgora experiment demo --data FILE"
            raise Refused(f"{source.file} has arrivals, and no places", field="--data", fix=fix)
        if source.kind in by_kind:
            fix = f"name one; {_STATIONS_FIX}" if source.kind == "users" else "name one"
            raise Refused(f"{source.file} is the second file with {source.kind}", field="--data", fix=fix)
        by_kind[source.kind] = values
    if "stations" not in by_kind:
        files = ", ".join(trace.source.file for trace in traces)
        detail = f"there are no stations: {files} has no column SITE_ID, and so is read as users"
        raise Refused(detail, field="--data", fix=f"{_STATIONS_FIX}; else add a file of stations with another --data")
    stations = np.unique(by_kind["stations"], axis=0)  # cells on one mast are one station
    if "users" in by_kind and (gap_m := _gap_m(stations, by_kind["users"])) > _MAX_GAP_M:
        is_swapped = _gap_m(stations, by_kind["users"][:, ::-1]) <= _MAX_GAP_M
        fix = "latitude and longitude are swapped in one file" if is_swapped else "name files of the same city"
        raise Refused(f"every user is {gap_m / 1000:,.0f} km or more from every station", field="--data", fix=fix)
    return TracePositions(stations, by_kind.get("users"), tuple(trace.source for trace in traces))


def _gap_m(stations: Floats, users: Floats) -> float:
    """Return the distance between the rectangles around both. No user is nearer to a station."""
    ours, theirs = _to_metres(stations, stations[0]), _to_metres(users, stations[0])
    gaps = np.maximum(ours.min(axis=0) - theirs.max(axis=0), theirs.min(axis=0) - ours.max(axis=0))
    return float(np.hypot(*np.maximum(gaps, 0.0)))


def _require_enough(kind: TraceKind, count: int, rows: Floats) -> None:
    if count > len(rows):
        raise Refused(f"{count} {kind} are asked for: the trace has {len(rows)}", field="--data", fix="ask for fewer")


def _to_metres(degrees: Floats, centre: Floats) -> Floats:
    """Convert (latitude, longitude) to metres east and north of the centre."""
    north, east = np.deg2rad(degrees - centre).T
    east = (east + np.pi) % (2.0 * np.pi) - np.pi  # the shorter way around
    radians: Floats = np.stack((east * np.cos(np.deg2rad(centre[0])), north), axis=1)
    return _EARTH_RADIUS_M * radians


def _indices_inside(places: Floats, side_m: float) -> Ints:
    """Return the indices of the places inside the square around the origin."""
    return np.flatnonzero(np.abs(places).max(axis=1) <= side_m / 2.0)


def _sample(rng: np.random.Generator, places: Floats, count: int, side_m: float) -> Floats:
    chosen: Floats = places[rng.choice(_indices_inside(places, side_m), count, replace=False)]
    return chosen
