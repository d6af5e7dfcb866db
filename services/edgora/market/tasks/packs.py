"""Shares each server's room between the packs of channels and the tasks that wait (protocol/channels.md 1).

A pack holds room whether it gets calls or not, and without a call it costs nothing. So its bid says nothing, and a
limit for each account would not help, because accounts are free. Instead:

- Packs are placed in turns: first one of each account that has none, then a second one, and so on.
- While tasks wait, a server's packs hold at most half of the room that long runs leave. They also leave enough for the
  task that has waited longest.
- An executor closes packs that do little when others wait for their room. `wanted_room` tells it how much to free.

Since version 6, `turns` takes the place of the first two wherever servers sell their cores.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from edgora.market.model import rules
from edgora.market.model.execution import Execution
from edgora.market.model.records import Task
from edgora.market.tasks import standing, sweeps
from edgora.market.tasks.absence import is_unreached
from edgora.market.tasks.bans import banned
from edgora.market.tasks.placements import PlacementCache
from edgora.wire.market import times
from edgora.wire.market.transactions import LiveServer, OpenTask


@dataclass(slots=True)
class _Room:
    """How the room of one server is used and wanted, in fuel."""

    free: int
    of_packs: int = 0
    of_short_tasks: int = 0
    waiting: int = 0
    """The weight of the waiting tasks that would fit if there were no packs. It is counted until all room is wanted."""
    first_waiting: int = 0
    """The weight of the oldest of these."""

    @property
    def without_packs(self) -> int:
        return self.free + self.of_packs

    @property
    def for_packs(self) -> int:
        """The most that packs may hold while tasks lack room."""
        shared = self.without_packs + self.of_short_tasks
        return shared - max(shared // 2, self.first_waiting)

    def takes_pack(self, weight: int) -> bool:
        return weight <= self.free - self.waiting or weight <= min(self.free, self.for_packs - self.of_packs)


class _Queue:
    """The offers that have been OPEN since `opened_by_ms` or longer, beside the room of each of the `sellers`.

    If there is such a pack, all tasks count, because even the youngest keeps it waiting.
    """

    def __init__(
        self,
        execution: Execution,
        placements: PlacementCache,
        sellers: Sequence[LiveServer],
        opening_ms: int,
        opened_by_ms: int,
    ) -> None:
        self._execution, self._placements, self._sellers = execution, placements, sellers
        self._start_ms = opening_ms + execution.params.proposal_ms + execution.params.slack_ms
        self.rooms = {seller.id: _Room(rules.room_of(seller)) for seller in sellers}
        self._packs_of, state = Counter[bytes](), execution.state
        for offer_id in state.assigned:
            self._count_running(state.tasks[offer_id])
        front = [state.tasks[offer_id] for _, offer_id in state.open[: sweeps.most_misses(execution)]]
        waiting = [*front, *(task for task in sweeps.further_tasks(execution) if task.order > front[-1].order)]
        self._packs = [task for task in waiting if task.offer.is_channel and task.opened_ms <= opened_by_ms]
        for task in waiting:
            if not task.offer.is_channel and (self._packs or task.opened_ms <= opened_by_ms):
                self._count_waiting(task)

    def _count_running(self, task: Task) -> None:
        offer, run = task.offer, task.run
        assert task.executor is not None
        room = self.rooms.get(task.executor) or _Room(0)
        if offer.is_channel:
            self._packs_of[offer.ue] += 1
            room.of_packs += task.weight
        elif not run.cores or times.promised_ms(offer.fuel_limit, offer.run_ms, run.speed, run.cores) <= times.LONG_MS:
            room.of_short_tasks += task.weight

    def _count_waiting(self, task: Task) -> None:
        for seller in self.takers(task):
            room = self.rooms[seller.id]
            if room.waiting <= room.without_packs:
                weight = rules.pair_weight(self.as_open(task), seller)
                if weight <= room.without_packs:
                    room.waiting, room.first_waiting = room.waiting + weight, room.first_waiting or weight

    def takers(self, task: Task) -> Iterator[LiveServer]:
        """The servers that could run the task in time, if they had room."""
        for index, time_ms in self._placements.servers_for(self._execution, task, self._sellers):
            if self._start_ms + time_ms <= task.offer.deadline_ms:
                yield self._sellers[index]

    def as_open(self, task: Task) -> OpenTask:
        """Call `takers` first."""
        return self._placements.open_task(task)

    def packs(self) -> list[Task]:
        """The packs that wait, in their turns."""
        ahead, turns = self._packs_of.copy(), {}
        for pack in self._packs:
            turns[pack.offer_id] = ahead[pack.offer.ue]
            ahead[pack.offer.ue] += 1
        return sorted(self._packs, key=lambda pack: turns[pack.offer_id])


def in_turns(
    execution: Execution, placements: PlacementCache, sellers: Sequence[LiveServer], opening_ms: int
) -> dict[bytes, OpenTask]:
    """The packs that a round may place, by offer id. Each is open to one server, on which they all fit together.

    That is its source if possible, because a channel is worth having for being near.
    """
    if not execution.state.open_packs:
        return {}
    queue, chosen = _Queue(execution, placements, sellers, opening_ms, execution.now_ms), {}
    by_id, lightest = {seller.id: seller for seller in sellers}, {s.id: rules.slot_weight(s) for s in sellers}
    for task in queue.packs():
        takers = [seller for seller in queue.takers(task) if lightest[seller.id] <= queue.rooms[seller.id].free]
        pack, source = queue.as_open(task), by_id.get(task.offer.source)
        for seller in nearest_first(execution, pack, takers, source):
            room, weight = queue.rooms[seller.id], rules.pair_weight(pack, seller)
            if room.takes_pack(weight):
                room.free, room.of_packs = room.free - weight, room.of_packs + weight
                chosen[task.offer_id] = replace(pack, excluded=tuple(sorted({*pack.excluded, *by_id} - {seller.id})))
                break
    return chosen


def nearest_first(
    execution: Execution, pack: OpenTask, takers: Sequence[LiveServer], source: LiveServer | None
) -> list[LiveServer]:
    def rank(seller: LiveServer) -> tuple[bool, bool, bool, int]:
        # A user must reach a pack's server, and a stranger could close each pack for free.
        is_stranger = execution.rules.standings and not execution.counts(seller.id)
        is_troubled = _is_troubled(execution, pack, seller.id)
        return seller is not source, is_troubled, is_stranger, -rules.pair_value(pack, seller, source)

    return sorted(takers, key=rank)


def _is_troubled(execution: Execution, pack: OpenTask, server: int) -> bool:
    is_banned = server in banned(execution, pack)
    return is_banned or is_unreached(execution, server) or standing.is_last(execution, server)


class WantedRoom(NamedTuple):
    """How much of the room that a server's packs hold is wanted, in fuel. The second amount is a part of the first."""

    of_idle: int
    """From packs that get no calls."""
    of_used: int
    """Also from packs that get few. These keep their share beside tasks, and do not all go for one large pack."""


def wanted_room(
    execution: Execution, placements: PlacementCache, server: int, now_ms: int, waited_ms: int
) -> WantedRoom:
    """What the offers that have waited for `waited_ms` lack on this server."""
    sellers = execution.sellers()
    if not execution.state.open or all(seller.id != server for seller in sellers):
        return WantedRoom(0, 0)
    placements.drop_if_stale(execution, sellers)
    queue = _Queue(execution, placements, sellers, now_ms, now_ms - waited_ms)
    room = queue.rooms[server]
    for_tasks = max(0, room.waiting - room.free) if room.waiting else 0
    beyond_share = max(0, min(for_tasks, room.of_packs - room.for_packs))
    weights = (
        rules.pair_weight(queue.as_open(pack), seller)
        for pack in queue.packs()
        for seller in queue.takers(pack)
        if seller.id == server
    )
    weight = next((weight for weight in weights if weight <= room.without_packs), 0)
    for_pack = max(0, weight - room.free) if weight else 0
    is_modest = 2 * weight <= room.without_packs + room.of_short_tasks
    return WantedRoom(max(for_tasks, for_pack), max(beyond_share, for_pack * is_modest))
