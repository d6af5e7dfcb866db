"""Draws each phone of a run from its group: its processor, radio and battery, and when it is in the city."""

import math
from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from edgora.city.settings import Group, span
from edgora.city.sizes import draw_sizes
from edgora.wire.errors import Refused

_STREAM = 37
_DRAWN = ("speed", "compute_w", "power_w", "battery_j", "arrive_s", "stay_s")


class Profile(NamedTuple):
    """What one phone is. Its speed and its powers are the most that it can do."""

    speed: int
    compute_w: float
    power_w: float
    battery_j: float
    group: str = ""
    arrives_ms: float = 0.0
    leaves_ms: float = math.inf

    def is_present(self, at_ms: float) -> bool:
        return self.arrives_ms <= at_ms < self.leaves_ms

    def within(self, first_s: float, last_s: float) -> "Profile":
        """Return the phone that is absent outside these seconds, too."""
        return self._replace(
            arrives_ms=max(self.arrives_ms, 1000 * first_s), leaves_ms=min(self.leaves_ms, 1000 * last_s)
        )


def draw_profiles(groups: Sequence[Group], usual: Profile, kappa: float | None, ues: int, seed: int) -> list[Profile]:
    """Return the phones of each group in turn, and then `usual` ones up to `ues`. `kappa` is that of `[device]`."""
    profiles = []
    for index, group in enumerate(groups):
        # Each key has its own random numbers, so a sweep of one leaves the others as they are.
        columns = {
            key: _draw(value, f"groups.{index}.{key}", group.count, np.random.default_rng([seed, _STREAM, index, part]))
            for part, key in enumerate(_DRAWN)
            if (value := getattr(group, key)) is not None
        }
        constant = group.kappa or kappa
        for member in range(group.count):
            own = {key: column[member] for key, column in columns.items()}
            speed, arrive_s = math.ceil(own.get("speed", usual.speed)), own.get("arrive_s", 0.0)
            profile = Profile(
                speed=speed,
                compute_w=own.get("compute_w", constant * speed**3 if constant else usual.compute_w),
                power_w=own.get("power_w", usual.power_w),
                battery_j=own.get("battery_j", usual.battery_j),
                group=group.name,
            )
            profiles.append(profile.within(arrive_s, arrive_s + own.get("stay_s", math.inf)))
    return profiles + [usual] * (ues - len(profiles))


def _draw(
    value: float | tuple[float, ...] | dict[str, Any], field: str, count: int, rng: np.random.Generator
) -> list[float]:
    values = draw_sizes(value, field, count, rng) if isinstance(value, dict) else rng.uniform(*span(value), count)
    for wrong in values[~np.isfinite(values) | ((values == 0) & (not field.endswith("_s")))]:
        raise Refused(f"{field} is {wrong:g} for one phone", field=field, fix="draw finite numbers above 0")
    return list(map(float, values))
