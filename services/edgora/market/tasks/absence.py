"""Reassigns the tasks of a server that has become unreachable (market.md 2).

The time allowed for a task is enough for the slowest WASM modules on a busy server, so the normal timeout may take
minutes. If f+1 validators report the server as unreachable, at least one of them is honest, and the server's tasks are
reopened at once. The server keeps its credit, the limit on the work that it may take on, because it may only have lost
its network connection. f is the number of faulty validators that the ledger tolerates.

Since version 7 an absence puts a server last (`standing`), and one that is no validator is also reported while idle.

A server that is connected, but whose REST port does not answer, keeps its tasks. It only comes last for new ones.
"""

from edgora.market.model.execution import Execution
from edgora.market.model.records import Absence, Server, Task
from edgora.market.model.rules import require
from edgora.market.tasks import lifecycle, standing
from edgora.wire.market.transactions import Code

REPORT_TTL_MS = 30_000
"""A report expires after this time."""


def movable_tasks(execution: Execution, server: int) -> list[Task]:
    """The tasks of a server that others could take now. A task is reopened at most once."""
    tasks = (execution.state.tasks[offer_id] for offer_id in execution.state.assigned)
    server_tasks = [task for task in tasks if task.executor == server and not task.reopened and not task.run.cancel_ms]
    server_tasks.sort(key=lambda task: task.order)
    return [task for task in server_tasks if lifecycle.can_reassign(execution, task, server)]


def report(execution: Execution, reporter: Server, absent: int, *, has_audits: bool, dry: bool) -> bool:
    """Execute ABSENT: record the report, and reopen the tasks of `absent` once f+1 validators have reported it.

    Return whether they have. `has_audits` says that users wait for its audits, which the caller then passes on.
    Raises Refusal if the report would change nothing, or is a repeat. With `dry`, only check it.
    """
    has_effect = has_audits or bool(movable_tasks(execution, absent)) or _would_get_tasks(execution, absent)
    require(absent != reporter.id and has_effect, Code.NOTHING_TO_MOVE, absent)
    reports = _counting(execution, execution.state.absences.get(absent))
    require(all(reporter_id != reporter.id for reporter_id, _ in reports), Code.ABSENCE_TOLD, absent)
    if dry:
        return False
    if len(reports) < execution.f:  # with this one, still fewer than f+1
        execution.state.absences.put(absent, Absence((*reports, (reporter.id, execution.now_ms))))
        return False
    if absent in execution.state.absences:
        execution.state.absences.delete(absent)
    for task in movable_tasks(execution, absent):
        lifecycle.reopen(execution, task, "ABSENT")
    if execution.rules.standings:
        lifecycle.mark_not_live(execution, absent, "ABSENT")
        standing.count_fault(execution, absent, "ABSENT", execution.now_ms)
    return True


def _would_get_tasks(execution: Execution, number: int) -> bool:
    """Not if it is last already: one that reaches only some validators would else be reported after each advert."""
    server, record = execution.state.servers.get(number), execution.state.standings.get(number)
    if not execution.rules.standings or server is None or execution.validator_index(number) is not None:
        return False
    return execution.is_live(server) and (record is None or record.until_ms <= execution.now_ms)


def report_unreached(execution: Execution, reporter: Server, server: int, *, dry: bool) -> None:
    """Execute UNREACHED. A validator can renew its report after half of its time. Raises Refusal."""
    require(server != reporter.id and server in execution.state.servers, Code.NOTHING_TO_MOVE, server)
    reports = dict(_counting(execution, execution.state.unreached.get(server)))
    is_due = reporter.id not in reports or reports[reporter.id] + REPORT_TTL_MS // 2 <= execution.now_ms
    require(is_due, Code.ABSENCE_TOLD, server)
    if not dry:
        execution.state.unreached.put(server, Absence(tuple((reports | {reporter.id: execution.now_ms}).items())))


def is_unreached(execution: Execution, server: int) -> bool:
    return len(_counting(execution, execution.state.unreached.get(server))) > execution.f


def _counting(execution: Execution, absence: Absence | None) -> tuple[tuple[int, int], ...]:
    """The reports that have not expired, and come from a current validator."""
    return tuple(
        (reporter, at_ms)
        for reporter, at_ms in (absence.reports if absence else ())
        if at_ms + REPORT_TTL_MS > execution.now_ms and execution.validator_index(reporter) is not None
    )
