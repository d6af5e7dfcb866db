"""The ideal platform: servers with slots, and a queue. Deciding takes no time, and everybody is trusted.

Without a `policy`, tasks are served in order of arrival, each by the cheapest free server that ends it in time. A policy
is asked whenever a waiting task could start, and sees that as a round. A task that its phone or a binding plan sent to
one server waits for that one. A bid buys what it does in the market.
A task leaves the queue once no server could end it in time.
"""

import math
from collections import OrderedDict, deque
from collections.abc import Iterable, Sequence
from heapq import merge
from operator import attrgetter

import numpy as np

from edgora.allocator.columns import IdealInstance, RoundColumns
from edgora.allocator.formats.arrays import Bools
from edgora.city.city import City
from edgora.city.jobs import DecidedTask
from edgora.deploy.accounts import Accounts
from edgora.deploy.misses import LEFT_BY_POLICY
from edgora.deploy.scenario import Scenario
from edgora.deploy.slots import FEW, Slots
from edgora.lab.policy_sim.ledger import START_MS
from edgora.lab.policy_sim.timeline import Timeline
from edgora.lab.policy_sim.trips import Platform, Trip
from edgora.market.model.rules import MAX_ROUND_TASKS
from edgora.wire.market.experience import MAX_ENDED, EndedTask, Experience, RunningTask
from edgora.wire.market.instances import LongOpenTask
from edgora.wire.market.transactions import Allocation
from edgora.wire.units import whole_price

_ASK_AGAIN_MS = 100
"""A policy that lets a task wait is asked again after this long, unless something happens before."""
_QUEUED_AT = attrgetter("stage_began_ms")


def _id_of(trip: Trip) -> bytes:
    return trip.part.number.to_bytes(32, signed=True)


