"""What must hold in every case, and the margins that remain.

stake   No server that keeps to the rules loses stake, not even one that has crashed.
gain    On average over the draws, no deviation gains the faulty more than honest work.
user    No user that keeps to the rules pays more than it signed, twice, or for nothing. A verified result is right.
end     Every task ends, and all that is owed is paid.
"""

from collections.abc import Callable, Iterator, Sequence
from fractions import Fraction
from typing import NamedTuple

from edgora.client.amounts import format_money
from edgora.deploy.cheats.program import CALLS, FUEL_LIMIT, KINDS
from edgora.deploy.cheats.scenes import FAULTY, Scene
from edgora.deploy.cheats.script import Actor, Deviation
from edgora.deploy.cheats.steps import ADVERT, CANCEL, DEADLINE, DOUBT, FUNCTION, PROGRAM, RUN, SIGNED, STEPS
from edgora.deploy.cheats.trial import Outcome
from edgora.deploy.simulated.echo_runner import SPIN_SPEED
from edgora.wire.tasks.packs import START_FUEL

__all__ = ["MARGINS", "UNPAID_WORK", "Case", "Margin", "Weighed", "gain_of", "margins_of", "violations"]

Case = tuple[Deviation, ...]
Weighed = Sequence[tuple[Fraction, Outcome]]
"""The outcomes of the draws, with their probabilities."""

_COST_OF_ORDINARY = Fraction(3, 4)
_COST_OF_SLOW = Fraction(1, 16)
"""The most that a processor may cost, as a share of what ordinary code earns on it, if honest work is to pay."""


class Margin(NamedTuple):
    """A gain that the rules knowingly leave (docs/roles.md)."""

    name: str
    share: Fraction
    """Its bound, as a share of the price of the task's fuel limit."""
    needs: tuple[str, ...]
    """It applies to a case that has a step or a deviation from each of these lists. A scene may have "verify"."""


_ON_ITS_WORD = Margin(
    "a native result that is not verified rests on its server's word",
    Fraction(1),
    ("native-unverified", "run:made-up run:stopped-early seal limit"),
)
MARGINS = (
    _ON_ITS_WORD,
    Margin("a stop or a draw comes a moment later", Fraction(3, 100), ("cancel deadline dispute",)),
    Margin(
        "a server declines a run, and is paid as its auditor",
        Fraction(1, 10),
        ("program verify", "run:bad-input run:unavailable run:no-key result:never"),
    ),
    Margin(
        "a source stalls an executor that stops or gets no help",
        Fraction(1, 2),
        ("executor:stopped upload-again", "input files module"),
    ),
    Margin("half a second after a cancel is paid", Fraction(1, 8), ("cancel", "run")),
    Margin("an auditor is told a right run by its friend", Fraction(2, 5), ("audit:copied", "dispute program run")),
    Margin(
        "the faulty stall until one of them gets a paid audit",
        Fraction(1, 2),
        ("dispute program verify", "audit-input audit-files audit-module"),
    ),
    Margin(
        "an auditor waits longer for a rebooted executor, and is the first to be paid",
        Fraction(1, 2),
        ("dispute program verify", "audited-executor", "audit-advert:no-uplink"),
    ),
    Margin("a user ends a pack, and the next goes to a faulty server", Fraction(1, 2), ("call",)),
)
UNPAID_WORK = "a server leaves out a run that would not have paid"
"""The margin whose bound is computed for each case: what honest work would have lost on such runs."""


def margins_of(scene: Scene, case: Case) -> list[Margin]:
    names = {*map(str, case), *dict(case), "verify" if scene.verify else ""}
    if scene.is_native:
        names.add("native-verified" if scene.verify else "native-unverified")
    return [margin for margin in MARGINS if all(names.intersection(needed.split()) for needed in margin.needs)]


def _without(case: Case, *actors: Actor) -> Case:
    return tuple(deviation for deviation in case if STEPS[deviation.step].actor not in actors)


def gain_of(case: Case, outcomes_of: Callable[[Case], Weighed], *, beyond_unpaid_work: bool = False) -> Fraction:
    """Return what a case gains beyond honest work, as a share of the task's worth.

    That is the most among free and dear processors, and among a user that is an outsider and one that is in league.
    """
    outcomes = outcomes_of(case)
    comparisons = [(outcomes_of(_without(case, Actor.FAULTY_SERVER)), False)]
    with_honest_user = outcomes_of(_without(case, Actor.FAULTY_SERVER, Actor.FAULTY_USER))
    # A user also saves money by ordering nothing, or if its friend computes for less. Neither takes from anybody.
    if all(each.got == "right" and each.executor not in FAULTY for _, each in (*outcomes, *with_honest_user)):
        comparisons.append((with_honest_user, True))
    return max(
        _income(outcomes, cost, with_user=with_user)
        - _income(honest, cost, with_user=with_user, without_losses=beyond_unpaid_work)
        for honest, with_user in comparisons
        for cost in (Fraction(), _COST_OF_SLOW if PROGRAM.name in dict(case) else _COST_OF_ORDINARY)
    )


