"""What a run costs under version 3 of the rules, where time can count instead of fuel (market.md 5).

Servers advertise their speed on ordinary code, and a module can be a thousand times slower for its fuel. So each filing
also has `spent`, the worth of the run's processor time in fuel. If the executor's is clearly above the fuel, or if it
stopped the run for its time, that is a claim. A claim is always audited, and the auditors time the same run.

Nobody's own figure raises its pay, and one that is far from the others' lowers it. An auditor that refutes a claim is
paid too, from the executor's pay.
"""

from collections.abc import Iterable, Mapping, Sequence
from fractions import Fraction
from typing import NamedTuple

from msgspec.structs import replace

from edgora.market.model.costs import auditable, is_paid_by_lock
from edgora.market.model.execution import Execution
from edgora.market.model.records import Task, with_run
from edgora.wire.encoding.codec import to_u96
from edgora.wire.market import events, times
from edgora.wire.market.transactions import STOPPED_CODES, ResultCode, needs_confirming
from edgora.wire.tasks.environments import FUEL_PER_MS

_BACKING_FACTOR = Fraction(3, 2)
"""An auditor backs a claim of up to this many times its own figure."""
_REFUTING_FACTOR = 4
"""It refutes one of more than this many times. Between the two lies what processors and their loads can differ by."""
_STOP_MS = 500
"""The time that an executor needs to hear of a CANCEL, stop, and have the result held."""


class Judgement(NamedTuple):
    charge: int
    """The fuel that the executor is paid for."""
    timed: Mapping[int, int]
    """The fuel that the UE pays each auditor for: its time if the run was found slow, its share if it refuted that."""
    penalties: tuple[events.PenaltyPart, ...]
    refuted: bool


def may_stop(execution: Execution, task: Task, spent: int, done_ms: int) -> bool:
    """Whether a run had its whole budget, or had the promised time when its deadline came and no server lost it before."""
    offer, run = task.offer, task.run
    due_ms = run.budget_ms
    began_late = execution.rules.free_late_retries and (task.reopened or task.is_fetched_again)
    if execution.kind_of(offer).is_paid_by_time:  # nobody checks its time, so only the UE's own deadline counts
        return not began_late and offer.deadline_ms <= min(run.excused_ms, done_ms + execution.params.slack_ms)
    if run.cores and not began_late and done_ms + execution.params.slack_ms >= offer.deadline_ms:
        due_ms = min(due_ms, times.promised_ms(offer.fuel_limit, offer.run_ms, run.speed, run.cores))
    return spent >= times.spent_fuel(due_ms, run.speed)


def with_filing(task: Task, spent: int) -> Task:
    """Return a task with a new result, with what its executor is paid for unless auditors find the run slow."""
    assert task.result is not None
    if not task.run.speed:
        return task
    fuel = task.result.filing.fuel_used
    task = with_run(task, replace(task.run, spent=spent))
    if is_claim(task) and not auditable(task.offer):  # such a UE takes the executor's word for the fuel as well
        fuel = times.charged_fuel(fuel, spent, task.run.speed)
    return with_run(task, replace(task.run, charge=_payable(task, fuel)))


def with_native_time(execution: Execution, task: Task) -> Task:
    """`with_filing` for a native run: the filed time, as far as the ledger's clock allows for its cores."""
    assert task.result is not None
    run, charge = task.run, task.result.filing.fuel_used
    if execution.rules.measured_time:
        charge = min(charge, task.offer.cores * FUEL_PER_MS * max(1, execution.now_ms - task.assigned_ms))
    if (run.cancel_ms or task.code in STOPPED_CODES) and not task.offer.is_channel:  # a call outlasts a cancel
        until_ms = run.cancel_ms + _STOP_MS if run.cancel_ms else task.offer.deadline_ms
        charge = min(charge, task.offer.cores * FUEL_PER_MS * max(0, until_ms - task.assigned_ms))
    return with_run(task, replace(run, charge=charge))


def with_timing(execution: Execution, task: Task, auditor: int, spent: int) -> Task:
    """Record an auditor's figure, unless it or the executor is paced."""
    if not task.run.cores or not execution.terms_of(execution.state.servers[auditor]).cores:
        return task
    others = tuple(timing for timing in task.run.timings if timing[0] != auditor)  # it may have been drawn before
    return with_run(task, replace(task.run, timings=(*others, (auditor, spent))))


def is_claim(task: Task) -> bool:
    assert task.result is not None
    run, filing = task.run, task.result.filing
    return bool(run.cores) and (filing.code == ResultCode.SLOW or times.is_slow(filing.fuel_used, run.spent, run.speed))