class IdealPlatform(Platform):
    """The queues in front of the servers' slots, and the rounds of a policy."""

    def __init__(
        self, scenario: Scenario, city: City, accounts: Accounts, timeline: Timeline, addresses: Sequence[bytes]
    ) -> None:
        self._scenario, self._city, self._accounts, self._timeline = scenario, city, accounts, timeline
        self._addresses, self._asks = addresses, accounts.asks
        sites = self._sites = city.sites[: scenario.sellers]
        servers = range(len(sites))
        self._slowdowns = [scenario.server(server).run_factor for server in servers]
        self._slots = Slots(scenario, sites, accounts.asks)
        self._free = self._slots.free
        self._ids = np.array(servers, np.object_)  # so that a list of them makes no new integers
        self._rows = {server: server for server in servers}
        self._queues: dict[int | None, OrderedDict[Trip, int]] = {key: OrderedDict() for key in (None, *servers)}
        """The waiting tasks with their bids, by the server that their phone or its plan chose."""
        self._awaited: set[int] = set()
        """The servers whose own queue is not empty."""
        self._is_repricing = False
        self._asked: list[Trip] = []
        self._next_round_ms = math.inf
        self._running: dict[Trip, RunningTask] = {}
        self._ended = deque[EndedTask](maxlen=MAX_ENDED)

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
        if not is_asked and (server := self._best_server(trip, bid)) is not None:
            self._start(trip, bid, server)
            return
        if (last_ms := self._expiry_ms(trip, bid)) == -math.inf:
            trip.outcome.reason = "PRICE_TOO_LOW"
            self.on_failure(trip)
            return
        self._queues[trip.only_server][trip] = bid
        if trip.only_server is not None:
            self._awaited.add(trip.only_server)
        if is_asked:
            self._plan_round(0)
        if last_ms < math.inf:
            self._timeline.at(last_ms, self._expire, trip)

    def set_ask(self, server: int, fine_ask: int) -> None:
        """Change a server's ask, in wei per fuel. Tasks that have started are not affected.

        The queues are read once for all changes of an instant. A task that can then afford a free server starts, or goes
        to the policy. One that can afford none of its servers fails with PRICE_TOO_LOW, as it would on arrival.
        """
        if fine_ask != self._slots.asks.item(server):
            self._slots.set_ask(server, fine_ask)
            self._accounts.prices.posted(server, fine_ask)
            if not self._is_repricing:
                self._is_repricing = True
                self._timeline.after(0, self._reprice)

    def _reprice(self) -> None:
        self._is_repricing, lowest = False, int(self._slots.asks.min())
        for trip in list(self._waiting(self._awaited)):
            bid = self._queues[trip.only_server][trip]
            if bid < self._asks[trip.source] and (trip.only_server is not None or self._net_bid(trip, bid) < lowest):
                trip.outcome.reason = "PRICE_TOO_LOW"
                self._give_up(trip)
            elif self._is_for_policy(trip):
                self._plan_round(0)
            elif (server := self._best_server(trip, bid)) is not None:
                self._start(trip, self._dequeue(trip), server)

    def _net_bid(self, trip: Trip, bid: int) -> int:
        """Return what the bid leaves for a server to which the task must be forwarded."""
        return bid - self._accounts.prices.toll(trip.part, trip.source)

    def _waiting(self, servers: Iterable[int]) -> Iterable[Trip]:
        """Return the tasks that wait for any server or for one of these, in order of arrival."""
        own = [self._queues[server] for server in sorted(servers)]
        return merge(self._queues[None], *own, key=_QUEUED_AT) if own else self._queues[None]

    def _dequeue(self, trip: Trip) -> int:
        """Take a task from its queue, and return its bid."""
        queue = self._queues[trip.only_server]
        if trip.only_server is not None and len(queue) == 1:
            self._awaited.remove(trip.only_server)
        return queue.pop(trip)

    def _best_server(self, trip: Trip, bid: int) -> int | None:
        """Return the cheapest server that can start the task now. Its source wins a tie."""
        source = trip.source
        if trip.only_server is not None:
            return source if self._free[source] and self._can_start(trip, bid, source) else None
        best = self._slots.cheapest()
        if best is not None and not self._can_start(trip, bid, best):
            best = self._slots.cheapest(self._able_servers(trip, bid))
        if best is None:
            return None
        is_tied = self._free[source] and self._asks[source] == self._asks[best]
        return source if is_tied and self._can_start(trip, bid, source) else best

    def _able_servers(self, trip: Trip, bid: int) -> Bools:
        """Return whether each server can start the task now."""
        if (only := trip.only_server) is not None:
            able = np.zeros(len(self._free), np.bool_)
            able[only] = self._free[only] and self._can_start(trip, bid, only)
            return able
        able, now_ms, source = self._slots.affordable(self._net_bid(trip, bid)), self._timeline.now_ms, trip.source
        able[source] = self._free[source] and self._asks[source] <= bid
        sent_ms = now_ms + self._accounts.uplinks.wait_ms(source, now_ms)
        if not self._can_expire(trip) or sent_ms <= self._slots.safe_start_ms(trip.part, source):
            return able
        if len(servers := able.nonzero()[0]) <= FEW:
            able[servers] = [self._can_start(trip, bid, server) for server in servers.tolist()]
        else:
            able &= self._slots.last_starts_ms(trip.part, source) >= sent_ms
            able[source] = self._free[source] and self._can_start(trip, bid, source)
        return able

    def _expiry_ms(self, trip: Trip, bid: int) -> float:
        """Return the last time at which a server that the task can afford could start it; -inf if there is none."""
        quickest = self._slots.quickest if trip.only_server is None else []
        if trip.only_server is not None or (
            quickest and max(map(self._asks.__getitem__, quickest)) <= self._net_bid(trip, bid)
        ):
            servers = (trip.source, *quickest)
            return max((self._last_start_ms(trip, i) for i in servers if self._asks[i] <= bid), default=-math.inf)
        last_ms = self._slots.last_starts_ms(trip.part, trip.source)[
            self._accounts.prices.affordable(trip.part, bid, trip.source)
        ]
        if not len(last_ms):
            return -math.inf
        return float(last_ms.max()) if self._can_expire(trip) else math.inf

    def _can_expire(self, trip: Trip) -> bool:
        return trip.part.is_firm or self._is_for_policy(trip)

    def _is_for_policy(self, trip: Trip) -> bool:
        return bool(self._scenario.policy) and not trip.part.is_call

    def _last_start_ms(self, trip: Trip, server: int) -> float:
        part = trip.part
        if not self._can_expire(trip):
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
            bid = self._net_bid(trip, bid)
        return self._asks[server] <= bid and start_ms <= self._last_start_ms(trip, server)

    def _expire(self, trip: Trip) -> None:
        if (bid := self._queues[trip.only_server].get(trip)) is None:
            return
        if (last_ms := self._expiry_ms(trip, bid)) > self._timeline.now_ms:  # a faster server has lowered its ask
            self._timeline.at(last_ms, self._expire, trip)
        else:
            self._give_up(trip)

    def _give_up(self, trip: Trip) -> None:
        self._accounts.prices.unsold(trip.part, self._dequeue(trip), trip.source)
        trip.outcome.queue_ms = trip.lap(self._timeline.now_ms)
        if self._scenario.policy:
            self._ended.append(EndedTask(_id_of(trip), None, None, round(trip.outcome.queue_ms), None, missed=True))
        self.on_failure(trip)

    def _start(self, trip: Trip, bid: int, server: int) -> None:
        outcome, part, share, now_ms = trip.outcome, trip.part, trip.share, self._timeline.now_ms
        self._slots.add(server, -1)
        speed = share.speed if share is not None and share.server == server else self._sites[server].speed
        outcome.executor, outcome.queue_ms, outcome.compute_ms = server, trip.lap(now_ms), 1000 * trip.fuel_used / speed
        outcome.compute_ms *= self._slowdowns[server]
        outcome.value_gwei = self._accounts.value_gwei(part.fuel, part.input_bytes, bid, trip.source, server)
        self._accounts.computed(outcome, server, trip.fuel_used, speed)
        there_ms = now_ms + self._accounts.devices.wire_ms(trip.source, server, part.input_bytes, now_ms)
        self._accounts.prices.computes(server, trip.fuel_used, there_ms, outcome.compute_ms)
        done_ms = there_ms + outcome.compute_ms
        if self._scenario.policy:
            due_ms = START_MS + math.ceil(there_ms + 1000 * part.fuel / self._sites[server].speed)
            self._running[trip] = RunningTask(server, part.fuel, due_ms)
        self._timeline.at(done_ms, self._finish, trip, server)

    def _finish(self, trip: Trip, server: int) -> None:
        outcome, now_ms = trip.outcome, self._timeline.now_ms
        self._slots.add(server, 1)
        cell = self._accounts.devices.serving(outcome.user, now_ms, trip.share)
        outcome.run_ms, outcome.handed_over = trip.lap(now_ms), cell != outcome.source
        if self._running.pop(trip, None):
            times_ms = round(outcome.queue_ms + outcome.run_ms), round(outcome.run_ms)
            is_late = now_ms > trip.part.at_ms + trip.part.deadline_ms
            self._ended.append(EndedTask(_id_of(trip), server, trip.fuel_used, *times_ms, is_late))
        if cell == server:
            self.on_result(trip)
        else:
            wire_ms = self._accounts.devices.wire_ms(server, cell, trip.part.output_bytes, now_ms)
            self._timeline.after(wire_ms, self.on_result, trip)
        own, shared = self._queues[server], self._queues[None]
        for waiting in merge(own, shared, key=_QUEUED_AT) if own and shared else own or shared:
            queue = self._queues[waiting.only_server]
            if not self._is_for_policy(waiting) and self._can_start(waiting, queue[waiting], server):
                self._start(waiting, self._dequeue(waiting), server)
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
        if not any(self._free):
            return
        asked, rows, tasks = [], [], []
        for trip in filter(self._is_for_policy, self._waiting(filter(self._free.__getitem__, self._awaited))):
            able = self._able_servers(trip, self._queues[trip.only_server][trip])
            if len(excluded := self._ids[~able]) < len(able):
                asked.append(trip)
                rows.append(able)
                tasks.append(self._as_open(trip, tuple(excluded.tolist())))
                if len(tasks) == MAX_ROUND_TASKS:
                    break
        if not tasks:
            return
        self.rounds, self._asked = self.rounds + 1, asked
        sellers, columns, used = self._slots.sellers(max([task.fuel_limit for task in tasks]))
        instance = IdealInstance(self.rounds, START_MS + math.floor(self._timeline.now_ms), 0, tuple(tasks), sellers)
        self.open_round = instance.with_columns(RoundColumns(columns, used, self._rows, np.array(rows).T))
        self._plan_round(_ASK_AGAIN_MS)
        self._timeline.pause()

    def _as_open(self, trip: Trip, excluded: tuple[int, ...]) -> LongOpenTask:
        """Return the task as a round shows it."""
        part, bid = trip.part, self._queues[trip.only_server][trip]
        return LongOpenTask(
            offer_id=_id_of(trip),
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

    def experience(self, round_: int) -> Experience:
        ended = tuple(self._ended)
        self._ended.clear()
        return Experience(round_, ended, tuple(self._running.values()))

    def propose(self, proposal: Allocation, server: int) -> None:  # noqa: ARG002 - nobody files it
        self.rounds_decided += 1
        for task, executor in proposal.pairs:
            trip = self._asked[task]
            self._start(trip, self._dequeue(trip), executor)
        for trip in self._asked if any(self._free) else ():
            bid = self._queues[trip.only_server].get(trip)
            if bid is not None and not trip.outcome.reason and self._able_servers(trip, bid).any():
                trip.outcome.reason = LEFT_BY_POLICY
        if proposal.pairs and len(self._asked) == MAX_ROUND_TASKS:
            self._plan_round(0)
