"""The energy and the verdict of each task, and what a policy is told of the city. All kinds of run keep the same books."""

from collections.abc import Sequence
from functools import cached_property

import numpy as np

from edgora.allocator.formats.arrays import Floats
from edgora.allocator.outcomes import RunOutcome, TaskOutcome
from edgora.allocator.view import Surroundings
from edgora.city.city import City
from edgora.city.devices import Devices
from edgora.city.frames import Frames
from edgora.city.prices import Prices
from edgora.city.row_counts import row_figures
from edgora.deploy.misses import Misses
from edgora.deploy.scenario import Scenario
from edgora.market.model.rules import GWEI
from edgora.wire.errors import Refused
from edgora.wire.market.uplinks import Uplinks
from edgora.wire.units import ceil_div

_MARKET_ROUND_TRIPS = 3
"""A far executor hears of its task and files the result, fetches the input, and has the result copied."""


class Accounts:
    """Books what each step of a task takes from its phone's battery and from the servers.

    A step of the phone is booked when it begins, with the time at which it ends. It returns BATTERY_EMPTY if the charge
    does not last for it, and else "".
    """

    def __init__(self, scenario: Scenario, city: City) -> None:
        self._fleet, self._city = scenario.fleet, city
        self.batteries = city.batteries()
        self._scenario, self._misses, planning = scenario, Misses(scenario, city), scenario.fleet.planning
        self.uplinks = Uplinks()
        self._device_j = self._server_j = 0.0
        self._warmup_ms = 1000 * scenario.city.warmup_s
        self._speeds = [site.speed for site in city.sites]
        servers = self._servers = [scenario.server(index) for index in range(len(city.sites))]
        self._slot_w = [
            (server.full_w or planning.server_compute_w) / (site.slots or city.sites[0].slots)
            for server, site in zip(servers, city.sites, strict=True)
        ]
        self.asks = [server.fine_ask for server in servers[: scenario.sellers]]
        """In wei per fuel."""
        pricing = [server.pricing for server in scenario.servers] if scenario.workloads else []
        self.prices = Prices(city.sites, self.asks, pricing, scenario.seed, [server.forward or 0 for server in servers])
        self.devices = Devices(city, self.batteries, self.uplinks, scenario.device, scenario.seed, self.prices)
        self.frames: Frames | None = None
        """Only if the device policy decides for all phones at once."""
        if (policy := self.devices.for_all) is not None:
            if scenario.fleet.allocation or scenario.fleet.mining.policy:
                key = "fleet.allocation" if scenario.fleet.allocation else "fleet.mining.policy"
                detail = f"device.policy gives out the bands with decide_all, and {key} would use them too"
                raise Refused(detail, field=key, fix="leave one of the two out")
            self.frames = Frames(city, self.devices, self.batteries, policy, scenario.device.policy)

    def value_gwei(self, fuel: int, input_bytes: int, fine_price: int, source: int, executor: int) -> float:
        """Return the value W of a task on a server (market.md 4)."""
        wei = fuel * (fine_price - self.asks[executor])
        if executor != source:
            wei -= (self._servers[source].forward or 0) * ceil_div(input_bytes, 1024)
        return wei / GWEI

    def can_send(self, ue: int, at_ms: float) -> bool:
        return self.batteries.left_j(ue, at_ms) > 0

    def sent(self, task: TaskOutcome, air_ms: float, power_w: float | None = None, end_ms: float = 0.0) -> str:
        """The phone uploads the input, at this power or else at the fleet's."""
        return self._drain(task, self._city.energy.send_j(air_ms / 1000, power_w or self._fleet.power_w), end_ms)

    def received(self, task: TaskOutcome, air_ms: float, power_w: float | None = None, end_ms: float = 0.0) -> str:
        """The phone downloads the result. Without a plan, a server sends at the fleet's power."""
        energy = self._city.energy
        self._charge(task, energy.send_j(air_ms / 1000, power_w or self._fleet.power_w))
        return self._drain(task, energy.receive_j(air_ms / 1000), end_ms)

    def computed(self, task: TaskOutcome, server: int, fuel: float, speed: float | None = None) -> None:
        """A server has run the task in one slot, at a plan's speed or else at its own."""
        self._charge(task, self._compute_j(server, fuel, speed))

    def computed_locally(self, task: TaskOutcome, fuel: float, speed: float, end_ms: float = 0.0) -> str:
        """The phone computes its own part."""
        phone = self._city.profiles[task.user]
        return self._drain(task, self._city.energy.compute_j(fuel, speed, phone.speed, phone.compute_w), end_ms)

    def surroundings(self, at_ms: float, servers: Sequence[int], ues: Sequence[int]) -> Surroundings:
        """Return the surroundings of a round with these servers, whose tasks come from these phones."""
        positions, delay_ms, joules_per_fuel = self._site_columns
        is_market = self._scenario.platform == "market"
        rows = slice(len(servers)) if servers == range(len(servers)) else np.array(servers, np.int64)
        link_ms = 2 * (_MARKET_ROUND_TRIPS if is_market else 1) * delay_ms
        link_ms += np.maximum(np.frombuffer(self.uplinks.free_ms(len(delay_ms))) - at_ms, 0.0)
        return Surroundings(
            now=at_ms / 1000,
            server_position=positions[rows].copy(),
            user_position=self._city.positions(at_ms).take(ues, axis=0),
            battery=np.array([self.batteries.share(ue, at_ms) for ue in ues]),
            joules_per_fuel=joules_per_fuel[rows].copy(),
            link_s=link_ms[rows] / 1000,
            copies_results=is_market,
            delay_s=delay_ms[rows] / 1000,
        )

    @cached_property
    def _site_columns(self) -> tuple[Floats, Floats, Floats]:
        """Each server's position, its delay in ms, and its joules for one fuel."""
        sites = self._city.sites
        return (
            np.array([(site.x_m, site.y_m) for site in sites]),
            np.array([self._scenario.enforce * site.delay_ms for site in sites], np.float64),
            np.array([self._compute_j(server, 1.0, None) for server in range(len(sites))]),
        )

    def judge(self, task: TaskOutcome) -> None:
        """Enter the reason and the cost of a task that has ended."""
        weights, phone = self._scenario.device, self._city.profiles[task.user]
        task.group = phone.group
        frame = None if self.frames is None else self.frames.waits.pop(task.task, None)
        # A live kernel's task runs to its end in any case, so these two are found only here.
        if task.reason == "BATTERY_EMPTY":
            task.latency_ms = None
        elif task.latency_ms is not None and task.latency_ms > phone.leaves_ms - task.arrival_ms:
            task.latency_ms, task.reason = None, "DEVICE_LEFT"
        if task.latency_ms is None or task.missed:
            affordable = self.prices.within_bid.pop(task.task, None)
            task.reason, task.cost = self._misses.reason(task, affordable, frame), weights.miss_cost
        else:
            task.reason, task.cost = "IN_TIME", task.latency_ms / task.deadline_ms
        task.cost += weights.joule_cost * task.device_energy_j

    def close(self, outcome: RunOutcome) -> RunOutcome:
        """Enter energy and handovers into the record. Both count until the last arrival, which no policy can move."""
        until_ms = max((task.arrival_ms for task in outcome.tasks), default=0.0)
        city, warmup_ms = self._city, min(self._warmup_ms, until_ms)
        outcome.warmup_ms, outcome.slots = self._warmup_ms, sum(site.slots for site in city.sites)
        outcome.until_ms = 1000 * city.settings.seconds if self._scenario.workloads else until_ms
        outcome.why = self._misses.explain(outcome.counted, has_frames=self.frames is not None)
        outcome.handovers = city.handovers(until_ms) - city.handovers(warmup_ms)
        idle_j = self.batteries.idle_j
        outcome.device_energy_j = self._device_j + sum(
            idle_j(ue, until_ms) - idle_j(ue, warmup_ms) for ue in range(city.ues)
        )
        outcome.groups = tuple(group.name for group in city.phones.groups)
        outcome.server_energy_j = self._server_j
        if self._scenario.workloads:
            outcome.more |= self.prices.figures(outcome.counted) | row_figures(city.row_counts)
        return outcome

    def _compute_j(self, server: int, fuel: float, speed: float | None) -> float:
        full_speed = self._speeds[server]
        return self._city.energy.compute_j(fuel, min(speed or full_speed, full_speed), full_speed, self._slot_w[server])

    def _drain(self, task: TaskOutcome, needed_j: float, end_ms: float) -> str:
        joules = self.batteries.drain(task.user, needed_j, max(end_ms, task.arrival_ms))
        if task.arrival_ms >= self._warmup_ms or task.task < 0:
            self._device_j += joules
        task.device_energy_j += joules
        task.energy_j += joules
        if joules < needed_j:
            task.reason = "BATTERY_EMPTY"
            return task.reason
        return ""

    def _charge(self, task: TaskOutcome, joules: float) -> None:
        if task.arrival_ms >= self._warmup_ms or task.task < 0:
            self._server_j += joules
        task.energy_j += joules
