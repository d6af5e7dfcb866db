"""Whatever a program needs, the attempts reach it in few steps, or say that it cannot be had."""

import random
from itertools import product
from typing import NamedTuple

import pytest

from edgora.client.maps.sizing import Measured
from edgora.client.programs.ladder import AttemptLimits, Ladder, Limit, Needs
from edgora.wire.market.times import promised_ms, transfer_ms
from edgora.wire.tasks.runtimes import PAGE

SPEED = 3 * 10**9
TOP = AttemptLimits(fuel=2400 * SPEED, memory_pages=32_768, output_bytes=2**28)
LADDER = Ladder(top=TOP, speed=SPEED, start_pages=256, input_bytes=0)


class Climb(NamedTuple):
    rungs: list[AttemptLimits]
    ended: bool


def climb(ladder: Ladder, needs: Needs, rung: AttemptLimits | None = None) -> Climb:
    """Run a program that takes its memory first and writes last. It only ever asks for one byte too many."""
    rungs = []
    rung = rung or ladder.first()
    while rung is not None:
        rungs.append(rung)
        met: Limit
        if needs.memory_bytes > rung.memory_pages * PAGE:
            met, seen = "memory", Needs(0, rung.memory_pages * PAGE + 1, 0, 0)
        elif needs.fuel > rung.fuel:
            met, seen = "fuel", needs._replace(fuel=rung.fuel, output_bytes=0)
        elif needs.output_bytes > rung.output_bytes:
            met, seen = "output", needs._replace(output_bytes=rung.output_bytes + 1)
        else:
            return Climb(rungs, ended=True)
        rung = ladder.above(rung, met, seen)
    return Climb(rungs, ended=False)


@pytest.mark.parametrize("seconds", [1, 5, 50])
def test_an_ordinary_program_loses_a_third_of_a_second(seconds: int) -> None:
    wasted, _ = climb(LADDER, Needs(seconds * SPEED, 50 * 2**20, 10**6, 0)).rungs
    assert wasted.fuel <= SPEED // 3


def test_any_program_ends_unless_it_needs_more_than_the_top() -> None:
    draw = random.Random(1)
    for _ in range(1000):
        needs = Needs(*(int(2 ** draw.uniform(0, bits)) for bits in (44, 32, 29)), run_ms=0)
        rungs, ended = climb(LADDER, needs)
        fits = needs.fuel <= TOP.fuel and needs.memory_bytes <= 2**31 and needs.output_bytes <= TOP.output_bytes
        assert ended == fits, needs
        assert len(rungs) <= 7, needs
        assert all(given <= most for rung in rungs for given, most in zip(rung, TOP, strict=True))
        if fits:
            assert len(climb(LADDER, needs, LADDER.first(needs, same_input=True)).rungs) == 1, needs


def test_a_limit_that_the_user_set_is_given_at_once_and_never_raised() -> None:
    ladder = Ladder(
        top=TOP._replace(memory_pages=20_000), speed=SPEED, start_pages=1, input_bytes=0, fixed=frozenset(["memory"])
    )
    (rung,), ended = climb(ladder, Needs(1, 2**31, 0, 0))
    assert (rung.memory_pages, ended) == (20_000, False)


def test_a_map_sizes_its_tasks_by_what_is_certified_whatever_the_logs_say() -> None:
    honest, fooled = Measured(LADDER), Measured(LADDER)
    for sizer, run_ms in ((honest, 3), (fooled, 10**9)):
        sizer.learn(1, Needs(10**7, 2**28, 0, run_ms, spent=10**6, too_little_bytes=2**28), is_cut_short=True)
        for _ in range(1_000):
            sizer.learn(1, Needs(10**7, 1, 0, run_ms, spent=10**6), is_cut_short=False)
    assert fooled.rung([None]) == honest.rung([None])
    assert fooled.count(None, is_plenty=True) == honest.count(None, is_plenty=True) > 1
    assert fooled.rung([None]).memory_pages * PAGE > 2**28


def test_no_way_up_the_ladder_leads_past_the_deadline() -> None:
    for deadline_ms, uplink, is_paced in product((3_500, 9_000, 30_000, 300_000), (10**6, 10**8), (False, True)):
        ladder, run_ms = LADDER.within(deadline_ms, 600_000, uplink, is_paced=is_paced)
        rungs, needs = [ladder.first()], Needs(0, 0, 0, 0)
        for rung in rungs:
            running_ms = promised_ms(rung.fuel, run_ms, SPEED, not is_paced)
            assert running_ms + transfer_ms(rung.output_bytes, uplink) < deadline_ms
            rungs.extend(filter(None, (ladder.above(rung, met, needs) for met in ("fuel", "memory", "output"))))
        assert max(rung.fuel for rung in rungs) == ladder.top.fuel
