"""Says when an executor owes its auditors something (market.md 5).

An auditor complains with NO_KEY if it did not get what the run needs, and with WALL if the run took several times the
executor's processor time. One of f + 1 complaints is honest, but it cannot tell an outage from a lie. So the executor
only gets no work and no unaudited pay. It is fined if the complaints are repeated after the grace of the last draw.
"""

from edgora.market.model.execution import Execution
from edgora.market.model.records import Filing, Task
from edgora.wire.market.transactions import DETERMINISTIC_CODES, STOPPED_CODES, ResultCode

JUDGING_CODES = DETERMINISTIC_CODES | STOPPED_CODES
"""Other codes, such as a timeout, depend on the server and say nothing about the task."""


def complaints(execution: Execution, task: Task, first_draw: int = 1) -> dict[int, Filing]:
    """The newest filings of the auditors that complain since `first_draw`, by server.

    Beside a complaint, another result counts as one. Otherwise a liar could serve f auditors and refuse f.
    """
    assert task.audit is not None
    assert task.result is not None
    codes = {ResultCode.NO_KEY, ResultCode.WALL} if task.run.speed else {ResultCode.NO_KEY}
    filings = {
        a.server: a.filing
        for a in task.audit.auditors
        if a.filing is not None
        and execution.counts(a.server)
        and (a.number >= first_draw or a.filing.code in JUDGING_CODES)
    }
    found = {server: filing for server, filing in filings.items() if filing.code in codes}
    others = {
        s: filing for s, filing in filings.items() if filing.code in JUDGING_CODES and filing != task.result.filing
    }
    return found and found | others


def is_owing(execution: Execution, task: Task) -> bool:
    """Whether the executor of a task under audit owes something."""
    return (
        execution.rules.grace
        and execution.kind_of(task.offer).is_repeatable
        and len(complaints(execution, task)) > execution.f
    )


def owes(execution: Execution, server: int) -> bool:
    tasks = (execution.state.tasks[offer_id] for offer_id in execution.state.in_audit)
    return any(task.executor == server and is_owing(execution, task) for task in tasks)
