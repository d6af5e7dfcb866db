"""Decides a verified task in an environment (market.md 5). Its code can be random on purpose, so nobody is fined.

    f + 1 agree with the executor    FINAL; these are paid
    f + 1 agree against it           OPEN once more, without that executor; the second time FINAL without a result, and
                                     these are paid. Since version 6 a task that cannot be opened again is free
    2f + 1 have run it, and differ   FINAL without a result; they share the price of f + 1 runs
    fewer can run it, and differ     DISPUTED, and free, because one of them may have lied
    fewer have run it in two draws   DISPUTED, and free. No task can keep an honest server from filing

Among 2f + 1 servers, f + 1 are honest. So the third case proves that the task does not repeat, and no liar can cause it.

A verifier, which is a checker or an auditor, files the executor's fuel and its own time. The price of a run is the
executor's time as far as f verifiers back it. One verifier's low figure only makes the ledger wait for the others,
and those that are busy or away have the grace for that.
"""

from collections.abc import Sequence

from msgspec.structs import replace

from edgora.market.audits import waits
from edgora.market.audits.auditors import draw_auditors, eligible_auditors
from edgora.market.model.execution import Execution
from edgora.market.model.records import LAST_DRAW, Task, with_run
from edgora.market.tasks import debts, lifecycle
from edgora.wire.encoding.hashing import keccak
from edgora.wire.market import events
from edgora.wire.market.transactions import PAID_CODES, Reason, ResultCode, TaskState
from edgora.wire.tasks.environments import backed_fuel

_ENDED = frozenset((ResultCode.OK, ResultCode.TRAP))


def evaluate(execution: Execution, task: Task, *, is_draw_over: bool, is_out_of_time: bool = False) -> None:
    audit, result, executor = task.audit, task.result, task.executor
    assert audit is not None
    assert result is not None
    assert executor is not None
    filed = {executor: result.filing} | {a.server: a.filing for a in audit.auditors if a.filing is not None}
    runs = {server: f for server, f in sorted(filed.items()) if f.code in PAID_CODES and execution.counts(server)}
    groups = ([server for server in runs if runs[server] == filing] for filing in runs.values())
    agreeing = next((group for group in groups if len(group) > execution.f), [])
    charge = _backed_charge(execution, task, list(runs))
    awaits_timing = executor in agreeing and charge < task.charged_fuel and len(runs) <= 2 * execution.f
    is_decided = agreeing and not awaits_timing
    if not (is_decided or is_draw_over):
        return
    all_have_run = (
        execution.rules.few_verify_natively
        and len(runs) > execution.f
        and not eligible_auditors(execution, task, audit, LAST_DRAW, audit.seed)
    )
    if not (is_decided or all_have_run or is_out_of_time) and audit.number < 2:
        # The draw after the checkers is the first, and has no seed before it.
        entropy = audit.seed + execution.block_hash if audit.number else execution.block_hash + task.offer_id
        draw_auditors(execution, task, audit.number + 1, seed=keccak(entropy), witness=None)
        return
    task = _dismiss_auditors(execution, task)
    if awaits_timing and _may_be_timed_later(execution, task):
        draw_auditors(execution, task, LAST_DRAW, seed=keccak(audit.seed + execution.block_hash), witness=None)
        return
    if agreeing and runs[agreeing[0]].code in _ENDED:  # a quicker server may not have met the limit
        waits.judge(execution, task, runs[agreeing[0]], [server for server in runs if server not in agreeing])
    if executor in agreeing:
        code, digest, fuel = result.filing.code, result.filing.result_digest, result.filing.fuel_used
        execution.emit(events.Verdict(task.offer_id, True, code, digest, fuel, tuple(agreeing), (), ()))
        _pay(execution, task, agreeing, charge)
    elif agreeing:
        _outvote(execution, task, agreeing, charge)
    elif len(runs) > 2 * execution.f:
        _pay(execution, task, list(runs), charge)
    else:
        # If only a slow server has met a limit, another attempt may well succeed.
        all_have_ended = all_have_run and all(run.code in _ENDED for run in runs.values())
        _end_free(execution, task, "RESULTS_DIFFER" if all_have_ended else "NO_VERDICT")


def _may_be_timed_later(execution: Execution, task: Task) -> bool:
    """Not if the executor keeps the input from its verifiers. It could else hold their room for the grace, without a fine."""
    assert task.audit is not None
    if task.audit.number == LAST_DRAW or len(debts.complaints(execution, task)) > execution.f:
        return False
    return bool(eligible_auditors(execution, task, task.audit, LAST_DRAW, task.audit.seed))


def _outvote(execution: Execution, task: Task, verifiers: Sequence[int], charge: int) -> None:
    """One outvoted executor may have lied. If a second one is outvoted, the task is taken to tell servers apart."""
    executor, frees_first = task.executor, execution.rules.measured_time
    assert executor is not None
    if not (task.reopened or task.run.cancel_ms) and lifecycle.can_reassign(execution, task, executor):
        excluded = tuple(sorted((*task.excluded, executor)))
        reason = Reason("OUTVOTED", task.offer_id.hex(), (executor,)) if frees_first else None
        lifecycle.take_back(execution, replace(task, reopened=True, excluded=excluded, reason=reason), "OUTVOTED")
    elif frees_first and task.reason is None and not task.run.cancel_ms:
        _end_free(execution, task, "NO_VERDICT")
    else:
        _pay(execution, task, verifiers, charge)


def _end_free(execution: Execution, task: Task, code: str) -> None:
    assert task.executor is not None
    reason = Reason(code, task.offer_id.hex(), (task.executor,))
    lifecycle.end_unpaid(execution, task, TaskState.DISPUTED, reason)


def _backed_charge(execution: Execution, task: Task, servers: Sequence[int]) -> int:
    """With the executor's, f + 1 figures are about as large. So one of them is honest."""
    figures = sorted(spent for server, spent in task.run.timings if server in servers)
    if not (execution.rules.measured_time and 0 < execution.f <= len(figures)):
        return task.charged_fuel
    return min(task.charged_fuel, backed_fuel(figures[-execution.f], task.offer.cores))


def _dismiss_auditors(execution: Execution, task: Task) -> Task:
    assert task.audit is not None
    for auditor in task.audit.auditors:
        if not auditor.closed:
            lifecycle.free_room(execution, auditor.server, auditor.weight)
            execution.emit(events.AuditDropped(task.offer_id, auditor.server))
    return replace(
        task, audit=replace(task.audit, auditors=tuple(replace(a, closed=True) for a in task.audit.auditors))
    )


def _pay(execution: Execution, task: Task, servers: Sequence[int], charge: int) -> None:
    units, _ = task.offer.line(charge)  # the contract rounds each line up
    share = min(charge, min(task.offer.runs, execution.f + 1) * units // len(servers) * task.offer.LINE_FUEL)
    task = with_run(replace(task, reason=None), replace(task.run, charge=share if task.executor in servers else 0))
    lifecycle.finalise(execution, task)
    lifecycle.book_auditors(execution, task, ((server, share) for server in servers if server != task.executor))
