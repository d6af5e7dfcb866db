"""Decides whose tasks and packs get room when there is too little for all (market.md 4).

The account that holds least goes first. Among equals it is the one that has waited longest since it was last served; under
version 6, the one with the higher price, then the older task. The first in line that fits nowhere reserves its room on
one server. `sweeps` says how far a long line is followed.

A preferred policy decides alone until a task is overdue. Then the line says which tasks enter a round, and the policy
still says where they run.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from heapq import heapify, heappop, heappush
from itertools import chain, islice

from msgspec.structs import replace

from edgora.market.model import rules
from edgora.market.model.execution import Execution
from edgora.market.model.records import RoundRecord, Task
from edgora.market.tasks import checkers, packs, soonest, sweeps
from edgora.market.tasks.placements import PlacementCache
from edgora.wire.market import times
from edgora.wire.market.transactions import LiveServer, Offer, OpenTask, RoundInstance

_USUAL_OUTPUT = 2 * 2**20
_MISSES_PER_ACCOUNT = 2
"""In a long queue, so that one account's tasks cannot use up the search."""
_OVERDUE_MS = 2_000


def apply_to(execution: Execution, sellers: Sequence[LiveServer]) -> bool:
    """Whether the line chooses the tasks of the next round."""
    return _are_due(execution, sellers, (offer_id for _, offer_id in execution.state.open[:1]), execution.now_ms)


def bind_plans(execution: Execution, round_: RoundRecord) -> bool:
    """Whether a plan that leaves out a task of this round would skip somebody's turn."""
    instance = round_.instance
    return _are_due(execution, instance.servers, (task.offer_id for task in instance.tasks), round_.opened_ms)


def _are_due(execution: Execution, sellers: Sequence[LiveServer], offer_ids: Iterable[bytes], now_ms: int) -> bool:
    if not (execution.rules.accounts_take_turns and soonest.core_sellers(execution, sellers)):
        return False
    if not execution.params.prefer:
        return True
    tasks = filter(None, map(execution.state.tasks.get, offer_ids))
    return execution.rules.turns_under_preference and any(task.opened_ms + _OVERDUE_MS <= now_ms for task in tasks)


def next_tasks(
    execution: Execution, placements: PlacementCache, sellers: Sequence[LiveServer], opening_ms: int, most: int
) -> list[OpenTask]:
    """The tasks whose turn it is. Greedy's plan places them all, so no task's value can take another's room."""
    line, closes_ms = _Line(execution, placements, sellers, opening_ms), opening_ms + execution.params.proposal_ms
    for task in line:
        line.place(task)
        if len(line.narrow) == most:
            return line.narrow
    if (line.is_scarce and not execution.params.prefer) or line.wide == line.narrow:
        return line.narrow
    # All fit, though not all on their best server. Who goes where is then left to the plans.
    table = rules.round_table(RoundInstance(0, closes_ms, execution.params.slack_ms, tuple(line.wide), tuple(sellers)))
    return line.wide if len(rules.greedy(table).pairs) == len(line.wide) else line.narrow


def likely_server(execution: Execution, offer_id: bytes, offer: Offer) -> int | None:
    """The server that would get a new task if nothing else happened first. None if the line would not decide that."""
    sellers = execution.sellers()
    if execution.state.open or not (soonest.measured_sellers(execution, sellers) and apply_to(execution, sellers)):
        return None
    line = _Line(execution, PlacementCache(), sellers, execution.now_ms)
    line.place(Task(offer_id, offer, 0, execution.now_ms))
    return line.first_choice


def pass_over_unwanted(execution: Execution, placements: PlacementCache) -> None:
    """In a long queue, send accounts from the front to the back if no server would take their next tasks even when idle.

    Such offers are free. They would stay at the front until they expire, and the search would reach no other's turn.
    """
    state = execution.state
    if state.sweep is None or not execution.events or not apply_to(execution, sellers := execution.sellers()):
        return
    placements.drop_if_stale(execution, sellers)
    line = _Line(execution, placements, sellers, execution.now_ms)
    for _, ue in state.queues.line[: sweeps.most_misses(execution)]:
        queue, skipped = state.queues.tasks[ue], state.skipped_of(ue)
        if not any(line.is_wanted(state.tasks[entry[-1]]) for entry in (queue[0], *queue[skipped + 1 : skipped + 2])):
            state.send_to_back(ue, skipped + 1)


