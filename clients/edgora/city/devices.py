"""The phones of one run: their decisions, and the queues of their processors and radios.

It has no clock. Ideal, virtual and live runs tell it the time, so a device policy meets the same phone in all three.
A phone computes one task at a time, sends one at a time, and receives one at a time.
"""

import traceback
from numbers import Real
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.fleet.plan_messages import UeShare
from edgora.allocator.registry import PolicyError
from edgora.city.choices import DEVICE_POLICIES, Answer, Anywhere, DevicePolicy, DeviceView
from edgora.city.city import City
from edgora.city.energy import Batteries
from edgora.city.jobs import DecidedTask
from edgora.city.models import make_model
from edgora.city.settings import DeviceSettings
from edgora.wire.errors import Refused

__all__ = ["WHOLE", "Choice", "Devices"]

_STREAM = 31
_GIVE_UP_MS = 30_000
"""A phone stops a transfer this long after the deadline. Out of coverage, one could take years."""
_LAG_WEIGHT = 0.1
"""The weight of the newest result in a server's lag."""
_LAG_KEPT = 0.99
"""What each decision leaves of a lag. A server that was slow once would otherwise never be tried again."""


class Choice(NamedTuple):
    """A policy's answer, checked."""

    server: int | None
    """None if the platform chooses, or if nothing is sent."""
    share: float
    expected_ms: float = 0.0
    """The time of the run at which the server's part should be back."""


WHOLE = Choice(None, 1.0)


