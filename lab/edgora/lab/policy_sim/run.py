"""Joins the parts of a run in virtual time, and runs them from one decision to the next."""

import logging
from collections import deque
from collections.abc import Callable
from functools import cached_property

from edgora.allocator.columns import server_ids
from edgora.allocator.outcomes import RunOutcome, TaskOutcome
from edgora.allocator.view import Surroundings
from edgora.city.choices import Answer, DeviceView
from edgora.city.frames import FrameAnswer, FrameView
from edgora.city.notes import warn_once
from edgora.deploy.accounts import Accounts
from edgora.deploy.scenario import Scenario
from edgora.deploy.scenario.effects import unused_keys
from edgora.lab.policy_sim.allocators import Allocators
from edgora.lab.policy_sim.errands import errands_of
from edgora.lab.policy_sim.ideal import IdealPlatform
from edgora.lab.policy_sim.ledger import START_MS, address_of
from edgora.lab.policy_sim.market import MarketPlatform
from edgora.lab.policy_sim.miners import Miners
from edgora.lab.policy_sim.phones import Phones
from edgora.lab.policy_sim.plans import Plans
from edgora.lab.policy_sim.timeline import Timeline
from edgora.lab.policy_sim.trips import Platform, Trip
from edgora.market.machine import Market
from edgora.ue.plan import planning_pause_ms
from edgora.wire.errors import Refused
from edgora.wire.market.experience import Experience
from edgora.wire.market.transactions import Allocation, RoundInstance

_log = logging.getLogger(__name__)
_SETUP_MS = 120_000
"""The platform starts this long before the run: time to order the deposits of any fleet over any links."""


def run_virtual(scenario: Scenario) -> RunOutcome:
    """Run a scenario in virtual time, until every task has its result or has none to expect.

    Raises Refused or NotFound for a model or a policy that cannot be made, and PolicyError if a policy fails.
    """
    warn_of_unused_keys(scenario)
    run = VirtualRun(scenario)
    run.warn_of_rows()
    outcome = run.finish()
    if outcome.why:
        warn_once(_log, outcome.why)
    return outcome


def warn_of_unused_keys(scenario: Scenario) -> None:
    for line in unused_keys(scenario, "simulated"):
        warn_once(_log, line)


