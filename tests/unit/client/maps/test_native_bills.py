"""What a native map signs, against servers whose times are known."""

import pytest

from edgora.client.maps.schedule import Ending, Schedule
from edgora.client.maps.sizing import Place, Timed, Unit, needs_of_one, with_timing
from edgora.client.programs.history import Known
from edgora.client.programs.ladder import AttemptLimits, Needs, TimedLadder
from edgora.wire.tasks.environments import FUEL_PER_MS

LADDER = TimedLadder(
    top=AttemptLimits(600_000 * FUEL_PER_MS, 2**14, 2**26), speed=1000 * FUEL_PER_MS, start_pages=0, input_bytes=0
)


def mapped(count, start_ms, call_ms, known=None):
    """Return the signed and the used milliseconds of each task, and what the map has learnt."""
    sizer, tasks, added = Timed(LADDER, known=known, stops_in_time=True), [], 0
    schedule = Schedule(lambda: sizer, window=8)
    while count:
        for _ in range(min(schedule.wants(), count - added)):
            schedule.add(Unit(Place(added), None, 1, b""))
            added += 1
        if added < count and schedule.wants():
            continue
        while actions := schedule.actions(0):
            schedule.accepted(actions[0].attempt, 0, 0, actions[0].attempt.rung)
        assert tasks or len(schedule.live) == 1, "one task probes"
        attempt = schedule.live[0]
        signed_ms = attempt.rung.fuel // FUEL_PER_MS
        done = max(1, min(len(attempt.units), int((0.75 * signed_ms - start_ms) / call_ms)))
        used_ms = min(signed_ms, round(start_ms + done * call_ms))
        needs = Needs(used_ms * FUEL_PER_MS, 0, done, used_ms, 0)
        ending = Ending(failure=TimeoutError(), met="fuel", needs=needs)
        if used_ms < signed_ms:
            ending = Ending([None] * done, needs=with_timing(needs, done, round(1e6 * (done - 1) * call_ms)))
            known = Known(needs_of_one(done, ending.needs), ended=True, same_input=False)
        schedule.ended(attempt, 0, ending)
        tasks.append((signed_ms, used_ms if ending.outcomes else 0))
        while schedule.take():
            count, added = count - 1, added - 1
    return tasks, known


def test_a_first_map_of_small_calls_is_one_task():
    assert mapped(100, 15, 0.01)[0] == [(2000, 16)]


@pytest.mark.parametrize("start_ms", [15, 200, 600, 3000])
@pytest.mark.parametrize("call_ms", [0.01, 3, 80, 900, 20_000])
def test_from_its_second_use_the_bill_follows_the_work(start_ms, call_ms):
    for before in (1, 40):
        for count in (1, 7, 300):
            tasks, _ = mapped(count, start_ms, call_ms, mapped(before, start_ms, call_ms)[1])
            assert sum(signed for signed, _ in tasks) <= sum(2.5 * used + 100 for _, used in tasks), (before, tasks)


def test_a_call_that_was_cut_off_is_not_taken_for_a_dear_start():
    needs = with_timing(Needs(1500 * FUEL_PER_MS, 0, 1, 1500, 0), 1, further_ns=900 * 10**6)
    assert needs_of_one(1, needs).run_ms == 600
