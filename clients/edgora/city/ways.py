"""Gives each phone the mobility of its group, or else that of the city, with all files of positions on one map."""

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Any, Self

import numpy as np
from msgspec.structs import replace

from edgora.city.mobility import MOBILITY, Crowd, Follow, Mobility, Point, Waypoint
from edgora.city.models import make_model
from edgora.city.settings import CitySettings, Group, Model, members
from edgora.city.tracks.senders import Recording
from edgora.wire.errors import Refused

_STREAM = 19
_MAX_GAP_M = 100_000
"""About the reach of the largest cells."""


class Ways:
    """The models of movement of one run. Each counts its own phones from 0. Raises Refused."""

    def __init__(self, settings: CitySettings, groups: Sequence[Group], ues: int) -> None:
        self._origin, self._stated = settings.origin, (settings, groups, ues)
        self._models: list[tuple[Mobility, Sequence[int]]] = [
            (self._make(group.mobility, f"groups.{index}.mobility"), phones)
            for index, (group, phones) in enumerate(zip(groups, members(groups).values(), strict=True))
            if group.mobility is not None
        ]
        others = sorted(set(range(ues)).difference(*(phones for _, phones in self._models)))
        if others:
            self._models.append((self._make(settings.mobility, "city.mobility"), others))
        self._files = [(model, phones) for model, phones in self._models if isinstance(model, Follow)]
        if len(centred := {model.file for model, _ in self._files if model.is_centred}) > 1:
            detail = f"{' and '.join(sorted(centred))} are in degrees, and each would be centred on its own middle"
            raise Refused(detail, field="city.origin", fix="give city.origin = [latitude, longitude]")

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        return self  # a copied crowd asks for the models `anew`, and no file needs to be read again

    def anew(self) -> "Ways":
        """Return the models as they were at the start. Only a user's can have a state."""
        is_ours = all(type(model) in MOBILITY.built_in.values() for model, _ in self._models)
        return self if is_ours else Ways(*self._stated)

    def _make(self, stated: Model, field: str) -> Mobility:
        model: Mobility = make_model(MOBILITY, stated, field)
        if isinstance(model, Follow) and model.origin is None and self._origin is not None:
            return replace(model, origin=self._origin)
        return model

    def describe(self, servers: Sequence[Point], area_m: float) -> str:
        """Return a line on how each file was read, and one if its people are out of all servers' reach."""
        lines = []
        for model, phones in self._files:
            lines.append(model.describe(len(phones)))
            if (gap_m := model.gap_m(len(phones), servers, area_m)) > _MAX_GAP_M:
                lines.append(
                    f"a phone of {model.file} begins {gap_m / 1000:,.0f} km from the nearest server; "
                    "check the servers' positions, the origin, and the order of latitude and longitude"
                )
        return "\n".join(lines)

    def presences(self) -> Iterator[tuple[int, tuple[float, float]]]:
        """Yield each phone that follows a file, with the seconds at which it comes and goes."""
        for model, phones in self._files:
            for member, ue in enumerate(phones):
                yield ue, model.presence_s(member)

    def recordings(self) -> list[Recording]:
        return [model.recording(phones) for model, phones in self._files]

    def crowd(self, starts: Sequence[Point], area_m: float, seed: int) -> Crowd:
        return Crowd(self.waypoints(starts, area_m, seed), partial(self._again, starts, area_m, seed))

    def _again(self, starts: Sequence[Point], area_m: float, seed: int) -> list[Iterable[Waypoint]]:
        return self.anew().waypoints(starts, area_m, seed)

    def waypoints(self, starts: Sequence[Point], area_m: float, seed: int) -> list[Iterable[Waypoint]]:
        ways = {
            ue: model.waypoints(member, starts[ue], area_m, np.random.default_rng([seed, _STREAM, ue]))
            for model, phones in self._models
            for member, ue in enumerate(phones)
        }
        return [ways[ue] for ue in range(len(starts))]
