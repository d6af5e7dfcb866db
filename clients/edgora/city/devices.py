"""The phones of one run: their decisions, and the queues of their processors and radios.

It has no clock. Ideal, virtual and live runs tell it the time, so a device policy meets the same phone in all three.
A phone computes one task at a time, sends one at a time, and receives one at a time.
"""

import math
import traceback
from functools import partial
from numbers import Real
from typing import Any, NamedTuple

import numpy as np

from edgora.allocator.fleet.plan_messages import UeShare
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.registry import PolicyError
from edgora.city.choices import DEVICE_POLICIES, Answer, Anywhere, Decision, DevicePolicy, DeviceView
from edgora.city.city import City, Grant
from edgora.city.energy import Batteries
from edgora.city.jobs import DecidedTask
from edgora.city.models import make_model
from edgora.city.prices import Prices, checked_price
from edgora.city.server_arrays import Sites
from edgora.city.settings import DeviceSettings
from edgora.wire.errors import Refused
from edgora.wire.market.uplinks import Uplinks

_STREAM = 31
_GIVE_UP_MS = 30_000
"""A phone stops a transfer this long after the deadline, and a firm task's upload at once. Out of coverage, one could take years."""
_LEAST_HZ = 1e-6
_LAG_WEIGHT = 0.1
"""The weight of the newest result in a server's lag."""
_LAG_KEPT = 0.99
"""What each decision leaves of a lag. A server that was slow once would otherwise never be tried again."""


class Band(NamedTuple):
    """What a frame gives a phone for its uploads."""

    server: int
    share: float
    """Of that server's band."""
    from_ms: float


class Choice(NamedTuple):
    """A policy's answer, checked."""

    server: int | None
    """None if the platform chooses, or if nothing is sent."""
    share: float
    expected_ms: float = 0.0
    """The time of the run at which the server's part should be back."""
    speed: int | None = None
    """The phone's clock for its own part; None for that of its plan, or else its full one."""
    power_w: float | None = None
    """The same for its transmit power."""
    bid: float | None = None
    band: Band | None = None
    least_ms: float = 0.0
    """In a frame: the time for the phone's queues, the upload and the computing, if nothing else holds the task up."""

    def part_of(self, job: DecidedTask) -> DecidedTask:
        """Return what a server gets, with the price that it pays."""
        part = job.part(self.share)
        return part if self.bid is None else part._replace(price=self.bid)


WHOLE = Choice(None, 1.0)