def is_audited_at_once(task: Task) -> bool:
    return is_claim(task) or is_verified(task)


def is_verified(task: Task) -> bool:
    """Whether the run has a result that its UE wants verified."""
    return needs_confirming(task.offer.flags, task.code)


def overran(task: Task, auditors: Sequence[int]) -> bool:
    """Whether one of these auditors needed more than the executor's budget, so that another may have had to give up."""
    run = task.run
    figures = [spent for server, spent in run.timings if server in auditors]
    return bool(figures) and max(figures) > times.spent_fuel(run.budget_ms, run.speed)


def _payable(task: Task, fuel: int) -> int:
    """The part of `fuel` that the UE pays for. After a CANCEL it is that until then, so going on gains nothing."""
    assert task.result is not None
    run, fuel = task.run, min(fuel, task.offer.fuel_limit)
    if not run.cancel_ms or task.offer.is_channel:  # its UE has had the answers
        return fuel
    paid_ms, took_ms = run.cancel_ms + _STOP_MS - task.assigned_ms, task.result.done_ms - task.assigned_ms
    fuel = fuel * paid_ms // max(paid_ms, took_ms)
    # Auditors cannot check how far a classic run got.
    return min(fuel, paid_ms * run.speed // 1000) if task.code in STOPPED_CODES else fuel


def judge(execution: Execution, task: Task, auditors: Sequence[int], *, last: bool) -> Judgement | None:
    """Judge a claim by the auditors that confirmed the result. None if more of them are needed, unless `last`."""
    assert task.executor is not None
    assert task.result is not None
    f, run = execution.f, task.run
    claim, fuel = run.spent, task.result.filing.fuel_used
    timings = {server: spent for server, spent in run.timings if server in auditors}
    # With the executor's, if it counts, f + 1 figures are at least this large. So one of them is honest.
    found = min(claim, _largest(execution.confirmations_needed(task), timings.values()))
    backed = _BACKING_FACTOR * found >= claim
    noise = times.spent_fuel(times.BASE_MS, run.speed)
    refuting = [server for server, spent in timings.items() if _REFUTING_FACTOR * spent + noise < claim]
    if not backed and len(refuting) > f and execution.rules.timings_spare_stakes:
        return _shared_with(sorted(refuting), task, runs=f + 1 if is_verified(task) else 1)
    if not backed and len(refuting) > f:
        wei = to_u96(task.offer.cost(min(claim, task.offer.fuel_limit)))
        penalties = tuple(events.PenaltyPart(task.executor, server, wei) for server in sorted(refuting))
        return Judgement(run.charge, {}, penalties, refuted=True)
    if not backed and not last:
        return None
    agreed = max(found - (claim - found) // 2, found // 2)
    charge = _payable(task, times.charged_fuel(fuel, agreed, run.speed))
    charge = max(run.charge, min(charge, _reserve_share(task, f + 1)))
    if not backed and charge == run.charge:
        return Judgement(charge, {}, (), refuted=False)
    timed, counted_claim = {}, claim if execution.counts(task.executor) else 0
    for server in auditors:
        others = _largest(f, (counted_claim, *(spent for other, spent in timings.items() if other != server)))
        earned = _earned(timings.get(server, 0), min(claim, others) if backed else agreed)
        timed[server] = _payable(task, times.charged_fuel(fuel, earned, run.speed))
    return Judgement(charge, timed, (), refuted=False)


def _shared_with(refuting: Sequence[int], task: Task, runs: int) -> Judgement:
    """The UE pays for `runs` as it would without the claim. The executor keeps one share of its own, and no more."""
    unit = task.offer.LINE_FUEL  # the contract rounds each line up to it
    units, _ = task.offer.line(task.run.charge)
    kept = units // (1 + len(refuting))
    each = (runs * units - kept) // len(refuting)
    return Judgement(kept * unit, dict.fromkeys(refuting, each * unit), (), refuted=True)


def _largest(rank: int, figures: Iterable[int]) -> int:
    """The figure of this rank, counted from 1; 0 if there are fewer."""
    return [*sorted(figures, reverse=True), *[0] * rank][rank - 1]


def _earned(own: int, others: int) -> int:
    """What the others found, less in proportion as an auditor's own figure is beyond what would back them."""
    low, high = sorted((own, others))
    return others if _BACKING_FACTOR * low >= high else int(_BACKING_FACTOR * others * low / high)


def _reserve_share(task: Task, runs: int) -> int:
    """The fuel for each of `runs` runs. It is below the limit only for a short offer, which reserves one run."""
    offer = task.offer
    return offer.fuel_limit if is_paid_by_lock(offer) else offer.runs * offer.fuel_limit // runs