def _income(outcomes: Weighed, cost: Fraction, *, with_user: bool, without_losses: bool = False) -> Fraction:
    total = Fraction()
    for weight, outcome in outcomes:
        worth = outcome.worth or 1
        total -= weight * Fraction(with_user * outcome.bill, worth)
        for server in FAULTY:
            costs = [cost * round(1000 * run_s) * SPIN_SPEED / 1000 / FUEL_LIMIT for run_s in outcome.runs_s[server]]
            if without_losses:  # a server is paid for one run at most
                costs = [
                    min(max(costs, default=Fraction()), Fraction(outcome.earned[server] - outcome.fees[server], worth))
                ]
            total += weight * (Fraction(outcome.earned[server] - outcome.fined[server], worth) - sum(costs))
    return total


def violations(scene: Scene, case: Case, outcome: Outcome) -> Iterator[tuple[str, str]]:
    """Yield the name of each property but `gain` that an outcome breaks, with how it does."""
    if not outcome.is_resolved:
        yield "end", "a task or a payment is still open after an hour"
    for server, wei in sorted(outcome.fined.items()):
        if server not in outcome.deviants and wei:
            who = (
                f"server {server}, which has only crashed," if server in outcome.crashed else f"honest server {server}"
            )
            yield "stake", f"{who} is fined {format_money(wei)} for a task of {format_money(outcome.worth)}"
    if scene.is_native and dict(case).keys() == {FUNCTION.name} and 100 * outcome.bill < 99 * outcome.worth:
        yield "gain", f"a function has its runs for {format_money(outcome.bill)}"
    if case == _without(case, Actor.FAULTY_USER) and (wrong := _wrong_to_user(scene, case, outcome)):
        yield "user", wrong


def _wrong_to_user(scene: Scene, case: Case, outcome: Outcome) -> str | None:
    bill = format_money(outcome.bill)
    if outcome.got == "false" and scene.verify:
        return "the user gets a false result as verified"
    if outcome.bill > outcome.signed:
        return f"the user pays {bill}, and has agreed to {format_money(outcome.signed)}"
    if scene.channel:
        return _wrong_in_channel(case, outcome)
    if outcome.paid_tasks > 1:
        return f"the user pays {bill} for {outcome.paid_tasks} tasks, and has asked for one"
    if outcome.bill and outcome.got == "false" and outcome.was_audited:
        return f"the user pays {bill} for a false result that was audited"
    if _ON_ITS_WORD in margins_of(scene, case):
        return None
    if outcome.bill and (outcome.got == "nothing" or (outcome.got == "stopped" and not _may_be_stopped(case))):
        return f"the user pays {bill} and gets no result"
    return None


def _wrong_in_channel(case: Case, outcome: Outcome) -> str | None:
    ways = dict(case)
    each = KINDS[ways.get(PROGRAM.name, "ordinary")].fuel + START_FUEL
    overstates = ways.get(RUN.name) in {"all-fuel", "made-up"}  # only an audit finds that, as with any task
    if outcome.paid_fuel > CALLS * each and not overstates:
        return f"the user pays for {outcome.paid_fuel:,} fuel, and its calls take {CALLS * each:,}"
    is_found_out = DOUBT.name in ways or SIGNED.name in ways
    if outcome.got == "false" and is_found_out and not (outcome.was_warned and any(outcome.fined.values())):
        return "the user doubts a false answer, or it was not the filed one, and its server is not fined"
    if (
        outcome.bill
        and not outcome.was_warned
        and (outcome.got == "nothing" or (outcome.got == "stopped" and not _may_be_stopped(case)))
    ):
        return f"the user pays {format_money(outcome.bill)} and gets no answer"
    return None


def _may_be_stopped(case: Case) -> bool:
    """Whether the pages say that a run without a result costs money here (docs/programs.md)."""
    ways = dict(case)
    # A budget follows the advertised speed, and timings refute an advert only if they differ by over four times.
    has_less_time = DEADLINE.name in ways or ways.get(ADVERT.name) == "faster"
    return (
        CANCEL.name in ways
        or FUNCTION.name in ways
        or ways.get(PROGRAM.name) == "endless"
        or (PROGRAM.name in ways and has_less_time)
    )
