"""What must hold in every case.

stake   No server that keeps to the rules loses stake, not even one that has crashed.
gain    On average over the draws, no deviation gains the faulty more than honest work.
user    No user that keeps to the rules pays more than it signed, twice, or for nothing. A verified result is right.
turn    Users that hold room and pay little keep no other user waiting for more than ten seconds.
pay     Unless an accident happens, an honest server is paid for the packs that it has served, and is never late.
ban     An honest server comes last for an honest user only by a task of that user, and not by a liar other than its source.
audit   A sampled audit earns more than it costs.
copy    Where sources work ahead, an honest holder keeps the copy that it has signed for a paid result.
ahead   No node delivers the result of a task that is never ordered. It takes little of a source's time or a holder's disk.
secret  Nobody outside a user's limit can decrypt.
end     Every task ends, and all that is owed is paid.
restart A market that is restored from its snapshot executes each block like one that never stopped.
"""

from collections.abc import Callable, Iterator
from fractions import Fraction

from edgora.client.amounts import format_money
from edgora.lab.cheats.margins import COST_OF_ORDINARY, rests_on_its_word
from edgora.lab.cheats.neighbours import NEIGHBOUR
from edgora.lab.cheats.outcomes import Case, Outcome, Weighed
from edgora.lab.cheats.program import CALLS, FUEL_LIMIT, KINDS
from edgora.lab.cheats.scenes import FAULTY, Scene
from edgora.lab.cheats.script import Actor
from edgora.lab.cheats.steps import ADVERT, CANCEL, DEADLINE, DOUBT, FUNCTION, LIMIT, PROGRAM, RUN, SIGNED, STEPS
from edgora.lab.platform_sim.echo_runner import SPIN_SPEED
from edgora.wire.tasks.packs import START_FUEL

_COST_OF_SLOW = Fraction(1, 16)
"""`COST_OF_ORDINARY` for a program that is slow for its fuel."""
_LONGEST_WAIT_MS = 10_000
_MOST_EARLY_COPIES, _MOST_UNPAID_S = 64, 2.01
"""The bounds of market.md 5. Only one faulty server is trusted, and the user has one account."""


def _without(case: Case, *actors: Actor) -> Case:
    return tuple(deviation for deviation in case if STEPS[deviation.step].actor not in actors)


def gain_of(case: Case, outcomes_of: Callable[[Case], Weighed], *, beyond_unpaid_work: bool = False) -> Fraction:
    """Return what a case gains beyond honest work, as a share of the task's worth.

    That is the most among free and dear processors, and among a user that is an outsider and one that is in league.
    """
    outcomes, ways = outcomes_of(case), dict(case)
    if NEIGHBOUR.name in ways and len(case) > 1:  # the draws for their tasks are not weighed, so luck would decide
        return Fraction()
    comparisons = [(outcomes_of(_without(case, Actor.FAULTY_SERVER)), False)]
    with_honest_user = outcomes_of(_without(case, Actor.FAULTY_SERVER, Actor.FAULTY_USER))
    # A user also saves money by ordering less, or if its friend computes for less. Neither takes from anybody.
    # Nor does an audit of fewer calls, which follows from a shorter last pack.
    buys_alike = all(each.got == "right" and each.executor not in FAULTY for _, each in (*outcomes, *with_honest_user))
    buys_alike &= len({len(each.results) for _, each in (*outcomes, *with_honest_user)}) == 1
    has_same_packs = _assignments(outcomes) == _assignments(with_honest_user)
    if buys_alike and (DOUBT.name not in ways or has_same_packs):
        comparisons.append((with_honest_user, True))
    return max(
        _income(outcomes, cost, with_user=with_user)
        - _income(honest, cost, with_user=with_user, without_losses=beyond_unpaid_work)
        for honest, with_user in comparisons
        for cost in (Fraction(), _COST_OF_SLOW if PROGRAM.name in ways else COST_OF_ORDINARY)
    )


def _assignments(outcomes: Weighed) -> set[tuple[int, ...]]:
    return {tuple(outcome.executors) for _, outcome in outcomes}


def _income(outcomes: Weighed, cost: Fraction, *, with_user: bool, without_losses: bool = False) -> Fraction:
    total = Fraction()
    for weight, outcome in outcomes:
        worth = outcome.worth or 1
        total -= weight * Fraction(with_user * (outcome.bill + outcome.neighbours_bill), worth)
        for server in FAULTY:
            runs_ms = (round(1000 * run_s) for run_s in outcome.runs_s[server])
            costs = [cost * run_ms * SPIN_SPEED / 1000 / outcome.fuel_limit for run_ms in runs_ms]
            if without_losses:  # a server is paid for one run of each task at most
                paid_for = sum(sorted(costs, reverse=True)[: max(1, outcome.paid_tasks)], Fraction())
                pay = max(outcome.run_pay[server], outcome.earned[server] - outcome.fees[server])
                costs = [min(paid_for, Fraction(pay, worth))]
            total += weight * (Fraction(outcome.earned[server] - outcome.fined[server], worth) - sum(costs))
    return total