class VirtualRun:
    """A run that can stop at each round, each task that is ready or each frame, so that its caller decides."""

    def __init__(self, scenario: Scenario, on_round: Callable[[RoundInstance], None] | None = None) -> None:
        """`on_round` is called with each round that the scenario's own policies decide."""
        self._scenario, self._on_round = scenario, on_round
        city = self.city = scenario.build_city()
        errands = self._errands = errands_of(scenario, city)
        timeline = self._timeline = Timeline(-_SETUP_MS)
        addresses = [address_of(f"phone {ue}") for ue in range(city.ues)]
        self._ue_of: dict[bytes, int] = {address: ue for ue, address in enumerate(addresses)}
        accounts = self._accounts = Accounts(scenario, city)
        plans = self.plans = Plans(scenario, city, timeline, errands, addresses)
        self._platform: Platform = (
            IdealPlatform(scenario, city, accounts, timeline, addresses)
            if scenario.platform == "ideal"
            else MarketPlatform(scenario, city, accounts, timeline, addresses, plans)
        )
        self._phones = Phones(city, accounts, timeline, plans, self._platform, self._pause_at_end)
        self._arrived = 0
        timeline.at(0.0, plans.begin, self._platform)
        if accounts.prices.deciders:
            timeline.at(0.0, self._set_asks)
        self.miners: Miners | None = None
        if scenario.fleet.mining.policy:
            self.miners = Miners(scenario, city, self._platform, timeline, self._phones, errands)
        if errands:
            timeline.at(errands[0].job.at_ms, self._arrive)

    @property
    def market(self) -> Market:
        assert isinstance(self._platform, MarketPlatform), "an ideal platform has no market"
        return self._platform.ledger.market

    @property
    def now_ms(self) -> float:
        return self._timeline.now_ms

    @property
    def tasks(self) -> int:
        """How many tasks the run has."""
        return len(self._errands)

    @property
    def ended(self) -> list[TaskOutcome]:
        """The tasks whose fate is known so far, in the order in which it became known."""
        return self._phones.ended

    def slow_down(self, server: int, factor: float, at_s: float) -> None:
        """From a second of the run on, let a server of the market take so many times as long, and advertise as before."""
        assert isinstance(self._platform, MarketPlatform), "an ideal platform has no adverts"
        self._timeline.at(1000 * at_s, self._platform.servers.slow_down, server, factor)

    def warn_of_rows(self) -> None:
        """Name each file of tasks whose rows are left out, repeated or shifted in time."""
        for count in self.city.row_counts:
            if count.used < count.read or count.remark:
                reasons = (reason for reason, rows in count.left_out.items() if rows)
                warn_once(_log, count.describe(), (count.field, count.file, count.read, *reasons))

    def next_round(self) -> RoundInstance | None:
        """Run until a round takes proposals, and return it. Return None once the run is over."""
        self._platform.open_round = None
        while not self._must_stop():
            self._timeline.run()
        return self._platform.open_round

    def propose(self, proposal: Allocation, server: int = 0) -> None:
        """Have a server file a proposal, once it has seen the round and has thought for `proposal.solver_ms`."""
        self._platform.propose(proposal, server)

    def next_task(self) -> DeviceView | None:
        """Run until a phone must `decide`, and return what it sees. Return None once the run is over."""
        if self._accounts.frames is not None:
            fix = "use edgora/Frame-v0, or set device.policy to any"
            raise Refused("device.policy has decide_all, so no task is decided alone", field="device.policy", fix=fix)
        trip = self._next_undecided()
        return None if trip is None else self._accounts.devices.view(trip.part, self.now_ms, trip.share)

    def decide(self, answer: Answer) -> None:
        assert self._phones.undecided
        self._phones.start(self._phones.undecided.popleft(), answer)

    def next_frame(self) -> FrameView | None:
        """Run until a frame needs `decide_all`, and return it. Return None once the run is over."""
        assert self._accounts.frames is not None, "device.policy has no decide_all"
        return None if self._next_undecided() is None else self._accounts.frames.view(self.now_ms)

    def decide_all(self, answer: FrameAnswer) -> None:
        frames, start_ms = self._accounts.frames, self.now_ms
        assert frames is not None
        assert self._phones.undecided
        frames.decide(start_ms, answer)
        trip = self._phones.undecided.popleft()  # the frame's other tasks have not had their turn yet
        self._phones.follow(trip, frames.choice(trip.part, start_ms))

    def _next_undecided(self) -> Trip | None:
        if self._phones.undecided is None:
            self._phones.undecided = deque()
        self._decide_rounds()
        return self._phones.undecided[0] if self._phones.undecided else None

    def finish(self) -> RunOutcome:
        """Run to the end with the scenario's own policies."""
        self._decide_rounds()
        return self.outcome()

    def survey(self, instance: RoundInstance) -> Surroundings:
        servers, ues = server_ids(instance), [self._ue_of[task.ue] for task in instance.tasks]
        return self._accounts.surroundings(instance.now_ms - START_MS, servers, ues)

    def experience(self, instance: RoundInstance) -> Experience:
        """Return what runs as this round opens, and what has ended since the last call."""
        return self._platform.experience(instance.round)

    def outcome(self) -> RunOutcome:
        """Return the record of the run, which must be over."""
        outcome = RunOutcome(
            policy=self._scenario.policy,
            tasks=sorted(self.ended, key=lambda task: task.task),
            rounds=self._platform.rounds,
            rounds_decided=self._platform.rounds_decided,
            more=self.plans.figures() | self._platform.close() | (self.miners.figures() if self.miners else {}),
        )
        return self._accounts.close(outcome)

    @cached_property
    def _allocators(self) -> Allocators:
        return Allocators(self._scenario, self.survey)

    def _decide_rounds(self) -> None:
        allocators = self._allocators  # a wrong name is refused even if no round opens
        while (instance := self.next_round()) is not None:
            if self._on_round is not None:
                self._on_round(instance)
            for server, proposal in allocators.proposals(instance, self.experience(instance)):
                self.propose(proposal, server)

    def _set_asks(self) -> None:
        for server, fine_ask in self._accounts.prices.decide(self.now_ms).items():
            self._platform.set_ask(server, fine_ask)
        city = self._scenario.city
        if self.now_ms + city.pricing_ms < 1000 * city.seconds:
            self._timeline.after(city.pricing_ms, self._set_asks)

    def _pause_at_end(self) -> None:
        if self._arrived == len(self._errands):
            self._timeline.pause()

    def _must_stop(self) -> bool:
        if self._platform.open_round is not None or self._phones.undecided:
            return True
        is_mining = self.miners is not None and self.miners.slots_left > 0
        return not self._phones.under_way and self._arrived == len(self._errands) and not is_mining

    def _arrive(self) -> None:
        self.plans.replan_if_due(self._arrived)
        self._arrived += 1
        self._phones.send(self._errands[self._arrived - 1])
        if self._arrived < len(self._errands):
            next_ms = self._errands[self._arrived].job.at_ms
            if (pause_ms := planning_pause_ms(self._scenario.fleet, self._timeline.now_ms, next_ms)) is not None:
                self._timeline.at(pause_ms, self.plans.replan_if_due, self._arrived)
            self._timeline.at(next_ms, self._arrive)
