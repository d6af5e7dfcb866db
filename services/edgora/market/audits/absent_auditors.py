"""Replaces an absent auditor for whom a user waits (market.md 2).

The first draw for a verified task has only as many auditors as can confirm it, and each has several times the run's
limit. So one that has crashed would keep the user waiting for minutes.
"""

from edgora.market.audits.slow_runs import is_verified
from edgora.market.audits.verdicts import close_auditors, evaluate_filings
from edgora.market.model.execution import Execution
from edgora.market.model.records import Task
from edgora.wire.market import events


def awaited_auditors(execution: Execution, task: Task) -> set[int]:
    if not (execution.rules.checkers and task.audit is not None and task.audit.number == 1 and is_verified(task)):
        return set()
    return {auditor.server for auditor in task.audit.auditors if not auditor.closed}


def awaiting(execution: Execution, server: int) -> list[Task]:
    """Return the tasks whose users wait for this auditor, in the ledger's order."""
    tasks = (execution.state.tasks[offer_id] for offer_id in execution.state.done)
    return sorted((task for task in tasks if server in awaited_auditors(execution, task)), key=lambda task: task.order)


def pass_over(execution: Execution, server: int) -> None:
    """Close those audits. The second draw follows once the other auditors of the first have filed."""
    while tasks := awaiting(execution, server):  # a verdict may change other tasks
        execution.emit(events.AuditDropped(tasks[0].offer_id, server))
        evaluate_filings(execution, close_auditors(execution, tasks[0], {server}))
