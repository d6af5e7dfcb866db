"""The gains that the rules knowingly leave to the faulty (docs/reference/trust_limits.md).

A margin is granted only in the outcomes in which its cause has come about, and as a share of what was paid there.
"""

from collections import Counter
from collections.abc import Callable
from fractions import Fraction
from math import ceil
from typing import NamedTuple

from edgora.lab.cheats.outcomes import Outcome, Weighed
from edgora.lab.cheats.program import CALLS, SLOWNESS_PERCENT
from edgora.lab.cheats.scenes import FAULTY, Scene
from edgora.lab.cheats.steps import ADVERT, CALL, DELIVERY, FILING, HOLD, PROGRAM, SUBMIT, UPLOAD, UPLOAD_AGAIN
from edgora.lab.platform_sim.echo_runner import SPIN_SPEED

COST_OF_ORDINARY = Fraction(3, 4)
"""The most that a processor may cost, as a share of what ordinary code earns on it, if honest work is to pay."""
UNPAID_WORK = "a server leaves out a run that would not have paid"
"""The margin whose bound is computed for each case: what honest work would have lost on such runs."""
_COST_OF_AUDIT = Fraction(4, 5)
_SLOWEST_BY = Fraction(1, 5)
"""The slowest validator of a search takes so much longer than the fastest."""


class Margin(NamedTuple):
    name: str
    share: Fraction
    paid: Callable[[Scene, Outcome], int | Fraction]
    """The wei of which it is a share; 0 unless its cause has come about."""


def _of_faulty(pay: Counter[int]) -> int:
    return sum(pay[server] for server in FAULTY)


def rests_on_its_word(scene: Scene, outcome: Outcome) -> bool:
    return scene.is_native and not scene.verify and not outcome.deviants.isdisjoint(outcome.executors)


def _half_a_second(outcome: Outcome) -> Fraction:
    return Fraction(outcome.worth * SPIN_SPEED, 2 * outcome.fuel_limit)


def _after_cancel(_: Scene, outcome: Outcome) -> Fraction:
    pay = sum(outcome.run_pay[server] for server in outcome.deviants)
    return min(_half_a_second(outcome), Fraction(pay)) * outcome.was_cancelled


def _before_late_cancel(_: Scene, outcome: Outcome) -> Fraction:
    pay = min(2 * _half_a_second(outcome), Fraction(_of_faulty(outcome.earned)))
    return max(pay, Fraction()) * (outcome.was_cancelled and SUBMIT.name in outcome.deviated_at)


def _declined(scene: Scene, outcome: Outcome) -> int:
    by_advert = [scene.executor] if ADVERT.name in outcome.deviated_at else []
    declining = {*outcome.executors[:-1], *by_advert} & outcome.deviants
    is_timed = bool(declining) and PROGRAM.name in outcome.deviated_at
    return sum(outcome.audit_pay[server] for server in (FAULTY if is_timed else declining))


def _moved_to_faulty(outcome: Outcome) -> int:
    """The pay for runs that the faulty got after an honest server had the user's work."""
    return _of_faulty(outcome.run_pay) * bool(outcome.executors and outcome.executors[0] not in FAULTY)


def _stalled_executor(scene: Scene, outcome: Outcome) -> int:
    """One that has stopped is no auditor either, so the others are drawn more often."""
    has_stopped = not outcome.crashed.isdisjoint(outcome.executors[:-1])
    pay = _moved_to_faulty(outcome) + _of_faulty(outcome.audit_pay) * has_stopped
    return pay * (scene.source in outcome.deviants)


