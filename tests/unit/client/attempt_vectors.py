"""What the engine of maps decides after an attempt, for the JavaScript client to decide alike."""

from collections.abc import Iterator
from itertools import product
from typing import Any

from msgspec.structs import asdict

from edgora.client.maps.schedule import Ending, Schedule
from edgora.client.maps.sizing import Declared, Place, Unit
from edgora.client.programs.ladder import AttemptLimits, Ladder, Needs
from edgora.client.programs.tops import payable_run_ms
from edgora.client.tasks.losses import blames_source, is_lost, may_repeat
from edgora.wire.market.transactions import MarketParams
from edgora.wire.reasons import SENTENCES

SPEED, MIB = 10**9, 2**20
LIMITS = {"fuel": "fuel", "memory": "memoryPages", "output": "outputBytes"}
NEEDS = (
    Needs(4_000, MIB, 100, 0, 0),
    Needs(2 * SPEED, 400 * MIB, 40 * MIB, 2_000, SPEED // 2, 256 * MIB),
    Needs(SPEED, 4_096 * MIB, 1_024 * MIB, 80_000, 20 * SPEED),
)


def tasks_sent(reason: str | None, deadline_ms: int | None) -> int:
    """For work whose every task ends without a result."""
    schedule = Schedule(lambda: Declared(SPEED), window=1, repeats=may_repeat(deadline_ms))
    schedule.add(Unit(Place(0), None, 0, b""))
    while not schedule.has_result:
        ((_, attempt),) = schedule.actions(0)
        schedule.accepted(attempt, 0, 0, attempt.rung)
        schedule.ended(attempt, 0, Ending(failure=TimeoutError(), is_lost=is_lost(reason)))
    return schedule.tasks


def losses() -> Iterator[dict[str, Any]]:
    for reason, deadline_ms in product((*SENTENCES, None), (None, 60_000)):
        yield {
            "reason": reason,
            "deadlineMs": deadline_ms,
            "tasks": tasks_sent(reason, deadline_ms),
            "blamesSource": blames_source(reason),
        }


def ladders() -> Iterator[dict[str, Any]]:
    deadlines = (None, *product((700, 2_000, 30_000, 700_000), (28_000, 600_000), (12_500_000,), (False, True)))
    for seconds, fixed, needs, deadline in product((1, 30, 2_400), ((), *zip(LIMITS)), NEEDS, deadlines):
        top = AttemptLimits(seconds * SPEED, 32_768, 256 * MIB)
        ladder = Ladder(top=top, speed=SPEED, start_pages=17, input_bytes=10_000, fixed=frozenset(fixed))
        ladder, run_ms = ladder.within(*deadline[:3], is_paced=deadline[3]) if deadline else (ladder, None)
        first, names = ladder.first(), ("fuel", "memoryBytes", "outputBytes", "runMs", "spent", "tooLittleBytes")
        given = {LIMITS[limit]: _rung(top)[LIMITS[limit]] for limit in fixed}
        yield {
            "ladder": {"top": _rung(top), "fixed": given, "speed": SPEED, "startPages": 17, "inputBytes": 10_000},
            "deadline": deadline,
            "runMs": run_ms,
            "needs": dict(zip(names, needs, strict=True)),
            "first": [_rung(rung) for rung in (first, ladder.first(needs), ladder.first(needs, same_input=True))],
            "above": {name: _rung(ladder.above(first, met, needs)) for met, name in LIMITS.items()},
            "steps": ladder.fuel_steps(first),
        }


def vouchers() -> Iterator[dict[str, Any]]:
    for exit_delay_s, deadline_ms in product((1_300, 2_400, 7_200), (None, 30_000, 3_000_000)):
        params = MarketParams(exit_delay_s=exit_delay_s)
        yield {
            "params": asdict(params),
            "deadlineMs": deadline_ms,
            "runMs": payable_run_ms(params, 600_000, deadline_ms),
        }


def _rung(rung: AttemptLimits | None) -> Any:
    return rung and dict(zip(LIMITS.values(), rung, strict=True))