class _Line:
    """The OPEN tasks in their turns. Each call of `place` changes what an account holds, and so who comes next."""

    def __init__(
        self, execution: Execution, placements: PlacementCache, sellers: Sequence[LiveServer], opening_ms: int
    ) -> None:
        self._execution, self._placements, self._sellers = execution, placements, sellers
        self._start_ms = opening_ms + execution.params.proposal_ms + execution.params.slack_ms
        self._loads = soonest.Loads(execution, sellers, soonest.measured_sellers(execution, sellers))
        self._by_id = {seller.id: seller for seller in sellers}
        self._slots = {seller.id: max(1, rules.slot_weight(seller)) for seller in sellers}
        self._held, self._of_long_runs = Counter[bytes](), Counter[int]()
        """The slots that each account holds, and the room that long runs hold on each server."""
        self._reserved: int | None = None
        self._admits_short_runs = False
        self.is_scarce = False
        """Whether a task is left waiting for room."""
        self.narrow: list[OpenTask] = []
        """The placed tasks, each open only to the soonest servers that had room in its turn."""
        self.first_choice: int | None = None
        """Where greedy puts the task that was placed last."""
        self.wide: list[OpenTask] = []
        """The same, also open to servers that earlier tasks of this round have filled."""
        for offer_id in execution.state.assigned:
            task = execution.state.tasks[offer_id]
            if task.executor in self._by_id:
                self._hold(task.offer, self._by_id[task.executor], task.weight)

    def __iter__(self) -> Iterator[Task]:
        examined = set()
        for task in chain(self._front(), sweeps.further_tasks(self._execution)):
            if task.order not in examined and self._placements.servers_for(self._execution, task, self._sellers):
                if all(self._loads.rooms[server] < slot for server, slot in self._slots.items()):
                    self.is_scarce = True
                    return
                examined.add(task.order)
                yield task

    def _front(self) -> Iterator[Task]:
        """Yield the tasks in their turns, until too many of them have not been placed."""
        state, queues, misses = self._execution.state, self._execution.state.queues, Counter[bytes]()
        has_memory, misses_left = self._execution.rules.bounded_search, sweeps.most_misses(self._execution)

        def head(ue: bytes, place: int, since: int) -> tuple[int, tuple[int, ...], bytes, int]:
            return self._held[ue], (since,) if has_memory else queues.tasks[ue][place][:2], ue, place

        # Accounts that hold nothing are in the order of the index, so each is fetched only when the one before is.
        listed = self._held.keys() & queues.tasks.keys() if has_memory else set(queues.tasks)
        unlisted = (head(ue, 0, since) for since, ue in queues.line if ue not in listed)
        heads = [*(head(ue, 0, queues.waiting_since[ue]) for ue in listed), *islice(unlisted, 1)]
        heapify(heads)  # no two have the same order
        while heads and misses_left:
            held, (since, *_), ue, place = heappop(heads)
            for following in islice(unlisted, 1):
                heappush(heads, following)
            yield state.tasks[queues.tasks[ue][place][-1]]
            if self._held[ue] > held:
                since = state.meta.order + len(self.narrow)
            else:
                misses[ue], misses_left = misses[ue] + 1, misses_left - 1
            if state.sweep is not None and misses[ue] == _MISSES_PER_ACCOUNT:
                self.is_scarce = True
            elif place + 1 < len(queues.tasks[ue]):
                heappush(heads, head(ue, (place or state.skipped_of(ue)) + 1, since))
        self.is_scarce |= bool(heads)

    def _takers(self, task: Task) -> list[LiveServer]:
        options = self._placements.servers_for(self._execution, task, self._sellers)
        return [self._sellers[index] for index, ms in options if self._start_ms + ms <= task.offer.deadline_ms]

    def is_wanted(self, task: Task) -> bool:
        """Whether some server would take the task if it had nothing else."""
        takers, seen = self._takers(task), self._placements.open_task(task)
        return any(rules.pair_weight(seen, seller) <= min(seller.capacity, seller.credit) for seller in takers)

    def place(self, task: Task) -> None:
        offer, takers = task.offer, self._takers(task)
        seen = self._placements.open_task(task)
        free = [seller for seller in takers if self._has_room(offer, seen, seller)]
        if not free:
            if self._reserved is None:
                self._reserve(seen, takers)
            return
        if offer.is_channel:
            soon = packs.nearest_first(self._execution, seen, free, self._by_id.get(offer.source))[:1]
        else:  # a generous limit on the output says nothing about the time
            usual = replace(seen, output_octets=min(seen.output_octets, _USUAL_OUTPUT))
            soon = self._loads.soonest(usual, free, offer)
        self.first_choice = soon[0].id
        self._hold(offer, soon[0], rules.pair_weight(seen, soon[0]))
        self._loads.add(seen, soon[0], is_pack=offer.is_channel)
        had_room = [seller for seller in takers if rules.pair_weight(seen, seller) <= rules.room_of(seller)]
        self.narrow.append(soonest.only_on(seen, soon, among=had_room))
        judged = self._loads.with_last([*free, *(seller for seller in takers if seller.id == self._reserved)])
        self.wide.append(soonest.only_on(seen, soon, among=had_room if offer.is_channel else judged))

    def _has_room(self, offer: Offer, seen: OpenTask, seller: LiveServer) -> bool:
        if seller.id == self._reserved and (not self._admits_short_runs or _is_long(offer, seller)):
            return False
        room = self._loads.rooms[seller.id]
        return max(offer.fuel_limit, self._slots[seller.id]) <= room and rules.pair_weight(seen, seller) <= room

    def _reserve(self, task: OpenTask, takers: Sequence[LiveServer]) -> None:
        """Close the server that lacks least. While the task must wait for long runs anyway, short ones may still pass."""
        lacks = [
            (max(0, weight + self._of_long_runs[seller.id] - whole), weight - self._loads.rooms[seller.id], seller.id)
            for seller in takers
            if (weight := rules.pair_weight(task, seller)) <= (whole := min(seller.capacity, seller.credit))
        ]
        if lacks:
            for_long_runs, _, self._reserved = min(lacks)
            self._admits_short_runs, self.is_scarce = for_long_runs > 0, True

    def _hold(self, offer: Offer, seller: LiveServer, weight: int) -> None:
        """Slots are rounded, because a server's credit grows, and like tasks must still count alike."""
        slot = self._slots[seller.id]
        self._held[offer.ue] += max(1, (weight + slot // 2) // slot) * (1 + checkers.wanted_for(self._execution, offer))
        self._of_long_runs[seller.id] += weight * _is_long(offer, seller)


def _is_long(offer: Offer, seller: LiveServer) -> bool:
    promised_ms = times.promised_ms(offer.fuel_limit, offer.run_ms, seller.speed, seller.cores)
    return promised_ms > (times.OPEN_MS if offer.is_channel else times.LONG_MS)
