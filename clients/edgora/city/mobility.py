"""How people move. A model gives each phone's waypoints; between two of them it moves straight and steadily."""

import math
from array import array
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import cached_property
from pathlib import Path
from typing import Any, Literal, Protocol

import numpy as np

from edgora.allocator.formats.arrays import Floats, NotNegative, Positive, Share, StrictStruct
from edgora.allocator.radio import distances
from edgora.city.models import Kind
from edgora.city.settings import check_span, span
from edgora.city.tracks import Tracks, read_tracks
from edgora.city.tracks.headings import Role
from edgora.city.tracks.points import Unit
from edgora.city.tracks.senders import Recording
from edgora.wire.errors import Refused

Point = tuple[float, float]
Waypoint = tuple[float, float, float]
"""Seconds since the start, and x and y in metres."""

_MAX_WAYPOINTS_PER_STEP = 1_000_000
"""A model whose time does not advance would otherwise hang the run."""


class Mobility(Protocol):
    def waypoints(self, ue: int, start: Point, area_m: float, rng: np.random.Generator) -> Iterable[Waypoint]:
        """Yield a phone's waypoints in order of time, without end if need be. After the last one it stands.

        `start` is a place drawn for this phone in the square of side `area_m`, and `rng` is this phone's own.
        """
        ...


class Stand(StrictStruct, frozen=True):
    """Nobody moves."""

    def waypoints(self, ue: int, start: Point, area_m: float, rng: np.random.Generator) -> Iterator[Waypoint]:  # noqa: ARG002 - the Protocol's signature
        yield 0.0, *start


class Walk(StrictStruct, frozen=True):
    """Random waypoint: go straight to a random place, pause, and go on."""

    speed_m_s: Positive | tuple[Positive, ...] = (0.8, 1.8)
    pause_s: NotNegative | tuple[NotNegative, ...] = (0.0, 10.0)

    def __post_init__(self) -> None:
        check_span("speed_m_s", self.speed_m_s)
        check_span("pause_s", self.pause_s)

    def waypoints(self, ue: int, start: Point, area_m: float, rng: np.random.Generator) -> Iterator[Waypoint]:  # noqa: ARG002 - the Protocol's signature
        at_s, place = 0.0, start
        while True:
            yield at_s, *place
            goal = (rng.uniform(0, area_m), rng.uniform(0, area_m))
            at_s, place = at_s + math.dist(place, goal) / _draw(self.speed_m_s, rng), goal
            yield at_s, *place
            at_s += _draw(self.pause_s, rng)


class Drive(StrictStruct, frozen=True):
    """The Manhattan grid: drive along streets, and at each crossing go on or turn."""

    speed_m_s: Positive | tuple[Positive, ...] = (8.0, 14.0)
    block_m: Positive = 100.0
    """The distance between streets. It is rounded so that whole blocks fill the area."""
    turn: Share = 0.5
    """The probability of turning at a crossing. At the edge of the area a car must turn."""

    def __post_init__(self) -> None:
        check_span("speed_m_s", self.speed_m_s)

    def waypoints(self, ue: int, start: Point, area_m: float, rng: np.random.Generator) -> Iterator[Waypoint]:  # noqa: ARG002 - the Protocol's signature
        blocks = max(1, round(area_m / self.block_m))
        block_m = area_m / blocks
        # A car begins between two crossings, on the street next to its place.
        along, way = int(rng.integers(2)), int(rng.choice((-1, 1)))
        crossing = [round(metres / block_m) for metres in start]
        place = [index * block_m for index in crossing]
        place[along] = start[along]
        crossing[along] = min(blocks, (math.ceil if way > 0 else math.floor)(start[along] / block_m))
        dx, dy = (way, 0) if along == 0 else (0, way)
        (column, row), at_s = crossing, 0.0
        yield at_s, place[0], place[1]
        while True:
            goal = [column * block_m, row * block_m]
            at_s, place = at_s + math.dist(place, goal) / _draw(self.speed_m_s, rng), goal
            yield at_s, place[0], place[1]
            turns = [(x, y) for x, y in ((-dy, dx), (dy, -dx)) if 0 <= column + x <= blocks and 0 <= row + y <= blocks]
            if rng.random() < self.turn or not (0 <= column + dx <= blocks and 0 <= row + dy <= blocks):
                dx, dy = turns[int(rng.integers(len(turns)))]
            column, row = column + dx, row + dy


