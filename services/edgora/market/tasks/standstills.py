"""Keeps a standstill of the ledger from counting against servers, which could file nothing meanwhile (market.md 5).

An idle ledger makes no blocks either. So while tasks are assigned or done, the market asks for a block at every beat,
and a block that comes more than a beat later than it was asked for ends a standstill.
"""

from msgspec.structs import replace

from edgora.market.model.execution import Execution
from edgora.market.model.records import Audit, Standstill, Task
from edgora.wire.market import events

BEAT_MS = 10_000
"""A gap of up to two beats can pass unnoticed. `file_ms` is at least that long."""


def _is_watched(execution: Execution) -> bool:
    return execution.rules.standstills and bool(execution.state.assigned or execution.state.done)


def next_beat_ms(execution: Execution) -> int | None:
    # Counted from each block, the time would change the state, and the block that certifies that would change it again.
    # A lazy seal comes only after seconds, so the steps can be so small that a short task needs no beat.
    step_ms = BEAT_MS // 4 if execution.rules.lazy_blocks else BEAT_MS
    return (execution.now_ms + BEAT_MS) // step_ms * step_ms if _is_watched(execution) else None


def notice(execution: Execution) -> None:
    """If this block ends a standstill, move the deadlines of servers by its length. Those of UEs stay."""
    state = execution.state
    overdue_ms = execution.now_ms - state.meta.wake_ms
    if overdue_ms <= BEAT_MS or not _is_watched(execution):
        return
    stood_ms = min(overdue_ms + BEAT_MS, execution.now_ms - state.meta.time_ms)
    state.standstill = Standstill(execution.now_ms)
    execution.emit(events.LedgerResumed(stood_ms))
    for task in [state.tasks[offer_id] for offer_id in sorted(state.assigned | state.done)]:
        if task.audit is not None:
            state.put_task(replace(task, audit=_moved(task.audit, stood_ms)))
        elif task.file_by_ms:
            state.put_task(replace(task, file_by_ms=task.file_by_ms + stood_ms))


def _moved(audit: Audit, by_ms: int) -> Audit:
    auditors = tuple(a if a.closed else replace(a, by_ms=a.by_ms + by_ms) for a in audit.auditors)
    ends_ms = audit.ends_ms and audit.ends_ms + by_ms
    return replace(audit, draw_by_ms=audit.draw_by_ms + by_ms, ends_ms=ends_ms, auditors=auditors)


def excuses(execution: Execution, task: Task) -> bool:
    """Whether the ledger stood still since the task was assigned. Its executor may have been stopped with it."""
    standstill = execution.state.standstill
    return standstill is not None and standstill.ended_ms > task.assigned_ms
