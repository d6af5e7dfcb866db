"""The energy of sending and computing, by the formulas that the papers share, and the phones' batteries."""

from typing import Protocol

import numpy as np

from edgora.allocator.formats.arrays import Floats, NotNegative, StrictStruct
from edgora.city.models import Kind

__all__ = ["ENERGY", "Batteries", "Cubic", "Energy"]


class Energy(Protocol):
    """Each method returns joules."""

    def send_j(self, seconds: float, power_w: float) -> float:
        """Of a phone or a server that transmits at this power."""
        ...

    def receive_j(self, seconds: float) -> float:
        """Of a phone that receives."""
        ...

    def compute_j(self, fuel: float, speed: float, full_speed: float, full_w: float) -> float:
        """Of a run at `speed` fuel/s, on a processor that draws `full_w` at `full_speed`."""
        ...

    def idle_j(self, seconds: float) -> float:
        """Of a phone that is merely on."""
        ...


class Cubic(StrictStruct, frozen=True):
    """Sending takes power x time. Computing takes kappa x cycles x clock^2, with kappa = full power / full clock^3."""

    receive_w: NotNegative = 0.1
    idle_w: NotNegative = 0.0
    """The papers count none."""

    def send_j(self, seconds: float, power_w: float) -> float:
        return power_w * seconds

    def receive_j(self, seconds: float) -> float:
        return self.receive_w * seconds

    def compute_j(self, fuel: float, speed: float, full_speed: float, full_w: float) -> float:
        return full_w / full_speed**3 * fuel * speed**2

    def idle_j(self, seconds: float) -> float:
        return self.idle_w * seconds


ENERGY = Kind({"cubic": Cubic}, ("send_j", "receive_j", "compute_j", "idle_j"))


class Batteries:
    """The batteries of all phones in one run."""

    def __init__(self, ues: int, full_j: float, energy: Energy) -> None:
        self.full_j = full_j
        self._energy = energy
        self._drained_j = [0.0] * ues

    def drain(self, ue: int, joules: float) -> None:
        self._drained_j[ue] += joules

    def left_j(self, ue: int, at_ms: float) -> float:
        return max(0.0, self.full_j - self._drained_j[ue] - self._energy.idle_j(at_ms / 1000))

    def all_left_j(self, at_ms: float) -> Floats:
        return np.maximum(0.0, self.full_j - np.array(self._drained_j) - self._energy.idle_j(at_ms / 1000))