def violations(scene: Scene, case: Case, outcome: Outcome) -> Iterator[tuple[str, str]]:
    """Yield the name of each property but `gain` that an outcome breaks, with how it does."""
    if not outcome.is_resolved:
        yield "end", "a task or a payment is still open after an hour"
    if outcome.restart_differences:
        yield "restart", outcome.restart_differences[0]
    if outcome.forbidden_readers:
        yield "secret", f"server {min(outcome.forbidden_readers)} can decrypt an input that is for members only"
    if outcome.has_lost_result:
        yield "copy", "an honest holder no longer has the copy that it has signed"
    if scene.is_ahead and (wrong := _wrong_ahead(scene, outcome)):
        yield "ahead", wrong
    for server, wei in sorted(outcome.fined.items()):
        if server not in outcome.deviants and wei:
            who = (
                f"server {server}, which has only crashed," if server in outcome.crashed else f"honest server {server}"
            )
            yield "stake", f"{who} is fined {format_money(wei)} for a task of {format_money(outcome.worth)}"
    if scene.is_native and dict(case).keys() == {FUNCTION.name} and 100 * outcome.bill < 99 * _price_of_run(outcome):
        yield "gain", f"a function has its runs for {format_money(outcome.bill)}"
    if dict(case).keys() == {NEIGHBOUR.name} and outcome.longest_wait_ms > _LONGEST_WAIT_MS:
        yield "turn", f"the user waits {outcome.longest_wait_ms // 1000} s for a server"
    elif dict(case).keys() == {NEIGHBOUR.name} and outcome.got == "nothing":
        yield "turn", "the user gets no result"
    if case == _without(case, Actor.ACCIDENT) and (wrong := _wrong_to_server(outcome)):
        yield "pay", wrong
    for server, price in sorted(outcome.sampled_price.items()):
        if outcome.audit_pay[server] < COST_OF_ORDINARY * price:
            pay = format_money(outcome.audit_pay[server])
            yield "audit", f"server {server} gets {pay} for auditing runs of {format_money(price)}"
    is_faulty_user = any(STEPS[step].actor is Actor.FAULTY_USER for step, _ in case if step != NEIGHBOUR.name)
    if not is_faulty_user and (wrong := _wrong_to_user(scene, case, outcome)):
        yield "user", wrong
    is_undisturbed = not is_faulty_user and case == _without(case, Actor.ACCIDENT)
    for source, server, cause in sorted(outcome.setbacks):
        if server not in FAULTY and (source, server) not in outcome.ran_for_user and cause != "DIFFERED":
            yield "ban", f"honest server {server} is {cause} for a user whose task it never had"
        elif server not in FAULTY and source not in FAULTY and is_undisturbed and cause != "LATE":
            yield "ban", f"honest server {server} has the ban {cause} for an honest user at an honest source"


def _price_of_run(outcome: Outcome) -> float:
    """What the time of the last executor is worth."""
    runs_s = [] if outcome.executor is None else outcome.runs_s[outcome.executor]
    return outcome.worth * min(1, max(runs_s, default=FUEL_LIMIT) * SPIN_SPEED / FUEL_LIMIT)


def _wrong_ahead(scene: Scene, outcome: Outcome) -> str | None:
    if outcome.most_early_copies > _MOST_EARLY_COPIES:
        return f"an honest holder keeps {outcome.most_early_copies} results that have no task"
    if outcome.executors:
        return None
    if outcome.got != "nothing":
        return "the user gets a result of a task that was never assigned"
    unpaid_s = sum(outcome.runs_s.get(scene.source, ()))
    if scene.source not in FAULTY and unpaid_s > _MOST_UNPAID_S:
        return f"honest server {scene.source} computes {unpaid_s:.1f} s for a user whose task is never assigned"
    return None


def _wrong_to_server(outcome: Outcome) -> str | None:
    for pack in outcome.unpaid_packs:
        return f"honest server {pack.server} is not paid for a pack with {pack.answers} answers"
    for server in sorted(outcome.late_servers - FAULTY):
        return f"honest server {server} counts as late"
    return None


def _wrong_to_user(scene: Scene, case: Case, outcome: Outcome) -> str | None:
    bill = format_money(outcome.bill)
    if outcome.got == "false" and scene.verify:
        return "the user gets a false result as verified"
    if outcome.bill > outcome.signed:
        return f"the user pays {bill}, and has agreed to {format_money(outcome.signed)}"
    if scene.channel:
        return _wrong_in_channel(case, outcome)
    # A native server can say that a limit was met. What is left of the signed total then buys another's attempt.
    false_limits = sum(server in outcome.deviants for server in outcome.executors) * (
        LIMIT.name in dict(case) and not scene.verify
    )
    if outcome.paid_tasks > scene.tasks + false_limits:
        return f"the user pays {bill} for {outcome.paid_tasks} tasks, and has asked for {scene.tasks}"
    if outcome.paid & outcome.false & outcome.audited:
        return f"the user pays {bill} for a false result that was audited"
    if rests_on_its_word(scene, outcome):
        return None
    bought = {outcome.got_for.get(task, "nothing") for task in outcome.paid if scene.tasks > 1} or {outcome.got}
    if outcome.bill and ("nothing" in bought or ("stopped" in bought and not _may_be_stopped(case))):
        return f"the user pays {bill} and gets no result"
    return None


def _wrong_in_channel(case: Case, outcome: Outcome) -> str | None:
    ways = dict(case)
    each = KINDS[ways.get(PROGRAM.name, "ordinary")].fuel + START_FUEL
    overstates = ways.get(RUN.name) in {"all-fuel", "made-up"}  # only an audit finds that, as with any task
    if outcome.paid_fuel > CALLS * each and not overstates:
        return f"the user pays for {outcome.paid_fuel:,} fuel, and its calls take {CALLS * each:,}"
    # A call that fails ends the channel before any doubt. And what a server makes up twice is the same both times.
    is_doubted = DOUBT.name in ways and DOUBT.name in outcome.reached
    is_found_out = is_doubted or (SIGNED.name in ways and ways.get(RUN.name) != "made-up")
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
