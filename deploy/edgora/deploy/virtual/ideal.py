"""The ideal platform: servers with slots, and a queue. Deciding takes no time, and everybody is trusted.

Without a `policy`, tasks are served in order of arrival, each by the cheapest free server that ends it in time. A policy
is asked whenever a waiting task could start, and sees that as a round. A task that its phone or a binding plan sent to
one server waits for that one. A task leaves the queue once no server could end it in time.
"""

import math
from collections import OrderedDict
from collections.abc import Sequence
from heapq import merge
from itertools import islice
from operator import attrgetter

from edgora.city.city import City
from edgora.city.jobs import DecidedTask
from edgora.deploy.accounts import Accounts
from edgora.deploy.scenario import Scenario
from edgora.deploy.virtual.ledger import START_MS
from edgora.deploy.virtual.timeline import Timeline
from edgora.deploy.virtual.trips import Platform, Trip
from edgora.market.model.rules import MAX_ROUND_TASKS
from edgora.wire.market.instances import LongInstance, LongLiveServer, LongOpenTask
from edgora.wire.market.transactions import Allocation
from edgora.wire.units import whole_price

__all__ = ["IdealPlatform"]

_ASK_AGAIN_MS = 100
"""A policy that lets a task wait is asked again after this long, unless something happens before."""
_QUEUED_AT = attrgetter("stage_began_ms")


