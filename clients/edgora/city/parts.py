"""What a city is made of: the sites of its servers, and its phones."""

from collections.abc import Sequence
from typing import NamedTuple

from edgora.allocator.formats.arrays import Floats
from edgora.city.groups import Profile
from edgora.city.mobility import Point
from edgora.city.settings import Group


class Site(NamedTuple):
    """A server as the city sees it."""

    x_m: float
    y_m: float
    radio: bool = True
    """Whether phones can connect to it. A cloud has none."""
    delay_ms: float = 0
    speed: int = 1_000_000_000
    """The fuel/s of each slot."""
    slots: int = 1
    """The tasks that it computes at once; 0 for a validator that sells nothing."""
    uplink: int = 12_500_000
    """In bytes/s."""


class Phones(NamedTuple):
    """The phones of a fleet."""

    starts: Sequence[Point]
    area_m: float
    bandwidth_hz: float
    """Of each server. Its phones share it evenly."""
    power_w: float
    """That of a server towards each phone, and of a phone that has no other."""
    profiles: Sequence[Profile]
    groups: Sequence[Group]
    fixed_fading: Floats | None = None
    """A factor on each link's gain that never changes (ues, servers)."""
