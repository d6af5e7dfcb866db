"""Each task's way in virtual time: up the radio link, onto the ledger, and its result back to where the phone is then.

A phone sends one task at a time, and receives one result at a time. It tries once: a task that the ledger refuses is
missed.
"""

import logging
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import count

from edgora.allocator.fleet.plan_messages import UeShare
from edgora.allocator.outcomes import TaskOutcome
from edgora.city.city import City
from edgora.deploy.accounts import Accounts
from edgora.deploy.scenario import Scenario
from edgora.deploy.virtual.errands import Errand
from edgora.deploy.virtual.ledger import START_MS, Ledger, signature_of
from edgora.deploy.virtual.plans import Plans, Wave
from edgora.deploy.virtual.servers import Servers
from edgora.deploy.virtual.timeline import Timeline
from edgora.market.model import rules
from edgora.ue.workload import air_bits
from edgora.wire.encoding.codec import to_u96
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market import times
from edgora.wire.market.events import ResultFiled, TaskAssigned, TaskEnded, TaskFinal, TaskOpened
from edgora.wire.market.transactions import (
    Cancel,
    Code,
    LongOffer,
    Offer,
    OfferFlag,
    TaskPayload,
    VoucherPart,
    code_name,
)
from edgora.wire.tasks.runtimes import CLASSIC, PAGE
from edgora.wire.units import FINE_PER_WHOLE, ceil_div, whole_price

__all__ = ["Phones"]

_log = logging.getLogger(__name__)
_NO_DIGEST = bytes(32)
_MODULE_BYTES = 1_000
"""About the size of a bundled kernel."""
_EXPIRES_AFTER_MS = 4_000
"""The deadline of a task that is meant to expire, as in a live fleet."""
_GIVE_UP_MS = 30_000
"""A phone stops a transfer this long after the deadline. Out of coverage, one could take years."""
_VOUCHER_CAP = to_u96(2**95)
"""Only the deposit limits a phone."""


@dataclass(slots=True)
class _Trip:
    """A task on its way. It is the `servers.Work` of its offer."""

    errand: Errand
    outcome: TaskOutcome
    accounts: Accounts
    fuel_limit: int
    fuel_used: int
    input_bytes: int
    output_bytes: int
    """These four are those of the server's part."""
    planned: tuple[Wave, UeShare] | None = None
    phi: float = 1.0
    local_done_ms: float = 0.0
    met_ms: dict[str, float] = field(default_factory=dict)
    is_over: bool = False

    @property
    def share(self) -> UeShare | None:
        return None if self.planned is None else self.planned[1]

    def ran(self, server: int, speed: int | None) -> None:
        self.accounts.computed(self.outcome, server, self.fuel_used, speed)


