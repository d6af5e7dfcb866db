"""Counts the confirmations of a verified task's checkers, which are its draw 0 (market.md 5).

    f agree with the executor                    the verdict, as if auditors had filed them
    one differs, or one is missing for too long  auditors are drawn, and a late confirmation still counts

A confirmation can only confirm. A checker does not know where the executor will stop, so an honest one can end
elsewhere. Hence the first filing of a checker never costs it stake, even if it has been drawn as an auditor since.
"""

from msgspec.structs import replace

from edgora.market.audits import slow_runs
from edgora.market.audits.filings import agrees_with_executor
from edgora.market.audits.verdicts import close_auditors, evaluate_filings
from edgora.market.model.execution import Execution
from edgora.market.model.records import Auditor, Confirmation, Task, TimedCheckers
from edgora.market.tasks import lifecycle
from edgora.market.tasks.checks import CheckerFiling
from edgora.market.tasks.late_checkers import note_wait
from edgora.wire.market import events
from edgora.wire.market.transactions import TaskState

_PATIENCE_MS = 1_000
"""Checkers have this long after the result, and half of the run's time."""


def await_checkers(execution: Execution, task: Task) -> None:
    """Begin the audit of a new result whose task has checkers."""
    assert task.audit is not None
    assert task.result is not None
    by_ms = execution.now_ms + _PATIENCE_MS + max(0, task.result.done_ms - task.assigned_ms) // 2
    checkers = [checker for checker in execution.state.checkers_of(task.offer_id) if checker.is_current]
    drawn = tuple(events.AuditorDrawn(checker.server, by_ms) for checker in checkers)
    execution.emit(events.AuditDrawn(task.offer_id, 0, None, audited=True, auditors=drawn))
    execution.state.put_task(task := replace(task, audit=replace(task.audit, draw_by_ms=by_ms)))
    _count(execution, task, {each.server: each.confirmation for each in checkers if each.confirmation is not None})


def file_confirmation(execution: Execution, given: CheckerFiling) -> None:
    """Execute a checker's RESULT_HASH. `given` is the filing as `checks.result` accepted it."""
    task, checker, confirmation = given
    lifecycle.free_room(execution, checker.server, checker.weight)
    filed = replace(checker, weight=0, confirmation=confirmation)
    checkers = execution.state.checkers[task.offer_id]
    named = tuple(filed if each == checker else each for each in checkers.named)
    if execution.rules.user_bans:
        filed_ms = dict(checkers.filed_ms if isinstance(checkers, TimedCheckers) else ())
        checkers = TimedCheckers(named, tuple((filed_ms | {checker.server: execution.now_ms}).items()))
    execution.state.checkers.put(task.offer_id, replace(checkers, named=named))
    if checker.is_current:
        note_wait(execution, task, checker.server)
    if task.state == TaskState.DONE and checker.is_current:
        _count(execution, task, {checker.server: confirmation})


def _count(execution: Execution, task: Task, confirmations: dict[int, Confirmation]) -> None:
    assert task.result is not None
    filing, has_dissent = task.result.filing, False
    for server, (code, digest, fuel, run_key, spent) in confirmations.items():
        if (code, fuel) != (filing.code, filing.fuel_used) or not agrees_with_executor(
            execution, task, digest, run_key
        ):
            has_dissent = True
            continue
        execution.emit(events.AuditFiled(task.offer_id, server, code, filing.result_digest, fuel))
        task = close_auditors(execution, slow_runs.with_timing(execution, task, server, spent), {server})
        assert task.audit is not None
        auditors = (*task.audit.auditors, Auditor(server, 0, execution.now_ms, 0, filing, closed=True))
        execution.state.put_task(task := replace(task, audit=replace(task.audit, auditors=auditors)))
    assert task.audit is not None
    is_awaited = any(checker.is_at_work for checker in execution.state.checkers_of(task.offer_id))
    if task.audit.number or has_dissent or not is_awaited:
        evaluate_filings(execution, task)
