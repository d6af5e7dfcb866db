"""The energy of sending and computing, by the formulas that the papers share, and the phones' batteries."""

from collections.abc import Sequence
from typing import Protocol

from edgora.allocator.formats.arrays import NotNegative, StrictStruct
from edgora.city.groups import Profile
from edgora.city.models import Kind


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
    """The batteries of all phones in one run. None gives more than it has."""

    def __init__(self, phones: Sequence[Profile], energy: Energy) -> None:
        self._phones, self._energy = phones, energy
        self._unspent_j = [phone.battery_j for phone in phones]
        """What tasks have left of each charge. Being on takes from that."""
        self._idles_free = isinstance(energy, Cubic) and not energy.idle_w

    def drain(self, ue: int, joules: float, until_ms: float) -> float:
        """Take the energy of a step that ends then, or else all that is left. Return what was taken."""
        taken_j = min(joules, self.left_j(ue, until_ms))
        self._unspent_j[ue] -= taken_j
        return taken_j

    def idle_j(self, ue: int, at_ms: float) -> float:
        """Return what being on has taken since the phone arrived."""
        phone = self._phones[ue]
        on_ms = max(0.0, min(at_ms, phone.leaves_ms) - phone.arrives_ms)
        return min(self._unspent_j[ue], self._energy.idle_j(on_ms / 1000))

    def left_j(self, ue: int, at_ms: float) -> float:
        if self._idles_free:  # the usual case, and every step of every task asks
            return self._unspent_j[ue]
        return self._unspent_j[ue] - self.idle_j(ue, at_ms)

    def share(self, ue: int, at_ms: float) -> float:
        """Return the share of the phone's charge that is left."""
        return self.left_j(ue, at_ms) / self._phones[ue].battery_j
