"""The schedule of a map, in a seeded world of servers that lose, delay and cut short its tasks. No platform runs."""

import heapq
import random
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import count

import pytest

from edgora.client.maps.schedule import Attempt, Ending, Recalled, Schedule, Seen
from edgora.client.maps.sizing import Measured, Place, Unit
from edgora.client.programs.ladder import AttemptLimits, Ladder, Needs
from support.plugins.sizes import sized

SPEED = 10**9
MS = SPEED // 1000
"""The fuel of a millisecond. A unit of fuel costs one wei."""
LADDER = Ladder(top=AttemptLimits(600 * SPEED, 32_768, 2**28), speed=SPEED, start_pages=1, input_bytes=0)
LEDGER_MS = 50


@dataclass
class World:
    """Each item is its own fuel. A negative one crashes the task that has it."""

    items: Iterable[int]
    seed: int = 0
    ordered: bool = True
    budget: int | None = None
    start_fuel: int = MS
    item_bytes: int = 10
    loss: float = 0
    is_stalled: Callable[[Attempt], bool] = lambda _: False
    recalled: tuple[Recalled, ...] = ()
    now_ms: int = 0
    read: int = 0
    paid: int = 0
    ahead: int = 0
    results: list[tuple[int, object]] = field(default_factory=list)
    started: list[Attempt] = field(default_factory=list)

    def run(self, stop_after: int | None = None) -> "World":
        self.rng, self.events, self.order, self.reserved = random.Random(self.seed), [], count(), {}
        schedule = self.schedule = Schedule(
            lambda: Measured(LADDER), window=8, ordered=self.ordered, budget=self.budget, recalled=self.recalled
        )
        items = iter(self.items)
        while True:
            while schedule.wants():
                if (fuel := next(items, None)) is None:
                    schedule.end()
                else:
                    schedule.add(Unit(Place(self.read), fuel, self.item_bytes, b""))
                    self.read += 1
            self.ahead = max(self.ahead, self.read - len(self.results))
            for verb, attempt in schedule.actions(self.now_ms):
                getattr(self, verb)(attempt)
            if schedule.has_result:
                while taken := schedule.take():
                    self.results.append((taken[0].item, taken[1]))
                if stop_after is not None and len(self.results) >= stop_after:
                    return self
                continue
            if schedule.error or (schedule.is_done and not schedule.live):
                return self
            wait_ms = schedule.wait_ms(self.now_ms)
            assert self.events or wait_ms is not None, "the map hangs"
            if wait_ms is not None and (not self.events or self.now_ms + wait_ms < self.events[0][0]):
                self.now_ms += wait_ms
            else:
                self.now_ms, _, event = heapq.heappop(self.events)
                event()
            assert self.budget is None or self.paid + sum(self.reserved.values()) <= self.budget

    def after(self, ms: int, event: Callable[[], object]) -> None:
        heapq.heappush(self.events, (self.now_ms + ms, next(self.order), event))

    def start(self, attempt: Attempt) -> None:
        rung = attempt.rung
        if attempt.allowance is not None and rung.fuel > attempt.allowance:
            rung = rung._replace(fuel=attempt.allowance)
            if attempt.least_fuel is None or rung.fuel < attempt.least_fuel:
                self.after(1, lambda: self.schedule.short_of_money(attempt, ValueError("no money")))
                return
        self.started.append(attempt)
        self.reserved[attempt] = rung.fuel
        self.after(LEDGER_MS, lambda: self.schedule.accepted(attempt, self.now_ms, rung.fuel, rung))
        if self.is_stalled(attempt):
            ending, ms = Ending(failure=TimeoutError(), is_lost=True, server=0), 600_000
        elif self.rng.random() < self.loss:
            ending, ms = Ending(failure=TimeoutError(), is_lost=True, server=0), 500
        else:
            ending = self.compute(attempt, rung.fuel)
            ms = ending.cost // MS + self.rng.randrange(100)
        self.after(2 * LEDGER_MS + ms, lambda: self.end(attempt, ending))

    def compute(self, attempt: Attempt, limit: int) -> Ending:
        fuel, outcomes, failed = self.start_fuel, [], {}
        for unit in attempt.units:
            if outcomes and fuel >= limit // 2:
                break
            fuel += abs(unit.payload)
            if unit.payload < 0 or fuel > limit:
                fuel, outcomes = min(fuel, limit), []
                failed = {"failure": ValueError(), "met": None if unit.payload < 0 else "fuel"}
                break
            outcomes.append(f"of {unit.place.item}")
        return Ending(outcomes, needs=Needs(fuel, 0, len(outcomes), 0), cost=fuel, most=fuel, **failed)

    def end(self, attempt: Attempt, ending: Ending) -> None:
        if self.reserved.pop(attempt, None) is not None:
            self.paid += ending.cost
            self.schedule.ended(attempt, self.now_ms, ending)

    def check(self, attempt: Attempt) -> None:
        running_ms = self.now_ms - attempt.accepted_ms
        seen = Seen(0, is_silent=False, running_ms=running_ms, fuel=0 if self.is_stalled(attempt) else running_ms * MS)
        self.after(10, lambda: self.schedule.seen(attempt, self.now_ms, seen))

    def cancel(self, attempt: Attempt) -> None:
        self.after(LEDGER_MS, lambda: self.end(attempt, Ending(failure=ValueError(), cost=7, most=7)))

    @property
    def indices(self) -> list[int]:
        return [index for index, _ in self.results]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(30, 60)))
