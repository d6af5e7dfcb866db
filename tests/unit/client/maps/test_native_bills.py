"""What a native map signs, against servers whose times are known."""

import random
from dataclasses import dataclass, field, replace

import pytest

from edgora.client.maps.schedule import Ending, Schedule
from edgora.client.maps.sizing import Place, Timed, Unit, needs_of_one, with_timing
from edgora.client.programs.earlier_packs import EarlierPack, fuel_to_repeat, pack_name
from edgora.client.programs.history import Known
from edgora.client.programs.ladder import AttemptLimits, Needs, TimedLadder
from edgora.wire.tasks.environments import FUEL_PER_MS

LADDER = TimedLadder(
    top=AttemptLimits(600_000 * FUEL_PER_MS, 2**14, 2**26), speed=1000 * FUEL_PER_MS, start_pages=0, input_bytes=0
)
UNEVEN = {
    "a long tail": lambda chance, _: chance.lognormvariate(-1, 1.5),
    "one in ten is dear": lambda chance, _: 9 if chance.random() < 0.1 else 0.1,
    "rising": lambda _, place: 3 * place**2,
    "falling": lambda _, place: 3 * (1 - place) ** 2,
    "a grid": lambda _, place: (0.03, 0.3, 2.7)[int(6 * place) % 3],
}


@dataclass
class Function:
    """A native function whose items are their own milliseconds, with what a journal would keep of it."""

    start_ms: int
    known: Known | None = None
    earlier: dict = field(default_factory=dict)

    def map(self, items, slowness=1, ladder=LADDER):
        """Return the milliseconds that each task has signed, and those that went into its results."""
        sizer = Timed(ladder, known=self.known, stops_in_time=True, earlier=self.earlier)
        schedule, tasks, added = Schedule(lambda: sizer, window=8), [], 0
        while not schedule.is_done:
            if schedule.wants() and added < len(items):
                schedule.add(Unit(Place(added), slowness * items[added], 1, b"", likeness=str(items[added]).encode()))
                added += 1
            elif schedule.wants():
                schedule.end()
            elif actions := schedule.actions(0):
                schedule.accepted(actions[0].attempt, 0, 0, actions[0].attempt.rung)
            elif not schedule.take():
                assert tasks or len(schedule.live) == 1, "one task probes"
                ending, useful_ms = self.run(attempt := schedule.live[0])
                schedule.ended(attempt, 0, ending)
                tasks.append((attempt.rung.fuel // FUEL_PER_MS, useful_ms))
        return tasks

    def run(self, attempt):
        signed_ms, (first, *others) = attempt.rung.fuel // FUEL_PER_MS, [unit.payload for unit in attempt.units]
        done, stop_ms = 1, 0.75 * signed_ms - 20
        used_ms = useful_ms = first_ms = self.start_ms + first
        if first_ms >= signed_ms:
            return Ending(failure=TimeoutError(), met="fuel", needs=Needs(attempt.rung.fuel, 0, 0, signed_ms, 0)), 0
        for ms in others:
            if used_ms < stop_ms and (used_ms := min(used_ms + ms, 1.125 * stop_ms)) < 1.125 * stop_ms:
                done, useful_ms = done + 1, used_ms
        needs = Needs(round(used_ms * FUEL_PER_MS), 0, done, round(used_ms), 0)
        needs = with_timing(needs, done, round(1e6 * (used_ms - first_ms)))
        self.known = Known(needs_of_one(done, needs), ended=True, same_input=False)
        again = fuel_to_repeat(round(useful_ms * FUEL_PER_MS), attempt.rung.fuel, was_repeat=attempt.span.is_earlier)
        name = pack_name(attempt.start, [unit.likeness for unit in attempt.units[:done]])
        self.earlier = (newest := {name: EarlierPack(again, self.known.needs.fuel)}) | self.earlier | newest
        return Ending([None] * done, needs=needs), round(useful_ms)


def times_the_work(tasks):
    """Return the bill beyond 0.1 s a task, as a multiple of the work."""
    return sum(signed - 100 for signed, _ in tasks) / sum(useful for _, useful in tasks)


def drawn(kind, count, mean_ms, seed):
    chance = random.Random(seed)
    return [mean_ms * UNEVEN[kind](chance, place / count) + chance.random() for place in range(count)]


def test_a_first_map_of_small_calls_is_one_task():
    assert Function(15).map([0.01] * 100) == [(2000, 16)]


@pytest.mark.slow
@pytest.mark.parametrize("start_ms", [15, 200, 600, 3000])
@pytest.mark.parametrize("call_ms", [0.01, 3, 80, 900, 20_000])
def test_from_its_second_use_the_bill_follows_the_work(start_ms, call_ms):
    for before in (1, 40):
        for count in (1, 7, 300):
            (function := Function(start_ms)).map([call_ms] * before)
            assert times_the_work(function.map([call_ms] * count)) <= 2.5, (before, count)


@pytest.mark.slow
@pytest.mark.parametrize("kind", UNEVEN)
@pytest.mark.parametrize("mean_ms", [20, 200, 2000])
def test_uneven_items_that_have_run_before_get_their_own_times(kind, mean_ms):
    for count in (15, 60, 200):
        (function := Function(20)).map(items := drawn(kind, count, mean_ms, seed=count))
        for slowness in (1.2, 0.85, 1):
            assert times_the_work(function.map(items, slowness)) <= 2.5, (count, slowness)


def test_a_dear_start_does_not_keep_equal_items_in_the_small_packs_of_a_first_map():
    function, items = Function(3000), [10] * 95
    assert len(function.map(items)) > 4 * len(function.map(items))


def test_the_users_own_fuel_limit_holds_for_packs_that_have_run_before():
    (function := Function(20)).map(items := drawn("a grid", 15, 2000, seed=1))
    assert {signed for signed, _ in function.map(items, ladder=replace(LADDER, fixed={"fuel"}))} == {600_000}


def test_a_server_cannot_raise_the_time_of_a_pack_again_and_again():
    (function := Function(20)).map(items := drawn("a grid", 15, 2000, seed=1))
    bills = [sum(signed for signed, _ in function.map(items, slowness)) for slowness in (1.2, 1.4, 1.4)]
    assert bills == sorted(bills, reverse=True)


def test_earlier_times_are_dropped_when_they_no_longer_hold():
    (function := Function(20)).map(items := drawn("a grid", 200, 2000, seed=1))
    assert times_the_work(function.map(items, slowness=1 / 10)) < 5, "with the earlier times it would be over 15"


def test_a_call_that_was_cut_off_is_not_taken_for_a_dear_start():
    needs = with_timing(Needs(1500 * FUEL_PER_MS, 0, 1, 1500, 0), 1, further_ns=900 * 10**6)
    assert needs_of_one(1, needs).run_ms == 600