class Devices:
    """The phones of one run. Raises Refused for a policy that cannot be made."""

    def __init__(
        self, city: City, batteries: Batteries, uplinks: Uplinks, settings: DeviceSettings, seed: int, prices: Prices
    ) -> None:
        self._city, self._batteries, self._settings = city, batteries, settings
        self._uplinks, self._profiles, self._prices = uplinks, city.profiles, prices
        stated = {"": ("device.policy", settings.policy)} | {
            group.name: (f"groups.{index}.policy", group.policy)
            for index, group in enumerate(city.phones.groups)
            if group.policy is not None
        }
        made = {name: (make_model(DEVICE_POLICIES, model, key), key, model) for name, (key, model) in stated.items()}
        self._policies: list[tuple[DevicePolicy, str, object]] = [made.get(p.group, made[""]) for p in city.profiles]
        """Each phone's policy, with the key and the value that name it."""
        self.for_all: Any = made[""][0] if _decides_all(made[""][0]) else None
        """The policy, if it decides for all phones at once. `Frames` then asks it, in place of `choose`."""
        for policy, key, _ in list(made.values())[1:]:
            if self.for_all is not None or _decides_all(policy):
                fix = "name the policy with decide_all as device.policy, and give no group its own"
                raise Refused(f"{key} is for one group, but decide_all decides for all phones", field=key, fix=fix)
        self._rng = np.random.default_rng([seed, _STREAM])
        self._servers = Sites(site for site in city.sites if site.slots)
        self._cpu_free_ms, self._up_free_ms, self._down_free_ms = ([0.0] * city.ues for _ in range(3))
        self._band_free_ms = np.zeros(len(city.sites))
        self._sent_tasks, self._sent_fuel = [0] * len(self._servers), [0] * len(self._servers)
        """What all phones have sent to each server by their own choice, and still wait for."""
        self._lag_ms, self._backlog_ms = np.zeros(len(self._servers)), np.zeros(len(self._servers))

    def serving(self, ue: int, now_ms: float, plan: UeShare | None) -> int:
        return self._city.serving(ue, now_ms) if plan is None else plan.server

    def speed(self, ue: int, plan: UeShare | None) -> int:
        return self._profiles[ue].speed if plan is None else plan.local_speed

    def power_w(self, ue: int, plan: UeShare | None) -> float:
        return self._profiles[ue].power_w if plan is None else plan.power_up_uw / 1e6

    @property
    def sellers(self) -> int:
        return len(self._servers)

    def free_ms(self, serving: Ints) -> tuple[Floats, Floats]:
        """Return when each phone's processor is free, and when both its radio and its server's band are."""
        return np.array(self._cpu_free_ms), np.maximum(self._up_free_ms, self._band_free_ms[serving])

    def _grant(self, band: Band, power_w: float) -> Grant:
        whole_bits_s = self._city.settings.rate_bits_s
        rate_bits_s = None if whole_bits_s is None else band.share * whole_bits_s
        # Shannon's formula has no value for a band of 0, which a phone that sends nothing may have.
        return Grant(band.server, max(band.share * self._city.phones.bandwidth_hz, _LEAST_HZ), power_w, rate_bits_s)

    # ---- deciding

    def view(
        self,
        job: DecidedTask,
        now_ms: float,
        plan: UeShare | None,
        speed: float | None = None,
        power_w: float | None = None,
        band: Band | None = None,
    ) -> DeviceView:
        """Return what the phone sees, at this clock and power or else its own. Raises Refused if it cannot have them."""
        city, energy, ue, phone = self._city, self._city.energy, job.ue, self._profiles[job.ue]
        planned = "the plan of fleet.allocation sets it" * (plan is not None)
        fixed = "with city.rate_bits_s less power would cost no time" * bool(city.settings.rate_bits_s)
        speed = math.ceil(_level("speed", speed, self.speed(ue, plan), planned))
        power_w = _level("power_w", power_w, self.power_w(ue, plan), planned or fixed)
        if band is not None:
            rate, rate_down = city.granted_rate(ue, now_ms, self._grant(band, power_w)), city.rate(ue, now_ms)
        elif plan is None:
            rate, rate_down = city.rate(ue, now_ms, power_w), city.rate(ue, now_ms)
        else:
            rate, rate_down = (city.granted_rate(ue, now_ms, Grant.of(plan, up=up)) for up in (True, False))
        serving = self.serving(ue, now_ms, plan)
        of_servers: dict[str, Any] = {
            "backlog_ms": self._backlog_ms.copy(),
            "lag_ms": self._lag_ms.copy(),
            "uplink_queue_ms": np.maximum(np.frombuffer(self._uplinks.free_ms(len(self._servers))) - now_ms, 0.0),
        }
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
            speed=speed,
            queue_ms=max(0.0, self._cpu_free_ms[ue] - now_ms),
            battery=self._batteries.share(ue, now_ms),
            rate_bits_s=rate,
            radio_queue_ms=max(0.0, (self._up_free_ms[ue] if band is None else band.from_ms) - now_ms),
            serving=serving,
            forward=self._prices.fees[serving],
            servers=self._servers,
            local_j=energy.compute_j(job.fuel, speed, phone.speed, phone.compute_w),
            radio_j=energy.send_j(8 * job.input_bytes / rate, power_w)
            + energy.receive_j(8 * job.output_bytes / rate_down),
            settings=self._settings,
            rng=self._rng,
            group=phone.group,
            power_w=power_w,
            down_bits_s=rate_down,
            retuned=partial(self.view, job, now_ms, plan, band=band),
            price=job.price,
            asks=self._prices.asks,
            **of_servers,
        )

    def choose(self, job: DecidedTask, now_ms: float, plan: UeShare | None, answer: Answer | None = None) -> Choice:
        """Ask the policy, unless an agent has given the `answer`. Raises PolicyError."""
        policy, field, name = self._policies[job.ue]
        if answer is None and plan is None and not job.is_call and type(policy) is Anywhere:
            return WHOLE  # a view would take a third of an ideal run's time
        view = self.view(job, now_ms, plan)
        self._lag_ms *= _LAG_KEPT
        try:
            return _checked(policy.decide(view) if answer is None else answer, job, view)
        except Exception as error:  # a user's code may raise anything
            raise policy_failure(field, name, f"task {job.number}", error) from error

    def follow(self, job: DecidedTask, now_ms: float, answer: Answer, band: Band) -> Choice:
        """Check what a frame's policy has answered for the task's phone. Raises Refused."""
        view = self.view(job, now_ms, None, band=band)
        self._lag_ms *= _LAG_KEPT
        choice = _checked(answer, job, view)
        here_ms = view.queue_ms + 1000 * (1 - choice.share) * job.fuel / (choice.speed or view.speed)
        there_ms = view.radio_queue_ms + 8000 * choice.share * job.input_bytes / view.rate_bits_s
        if choice.server is not None:
            there_ms += 1000 * choice.share * job.fuel / self._servers[choice.server].speed
        return choice._replace(band=band, least_ms=max(here_ms * (choice.share < 1), there_ms * (choice.share > 0)))

    def sent(self, part: DecidedTask, choice: Choice) -> None:
        """Note that a server's part is on its way. `ended` must follow."""
        if choice.server is not None:
            self._count(choice.server, 1, part.fuel)

    def _count(self, server: int, more_tasks: int, more_fuel: int) -> None:
        tasks = self._sent_tasks[server] = self._sent_tasks[server] + more_tasks
        fuel = self._sent_fuel[server] = self._sent_fuel[server] + more_fuel
        site = self._servers[server]
        waiting = tasks - site.slots + 1
        self._backlog_ms[server] = 1000 * fuel / tasks * waiting / (site.speed * site.slots) if waiting > 0 else 0.0

    def ended(self, part: DecidedTask, choice: Choice, back_ms: float | None) -> None:
        """Note when the part is back. One that never comes counts as late."""
        if (server := choice.server) is not None:
            self._count(server, -1, -part.fuel)
            latest_ms = max(choice.expected_ms, part.at_ms + 2 * part.deadline_ms)
            lag_ms = (latest_ms if back_ms is None else min(back_ms, latest_ms)) - choice.expected_ms
            self._lag_ms[server] += _LAG_WEIGHT * (lag_ms - self._lag_ms[server])

    # ---- queues

    def compute(self, job: DecidedTask, fuel: float, now_ms: float, speed: int) -> tuple[float, str]:
        """Queue the phone's own part. Return when it ends, and the reason if that is too late to begin it."""
        done_ms = max(now_ms, self._cpu_free_ms[job.ue]) + 1000 * fuel / speed
        if job.is_firm and done_ms > job.at_ms + job.deadline_ms:
            return done_ms, "DEVICE_TOO_SLOW"
        if done_ms > self._profiles[job.ue].leaves_ms:
            return done_ms, "DEVICE_LEFT"
        self._cpu_free_ms[job.ue] = done_ms
        return done_ms, ""

    def wire_ms(self, sender: int, receiver: int, size: float, now_ms: float) -> float:
        """Queue a transfer between two servers, and return how long it takes."""
        if sender == receiver:
            return 0.0
        sending_ms = self._uplinks.send(sender, size, self._city.sites[sender].uplink, now_ms)
        return self._city.delay_ms(sender, receiver) + sending_ms

    def forward_ms(self, part: DecidedTask, cell: int, server: int, now_ms: float) -> float | None:
        """Pass an input on to the chosen server. Return how long that takes; None if its turn would come too late."""
        wait_ms = self._uplinks.wait_ms(cell, now_ms) * (cell != server)
        if wait_ms and now_ms + wait_ms > part.at_ms + part.deadline_ms + _GIVE_UP_MS * (not part.is_firm):
            return None
        return self.wire_ms(cell, server, part.input_bytes, now_ms)

    def transmit(
        self,
        job: DecidedTask,
        bits: float,
        now_ms: float,
        plan: UeShare | None,
        *,
        up: bool,
        power_w: float | None = None,
        band: Band | None = None,
    ) -> tuple[float, float, str]:
        """Take the phone's link once it is free. Return the air time, when it ends, and what stopped it, if anything."""
        free_ms, ue, due_ms = self._up_free_ms if up else self._down_free_ms, job.ue, job.at_ms + job.deadline_ms
        begins_ms, grant = max(now_ms, free_ms[ue]), None if plan is None else Grant.of(plan, up=up)
        if band is not None:
            begins_ms, grant = max(begins_ms, band.from_ms), self._grant(band, power_w or self.power_w(ue, plan))
        if up and job.is_firm and begins_ms > due_ms:
            return 0.0, max(now_ms, due_ms), "RADIO_TOO_SLOW"
        air_ms = self._city.air_ms(ue, begins_ms, bits, power_w, grant)
        leaves_ms = self._profiles[ue].leaves_ms if job.number >= 0 else math.inf  # a miner plays all its slots
        last_ms, reason = min(leaves_ms, max(due_ms, now_ms) + _GIVE_UP_MS * (not (up and job.is_firm))), ""
        if begins_ms + air_ms > last_ms:
            air_ms, reason = max(0.0, last_ms - begins_ms), "DEVICE_LEFT" if last_ms == leaves_ms else "RADIO_TOO_SLOW"
        free_ms[ue] = begins_ms + air_ms
        if band is not None:
            self._band_free_ms[band.server] = max(self._band_free_ms[band.server], free_ms[ue])
        return air_ms, free_ms[ue], reason