def test_each_item_comes_once_within_the_budget_whatever_servers_do(seed: int) -> None:
    rng = random.Random(seed)
    usual = rng.choice([1_000, MS, 100 * MS, 2_000 * MS])
    items = [rng.choices([usual, 30_000 * MS, -1], [200, 1, 1])[0] for _ in range(rng.randrange(300))]
    stalls = random.Random(seed)
    fates: dict[Attempt, bool] = {}
    world = World(
        items,
        seed,
        ordered=rng.random() < 0.5,
        budget=rng.choice([None, sum(map(abs, items)) // 2, 2 * sum(map(abs, items))]),
        loss=rng.choice([0, 0.1]),
        is_stalled=lambda attempt: fates.setdefault(attempt, stalls.random() < 0.05),
    ).run()
    assert len(set(world.indices)) == len(world.indices)
    assert not world.ordered or world.indices == list(range(len(world.indices)))
    assert len(world.indices) == len(items) or (world.budget is not None and world.schedule.error)
    assert world.schedule.spending.cost == world.paid
    for index, outcome in world.results:
        if isinstance(outcome, TimeoutError):
            assert sum(unit.place.item == index for attempt in world.started for unit in attempt.units) >= 4
            continue
        assert outcome == f"of {index}" if items[index] > 0 else isinstance(outcome, ValueError)


def test_twenty_thousand_trivial_items_take_few_tasks() -> None:
    world = World([10_000] * 20_000).run()
    assert world.indices == list(range(20_000))
    assert len(world.started) <= 16


def test_items_of_a_second_keep_every_server_busy_and_waste_nothing() -> None:
    world = World([1_000 * MS] * 64).run()
    assert max(len(attempt.units) for attempt in world.started) <= 2
    assert all(attempt.rung.fuel > 2 * SPEED for attempt in world.started[1:]), "a long task gets a core of its own"
    assert world.schedule.wasted == 0
    assert world.now_ms < 1.5 * 64_000 / 8


def test_a_dear_start_is_shared_by_many_items() -> None:
    world = World([MS] * 5_000, start_fuel=3_000 * MS).run()
    assert len(world.started) < 60


def test_items_that_get_dearer_waste_nothing() -> None:
    assert World([index * 20_000 for index in range(5_000)]).run().schedule.wasted == 0


@pytest.mark.parametrize(("fuel", "size", "most"), [(1_000 * MS, 10, 70), (100, 8 * 2**20, 40)])
def test_an_endless_map_reads_only_a_little_ahead_of_a_missing_result(fuel: int, size: int, most: int) -> None:
    world = World((20_000 * MS if index == 30 else fuel for index in count()), item_bytes=size).run(stop_after=200)
    assert world.ahead <= most


def test_a_straggler_is_started_elsewhere_and_its_cost_is_shown() -> None:
    world = World([500 * MS] * 40, is_stalled=lambda attempt: attempt.start == 0 and attempt.avoid is None).run()
    assert world.indices == list(range(40))
    assert [attempt.avoid for attempt in world.started if attempt.start == 0] == [None, 0]
    assert (world.schedule.repeated, world.schedule.wasted) == (1, 7)
    assert world.now_ms < 15_000


def test_a_server_that_was_away_is_no_straggler_for_that_time() -> None:
    class Restarting(World):
        def check(self, attempt: Attempt) -> None:
            running_ms = self.now_ms - attempt.accepted_ms
            is_away = running_ms < 12_000
            seen = Seen(0, is_away, running_ms, fuel=max(0, running_ms - 13_000) * MS, is_stranded=is_away)
            self.after(10, lambda: self.schedule.seen(attempt, self.now_ms, seen))

    world = Restarting([500 * MS] * 40 + [18_000 * MS] + [500 * MS] * 40).run()
    assert world.schedule.repeated == 0


def test_a_task_that_is_late_because_its_item_is_dear_is_not_repeated() -> None:
    assert World([100 * MS] * 30 + [50_000 * MS]).run().schedule.repeated == 0


def test_a_pack_that_every_server_loses_fails_after_three_repeats() -> None:
    world = World([MS], loss=1).run()
    assert (len(world.started), type(world.results[0][1])) == (4, TimeoutError)


def test_a_budget_below_one_reserve_is_used_up_before_the_map_stops() -> None:
    world = World([10 * MS] * 100, budget=500 * MS).run()
    assert world.schedule.error is not None
    assert len(world.results) >= 40


def test_recalled_tasks_are_taken_up_and_only_the_gaps_are_started() -> None:
    rung = AttemptLimits(SPEED, 1, 2**20)
    recalled = (Recalled(0, 3, rung, 0, b"a"), Recalled(5, 9, rung, 0, b"b"), Recalled(11, 20, rung, 0, b"too long"))
    world = World([MS] * 14, recalled=recalled).run()
    assert world.indices == list(range(14))
    fresh = [unit.place.item for attempt in world.started if attempt.recalled is None for unit in attempt.units]
    assert sorted(fresh) == [3, 4, 9, 10, 11, 12, 13]
