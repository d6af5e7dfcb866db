"""Channels in virtual time: calls go straight to their server, and the real market orders, audits and pays their packs.

A phone has a channel for each workload and server that it calls, as in `ue.calls`. Packs are sized and renewed as by
the SDK. Each holds a slot of its server from its assignment until it is filed, whether calls come or not.
"""

from collections import OrderedDict

from edgora.city.city import City
from edgora.city.jobs import DecidedTask
from edgora.client.channels.sizing import FIRST_BYTES, PACK_S
from edgora.deploy.accounts import Accounts
from edgora.deploy.scenario import Virtual
from edgora.lab.policy_sim.ledger import Ledger
from edgora.lab.policy_sim.offers import Offers
from edgora.lab.policy_sim.servers import Servers
from edgora.lab.policy_sim.timeline import Timeline
from edgora.lab.policy_sim.trips import Platform, Trip
from edgora.market.model.records import Task
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.channels import CORE_MS
from edgora.wire.market.events import ResultFiled, TaskAssigned, TaskOpened
from edgora.wire.market.times import OPEN_MS
from edgora.wire.market.transactions import MAX_DEADLINE_MS, MAX_FUEL, MAX_PACK_BYTES, OfferFlag, ResultCode, ResultHash
from edgora.wire.tasks.packs import START_FUEL

_HEAD_START_MS = 1_000
"""Phones open the channel to their own server this long before the run, as an application does when it starts."""
_PACK_BYTES = 128
"""About the input of a pack, and its result. Both are keys and digests."""


class Channels:
    def __init__(
        self,
        platform: Platform,
        model: Virtual,
        city: City,
        accounts: Accounts,
        timeline: Timeline,
        ledger: Ledger,
        offers: Offers,
        servers: Servers,
    ) -> None:
        self.platform, self.model, self.city, self.accounts = platform, model, city, accounts
        self.timeline, self.ledger, self.offers, self.servers = timeline, ledger, offers, servers
        self._channels: dict[tuple[int, str, int], _Channel] = {}
        for job in city.first_calls():
            timeline.at(-_HEAD_START_MS, self._channel(job, city.serving(job.ue, 0)).order)

    def _channel(self, job: DecidedTask, server: int) -> "_Channel":
        if (key := (job.ue, job.workload, server)) not in self._channels:
            self._channels[key] = _Channel(self, job, server)
        return self._channels[key]

    def call(self, trip: Trip) -> None:
        self._channel(trip.part, trip.source).call(trip)


