"""The phone's side of each task: the wait for other tasks, the decision, its own part, and the radio both ways."""

from collections import deque
from collections.abc import Callable

from edgora.allocator.outcomes import TaskOutcome
from edgora.city.choices import Answer
from edgora.city.city import City
from edgora.city.devices import Choice
from edgora.city.frames import Frames
from edgora.deploy.accounts import Accounts
from edgora.lab.policy_sim.errands import CountedTask
from edgora.lab.policy_sim.plans import Plans
from edgora.lab.policy_sim.timeline import Timeline
from edgora.lab.policy_sim.trips import Platform, Trip


class Phones:
    """All phones of a run. `on_idle` is called whenever no task is under way any more."""

    def __init__(
        self,
        city: City,
        accounts: Accounts,
        timeline: Timeline,
        plans: Plans,
        platform: Platform,
        on_idle: Callable[[], None],
    ) -> None:
        self._accounts, self._devices, self._timeline = accounts, accounts.devices, timeline
        self._plans, self._platform, self._on_idle = plans, platform, on_idle
        platform.on_result, platform.on_failure = self._download, self._fail
        self.fading = [1.0] * city.ues
        """A factor on each phone's rates. A mining phone lowers it while its channel is bad."""
        self.under_way = 0
        self.ended: list[TaskOutcome] = []
        """The counted tasks whose fate is known, in the order in which it became known."""
        self.undecided: deque[Trip] | None = None
        """If an agent decides in place of the policy: the tasks that wait for its `start`, while the timeline pauses."""
        self._has_result: dict[int, bool] = {}
        """For each task of a graph that has ended."""
        self._waiting_for: dict[int, list[Trip]] = {}

    def send(self, errand: CountedTask, on_end: Callable[[TaskOutcome], None] | None = None) -> None:
        """Begin a task that arrives now. Only those that are numbered and meant to be paid are counted."""
        job = errand.job
        outcome = TaskOutcome(
            task=job.number,
            user=job.ue,
            workload=job.workload,
            arrival_ms=job.at_ms,
            deadline_ms=job.deadline_ms,
            fuel=job.fuel,
            graph=job.graph,
        )
        self.under_way += 1
        self._when_ready(Trip(errand, outcome, job, errand.fuel_used, job.at_ms, on_end=on_end))

    def _when_ready(self, trip: Trip) -> None:
        job, now_ms = trip.part, self._timeline.now_ms
        for parent in job.after:
            trip.outcome.parents_ms += trip.lap(now_ms)
            if parent not in self._has_result:
                self._waiting_for.setdefault(parent, []).append(trip)
                return
            if not self._has_result[parent]:
                self._end(trip, "WAITED_FOR_PARENT")
                return
        if not self._accounts.can_send(job.ue, now_ms):
            self._end(trip, "BATTERY_EMPTY")
            return
        if job.ue in self._plans.shares and trip.errand.fate == "settle":
            trip.wave, trip.share = self._plans.shares[job.ue]
        if job.number < 0:  # a miner has decided already
            self.start(trip, "any")
        elif (frames := self._accounts.frames) is not None:
            start_ms = frames.join(job, now_ms)
            self._timeline.at(start_ms, self._in_frame, trip, frames, start_ms)
        elif self.undecided is None:
            self.start(trip)
        else:
            self.undecided.append(trip)
            self._timeline.pause()

    def _in_frame(self, trip: Trip, frames: Frames, start_ms: float) -> None:
        if self.undecided is not None and frames.is_open(start_ms):
            self.undecided.append(trip)
            self._timeline.pause()
        else:
            self.follow(trip, frames.choice(trip.part, start_ms))

    def start(self, trip: Trip, answer: Answer | None = None) -> None:
        """Do with a task what the `answer` says, or else the device policy."""
        self.follow(trip, self._devices.choose(trip.part, self._timeline.now_ms, trip.share, answer))

    def follow(self, trip: Trip, choice: Choice | None) -> None:
        """Do with a task what was chosen. A frame chooses nothing for a phone whose battery has run out meanwhile."""
        if choice is None:
            self._end(trip, "BATTERY_EMPTY")
            return
        job, outcome, devices, now_ms = trip.part, trip.outcome, self._devices, self._timeline.now_ms
        trip.choice = choice
        outcome.offloaded, outcome.chosen = choice.share, choice.server
        trip.only_server, trip.part, trip.worth = choice.server, choice.part_of(job), job.price
        if choice.bid is not None:
            trip.errand = trip.errand._replace(job=job._replace(price=choice.bid))
        if choice.server is None and trip.share is not None and self._plans.binds and job.number >= 0:
            trip.only_server = trip.share.server
        if choice.share < 1:
            local_fuel = trip.fuel_used * (1 - choice.share)
            speed = choice.speed or devices.speed(job.ue, trip.share)
            done_ms, reason = devices.compute(job, local_fuel, now_ms, speed)
            if reason := reason or self._accounts.computed_locally(outcome, local_fuel, speed, done_ms):
                self._end(trip, reason)
                return
            trip.local_done_ms = done_ms
            trip.fuel_used = max(1, round(trip.fuel_used * choice.share))
        if choice.share:
            self._upload(trip)
        else:
            self._timeline.at(trip.local_done_ms, self._deliver, trip)

    def _upload(self, trip: Trip) -> None:
        part, share, devices, now_ms = trip.part, trip.share, self._devices, self._timeline.now_ms
        bits = self._platform.air_bits(part, part.input_bytes) / self.fading[part.ue]
        outcome, power_w = trip.outcome, trip.choice.power_w or devices.power_w(part.ue, share)
        trip.upload_air_ms, there_ms, reason = devices.transmit(
            part, bits, now_ms, share, up=True, power_w=power_w, band=trip.choice.band
        )
        outcome.reason = self._accounts.sent(outcome, trip.upload_air_ms, power_w, there_ms) or reason
        trip.source = outcome.source = devices.serving(part.ue, now_ms, share)
        devices.sent(part, trip.choice)
        outcome.upload_ms = trip.lap(there_ms)
        if outcome.reason:
            self._timeline.at(there_ms, self._fail, trip)
        elif trip.choice.server is None or trip.choice.server == trip.source:
            self._timeline.at(there_ms, self._platform.take, trip)
        else:
            self._timeline.at(there_ms, self._forward, trip, trip.choice.server)

    def _forward(self, trip: Trip, server: int) -> None:
        now_ms = self._timeline.now_ms
        if (wire_ms := self._devices.forward_ms(trip.part, trip.source, server, now_ms)) is None:
            trip.outcome.reason = "RADIO_TOO_SLOW"
            self._fail(trip)
            return
        trip.source = server
        trip.outcome.upload_ms += trip.lap(now_ms + wire_ms)
        self._timeline.after(wire_ms, self._platform.take, trip)

    def _download(self, trip: Trip) -> None:
        part, share = trip.part, trip.share
        if trip.worth and trip.outcome.executor is not None:  # a kernel's task has no price of its own
            self._accounts.prices.sold(trip.outcome, part, trip.outcome.executor, trip.worth)
        bits = self._platform.air_bits(part, part.output_bytes) / self.fading[part.ue]
        air_ms, back_ms, reason = self._devices.transmit(part, bits, self._timeline.now_ms, share, up=False)
        power_w = None if share is None else share.power_down_uw / 1e6
        trip.outcome.reason = self._accounts.received(trip.outcome, air_ms, power_w, back_ms) or reason
        trip.outcome.download_ms = trip.lap(back_ms)
        if trip.outcome.reason:
            self._timeline.at(back_ms, self._fail, trip)
            return
        self._devices.ended(part, trip.choice, back_ms)
        done_ms = max(back_ms, trip.local_done_ms)
        if trip.wave is not None and share is not None:
            ready_ms = part.at_ms + trip.outcome.parents_ms
            met_ms = {"upload": trip.upload_air_ms, "run": trip.outcome.run_ms, "download": air_ms}
            met_ms |= {"local": max(0.0, trip.local_done_ms - ready_ms), "total": done_ms - ready_ms}
            trip.wave.met.setdefault(share.ue, []).append((trip.choice.share, met_ms))
        self._timeline.at(done_ms, self._deliver, trip)

    def _deliver(self, trip: Trip) -> None:
        outcome, now_ms = trip.outcome, self._timeline.now_ms
        outcome.local_ms, outcome.latency_ms = trip.lap(now_ms), now_ms - outcome.arrival_ms
        self._end(trip, "")

    def _fail(self, trip: Trip) -> None:
        self._devices.ended(trip.part, trip.choice, None)
        self._end(trip, trip.outcome.reason)

    def _end(self, trip: Trip, reason: str) -> None:
        outcome = trip.outcome
        if trip.errand.fate == "settle" and outcome.task >= 0:
            outcome.reason = reason
            self._accounts.judge(outcome)
            self.ended.append(outcome)
        if outcome.graph is not None:
            self._has_result[outcome.task] = outcome.latency_ms is not None
            for child in self._waiting_for.pop(outcome.task, ()):
                self._timeline.after(0, self._when_ready, child)
        if trip.on_end is not None:
            trip.on_end(outcome)
        self.under_way -= 1
        if not self.under_way:
            self._on_idle()