class Phones:
    """All phones of a run. `servers` must be set before the first task arrives."""

    servers: Servers

    def __init__(
        self,
        scenario: Scenario,
        city: City,
        accounts: Accounts,
        ledger: Ledger,
        timeline: Timeline,
        plans: Plans,
        addresses: Sequence[bytes],
    ) -> None:
        self._city, self._accounts, self._ledger, self._timeline = city, accounts, ledger, timeline
        self._market, self._plans, self._addresses = ledger.market, plans, addresses
        self._request_ms = scenario.virtual.request_ms
        self._servers = [scenario.server(index) for index in range(scenario.consortium.nodes)]
        self._slowest = min(server.speed or scenario.virtual.processor_speed for server in self._servers)
        self.fading = [1.0] * city.ues
        """A factor on each phone's rates. A mining phone lowers it while its channel is bad."""
        self._up_free_ms, self._down_free_ms, self._cpu_free_ms = ([0.0] * city.ues for _ in range(3))
        self._nonces = count()
        self._offered: dict[int, _Trip] = {}
        """By nonce, until the ledger has answered."""
        self._trips: dict[bytes, _Trip] = {}
        """By offer id, while a server may still run the task."""
        self.under_way = 0
        self.ended: list[TaskOutcome] = []
        """The counted tasks whose fate is known, in the order in which it became known."""
        self._refusals: Counter[int] = Counter()
        ledger.on(TaskOpened, self._on_opened)
        ledger.on(TaskAssigned, self._on_assigned)
        ledger.on(ResultFiled, self._on_filed)
        ledger.on(TaskEnded, self._on_ended)
        ledger.on(TaskFinal, lambda event: self._forget(event.offer_id))

    def work_of(self, offer_id: bytes) -> _Trip:
        return self._trips[offer_id]

    def warn_of_refusals(self) -> None:
        """Name the rules by which the ledger refused tasks. Those were missed, and no policy could have helped."""
        for code, tasks in sorted(self._refusals.items()):
            if code != Code.DEADLINE_TOO_SOON:  # an ordinary fate behind a slow link
                _log.warning("the ledger refused %d tasks by its rule %s", tasks, code_name(code))

    # ---- up

    def send(self, errand: Errand) -> None:
        """Begin a task that arrives now. Only those that are numbered and meant to be paid are counted."""
        job, now_ms = errand.job, self._timeline.now_ms
        outcome = TaskOutcome(
            task=job.number, user=job.ue, workload=job.workload, arrival_ms=job.at_ms, deadline_ms=job.deadline_ms
        )
        trip = _Trip(errand, outcome, self._accounts, job.fuel, errand.fuel_used, job.input_bytes, job.output_bytes)
        self.under_way += 1
        if not self._accounts.can_send(job.ue, now_ms):
            self._end(trip)
            return
        if errand.fate == "settle":
            trip.planned = self._plans.share_of(self._addresses[job.ue])
        if trip.share is not None and errand.is_splittable and trip.share.phi < 1:
            self._split(trip, trip.share)
        share = trip.share
        outcome.source = self._city.serving(job.ue, now_ms) if share is None else share.server
        rate, power_w = (None, None) if share is None else (share.rate_up, share.power_up_uw / 1e6)
        trip.met_ms["upload"], is_sent = self._transmit(trip, self._up_free_ms, trip.input_bytes, rate)
        self._accounts.sent(outcome, trip.met_ms["upload"], power_w)
        stored_ms = self._up_free_ms[job.ue] + 2 * self._request_ms  # the input, then the offer
        self._timeline.at(stored_ms, self._offer if is_sent else self._end, trip)

    def _split(self, trip: _Trip, share: UeShare) -> None:
        trip.phi, ue = share.phi, trip.outcome.user
        local_fuel = trip.fuel_used * (1 - share.phi)
        trip.fuel_limit, trip.fuel_used, trip.input_bytes, trip.output_bytes = (
            max(1, round(whole * share.phi))
            for whole in (trip.fuel_limit, trip.fuel_used, trip.input_bytes, trip.output_bytes)
        )
        now_ms = self._timeline.now_ms
        trip.local_done_ms = max(now_ms, self._cpu_free_ms[ue]) + 1000 * local_fuel / share.local_speed
        self._cpu_free_ms[ue] = trip.local_done_ms
        trip.met_ms["local"] = trip.local_done_ms - now_ms
        self._accounts.computed_locally(trip.outcome, local_fuel, share.local_speed)

    def _transmit(self, trip: _Trip, free_ms: list[float], size: int, planned_rate: int | None) -> tuple[float, bool]:
        """Take the phone's link in one direction once it is free. Return the air time, and whether all got through."""
        job = trip.errand.job
        begins_ms = max(self._timeline.now_ms, free_ms[job.ue])
        left_ms = max(0.0, job.at_ms + job.deadline_ms + _GIVE_UP_MS - begins_ms)
        bits = air_bits(size) / self.fading[job.ue]
        air_ms = 1000 * bits / planned_rate if planned_rate else self._city.air_ms(job.ue, begins_ms, bits)
        free_ms[job.ue] = begins_ms + min(air_ms, left_ms)
        return min(air_ms, left_ms), air_ms <= left_ms

    def _terms(self, trip: _Trip) -> tuple[int, int]:
        """Return the offer's price in wei per fuel, and its time to the deadline, as a live phone sets them."""
        job, margin, fate = trip.errand.job, trip.errand.margin, trip.errand.fate
        if margin is None:
            return job.price * FINE_PER_WHOLE, job.deadline_ms
        asks = [server.fine_ask for server in self._servers]
        if fate == "settle":
            return max(asks) + margin * (1 if max(asks) < FINE_PER_WHOLE else FINE_PER_WHOLE), job.deadline_ms
        trip.outcome.source = asks.index(max(asks))  # from there, forwarding costs more than the task earns
        return min(asks), _EXPIRES_AFTER_MS if fate == "expire" else job.deadline_ms

    def _offer(self, trip: _Trip) -> None:
        ledger, job, params = self._ledger, trip.errand.job, self._market.params
        fine_price, deadline_ms = self._terms(trip)
        source, address, nonce = trip.outcome.source, self._addresses[job.ue], next(self._nonces)
        assert source is not None
        offer = Offer(
            ue=address,
            nonce=nonce,
            module_digest=_NO_DIGEST,
            input_digest=_NO_DIGEST,
            input_octets=max(1, trip.input_bytes),
            output_octets=trip.output_bytes,
            memory_pages=2 + ceil_div(trip.input_bytes, PAGE),
            fuel_limit=trip.fuel_limit,
            price=whole_price(fine_price),
            desired_ms=job.desired_ms,
            deadline_ms=START_MS + job.at_ms + deadline_ms,
            result_key=_NO_DIGEST,
            key_commit=_NO_DIGEST,
            source=source,
            flags=OfferFlag.AUDITABLE,
        )
        if ledger.has_terms:
            run_ms, runs = times.budget_ms(trip.fuel_limit, 0, self._slowest), self._market.execution.f + 1
            offer = LongOffer.of(
                offer, fine_price=fine_price, run_ms=run_ms, runs=runs, module_bytes=_MODULE_BYTES, runtime=CLASSIC
            )
        # The longest voucher that the ledger takes, in whole minutes so that two which overtake each other are equal.
        until_s = (ledger.now_ms + 1000 * params.exit_delay_s - params.margin_ms) // 1000 // 60 * 60
        voucher = VoucherPart(_VOUCHER_CAP, until_s, signature_of(address))
        self._offered[nonce] = trip
        payload = TaskPayload(offer, signature_of(ledger.signers[source]), voucher)
        ledger.submit(source, address, Kind.TASK, payload, partial(self._on_refusal, nonce))

    def _on_refusal(self, nonce: int, code: int) -> None:
        self._refusals[code] += 1
        self._end(self._offered.pop(nonce))

    # ---- on the ledger

    def _on_opened(self, event: TaskOpened) -> None:
        offer, ledger = event.offer, self._ledger
        trip = self._trips[event.offer_id] = self._offered.pop(offer.nonce)
        if trip.errand.fate == "cancel":
            wait_ms = ledger.commit_ms[offer.source] + self._request_ms
            self._timeline.after(
                wait_ms, partial(ledger.submit, offer.source, offer.ue, Kind.CANCEL, Cancel(event.offer_id))
            )

    def _on_assigned(self, event: TaskAssigned) -> None:
        trip, task = self._trips[event.offer_id], self._market.task(event.offer_id)
        assert task is not None
        offer = task.offer
        wei = offer.fuel_limit * (offer.fine_price - self._servers[event.executor].fine_ask)
        if event.executor != offer.source:
            wei -= (self._servers[offer.source].forward or 0) * ceil_div(offer.input_octets, 1024)
        trip.outcome.executor, trip.outcome.value_gwei = event.executor, wei / rules.GWEI

    def _on_filed(self, event: ResultFiled) -> None:
        trip, task = self._trips[event.offer_id], self._market.task(event.offer_id)
        assert task is not None
        if event.done_ms > task.offer.deadline_ms:  # no server hands out a late result, and the task ends unpaid
            return
        trip.is_over = True
        trip.met_ms["run"] = self._market.now_ms - task.assigned_ms
        # The block after this one certifies the result.
        wait_ms = self._ledger.ordering_ms(task.offer.source) + self._ledger.commit_ms[task.offer.source]
        self._timeline.after(wait_ms, self._fetch, trip, (event.executor, *event.holders))

    def _on_ended(self, event: TaskEnded) -> None:
        if not self._trips[event.offer_id].is_over:
            self._end(self._trips[event.offer_id])
        self._forget(event.offer_id)

    def _forget(self, offer_id: bytes) -> None:
        self._trips.pop(offer_id, None)

    # ---- down

    def _fetch(self, trip: _Trip, holders: tuple[int, ...]) -> None:
        """The phone asks the server that it is connected to now. That one gets the result from one that holds it."""
        outcome, share = trip.outcome, trip.share
        server = self._city.serving(outcome.user, self._timeline.now_ms) if share is None else share.server
        outcome.handed_over = server != outcome.source
        holder = server if server in holders else min(holders, key=self._ledger.link_ms[server].__getitem__)
        fetch_ms = self.servers.fetch_ms(server, holder, trip.output_bytes)
        self._timeline.after(self._request_ms + fetch_ms, self._download, trip)

    def _download(self, trip: _Trip) -> None:
        share = trip.share
        rate, power_w = (None, None) if share is None else (share.rate_down, share.power_down_uw / 1e6)
        trip.met_ms["download"], is_received = self._transmit(trip, self._down_free_ms, trip.output_bytes, rate)
        self._accounts.received(trip.outcome, trip.met_ms["download"], power_w)
        done_ms = max(self._down_free_ms[trip.outcome.user], trip.local_done_ms)
        self._timeline.at(done_ms, self._deliver if is_received else self._end, trip)

    def _deliver(self, trip: _Trip) -> None:
        trip.outcome.latency_ms = self._timeline.now_ms - trip.outcome.arrival_ms
        if trip.planned is not None:
            wave, share = trip.planned
            met_ms = {"local": 0.0, **trip.met_ms, "total": trip.outcome.latency_ms}
            wave.met.setdefault(share.ue, []).append((trip.phi, met_ms))
        self._end(trip)

    def _end(self, trip: _Trip) -> None:
        self.under_way -= 1
        if trip.errand.fate == "settle" and trip.outcome.task >= 0:
            self.ended.append(trip.outcome)
