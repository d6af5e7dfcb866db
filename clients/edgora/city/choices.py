"""A device policy: what it sees of a task, what it may answer, and the baselines (city.md)."""

from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Annotated, Literal, NamedTuple, Protocol

import msgspec
import numpy as np

from edgora.allocator.formats.arrays import Floats, NotNegative, Share, StrictStruct
from edgora.city.city import Site
from edgora.city.models import Kind
from edgora.city.prices import forwarding_toll
from edgora.city.server_arrays import PerServer, ServerArrays, Sites
from edgora.city.settings import DeviceSettings
from edgora.wire.errors import Refused
from edgora.wire.units import FINE_PER_WHOLE

Place = Literal["here", "edge", "cloud", "any"] | int
"""The phone; the server that it is connected to; the nearest without a radio; the platform's choice; or a server."""
_Levels = Annotated[tuple[Annotated[float, msgspec.Meta(gt=0, le=1)], ...], msgspec.Meta(min_length=1)]


class Decision(NamedTuple):
    """A device policy's answer that also sets the phone's clock, in Hz, and its transmit power. None is the full one.

    `bid` is what it pays, in gwei per Mfuel. None is the task's `price`.
    """

    place: Place
    share: float = 1.0
    speed: float | None = None
    power_w: float | None = None
    bid: float | None = None


Answer = Place | tuple[Place, float] | Decision
"""A place, perhaps with the share of the task that goes there. The phone computes the rest meanwhile."""