class Devices:
    """Raises Refused for a policy that cannot be made."""

    def __init__(
        self, city: City, batteries: Batteries, settings: DeviceSettings, speed: int, compute_w: float, seed: int
    ) -> None:
        self._city, self._batteries, self._settings = city, batteries, settings
        self._speed, self._compute_w = speed, compute_w
        self._policy: DevicePolicy = make_model(DEVICE_POLICIES, settings.policy, "device.policy")
        self._rng = np.random.default_rng([seed, _STREAM])
        self._servers = tuple(site for site in city.sites if site.slots)
        self._cpu_free_ms, self._up_free_ms, self._down_free_ms = ([0.0] * city.ues for _ in range(3))
        self._sent_tasks, self._sent_fuel = [0] * len(self._servers), [0] * len(self._servers)
        """What all phones have sent to each server by their own choice, and still wait for."""
        self._lag_ms = [0.0] * len(self._servers)

    def serving(self, ue: int, now_ms: float, plan: UeShare | None) -> int:
        return self._city.serving(ue, now_ms) if plan is None else plan.server

    def speed(self, plan: UeShare | None) -> int:
        return self._speed if plan is None else plan.local_speed

    # ---- deciding

    def view(self, job: DecidedTask, now_ms: float, plan: UeShare | None) -> DeviceView:
        city, energy, ue = self._city, self._city.energy, job.ue
        rate, power_w = (
            (city.rate(ue, now_ms), city.phones.power_w) if plan is None else (plan.rate_up, plan.power_up_uw / 1e6)
        )
        return DeviceView(
            number=job.number,
            ue=ue,
            workload=job.workload,
            now_ms=now_ms,
            fuel=job.fuel,
            input_bytes=job.input_bytes,
            output_bytes=job.output_bytes,
            deadline_ms=job.deadline_ms,
            left_ms=job.at_ms + job.deadline_ms - now_ms,
            splittable=job.is_splittable,
            planned_share=plan.phi if plan is not None and job.is_splittable else 1.0,
            speed=self.speed(plan),
            queue_ms=max(0.0, self._cpu_free_ms[ue] - now_ms),
            battery=self._batteries.left_j(ue, now_ms) / self._batteries.full_j,
            rate_bits_s=rate,
            radio_queue_ms=max(0.0, self._up_free_ms[ue] - now_ms),
            serving=self.serving(ue, now_ms, plan),
            servers=self._servers,
            backlog_ms=tuple(
                1000 * fuel / tasks * (tasks - site.slots + 1) / (site.speed * site.slots)
                if tasks >= site.slots
                else 0.0
                for site, tasks, fuel in zip(self._servers, self._sent_tasks, self._sent_fuel, strict=True)
            ),
            lag_ms=tuple(self._lag_ms),
            local_j=energy.compute_j(job.fuel, self.speed(plan), self._speed, self._compute_w),
            radio_j=energy.send_j(8 * job.input_bytes / rate, power_w) + energy.receive_j(8 * job.output_bytes / rate),
            settings=self._settings,
            rng=self._rng,
        )

    def choose(self, job: DecidedTask, now_ms: float, plan: UeShare | None, answer: Answer | None = None) -> Choice:
        """Ask the policy, unless an agent has given the `answer`. Raises PolicyError."""
        if answer is None and plan is None and not job.is_call and type(self._policy) is Anywhere:
            return WHOLE  # a view would take a third of an ideal run's time
        view = self.view(job, now_ms, plan)
        self._lag_ms = [_LAG_KEPT * lag for lag in self._lag_ms]
        try:
            return _checked(self._policy.decide(view) if answer is None else answer, job, view)
        except Exception as error:  # a user's code may raise anything
            why = error.detail if isinstance(error, Refused) else f"{error!r}\n{traceback.format_exc().rstrip()}"
            detail = f"device.policy {self._settings.policy} failed at task {job.number}: {why}"
            raise PolicyError(detail, field="device.policy") from error

    def sent(self, part: DecidedTask, choice: Choice) -> None:
        """Note that a server's part is on its way. `ended` must follow."""
        if choice.server is not None:
            self._sent_tasks[choice.server] += 1
            self._sent_fuel[choice.server] += part.fuel

    def ended(self, part: DecidedTask, choice: Choice, back_ms: float | None) -> None:
        """Note when the part is back. One that never comes counts as late."""
        if (server := choice.server) is not None:
            self._sent_tasks[server] -= 1
            self._sent_fuel[server] -= part.fuel
            latest_ms = max(choice.expected_ms, part.at_ms + 2 * part.deadline_ms)
            lag_ms = (latest_ms if back_ms is None else min(back_ms, latest_ms)) - choice.expected_ms
            self._lag_ms[server] += _LAG_WEIGHT * (lag_ms - self._lag_ms[server])

    # ---- queues

    def compute(self, job: DecidedTask, fuel: float, now_ms: float, plan: UeShare | None) -> float | None:
        """Queue the phone's own part, and return when it ends; None if that is too late to begin it."""
        done_ms = max(now_ms, self._cpu_free_ms[job.ue]) + 1000 * fuel / self.speed(plan)
        if job.is_firm and done_ms > job.at_ms + job.deadline_ms:
            return None
        self._cpu_free_ms[job.ue] = done_ms
        return done_ms

    def transmit(
        self, job: DecidedTask, bits: float, now_ms: float, plan: UeShare | None, *, up: bool
    ) -> tuple[float, float, bool]:
        """Take the phone's link once it is free. Return the air time, when it ends, and whether all got through."""
        free_ms, ue, due_ms = self._up_free_ms if up else self._down_free_ms, job.ue, job.at_ms + job.deadline_ms
        begins_ms = max(now_ms, free_ms[ue])
        if up and job.is_firm and begins_ms > due_ms:
            return 0.0, max(now_ms, due_ms), False
        if plan is None:
            air_ms = self._city.air_ms(ue, begins_ms, bits)
        else:
            air_ms = 1000 * bits / (plan.rate_up if up else plan.rate_down)
        left_ms = max(due_ms, now_ms) + _GIVE_UP_MS - begins_ms
        if not (is_through := air_ms <= left_ms):
            air_ms = max(0.0, left_ms)
        free_ms[ue] = begins_ms + air_ms
        return air_ms, free_ms[ue], is_through


def _checked(answer: Any, job: DecidedTask, view: DeviceView) -> Choice:
    place, share = answer if isinstance(answer, tuple) and len(answer) == 2 else (answer, 1.0)
    if not (issubclass(type(place), str | int | np.integer) and issubclass(type(share), Real) and 0 <= share <= 1):
        raise Refused(f"it answers {answer!r:.60}: return a place, or (place, share) with a share within 0..1")
    if 0 < share < 1 and (place == "here" or not job.is_splittable):
        why = "a share is what a server gets" if place == "here" else f"{job.workload} is not splittable"
        raise Refused(f"it answers {answer!r}, but {why}")
    if place == "here" or not share:
        return Choice(None, 0.0)
    if place == "any" and not job.is_call:
        return Choice(None, float(share))
    server = view.server(place)
    return Choice(server, float(share), view.now_ms + view.remote_ms(server, float(share)))
