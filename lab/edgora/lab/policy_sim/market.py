"""The platform with the real market: a task's way onto the ledger, and its result's back to where the phone is then."""

from collections.abc import Sequence
from functools import partial

from msgspec.structs import replace

from edgora.city.city import City
from edgora.city.jobs import DecidedTask
from edgora.deploy.accounts import Accounts
from edgora.deploy.misses import LEFT_BY_POLICY, passed_over
from edgora.deploy.scenario import Scenario
from edgora.lab.policy_sim.chain import Chain
from edgora.lab.policy_sim.channels import Channels
from edgora.lab.policy_sim.ledger import Ledger
from edgora.lab.policy_sim.offers import Offers
from edgora.lab.policy_sim.plans import Plans
from edgora.lab.policy_sim.races import Races
from edgora.lab.policy_sim.servers import Servers
from edgora.lab.policy_sim.timeline import Timeline
from edgora.lab.policy_sim.trips import Platform, Trip
from edgora.market.experience import Experiences
from edgora.market.model.records import Task
from edgora.ue.plan import Fleet
from edgora.ue.workload import air_bits
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.events import (
    ResultFiled,
    RoundClosed,
    RoundOpened,
    TaskAssigned,
    TaskEnded,
    TaskOpened,
    TermsFiled,
)
from edgora.wire.market.experience import Experience
from edgora.wire.market.transactions import Allocation, Cancel, Offer, OfferFlag, RoundInstance

_EXPIRES_AFTER_MS = 4_000
"""The deadline of a task that is meant to expire, as in a live fleet."""
_SOLE = "sole"
"""The name of every `policy` on the ledger. Witnesses and audits follow from the genesis document, and must not differ
between the two sides of a comparison.
"""
_AMPLE_WEI = 2**90
"""The deposit of a phone with workloads, unless the scenario states one."""


class MarketPlatform(Platform):
    """It starts at once, and needs the timeline's time before 0 to get ready."""

    def __init__(
        self,
        scenario: Scenario,
        city: City,
        accounts: Accounts,
        timeline: Timeline,
        addresses: Sequence[bytes],
        plans: Plans,
    ) -> None:
        self._policy, self.request_ms = scenario.policy and _SOLE, scenario.virtual.request_ms
        self.accounts, self.timeline, self.plans = accounts, timeline, plans
        ledger = self.ledger = Ledger(replace(scenario, policy=self._policy), timeline)
        self._offers = Offers(city, ledger, addresses)
        tasks = len(city.jobs) or scenario.fleet.tasks
        self.servers = Servers(scenario, ledger, timeline, self._offers.by_id, tasks, accounts.uplinks)
        self._channels = Channels(self, scenario.virtual, city, accounts, timeline, ledger, self._offers, self.servers)
        work = scenario.work_params()
        self._races = None if work is None else Races(scenario, work, ledger, timeline)
        self._round: RoundInstance | None = None
        ledger.on(RoundOpened, self._on_opened)
        ledger.on(RoundClosed, self._on_closed)
        ledger.on(TermsFiled, self._on_terms)
        self._experiences = Experiences()
        ledger.on(ResultFiled, partial(self._experiences.note, ledger.market))
        ledger.on(TaskEnded, partial(self._experiences.note, ledger.market))
        is_ample = scenario.workloads and scenario.fleet.deposit_gwei == Fleet().deposit_gwei
        Chain(ledger, timeline).open(addresses, _AMPLE_WEI if is_ample else scenario.fleet.deposit_gwei * 10**9)
        timeline.at(timeline.now_ms / 2, self.servers.advertise)

    def take(self, trip: Trip) -> None:
        part, asks = trip.part, self.accounts.asks
        if trip.errand.fate != "settle":
            trip.source = asks.index(max(asks))  # from there, forwarding costs more than the task earns
        if trip.errand.fate == "expire":
            part = part._replace(deadline_ms=_EXPIRES_AFTER_MS)
        bid, flags = trip.errand.fine_price(asks), 0 if trip.only_server is None else OfferFlag.AT_SOURCE
        prices = self.accounts.prices
        # The ledger refuses a bid below all asks. But it overlooks the fee for forwarding, and would count the
        # unchanged asks of validators that sell nothing.
        is_for_ledger = trip.errand.fate != "settle" or (bid < min(asks) and not (flags or prices.deciders))
        if not (is_for_ledger or prices.affordable(part, bid, trip.source, at_source=bool(flags)).any()):
            trip.outcome.reason = "PRICE_TOO_LOW"
            self.on_failure(trip)
        elif part.is_call:
            self._channels.call(trip)
        else:  # the input is one request, and the offer another
            self.timeline.after(
                2 * self.request_ms, self._offers.submit, _Task(self, trip), part, bid, trip.source, flags
            )

    def experience(self, round_: int) -> Experience:
        delays_us = {server: round(1000 * ms) for server, ms in enumerate(self.ledger.link_ms[0])}
        return self._experiences.take(self.ledger.market, round_, 0, delays_us)

    def propose(self, proposal: Allocation, server: int) -> None:
        if server >= self.ledger.market.execution.validators:  # the market would refuse it
            return
        proposal = replace(proposal, policy=self._policy or proposal.policy)
        self.ledger.when_seen(server, partial(self.ledger.file, server, Kind.ALLOCATION, proposal), proposal.solver_ms)

    def set_ask(self, server: int, fine_ask: int) -> None:
        self.servers.set_ask(server, fine_ask)

    def _on_terms(self, event: TermsFiled) -> None:
        if event.server in self.accounts.prices.deciders:
            self.ledger.when_seen(event.server, partial(self._post, event.server, event.terms.fine_ask))

    def _post(self, server: int, fine_ask: int) -> None:
        self.accounts.asks[server] = fine_ask
        self.accounts.prices.posted(server, fine_ask)

    def air_bits(self, job: DecidedTask, size: int) -> float:
        return air_bits(size, is_call=job.is_call)

    def load(self, server: int) -> float:
        record = self.ledger.market.server(server)
        assert record is not None
        assert record.advert is not None
        return record.used / max(1, record.advert.capacity)

    def punctuality(self) -> dict[int, float]:
        live = self.ledger.market.execution.live()
        return {s.id: min(1.0, s.desired_ms / s.actual_ms) if s.actual_ms else 0.5 for s in live}

    def close(self) -> dict[str, float | None]:
        self._offers.warn_of_refusals()
        self.ledger.warn_of_timeouts()
        self.ledger.warn_of_short_gaps()
        return self.ledger.figures() | ({} if self._races is None else self._races.figures())

    def _on_opened(self, event: RoundOpened) -> None:
        self._round = event.instance
        round_ = self.ledger.market.execution.state.round
        if round_ is not None and round_.instance.round == event.instance.round:  # else it has closed at once
            self.open_round = event.instance
            self.timeline.pause()

    def _on_closed(self, event: RoundClosed) -> None:
        self.rounds += 1
        self.rounds_decided += event.winner is not None and event.policy == self._policy
        if self._policy and self._round is not None:  # the plans of competing servers are always filled up
            for offer_id in passed_over(self._round, event.choices):
                if isinstance(task := self._offers.by_id.get(offer_id), _Task):
                    task.outcome.reason = LEFT_BY_POLICY