@dataclass(kw_only=True)
class DeviceView:
    """What a phone knows when a task is ready. [The device decides](../city.md) lists the fields."""

    number: int
    ue: int
    workload: str
    now_ms: float
    fuel: int
    input_bytes: int
    output_bytes: int
    deadline_ms: float
    left_ms: float
    splittable: bool
    planned_share: float
    speed: int
    queue_ms: float
    battery: float
    rate_bits_s: float
    radio_queue_ms: float
    serving: int
    servers: tuple[Site, ...]
    backlog_ms: tuple[float, ...]
    lag_ms: tuple[float, ...]
    local_j: float
    radio_j: float
    settings: DeviceSettings
    rng: np.random.Generator
    group: str = ""
    power_w: float = 0.0
    down_bits_s: float | None = None
    uplink_queue_ms: tuple[float, ...] = ()
    retuned: "Callable[[float | None, float | None], DeviceView] | None" = None
    price: float = 0.0
    asks: Floats = field(default_factory=partial(np.zeros, 0), compare=False)
    forward: int = 0
    if TYPE_CHECKING:  # `PerServer` stores these
        _backlog_ms: Floats = field(init=False)
        _lag_ms: Floats = field(init=False)
        _uplink_queue_ms: Floats = field(init=False)

    @property
    def _sites(self) -> Sites:
        return self.servers if isinstance(self.servers, Sites) else Sites(self.servers)

    @property
    def arrays(self) -> ServerArrays:
        """The attributes of `servers`, and `backlog_ms`, `lag_ms` and `uplink_queue_ms`, as numpy arrays."""
        waits_ms = self._uplink_queue_ms if len(self._uplink_queue_ms) else np.zeros(len(self.servers))
        return ServerArrays(
            **self._sites.columns, backlog_ms=self._backlog_ms, lag_ms=self._lag_ms, uplink_queue_ms=waits_ms
        )

    def using(self, speed: float | None = None, power_w: float | None = None) -> "DeviceView":
        """Return the view of the phone at this clock and transmit power, with its estimates. None is the full one."""
        if self.retuned is None:
            raise Refused("this view belongs to no run, so it knows no other clock or power", field="retuned")
        return self.retuned(speed, power_w)

    def server(self, place: Place) -> int:
        """Return the number of the server at a place. `any` counts as `edge`."""
        if place in {"edge", "any"}:
            return self.serving
        if place == "cloud":
            if (cloud := self._sites.nearest_cloud) is not None:
                return cloud
            raise Refused("there is no cloud: give a server radio = false", field="device.policy")
        if isinstance(place, bool) or not isinstance(place, int | np.integer) or not 0 <= place < len(self.servers):
            detail = f"{place!r:.40} is no place: use here, edge, cloud, any, or a server 0..{len(self.servers) - 1}"
            raise Refused(detail, field="device.policy")
        return int(place)

    def least_bid(self, place: Place = "any", share: float = 1.0) -> float:
        """Return the least bid that buys a server at `place`. If the platform forwards the task, that includes the fee."""
        ask = float(self.asks[self.server(place)])
        if place != "any":
            return ask
        toll = forwarding_toll(self.forward, round(share * self.fuel), round(share * self.input_bytes))
        return min(ask, round(float(self.asks.min()) + toll / FINE_PER_WHOLE, 3))

    def remote_ms(self, server: int, share: float = 1.0) -> float:
        """Return when a server's part would be back, by rates, speeds and queues alone."""
        site, cell = self.servers[server], self.servers[self.serving]
        seconds = 8 * self.input_bytes / self.rate_bits_s + self.fuel / site.speed
        seconds += 8 * self.output_bytes / (self.down_bits_s or self.rate_bits_s)
        waiting_ms = self.radio_queue_ms + float(self._backlog_ms[server])
        if server != self.serving:
            seconds += self.input_bytes / cell.uplink + self.output_bytes / site.uplink
            waiting_ms += 2 * (site.delay_ms + cell.delay_ms)
            if len(self._uplink_queue_ms):
                waiting_ms += float(self._uplink_queue_ms[self.serving] + self._uplink_queue_ms[server])
        return waiting_ms + 1000 * share * seconds

    def estimate_ms(self, place: Place, share: float = 1.0) -> float:
        """Return the expected time to the result, if `share` of the task goes to `place`."""
        if place == "here" or not share:
            return self.queue_ms + 1000 * self.fuel / self.speed
        server = self.server(place)
        local_ms = self.queue_ms + 1000 * (1 - share) * self.fuel / self.speed if share < 1 else 0.0
        return max(local_ms, self.remote_ms(server, share) + float(self._lag_ms[server]))

    def estimate_j(self, place: Place, share: float = 1.0) -> float:
        """Return what that would take from the battery."""
        return self.local_j if place == "here" else share * self.radio_j + (1 - share) * self.local_j

    def estimate_cost(self, place: Place, share: float = 1.0) -> float:
        """Return the task's `cost` by these two estimates. A miss costs more the later it is, as it is then more certain."""
        used = 1 + (self.estimate_ms(place, share) - self.left_ms) / self.deadline_ms
        of_time = used if used <= 1 else self.settings.miss_cost + used - 1
        return of_time + self.settings.joule_cost * self.estimate_j(place, share)

    def estimates_ms(self, share: float | Floats = 1.0) -> Floats:
        """Return `estimate_ms` of every server. An array of shares gives a row for each."""
        # The operations are those of `remote_ms` in their order, so that ties fall the same way.
        servers, cell, shares = self.arrays, self.servers[self.serving], _column(share)
        seconds = 8 * self.input_bytes / self.rate_bits_s + self.fuel / servers.speed
        seconds += 8 * self.output_bytes / (self.down_bits_s or self.rate_bits_s)
        waiting_ms = np.add(self.radio_queue_ms, servers.backlog_ms, dtype=np.float64)
        at_cell = seconds[self.serving], waiting_ms[self.serving]
        seconds += self.input_bytes / cell.uplink + self.output_bytes / servers.uplink
        waiting_ms += 2 * (servers.delay_ms + cell.delay_ms)
        waiting_ms += servers.uplink_queue_ms[self.serving] + servers.uplink_queue_ms
        seconds[self.serving], waiting_ms[self.serving] = at_cell
        local_ms = (self.queue_ms + 1000 * (1 - shares) * self.fuel / self.speed) * (shares < 1)
        times_ms: Floats = np.maximum(local_ms, (waiting_ms + 1000 * shares * seconds + servers.lag_ms) * (shares > 0))
        return times_ms

    def estimates_cost(self, share: float | Floats = 1.0) -> Floats:
        """Return `estimate_cost` of every server. An array of shares gives a row for each."""
        used, shares = 1 + (self.estimates_ms(share) - self.left_ms) / self.deadline_ms, _column(share)
        joules = shares * self.radio_j + (1 - shares) * self.local_j
        costs: Floats = (
            np.where(used <= 1, used, self.settings.miss_cost + used - 1) + self.settings.joule_cost * joules
        )
        return costs


