"""The energy of a run, and what a policy is told of the city. Live runs and those in virtual time keep the same books."""

from collections.abc import Sequence

import numpy as np

from edgora.allocator.outcomes import RunOutcome, TaskOutcome
from edgora.allocator.view import Surroundings
from edgora.city.city import City
from edgora.deploy.scenario import Scenario

__all__ = ["Accounts"]


class Accounts:
    """Books what each step of a task takes from its phone's battery and from the servers."""

    def __init__(self, scenario: Scenario, city: City) -> None:
        self._fleet, self._city = scenario.fleet, city
        self.batteries = city.batteries()
        self._device_j = self._server_j = 0.0
        servers = [scenario.server(index) for index in range(scenario.consortium.nodes)]
        self._speeds = [server.speed or scenario.virtual.processor_speed for server in servers]
        self._slot_w = [
            (server.compute_w or scenario.fleet.planning.server_compute_w)
            / ((server.slots or 1) if server.speed else 1)
            for server in servers
        ]

    def can_send(self, ue: int, at_ms: float) -> bool:
        return self.batteries.left_j(ue, at_ms) > 0

    def sent(self, task: TaskOutcome, air_ms: float, power_w: float | None = None) -> None:
        """The phone has uploaded the input, at a plan's power or else at its full one."""
        self._drain(task, self._city.energy.send_j(air_ms / 1000, power_w or self._fleet.power_w))

    def received(self, task: TaskOutcome, air_ms: float, power_w: float | None = None) -> None:
        """The phone has downloaded the result. Without a plan, a server sends at a phone's power."""
        energy = self._city.energy
        self._drain(task, energy.receive_j(air_ms / 1000))
        self._charge(task, energy.send_j(air_ms / 1000, power_w or self._fleet.power_w))

    def computed(self, task: TaskOutcome, server: int, fuel: float, speed: float | None = None) -> None:
        """A server has run the task in one slot, at a plan's speed or else at its own."""
        self._charge(task, self._compute_j(server, fuel, speed))

    def computed_locally(self, task: TaskOutcome, fuel: float, speed: float) -> None:
        """The phone has computed its part of a split task."""
        planning = self._fleet.planning
        self._drain(task, self._city.energy.compute_j(fuel, speed, planning.clock, planning.compute_w))

    def surroundings(self, at_ms: float, servers: Sequence[int], ues: Sequence[int]) -> Surroundings:
        """Return the surroundings of a round with these servers, whose tasks come from these phones."""
        sites = self._city.sites
        return Surroundings(
            now=at_ms / 1000,
            server_position=np.array([(sites[server].x_m, sites[server].y_m) for server in servers]),
            user_position=self._city.positions(at_ms)[list(ues)],
            battery=self.batteries.all_left_j(at_ms)[list(ues)] / self.batteries.full_j,
            joules_per_fuel=np.array([self._compute_j(server, 1.0, None) for server in servers]),
        )

    def close(self, outcome: RunOutcome) -> RunOutcome:
        """Enter energy and handovers into the record. Both count until the last arrival, which no policy can move."""
        until_ms = max((task.arrival_ms for task in outcome.tasks), default=0.0)
        outcome.handovers = self._city.handovers(until_ms)
        outcome.device_energy_j = self._device_j + self._city.ues * self._city.energy.idle_j(until_ms / 1000)
        outcome.server_energy_j = self._server_j
        return outcome

    def _compute_j(self, server: int, fuel: float, speed: float | None) -> float:
        full_speed = self._speeds[server]
        return self._city.energy.compute_j(fuel, min(speed or full_speed, full_speed), full_speed, self._slot_w[server])

    def _drain(self, task: TaskOutcome, joules: float) -> None:
        self.batteries.drain(task.user, joules)
        self._device_j += joules
        task.energy_j += joules

    def _charge(self, task: TaskOutcome, joules: float) -> None:
        self._server_j += joules
        task.energy_j += joules