class IdealPlatform(Platform):
    def __init__(
        self, scenario: Scenario, city: City, accounts: Accounts, timeline: Timeline, addresses: Sequence[bytes]
    ) -> None:
        self._scenario, self._city, self._accounts, self._timeline = scenario, city, accounts, timeline
        self._addresses, self._asks = addresses, accounts.asks
        sites = self._sites = city.sites[: scenario.sellers]
        servers = range(len(sites))
        self._free = [site.slots for site in sites]
        self._preferred = [
            [
                rank[-1]
                for rank in sorted((self._asks[i], i != source, sites[i].delay_ms, -sites[i].speed, i) for i in servers)
            ]
            for source in servers
        ]
        """The servers in the order in which a task from each source tries them."""
        self._queues: dict[int | None, OrderedDict[Trip, int]] = {key: OrderedDict() for key in (None, *servers)}
        """The waiting tasks with their bids, by the server that their phone or its plan chose."""
        self._asked: list[Trip] = []
        self._next_round_ms = math.inf

    def air_bits(self, job: DecidedTask, size: int) -> float:  # noqa: ARG002 - nothing is sealed
        return 8.0 * size

    def load(self, server: int) -> float:
        return 1 - self._free[server] / self._sites[server].slots

    def punctuality(self) -> dict[int, float]:
        return dict.fromkeys(range(len(self._sites)), 0.5)

    def take(self, trip: Trip) -> None:
        if trip.errand.fate != "settle":  # there is no money to refund
            self.on_failure(trip)
            return
        bid, is_asked = trip.errand.fine_price(self._asks), self._is_for_policy(trip)
        servers = self._preferred[trip.source] if trip.only_server is None else [trip.source]
        if not is_asked:
            for server in servers:
                if self._free[server] and self._can_start(trip, bid, server):
                    self._start(trip, bid, server)
                    return
        starts_ms = [self._last_start_ms(trip, server) for server in servers if self._asks[server] <= bid]
        if not starts_ms:
            trip.outcome.reason = "PRICE_TOO_LOW"
            self.on_failure(trip)
            return
        self._queues[trip.only_server][trip] = bid
        if is_asked:
            self._plan_round(0)
        if (last_ms := max(starts_ms)) < math.inf:
            self._timeline.at(last_ms, self._expire, trip)

    def _is_for_policy(self, trip: Trip) -> bool:
        return bool(self._scenario.policy) and not trip.part.is_call

    def _last_start_ms(self, trip: Trip, server: int) -> float:
        part = trip.part
        if not (part.is_firm or self._is_for_policy(trip)):
            return math.inf
        last_ms = part.at_ms + part.deadline_ms - 1000 * part.fuel / self._sites[server].speed
        if server != trip.source:
            wire_ms = self._city.wire_ms
            last_ms -= wire_ms(trip.source, server, part.input_bytes) + wire_ms(server, trip.source, part.output_bytes)
        return last_ms

    def _can_start(self, trip: Trip, bid: int, server: int) -> bool:
        start_ms = self._timeline.now_ms
        if server != trip.source:
            start_ms += self._accounts.uplinks.wait_ms(trip.source, start_ms)
        return self._asks[server] <= bid and start_ms <= self._last_start_ms(trip, server)

    def _expire(self, trip: Trip) -> None:
        if self._queues[trip.only_server].pop(trip, None) is not None:
            trip.outcome.queue_ms = trip.lap(self._timeline.now_ms)
            self.on_failure(trip)

    def _start(self, trip: Trip, bid: int, server: int) -> None:
        outcome, part, share, now_ms = trip.outcome, trip.part, trip.share, self._timeline.now_ms
        self._free[server] -= 1
        speed = share.speed if share is not None and share.server == server else self._sites[server].speed
        outcome.executor, outcome.queue_ms, outcome.compute_ms = server, trip.lap(now_ms), 1000 * trip.fuel_used / speed
        outcome.value_gwei = self._accounts.value_gwei(part.fuel, part.input_bytes, bid, trip.source, server)
        self._accounts.computed(outcome, server, trip.fuel_used, speed)
        there_ms = now_ms + self._accounts.devices.wire_ms(trip.source, server, part.input_bytes, now_ms)
        done_ms = there_ms + outcome.compute_ms
        self._timeline.at(done_ms, self._finish, trip, server)

    def _finish(self, trip: Trip, server: int) -> None:
        outcome, now_ms = trip.outcome, self._timeline.now_ms
        self._free[server] += 1
        cell = self._accounts.devices.serving(outcome.user, now_ms, trip.share)
        outcome.run_ms, outcome.handed_over = trip.lap(now_ms), cell != outcome.source
        if cell == server:
            self.on_result(trip)
        else:
            wire_ms = self._accounts.devices.wire_ms(server, cell, trip.part.output_bytes, now_ms)
            self._timeline.after(wire_ms, self.on_result, trip)
        own, shared = self._queues[server], self._queues[None]
        for waiting in merge(own, shared, key=_QUEUED_AT) if own and shared else own or shared:
            queue = self._queues[waiting.only_server]
            if not self._is_for_policy(waiting) and self._can_start(waiting, queue[waiting], server):
                self._start(waiting, queue.pop(waiting), server)
                return
        if self._scenario.policy:
            self._plan_round(0)

    # ---- a policy

    def _plan_round(self, wait_ms: float) -> None:
        if (at_ms := self._timeline.now_ms + wait_ms) < self._next_round_ms:
            self._next_round_ms = at_ms
            self._timeline.at(at_ms, self._open_round, at_ms)

    def _open_round(self, planned_ms: float) -> None:
        if planned_ms != self._next_round_ms:  # an earlier round has taken its place
            return
        self._next_round_ms = math.inf
        waiting = filter(self._is_for_policy, merge(*self._queues.values(), key=_QUEUED_AT)) if any(self._free) else ()
        tasks = dict(islice(((trip, task) for trip in waiting if (task := self._as_open(trip))), MAX_ROUND_TASKS))
        if tasks:
            self.rounds, self._asked = self.rounds + 1, list(tasks)
            largest = max(task.fuel_limit for task in tasks.values())
            servers = tuple(self._as_seller(server, largest) for server in range(len(self._sites)))
            now_ms = START_MS + math.floor(self._timeline.now_ms)
            self.open_round = LongInstance(self.rounds, now_ms, 0, tuple(tasks.values()), servers)
            self._plan_round(_ASK_AGAIN_MS)
            self._timeline.pause()

    def _as_open(self, trip: Trip) -> LongOpenTask | None:
        """Return the task as a round shows it; None if no server could start it now."""
        part, chosen = trip.part, trip.only_server
        bid = self._queues[chosen][trip]
        excluded = tuple(
            server
            for server, free in enumerate(self._free)
            if not (free and chosen in {None, server} and self._can_start(trip, bid, server))
        )
        if len(excluded) == len(self._free):
            return None
        return LongOpenTask(
            offer_id=part.number.to_bytes(32, signed=True),
            ue=self._addresses[part.ue],
            source=trip.source,
            fuel_limit=part.fuel,
            price=whole_price(bid),
            input_octets=part.input_bytes,
            output_octets=part.output_bytes,
            desired_ms=part.desired_ms,
            deadline_ms=START_MS + math.ceil(part.at_ms + part.deadline_ms),
            excluded=excluded,
            fine_price=bid,
            run_ms=0,
            memory_mib=0,
            file_bytes=0,
            kept=(),
        )

    def _as_seller(self, server: int, largest: int) -> LongLiveServer:
        """Return a server on which every task weighs one slot."""
        site, stated, ask = self._sites[server], self._scenario.server(server), self._asks[server]
        weight = max(largest, (stated.capacity or 0) // site.slots)
        room, used = weight * site.slots, weight * (site.slots - self._free[server])
        terms = (whole_price(ask), site.uplink, stated.forward or 0)
        return LongLiveServer(server, site.speed, room, site.slots, *terms, room, used, ask, 0, 0)

    def propose(self, proposal: Allocation, server: int) -> None:  # noqa: ARG002 - nobody files it
        self.rounds_decided += 1
        for task, executor in proposal.pairs:
            trip = self._asked[task]
            self._start(trip, self._queues[trip.only_server].pop(trip), executor)
        if proposal.pairs and len(self._asked) == MAX_ROUND_TASKS:
            self._plan_round(0)
