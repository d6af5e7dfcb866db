"""What must hold in every case, and the margins that remain.

stake   No server that keeps to the rules loses stake. One that has crashed may lose what the task was worth.
gain    On average over the draws, no deviation gains the faulty more than honest work.
user    No user that keeps to the rules pays more than it signed, twice, or for nothing. A verified result is right.
end     Every task ends, and all that is owed is paid.
"""

from collections.abc import Callable, Iterator, Sequence
from fractions import Fraction
from typing import NamedTuple

from edgora.client.amounts import format_money
from edgora.deploy.cheats.program import FUEL_LIMIT
from edgora.deploy.cheats.scenes import FAULTY, Scene
from edgora.deploy.cheats.script import Actor, Deviation
from edgora.deploy.cheats.steps import CANCEL, PROGRAM, STEPS
from edgora.deploy.cheats.trial import Outcome
from edgora.deploy.simulated.echo_runner import SPIN_SPEED

__all__ = ["MARGINS", "Case", "Margin", "Weighed", "bound_of", "gain_of", "margins_of", "violations"]

Case = tuple[Deviation, ...]
Weighed = Sequence[tuple[Fraction, Outcome]]
"""The outcome of each branch of the draws, with its probability."""

_COST_OF_ORDINARY = Fraction(3, 4)
_COST_OF_SLOW = Fraction(1, 8)
"""The most that a processor may cost, as a share of what ordinary code earns on it, if honest work is to pay."""


class Margin(NamedTuple):
    """A gain that the rules knowingly leave."""

    name: str
    share: Fraction
    """Its bound, as a share of the price of the task's fuel limit."""
    deviations: frozenset[str]
    """It applies to a case with one of these; if there are none, to every case."""


MARGINS = (Margin("messages take other times", Fraction(1, 100), frozenset()),)


def margins_of(case: Case) -> list[Margin]:
    return [margin for margin in MARGINS if not margin.deviations or margin.deviations & set(map(str, case))]


def bound_of(case: Case) -> Fraction:
    return sum((margin.share for margin in margins_of(case)), Fraction())


def _without(case: Case, *actors: Actor) -> Case:
    return tuple(deviation for deviation in case if STEPS[deviation.step].actor not in actors)


def gain_of(case: Case, outcomes_of: Callable[[Case], Weighed]) -> Fraction:
    """Return what a case gains beyond honest work, as a share of the task's worth.

    That is the most among free and dear processors, and among a user that is an outsider and one that is in league.
    """
    outcomes = outcomes_of(case)
    is_slow = any(deviation.step == PROGRAM.name for deviation in case)
    comparisons = [(_without(case, Actor.FAULTY_SERVER), False)]
    if all(outcome.got == "right" for _, outcome in outcomes):  # else a user saves money by ordering nothing
        comparisons.append((_without(case, Actor.FAULTY_SERVER, Actor.FAULTY_USER), True))
    return max(
        _income(outcomes, cost, with_user=with_user) - _income(outcomes_of(honest), cost, with_user=with_user)
        for honest, with_user in comparisons
        for cost in (Fraction(), _COST_OF_SLOW if is_slow else _COST_OF_ORDINARY)
    )


def _income(outcomes: Weighed, cost: Fraction, *, with_user: bool) -> Fraction:
    total = Fraction()
    for weight, outcome in outcomes:
        wei = sum(outcome.earned[server] - outcome.fined[server] for server in FAULTY) - with_user * outcome.bill
        computed = Fraction(sum(outcome.busy_s[server] for server in FAULTY)) * SPIN_SPEED / FUEL_LIMIT
        total += weight * (Fraction(wei, outcome.worth or 1) - cost * computed)
    return total


def violations(scene: Scene, case: Case, outcome: Outcome) -> Iterator[tuple[str, str]]:
    """Yield the name of each property but `gain` that an outcome breaks, with how it does."""
    if not outcome.is_resolved:
        yield "end", "a task or a payment is still open after four hours"
    for server, wei in sorted(outcome.fined.items()):
        if server not in outcome.deviants and wei > (outcome.worth if server in outcome.crashed else 0):
            who = (
                f"server {server}, which has only crashed," if server in outcome.crashed else f"honest server {server}"
            )
            yield "stake", f"{who} is fined {format_money(wei)} for a task of {format_money(outcome.worth)}"
    if case == _without(case, Actor.FAULTY_USER) and (wrong := _wrong_to_user(scene, case, outcome)):
        yield "user", wrong


def _wrong_to_user(scene: Scene, case: Case, outcome: Outcome) -> str | None:
    bill = format_money(outcome.bill)
    if outcome.got == "false" and scene.verify:
        return "the user gets a false result as verified"
    if outcome.bill > outcome.signed:
        return f"the user pays {bill}, and has agreed to {format_money(outcome.signed)}"
    if outcome.paid_tasks > 1:
        return f"the user pays {bill} for {outcome.paid_tasks} tasks, and has asked for one"
    if outcome.bill and outcome.got == "false" and outcome.was_audited:
        return f"the user pays {bill} for a false result that was audited"
    # A stopped run is paid if the user has stopped it, or its program needs more time than it has paid for.
    may_stop = any(each.step == CANCEL.name or each == (PROGRAM.name, "endless") for each in case)
    if outcome.bill and (outcome.got == "nothing" or (outcome.got == "stopped" and not may_stop)):
        return f"the user pays {bill} and gets no result"
    return None