class _Channel:
    def __init__(self, shared: Channels, sample: DecidedTask, server: int) -> None:
        self.shared, self._sample, self.server, self._timeline = shared, sample, server, shared.timeline
        self._waiting: OrderedDict[Trip, None] = OrderedDict()
        self._current: _Pack | None = None
        self._answering: _Pack | None = None
        self._ordered: _Pack | None = None
        self._bytes = FIRST_BYTES

    # ---- calls

    def call(self, trip: Trip) -> None:
        self._waiting[trip] = None
        self._dispatch()
        if trip in self._waiting:
            compute_ms = self.shared.servers.compute_ms(self.server, trip.fuel_used)
            self._timeline.at(trip.part.at_ms + trip.part.deadline_ms - compute_ms, self._give_up, trip, "")

    def _give_up(self, trip: Trip, rule: str) -> None:
        if trip in self._waiting:
            del self._waiting[trip]
            stage, reason = ("order_ms", "NO_CHANNEL") if self._current is None else ("queue_ms", "CHANNEL_BUSY")
            setattr(trip.outcome, stage, trip.lap(self._timeline.now_ms))
            trip.outcome.reason = rule or reason
            self.shared.platform.on_failure(trip)

    def _dispatch(self) -> None:
        if self._answering is not None or not self._waiting:
            return
        trip = next(iter(self._waiting))
        self._sample = trip.part
        if self._current is not None and not self._current.fits(trip.part):
            self._retire(self._current)
        if self._current is None:
            self.order()
        else:
            del self._waiting[trip]
            self._run(trip, self._current)

    def _run(self, trip: Trip, pack: "_Pack") -> None:
        shared, outcome, part, server = self.shared, trip.outcome, trip.part, self.server
        if not pack.fuel_used:
            self._timeline.after(1000 * PACK_S, self._renew, pack)
        self._answering = pack
        pack.fuel_used += START_FUEL + trip.fuel_used
        pack.call_bytes += max(part.input_bytes, part.output_bytes)
        pace = trip.share.speed if trip.share is not None and trip.share.server == server else None
        outcome.executor, outcome.queue_ms = server, trip.lap(self._timeline.now_ms)
        outcome.compute_ms = shared.servers.compute_ms(server, trip.fuel_used, pace)
        outcome.value_gwei = shared.accounts.value_gwei(part.fuel, 0, part.fine_price, server, server)
        shared.accounts.computed(outcome, server, trip.fuel_used, pace)
        ends_ms = shared.servers.take_lane(server, outcome.compute_ms, shared.model.call_ms)
        shared.accounts.prices.computes(server, trip.fuel_used, ends_ms - outcome.compute_ms, outcome.compute_ms)
        self._timeline.at(ends_ms, self._answer, trip, pack)

    def _answer(self, trip: Trip, pack: "_Pack") -> None:
        shared, now_ms, self._answering = self.shared, self._timeline.now_ms, None
        cell = shared.accounts.devices.serving(trip.part.ue, now_ms, trip.share)
        trip.outcome.run_ms, trip.outcome.handed_over = trip.lap(now_ms), cell != trip.outcome.source
        wire_ms = shared.accounts.devices.wire_ms(self.server, cell, trip.part.output_bytes, now_ms)
        self._timeline.after(wire_ms, shared.platform.on_result, trip)
        if has_many_bytes := 4 * pack.call_bytes > 3 * pack.limits.output_bytes:
            self._bytes = MAX_PACK_BYTES
        if pack is not self._current:
            pack.file()
        elif has_many_bytes or 3 * pack.fuel_used > pack.limits.fuel:
            self.order()
        self._dispatch()

    # ---- packs

    def order(self) -> None:
        if self._ordered is not None:
            return
        shared, sample = self.shared, self._sample
        site, sellers = shared.city.sites[self.server], shared.ledger.market.execution.sellers()
        most = min(MAX_FUEL, max((min(seller.capacity, seller.credit) for seller in sellers), default=MAX_FUEL))
        fuel = max(min(most, CORE_MS * site.speed // 1000), 2 * (sample.fuel + 2 * START_FUEL))
        limits = sample._replace(
            at_ms=self._timeline.now_ms,
            fuel=fuel,
            input_bytes=_PACK_BYTES,
            output_bytes=max(self._bytes, 3 * sample.input_bytes, 3 * sample.output_bytes),
        )
        work_ms = 1000 * fuel // site.speed + 1000 * limits.output_bytes // site.uplink
        limits = limits._replace(deadline_ms=min(MAX_DEADLINE_MS, 2 * OPEN_MS + work_ms))
        pack = self._ordered = _Pack(self, limits)
        bid, flags = sample.fine_price, OfferFlag.CHANNEL | OfferFlag.AT_SOURCE
        self._timeline.after(2 * shared.model.request_ms, shared.offers.submit, pack, limits, bid, self.server, flags)

    def _renew(self, pack: "_Pack") -> None:
        if pack is self._current:
            self.order()

    def connect(self, pack: "_Pack") -> None:
        if self._current is None:
            for trip in self._waiting:
                trip.outcome.order_ms += trip.lap(self._timeline.now_ms)
        else:
            self._retire(self._current)
        self._current, self._ordered = pack, None
        self._timeline.after(0.9 * OPEN_MS, self._retire, pack)
        self._dispatch()

    def _retire(self, pack: "_Pack") -> None:
        if pack is self._current:
            self._current = None
            if pack is not self._answering:
                pack.file()

    def lose(self, pack: "_Pack", rule: str) -> None:
        if pack is self._ordered:
            self._ordered = None
            for trip in list(self._waiting) if self._current is None else ():
                self._give_up(trip, rule)


class _Pack:
    """It is an `offers.Offered`."""

    def __init__(self, channel: _Channel, limits: DecidedTask) -> None:
        self._channel, self._shared, self.limits = channel, channel.shared, limits
        self.fuel_used, self.call_bytes, self.output_bytes = 0, 0, _PACK_BYTES

    def fits(self, call: DecidedTask) -> bool:
        has_fuel = 2 * max(self.fuel_used, call.fuel + START_FUEL) < self.limits.fuel
        return has_fuel and self.call_bytes + max(call.input_bytes, call.output_bytes) <= self.limits.output_bytes

    def run(self, server: int, task: Task) -> None:
        self._server, self._offer_id = server, task.offer_id
        self._shared.timeline.after(self._shared.model.start_ms, self._channel.connect, self)

    def file(self) -> None:
        if self.fuel_used:
            self._shared.servers.file(self._server, self._offer_id, self, self._shared.timeline.now_ms)
        else:
            unused = ResultHash(self._offer_id, ResultCode.CANCELLED, bytes(32), 0)
            self._shared.ledger.file(self._server, Kind.RESULT_HASH, unused)

    def ended(self, rule: str) -> None:
        self._channel.lose(self, rule)

    def opened(self, event: TaskOpened) -> None:
        """A phone waits for the server's greeting, and for none of these three."""

    def assigned(self, event: TaskAssigned) -> None: ...
    def filed(self, event: ResultFiled) -> None: ...
