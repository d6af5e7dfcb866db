"""What a phone hears of each server, and which one it uses. Matrices are (ues, servers).

A link's power gain is path loss x shadowing x fading. Handover looks at the first two only, as a phone averages its
measurements over the fading.
"""

from typing import Protocol

import numpy as np
from numpy.typing import ArrayLike

from edgora.allocator import radio
from edgora.allocator.formats.arrays import Floats, Ints, NotNegative, Positive, StrictStruct
from edgora.city.models import Kind


class LogDistance(StrictStruct, frozen=True):
    """Macro cells: `pl0_db` at 1 km, and `pl1_db` more for each tenfold distance."""

    pl0_db: NotNegative = radio.LogDistance().pl0_db
    pl1_db: NotNegative = radio.LogDistance().pl1_db

    def gain(self, distance_m: ArrayLike) -> Floats:
        return radio.LogDistance(self.pl0_db, self.pl1_db).gain(distance_m)


class PowerLaw(StrictStruct, frozen=True):
    """`reference_gain` at `reference_m`, falling with the distance to the power of `exponent`."""

    reference_gain: Positive = 1e-9
    reference_m: Positive = 100.0
    exponent: NotNegative = 3.5

    def gain(self, distance_m: ArrayLike) -> Floats:
        return radio.PowerLaw(self.reference_gain, self.reference_m, self.exponent).gain(distance_m)


class Shadowing(Protocol):
    def decibels(self, before: Floats, moved_m: Floats, rng: np.random.Generator) -> Floats:
        """Return each link's gain in dB from that of the step before. `moved_m` is (ues,1), and infinite at first."""
        ...


class NoShadowing(StrictStruct, frozen=True):
    def decibels(self, before: Floats, moved_m: Floats, rng: np.random.Generator) -> Floats:  # noqa: ARG002 - the Protocol's signature
        return before


class LogNormal(StrictStruct, frozen=True):
    """Gudmundson's model: normal in dB, with a correlation that decays with the way that the phone has gone."""

    sigma_db: NotNegative = 8.0
    decorrelation_m: Positive = 50.0

    def decibels(self, before: Floats, moved_m: Floats, rng: np.random.Generator) -> Floats:
        kept = np.exp(-moved_m / self.decorrelation_m)
        after: Floats = kept * before + np.sqrt(1.0 - kept**2) * self.sigma_db * rng.standard_normal(before.shape)
        return after


class NoFading(StrictStruct, frozen=True):
    def factor(self, rng: np.random.Generator, shape: tuple[int, ...]) -> Floats:
        return radio.NoFading().factor(rng, shape)


class Rayleigh(StrictStruct, frozen=True):
    """No line of sight."""

    def factor(self, rng: np.random.Generator, shape: tuple[int, ...]) -> Floats:
        return radio.RayleighFading().factor(rng, shape)


class Rician(StrictStruct, frozen=True):
    """A line of sight that is `k` times as strong as the scattered paths together."""

    k: NotNegative = 4.0

    def factor(self, rng: np.random.Generator, shape: tuple[int, ...]) -> Floats:
        return rng.noncentral_chisquare(2.0, 2.0 * self.k, shape) / (2.0 * (self.k + 1.0))


class Handover(Protocol):
    def choose(self, serving: Ints, gain_db: Floats) -> Ints:
        """Return each phone's server, given its present one. A server without radio has the gain -inf."""
        ...


class Strongest(StrictStruct, frozen=True):
    """Change to the strongest server once it is `margin_db` above the present one."""

    margin_db: NotNegative = 3.0

    def choose(self, serving: Ints, gain_db: Floats) -> Ints:
        present_db = gain_db[np.arange(len(serving)), serving]
        return np.where(gain_db.max(axis=1) > present_db + self.margin_db, gain_db.argmax(axis=1), serving)


class Never(StrictStruct, frozen=True):
    """Stay with the first server, however weak it gets."""

    def choose(self, serving: Ints, gain_db: Floats) -> Ints:  # noqa: ARG002 - the Protocol's signature
        return serving


PATH_LOSS = Kind({"log-distance": LogDistance, "power-law": PowerLaw}, ("gain",))
SHADOWING = Kind({"log-normal": LogNormal, "none": NoShadowing}, ("decibels",))
FADING = Kind({"rayleigh": Rayleigh, "rician": Rician, "none": NoFading}, ("factor",))
HANDOVER = Kind({"strongest": Strongest, "never": Never}, ("choose",))