class Nomadic(StrictStruct, frozen=True):
    """Stay at a place for an exponential time, then appear at any other: EdgeCloudSim's model."""

    places: tuple[tuple[float, float, Positive], ...]
    """The x and y of each, and the mean seconds of a stay."""

    def __post_init__(self) -> None:
        if len(self.places) < 2:
            raise ValueError("places needs at least two of [x, y, seconds]")

    def waypoints(self, ue: int, start: Point, area_m: float, rng: np.random.Generator) -> Iterator[Waypoint]:  # noqa: ARG002 - the Protocol's signature
        stays = np.array(self.places)[:, 2]
        at_s, place = 0.0, int(rng.choice(len(stays), p=stays / stays.sum()))  # as after a long time
        while True:
            x, y, stay_s = self.places[place]
            yield at_s, x, y
            at_s += rng.exponential(stay_s)
            yield at_s, x, y
            place = (place + int(rng.integers(1, len(stays)))) % len(stays)


class Follow(StrictStruct, frozen=True, dict=True):
    """Follow the tracks of a file of positions. If there are more phones than tracks, they share them in turn."""

    file: str
    origin: tuple[float, float] | None = None
    """The latitude and longitude of the point (0, 0). If unset, the tracks are centred on the area."""
    speed_m_s: Positive = 1.4
    """The speed along a track that has no times."""
    from_s: NotNegative = 0.0
    """How much of the file's time has passed when the run begins."""
    columns: dict[Role, str | int] | None = None
    """The heading or the number of each column that is not found by itself."""
    unit: Unit | None = None
    """That of x and y, if the file does not say."""
    time_unit: Positive | None = None
    """The seconds that 1 in a table's column of times stands for, if its heading does not say."""
    present: Literal["always", "recorded"] | None = None
    """Whether a phone is in the city only from its first position to its last. That is the default for SUMO."""

    @cached_property
    def _read(self) -> Tracks:
        return read_tracks(Path(self.file), self.origin, self.speed_m_s, self.columns, self.unit, self.time_unit)

    @cached_property
    def _linger_s(self) -> float:
        """How long a phone stays after its last position."""
        comes_and_goes = self._read.lists_all_present if self.present is None else self.present == "recorded"
        return self._read.period_s if comes_and_goes else math.inf

    @cached_property
    def _tracks(self) -> list[Floats]:
        """Those of the people who have not left before the run begins."""
        if tracks := [track for track in self._read.tracks if self._takes_part(track)]:
            return tracks
        detail = f"from_s is {self.from_s:g}, and by then everybody in {self.file} has left"
        raise Refused(detail, field="city.mobility.from_s", fix="lower it; it counts from the file's first position")

    def _takes_part(self, track: Floats) -> bool:
        return bool(track[-1, 0] + self._linger_s > self.from_s)

    def recording(self, phones: Sequence[int]) -> Recording:
        """Return the file's people and its clock, if these phones follow it."""
        read, free = self._read, iter(phones)
        people = [
            (name, next(free, None) if self._takes_part(track) else None)
            for name, track in zip(read.names, read.tracks, strict=True)
        ]
        length_s = max(float(track[-1, 0]) for track in read.tracks)
        span_s = (read.zero_s, read.zero_s + length_s) if read.zero_s is not None and length_s else None
        own_spans_s = [
            (ue, (zero_s, zero_s + float(track[-1, 0])))
            for (_, ue), zero_s, track in zip(people, read.own_zeros_s, read.tracks, strict=False)
            if ue is not None and not math.isnan(zero_s)
        ]
        return Recording(self.file, phones, people, span_s, self.from_s, own_spans_s)

    @property
    def is_centred(self) -> bool:
        return self._read.is_centred

    def describe(self, ues: int) -> str:
        """Return a line on how the file was read, and one if so many phones leave some of its people out."""
        parts, tracks = [self._read.summary], self._tracks
        if self._linger_s < math.inf:
            parts.append("each is present only while it is recorded")
        elif self.present is None and any(track[0, 0] > self.from_s + self._read.period_s for track in tracks[:ues]):
            parts.append('some send before their first position, unless present = "recorded"')
        lines = ["; ".join(parts)]
        if ues < len(tracks):
            lines.append(
                f"only the first {ues:,} of its {len(tracks):,} people have a phone; fleet.ues or a group's count adds more"
            )
        return "\n".join(lines)

    def gap_m(self, ues: int, servers: Sequence[Point], area_m: float) -> float:
        """Return the farthest that the track of one of so many phones begins from its nearest server."""
        starts = np.reshape([track[0, 1:] for track in self._tracks[:ues]], (-1, 2)) + self.is_centred * area_m / 2
        return float(distances(starts, servers).min(axis=1).max(initial=0))

    def presence_s(self, ue: int) -> tuple[float, float]:
        """Return the seconds of the run at which the phone arrives and leaves."""
        if self._linger_s == math.inf:
            return 0.0, math.inf
        first_s, last_s = self._tracks[ue % len(self._tracks)][[0, -1], 0].tolist()
        return first_s - self.from_s, last_s + self._linger_s - self.from_s

    def waypoints(self, ue: int, start: Point, area_m: float, rng: np.random.Generator) -> Iterator[Waypoint]:  # noqa: ARG002 - the Protocol's signature
        shift_m = area_m / 2 if self.is_centred else 0.0
        track = self._tracks[ue % len(self._tracks)]
        first = max(0, int(np.searchsorted(track[:, 0], self.from_s)) - 1)
        for at_s, x, y in track[first:]:
            yield at_s - self.from_s, x + shift_m, y + shift_m