class _Task:
    """A trip on the ledger. It is an `offers.Offered`."""

    _offer: Offer

    def __init__(self, platform: MarketPlatform, trip: Trip) -> None:
        self._platform, self._trip, self._ledger, self._timeline = platform, trip, platform.ledger, platform.timeline
        self.fuel_used, self.output_bytes = trip.fuel_used, trip.part.output_bytes
        self.outcome, self._changes = trip.outcome, platform.accounts.prices.changes
        self._stage: str | None = "order_ms"
        """None once the result is on its way."""

    def _enter(self, stage: str | None) -> None:
        if self._stage is not None:
            outcome = self._trip.outcome
            setattr(outcome, self._stage, getattr(outcome, self._stage) + self._trip.lap(self._timeline.now_ms))
            self._stage = stage

    def opened(self, event: TaskOpened) -> None:
        offer = self._offer = event.offer
        self._enter("queue_ms")
        if self._trip.errand.fate == "cancel":
            cancel = partial(self._ledger.submit, offer.source, offer.ue, Kind.CANCEL, Cancel(event.offer_id))
            self._ledger.when_seen(offer.source, cancel, self._platform.request_ms)

    def assigned(self, event: TaskAssigned) -> None:
        offer, outcome = self._offer, self._trip.outcome
        self._enter("run_ms")
        outcome.executor = event.executor
        outcome.value_gwei = self._platform.accounts.value_gwei(
            offer.fuel_limit, offer.input_octets, offer.fine_price, offer.source, event.executor
        )

    def run(self, server: int, task: Task) -> None:
        platform, outcome = self._platform, self._trip.outcome
        pace = platform.plans.pace_of(outcome.user, server, task, self._ledger.now_ms)
        outcome.compute_ms = platform.servers.compute_ms(server, self.fuel_used, pace)
        platform.accounts.computed(outcome, server, self.fuel_used, pace)
        ends_ms = platform.servers.take_lane(server, outcome.compute_ms)
        platform.accounts.prices.computes(server, self.fuel_used, ends_ms - outcome.compute_ms, outcome.compute_ms)
        platform.servers.file(server, task.offer_id, self, ends_ms)

    def filed(self, event: ResultFiled) -> None:
        if event.done_ms <= self._offer.deadline_ms:  # no server hands out a late result, and the task ends unpaid
            self._enter(None)
            self._ledger.when_certified(self._offer.source, partial(self._fetch, (event.executor, *event.holders)))

    def ended(self, rule: str) -> None:
        if self._stage is not None:
            self._enter(None)
            if rule:
                self.outcome.reason = rule
            else:
                self._platform.accounts.prices.unsold(
                    self._trip.part, self._offer.fine_price, self._offer.source, self._changes
                )
            self._platform.on_failure(self._trip)

    def _fetch(self, holders: tuple[int, ...]) -> None:
        """The phone asks the server that it is connected to now. That one gets the result from one that holds it."""
        platform, trip, now_ms = self._platform, self._trip, self._timeline.now_ms
        server = platform.accounts.devices.serving(trip.part.ue, now_ms, trip.share)
        holder = server if server in holders else min(holders, key=self._ledger.link_ms[server].__getitem__)
        there_ms = now_ms + platform.request_ms + platform.servers.fetch_ms(server, holder, self.output_bytes)
        trip.outcome.certify_ms, trip.outcome.handed_over = trip.lap(there_ms), server != trip.outcome.source
        self._timeline.at(there_ms, platform.on_result, trip)