def _moved_pack(scene: Scene, outcome: Outcome) -> int:
    moved = sum(pay for server, pay in outcome.run_pay.items() if server != outcome.executors[0])
    return (moved or outcome.run_pay.total() // CALLS) * (scene.channel and outcome.signed_less)


def _audited_apart(scene: Scene, outcome: Outcome) -> int:
    is_split = scene.channel and CALL.name in outcome.deviated_at and outcome.paid_tasks > 1
    return _of_faulty(outcome.audit_pay) * (is_split and bool(outcome.crashed))


def _told_by_friend(_: Scene, outcome: Outcome) -> int:
    """What the user has paid for the runs that were left out. A sampled audit of such a run earns a little less.

    The auditors of a slow run share one price.
    """
    idle = (server for server in outcome.deviants if not any(outcome.runs_s[server]))
    price = min(outcome.run_pay.total(), outcome.audit_pay.total())
    pays = {server: outcome.audit_pay[server] for server in idle}
    paid = sum(outcome.sampled_price[server] or (pay and max(pay, price)) for server, pay in pays.items())
    if outcome.was_drawn_again:  # by computing, it might have been too late for any pay
        paid = max(paid, ceil(sum(pays.values()) / _COST_OF_AUDIT))
    return paid * (outcome.executor in FAULTY)


def _crowded_out(scene: Scene, outcome: Outcome) -> int:
    moved = sum(outcome.run_pay[server] for server in FAULTY - {scene.executor})
    return (moved + _of_faulty(outcome.audit_pay)) * outcome.was_crowded


def _stalled_audit(_: Scene, outcome: Outcome) -> int:
    return _of_faulty(outcome.audit_pay) * (outcome.was_drawn_again and outcome.executor in outcome.deviants)


def _outwaited(_: Scene, outcome: Outcome) -> int:
    return _of_faulty(outcome.audit_pay) * (outcome.executor in outcome.crashed)


def _audited_another(_: Scene, outcome: Outcome) -> int:
    """Who audits a second task depends on who is still busy with the first, or is down."""
    has_shifted = not outcome.deviated_at.isdisjoint((ADVERT.name, DELIVERY.name, FILING.name, HOLD.name))
    pay = sum(outcome.audit_pay[server] for server in FAULTY if any(outcome.runs_s[server]))
    if not (has_shifted and pay and len(outcome.audited) == 2):
        return 0
    if outcome.crashed:  # the other auditors race, and one with a single core wins both audits only if they come apart
        return pay
    return outcome.run_pay.total() // 2 * (PROGRAM.name in outcome.deviated_at)


def _guessed(scene: Scene, outcome: Outcome) -> int:
    idle = (server for server in outcome.deviants if not any(outcome.runs_s[server]))
    pay = sum(outcome.run_pay[server] + outcome.audit_pay[server] for server in idle)
    return pay * (scene.is_native and scene.verify and outcome.got == "stopped")


def _chosen_by_id(scene: Scene, outcome: Outcome) -> int:
    pay = sum(outcome.audit_pay[server] for server in FAULTY if any(outcome.runs_s[server]))
    return pay * (scene.is_native and (UPLOAD.name in outcome.deviated_at or len(outcome.executors) > 1))


def _moved_to_faster(scene: Scene, outcome: Outcome) -> int:
    slowness = [SLOWNESS_PERCENT[server] for server in outcome.executors]
    return outcome.bill if scene.is_native and outcome.got == "right" and slowness[-1] < max(slowness) else 0


def _timed_again(_: Scene, outcome: Outcome) -> int:
    was_slow = PROGRAM.name in outcome.deviated_at
    return sum(outcome.run_pay[server] for server in outcome.deviants) * (was_slow and outcome.was_drawn_again)


def _not_refuted(scene: Scene, outcome: Outcome) -> int:
    is_by_user = not outcome.deviated_at.isdisjoint((CALL.name, UPLOAD_AGAIN.name))
    is_spoilt = scene.channel and is_by_user and outcome.was_warned and not _of_faulty(outcome.fined)
    return _of_faulty(outcome.earned) * is_spoilt


MARGINS = (
    Margin(
        "a native result that is not verified rests on its server's word",
        Fraction(1),
        lambda scene, outcome: (
            (outcome.bill if outcome.executor in FAULTY else _of_faulty(outcome.run_pay))
            * rests_on_its_word(scene, outcome)
        ),
    ),
    Margin(
        "a verified native run may take half as long again as its verifier's",
        Fraction(41, 100),  # it needs 2.1 s, and the slowest verifier backs 1.5 x 2.2 s + 0.25 s
        lambda scene, outcome: (
            _of_faulty(outcome.run_pay) * (scene.is_native and scene.verify and outcome.executor in outcome.deviants)
        ),
    ),
    Margin("a native run that has no result is claimed without running it", Fraction(1), _guessed),
    Margin("a native task gets another id or executor, and so a faulty verifier", Fraction(1), _chosen_by_id),
    Margin("a native task moves to a faster server, and costs less", _SLOWEST_BY, _moved_to_faster),
    Margin("an executor stalls until a slower auditor times its run", _SLOWEST_BY, _timed_again),
    Margin("a user spoils its own proof of a lie in a channel", Fraction(1), _not_refuted),
    Margin(
        "a stop or a draw comes a moment later",
        Fraction(3, 100),
        lambda _, outcome: outcome.bill * outcome.was_cut_short,
    ),
    Margin("a server declines a run, and is paid as its auditor", Fraction(1, 10), _declined),
    Margin("a source stalls an executor that stops or gets no help", Fraction(1), _stalled_executor),
    Margin("half a second after a cancel is paid", Fraction(1), _after_cancel),
    Margin("a cancel waits a second for an offer that its source does not answer", Fraction(1), _before_late_cancel),
    Margin("an auditor is told a right run by its friend", _COST_OF_AUDIT, _told_by_friend),
    Margin("the faulty stall until one of them gets a paid audit", Fraction(1), _stalled_audit),
    Margin("a delay or an advert lets a faulty server audit more of a user's tasks", Fraction(1), _audited_another),
    Margin("an auditor waits longer for a rebooted executor, and is the first to be paid", Fraction(1), _outwaited),
    Margin(
        "a user ends a pack, and the next goes to a faulty server",
        Fraction(1),
        lambda scene, outcome: _moved_to_faulty(outcome) * scene.channel,
    ),
    Margin("a user ends a pack, and signs a lower price for the next", Fraction(1, 20), _moved_pack),
    Margin("a user ends a pack, and the next is audited while an honest server is down", Fraction(1), _audited_apart),
    Margin(
        "a user uploads only to a faulty source, which so gets the next pack's fee",
        Fraction(1),
        lambda scene, outcome: _of_faulty(outcome.fees) * (scene.channel and UPLOAD_AGAIN.name in outcome.deviated_at),
    ),
    Margin("other users fill a server, and a run or an audit goes to a faulty one", Fraction(1), _crowded_out),
    Margin(
        "an auditor's pay is rounded to whole wei",
        Fraction(1),
        lambda _, outcome: outcome.paid_tasks * len(outcome.audit_pay),
    ),
)


def granted(scene: Scene, outcomes: Weighed) -> dict[str, Fraction]:
    """The bound of each margin that applies, on average over the draws and as a share of the task's worth."""
    bounds = {
        margin.name: sum(
            (
                weight * margin.share * margin.paid(scene, outcome) / (outcome.worth or 1)
                for weight, outcome in outcomes
            ),
            Fraction(),
        )
        for margin in MARGINS
    }
    return {name: bound for name, bound in bounds.items() if bound}
