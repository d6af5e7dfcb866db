"""What a native map is billed, against servers whose times are known."""

import random
from collections import Counter
from dataclasses import replace
from unittest.mock import Mock, patch

import pytest

from edgora.client.functions.guest import packs as guest
from edgora.client.maps.schedule import Ending, Schedule, Seen
from edgora.client.maps.sizing import Declared, Measured, Place, Unit
from edgora.client.programs.ladder import NATIVE_MARGIN, AttemptLimits, Ladder, Needs
from edgora.wire.tasks.environments import FUEL_PER_MS
from edgora.wire.tasks.runtimes import PAGE
from support.plugins.sizes import sampled, sized

SECOND = 1000 * FUEL_PER_MS
LADDER = Ladder(
    top=AttemptLimits(600 * SECOND, 2**15, 2**28), speed=SECOND, start_pages=0, input_bytes=0, is_native=True
)
UNEVEN = {
    "a long tail": lambda chance, _: 100 ** chance.random(),
    "one in ten is dear": lambda chance, _: 100 if chance.random() < 0.1 else 1,
    "rising": lambda _, place: 100**place,
    "falling": lambda _, place: 100**-place,
    "a grid": lambda _, place: (1, 10, 100)[int(6 * place) % 3],
}


def run_pack(units, stop):
    """Return the units that the guest begins, on a clock that counts their fuel."""
    begun, state = [], Mock(has_changed=lambda **_: False)
    with (
        patch.object(guest.Pack, "_mark"),
        patch.multiple(
            guest,
            time=Mock(monotonic_ns=lambda: sum(unit.payload for unit in begun)),
            answer=lambda _, unit: begun.append(unit) or [0],
            part=lambda _: Mock(State=lambda *_: state),
            parts={"science": None},
            loaded=[None],
            load_function=lambda: None,
            finish=lambda _: None,
        ),
    ):
        guest.Pack(stop, 0).run(units, writes=False)
    return begun


def run_map(items, *, dawdles=False, ladder=LADDER):
    """Return the fuel of each task, and how often each item began."""
    schedule, bills, starts, now_ms = Schedule(lambda: Measured(ladder), window=8, repeats=False), [], Counter(), 0
    for index, fuel in enumerate(items):
        schedule.add(Unit(Place(index), fuel, 1, b""))
    schedule.end()
    while not schedule.is_done:
        if actions := schedule.actions(now_ms := now_ms + 1_000):
            schedule.accepted(actions[0].attempt, now_ms, 0, actions[0].attempt.rung)
        elif not schedule.take():
            attempt = schedule.live[0]
            begun = run_pack(attempt.units, attempt.rung.fuel // NATIVE_MARGIN)
            used, done = SECOND // 50 + sum(unit.payload for unit in begun), len(begun)
            starts.update(unit.place for unit in begun)
            bills.append(attempt.rung.fuel if dawdles else min(used, attempt.rung.fuel))
            ending = Ending([None] * done) if used <= attempt.rung.fuel else Ending(failure=TimeoutError(), met="fuel")
            told = bills[-1] if dawdles else min(used, attempt.rung.fuel)
            schedule.ended(attempt, now_ms, ending._replace(needs=Needs(told, 0, done, 0, 0)))
    return bills, starts


@pytest.mark.parametrize("kind", UNEVEN)
@pytest.mark.parametrize("count", sampled([6, 15, 60, 200]))
@pytest.mark.slow
def test_new_items_that_differ_a_hundredfold_cost_little_more_than_they_use(kind, count):
    for seed in range(sized(2, 5)):
        chance = random.Random(seed)
        weights = [UNEVEN[kind](chance, place / count) for place in range(count)]
        bills, _ = run_map([round(30 * SECOND * weight / sum(weights)) for weight in weights])
        assert sum(bills) <= 1.5 * 30 * SECOND


def test_no_item_starts_a_third_time():
    _, starts = run_map([SECOND // 100] * 50 + [500 * SECOND] + [SECOND // 100] * 50)
    assert max(starts.values()) == 2


def test_a_server_that_bills_every_limit_does_not_raise_the_next():
    bills, _ = run_map([SECOND // 100] * 100, dawdles=True)
    assert max(bills) == 30 * SECOND


def test_memory_starts_from_the_size_of_an_item():
    sizer = Measured(replace(LADDER, is_native=False, held_bytes=1_000))
    assert sizer.rung([Unit(Place(0), None, 200 * 2**20, b"")]).memory_pages * PAGE > 3 * 200 * 2**20


@pytest.mark.parametrize("packs", [8, 50])
def test_copies_add_at_most_a_fifth_though_every_task_after_the_first_seems_slow(packs):
    schedule, now_ms = Schedule(lambda: Declared(SECOND), window=8), 0
    for index in range(packs):
        schedule.add(Unit(Place(index), None, 1, b"", group=None, limits=AttemptLimits(SECOND, 1, 1)))
    schedule.end()
    while not schedule.is_done or schedule.live:
        actions = schedule.actions(now_ms)
        for verb, attempt in actions:
            if verb == "start":
                schedule.accepted(attempt, now_ms, 0, attempt.rung)
            elif verb == "check":
                schedule.seen(attempt, now_ms, Seen(0, is_silent=False, running_ms=10**9))
        if not actions and not schedule.take():
            attempt, now_ms = schedule.live[0], now_ms + 10_000
            schedule.ended(attempt, attempt.accepted_ms + 100, Ending([None], needs=Needs(SECOND, 0, 0, 0), cost=1))
    assert packs < schedule.spending.cost <= 1.2 * packs