def _draw(value: float | tuple[float, ...], rng: np.random.Generator) -> float:
    return rng.uniform(*span(value))


MOBILITY = Kind({"stand": Stand, "walk": Walk, "drive": Drive, "nomadic": Nomadic, "file": Follow}, ("waypoints",))


class Crowd:
    """All phones on their ways. It holds only the leg that each is on, so its time cannot go back."""

    def __init__(
        self, ways: Iterable[Iterable[Waypoint]], again: Callable[[], Iterable[Iterable[Waypoint]]] | None = None
    ) -> None:
        """`again` gives the same ways from their start. A copy needs that, because generators cannot be copied."""
        self._again = again
        self._asked = array("I")
        """The phone of each waypoint so far. A user's model may depend on their order."""
        self._ways = [iter(way) for way in ways]
        firsts = [self._next(ue, -math.inf) for ue in range(len(self._ways))]
        if None in firsts:
            raise Refused(f"city.mobility gives phone {firsts.index(None)} no waypoint", field="city.mobility")
        self._to: Floats = np.array(firsts, dtype=np.float64)
        self._from: Floats = self._to.copy()

    def __getstate__(self) -> dict[str, Any]:
        return vars(self) if self._again is None else {**vars(self), "_ways": []}

    def _resume(self, ways: Iterable[Iterable[Waypoint]]) -> None:
        """Bring a copy's new generators to where those of its original were."""
        self._ways = [iter(way) for way in ways]
        for ue, last in {ue: next(self._ways[ue], None) for ue in self._asked}.items():
            if tuple(self._to[ue]) != tuple((math.inf, *self._from[ue, 1:]) if last is None else last):
                detail = f"the run cannot be copied: city.mobility gives phone {ue} another way when it is asked again"
                raise Refused(detail, field="city.mobility", fix="draw only from the rng that waypoints() is given")

    def _next(self, ue: int, after_s: float) -> Waypoint | None:
        if not self._ways and self._again is not None:
            self._resume(self._again())
        self._asked.append(ue)
        waypoint = next(self._ways[ue], None)
        if waypoint is not None and not (
            np.shape(waypoint) == (3,) and all(map(math.isfinite, waypoint)) and waypoint[0] >= after_s
        ):
            detail = f"city.mobility gives phone {ue} the waypoint {waypoint!r:.80}"
            raise Refused(detail, field="city.mobility", fix="yield (seconds, x, y), in order of time")
        return waypoint

    def positions(self, at_s: float) -> Floats:
        """Return where all phones are, (ues,2)."""
        for ue in np.flatnonzero(self._to[:, 0] <= at_s).tolist():
            for _ in range(_MAX_WAYPOINTS_PER_STEP):
                self._from[ue] = self._to[ue]
                self._to[ue] = self._next(ue, self._from[ue, 0]) or (math.inf, *self._from[ue, 1:])
                if self._to[ue, 0] > at_s:
                    break
            else:
                detail = f"city.mobility keeps phone {ue} at second {self._to[ue, 0]:g} without end"
                raise Refused(detail, field="city.mobility", fix="let the time of its waypoints grow")
        leg = self._to - self._from
        done = np.divide(at_s - self._from[:, 0], leg[:, 0], out=np.zeros(len(leg)), where=leg[:, 0] > 0)
        places: Floats = self._from[:, 1:] + done[:, None] * leg[:, 1:]
        return places
