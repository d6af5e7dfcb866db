"""The radio model that all problems share: Shannon rates, path loss, fading and positions.

Papers that give the gain as a number (mta) use only `shannon`. Models with positions on a map (the UE fleet, tcr, dpe,
baas) combine `Channel(path_loss, fading)` with `shannon`. With powers in watts, bandwidth in hertz and gains as power
ratios, rates are in bits per second, while servers advertise bytes per second. In mta's abstract units, the same
formula gives data units per time unit.

All functions are vectorised: they take scalars or arrays of matching shapes, and return arrays.
"""

from dataclasses import dataclass
from typing import Protocol

import numpy as np
from numpy.typing import ArrayLike

from edgora.allocator.formats.arrays import Floats


def shannon(bandwidth: ArrayLike, snr: ArrayLike) -> Floats:
    """Return the Shannon rate, bandwidth * log2(1 + snr). It is accurate even for a tiny signal-to-noise ratio."""
    rate: Floats = np.asarray(bandwidth, dtype=np.float64) * np.log1p(np.asarray(snr, dtype=np.float64)) / np.log(2.0)
    return rate


def distances(a: ArrayLike, b: ArrayLike) -> Floats:
    """Metres between every point of a (k,2) and every point of b (l,2): shape (k,l)."""
    first, second = np.asarray(a, dtype=np.float64), np.asarray(b, dtype=np.float64)
    metres: Floats = np.hypot(*np.moveaxis(first[:, None, :] - second[None, :, :], -1, 0))
    return metres


def uniform_square(rng: np.random.Generator, count: int, side_m: float) -> Floats:
    """Points uniform on the square [0, side]^2, shape (count,2)."""
    return rng.random((count, 2)) * side_m


def uniform_disc(rng: np.random.Generator, count: int, radius_m: float) -> Floats:
    """Points uniform on the disc of this radius around the origin, shape (count,2)."""
    radius = radius_m * np.sqrt(rng.random(count))
    angle = 2.0 * np.pi * rng.random(count)
    return np.stack((radius * np.cos(angle), radius * np.sin(angle)), axis=1)


class PathLoss(Protocol):
    def gain(self, distance_m: ArrayLike) -> Floats:
        """Return the mean power gain at this distance. It is positive and never increases with distance."""
        ...


@dataclass(frozen=True, slots=True)
class LogDistance:
    """Path loss of macro cells: pl0 + pl1 log10(distance in km) dB. The defaults are from tcr.md 2."""

    pl0_db: float = 128.1
    pl1_db: float = 37.6
    nearest_m: float = 1.0
    """Shorter distances are raised to this one, because the formula is not valid near the antenna."""

    def gain(self, distance_m: ArrayLike) -> Floats:
        distance = np.maximum(np.asarray(distance_m, dtype=np.float64), self.nearest_m)
        return 10.0 ** (-(self.pl0_db + self.pl1_db * np.log10(distance / 1000.0)) / 10.0)


@dataclass(frozen=True, slots=True)
class PowerLaw:
    """Gain relative to a reference distance: reference_gain (distance / reference)^-exponent (baas.md 1)."""

    reference_gain: float = 1.0
    reference_m: float = 100.0
    exponent: float = 3.5
    nearest_m: float = 10.0

    def gain(self, distance_m: ArrayLike) -> Floats:
        distance = np.maximum(np.asarray(distance_m, dtype=np.float64), self.nearest_m)
        return self.reference_gain * (distance / self.reference_m) ** -self.exponent


class Fading(Protocol):
    def factor(self, rng: np.random.Generator, shape: tuple[int, ...]) -> Floats:
        """Random power factors of mean 1."""
        ...


@dataclass(frozen=True, slots=True)
class NoFading:
    """Every factor is 1. No random numbers are consumed."""

    def factor(self, rng: np.random.Generator, shape: tuple[int, ...]) -> Floats:  # noqa: ARG002 - the Protocol's signature
        return np.ones(shape)


@dataclass(frozen=True, slots=True)
class RayleighFading:
    """Fading without line of sight: the power factor is exponentially distributed."""

    def factor(self, rng: np.random.Generator, shape: tuple[int, ...]) -> Floats:
        return rng.exponential(size=shape)


@dataclass(frozen=True, slots=True)
class Channel:
    """A link model that computes gains from distances, and rates from gains."""

    bandwidth_hz: float = 10e6
    noise_w_per_hz: float = 10.0**-20.4
    """-174 dBm/Hz, thermal noise at room temperature."""
    path_loss: PathLoss = LogDistance()
    fading: Fading = NoFading()

    def gains(self, distance_m: ArrayLike, rng: np.random.Generator) -> Floats:
        """Power gains of links of these lengths, one fading draw each."""
        mean = self.path_loss.gain(distance_m)
        return mean * self.fading.factor(rng, mean.shape)

    def rate(self, power_w: ArrayLike, gain: ArrayLike, share: ArrayLike = 1.0) -> Floats:
        """Return the rate in bit/s at this transmit power, using `share` (0..1) of the band. A share of 0 gives 0."""
        band = self.bandwidth_hz * np.asarray(share, dtype=np.float64)
        received = np.asarray(power_w, dtype=np.float64) * np.asarray(gain, dtype=np.float64)
        noise = self.noise_w_per_hz * band
        snr = np.divide(
            received, noise, out=np.zeros(np.broadcast_shapes(received.shape, noise.shape)), where=noise > 0
        )
        return shannon(band, snr)