def policy_failure(field: str, name: object, where: str, error: Exception) -> PolicyError:
    """Return the error that ends a run, while the policy's own is being handled."""
    why = error.detail if isinstance(error, Refused) else f"{error!r}\n{traceback.format_exc().rstrip()}"
    return PolicyError(f"{field} {name} failed at {where}: {why}", field=field)


def _decides_all(policy: object) -> bool:
    return callable(getattr(policy, "decide_all", None))


def _level(name: str, chosen: float | None, most: float, why_fixed: str) -> float:
    """Return the clock or the power that a policy has chosen, checked."""
    if chosen is None:
        return most
    if not (issubclass(type(chosen), Real) and 0 < chosen <= most):
        raise Refused(f"it chooses {name} = {chosen!r:.40}: choose a number above 0 and at most {most:,}")
    if why_fixed and chosen != most:
        raise Refused(f"it chooses {name} = {chosen:g}, but {why_fixed}: leave one of the two out")
    return float(chosen)


def _checked(answer: Any, job: DecidedTask, view: DeviceView) -> Choice:
    if isinstance(answer, Decision):
        if answer.bid is not None and job.is_call:
            raise Refused(f"it bids, but {job.workload} goes through a channel, which has one price for many calls")
        if answer.speed is not None or answer.power_w is not None:
            view = view.using(answer.speed, answer.power_w)
        return _checked(answer[:2], job, view)._replace(
            bid=None if answer.bid is None else checked_price("bid", answer.bid)
        )
    place, share = answer if isinstance(answer, tuple) and len(answer) == 2 else (answer, 1.0)
    if not (issubclass(type(place), str | int | np.integer) and issubclass(type(share), Real) and 0 <= share <= 1):
        raise Refused(f"it answers {answer!r:.60}: return a place, or (place, share) with a share within 0..1")
    if 0 < share < 1 and (place == "here" or not job.is_splittable):
        why = "a share is what a server gets" if place == "here" else f"{job.workload} is not splittable"
        raise Refused(f"it answers {answer!r}, but {why}")
    if place == "here" or not share:
        return Choice(None, 0.0, speed=view.speed)
    if place == "any" and not job.is_call:
        return Choice(None, float(share), speed=view.speed, power_w=view.power_w)
    server = view.server(place)
    return Choice(server, float(share), view.now_ms + view.remote_ms(server, float(share)), view.speed, view.power_w)