def _column(share: float | Floats) -> float | Floats:
    return share if isinstance(share, float) else np.asarray(share, np.float64)[..., None]


for _name in ("backlog_ms", "lag_ms", "uplink_queue_ms"):
    setattr(DeviceView, _name, PerServer(_name))


class DevicePolicy(Protocol):
    """One object decides for all phones of a run, or of a group that has its own."""

    def decide(self, task: DeviceView) -> Answer: ...


class Anywhere(StrictStruct, frozen=True):
    """The platform chooses the server. It gets the share that the fleet's plan says, and without a plan everything."""

    def decide(self, task: DeviceView) -> Answer:
        return "any", task.planned_share


class Here(StrictStruct, frozen=True):
    def decide(self, task: DeviceView) -> Answer:  # noqa: ARG002 - the Protocol's signature
        return "here"


class Edge(StrictStruct, frozen=True):
    share: Share = 1.0

    def decide(self, task: DeviceView) -> Answer:
        return "edge", self.share if task.splittable else 1.0


class Cloud(StrictStruct, frozen=True):
    share: Share = 1.0

    def decide(self, task: DeviceView) -> Answer:
        return "cloud", self.share if task.splittable else 1.0


class Random(StrictStruct, frozen=True):
    """Draws a place by these weights. Without any, the phone and each server are equally likely."""

    here: NotNegative = 0.0
    edge: NotNegative = 0.0
    cloud: NotNegative = 0.0
    any: NotNegative = 0.0

    def decide(self, task: DeviceView) -> Answer:
        weights: dict[Place, float] = {"here": self.here, "edge": self.edge, "cloud": self.cloud, "any": self.any}
        if not any(weights.values()):
            drawn = int(task.rng.exponential(size=1 + len(task.servers)).argmin())
            return drawn - 1 if drawn else "here"
        return min(
            (place for place in weights if weights[place]), key=lambda place: task.rng.exponential() / weights[place]
        )


class Greedy(StrictStruct, frozen=True):
    """The least estimated cost of this task, whatever that does to later ones."""

    shares: tuple[Share, ...] = (1.0,)
    speeds: _Levels = (1.0,)
    """The clocks that it tries, as shares of the phone's full one."""
    powers: _Levels = (1.0,)
    """The same for its transmit power."""

    def decide(self, task: DeviceView) -> Answer:
        shares = self.shares if task.splittable else (1.0,)
        if self.speeds == self.powers == (1.0,):
            return _cheapest(task, shares)
        views = [task.using(speed * task.speed, power * task.power_w) for speed in self.speeds for power in self.powers]
        view, option = min(((v, _cheapest(v, shares)) for v in views), key=lambda pair: pair[0].estimate_cost(*pair[1]))
        return Decision(*option, view.speed, view.power_w)


def _cheapest(task: DeviceView, shares: tuple[float, ...]) -> tuple[Place, float]:
    """Among equals, the phone comes first, and then the servers by number."""
    if not shares:
        return "here", 1.0
    costs = task.estimates_cost(shares[0] if len(shares) == 1 else np.array(shares)).T.reshape(-1, len(shares))
    server, share = divmod(int(costs.argmin()), len(shares))
    return ("here", 1.0) if task.estimate_cost("here") <= costs[server, share] else (server, shares[share])


DEVICE_POLICIES = Kind(
    {"any": Anywhere, "here": Here, "edge": Edge, "cloud": Cloud, "random": Random, "greedy": Greedy},
    ("decide or decide_all",),
)
