"""Which blocks somebody waits for, so that the ledger makes no others (ledger.md 3 and 7, since rules version 9)."""

from collections.abc import Sequence

from edgora.market.model.execution import Execution
from edgora.wire.ledger.blocks import MAX_ATTESTED_TXS
from edgora.wire.market import events
from edgora.wire.market.transactions import BatchSettled

_ROUTINE = (
    events.AccountChanged,
    events.TaskOpened,
    events.RoundOpened,
    events.ProposalAccepted,
    events.ProposalRefused,
    events.RoundClosed,
    events.TaskAssigned,
    events.AuditDrawn,
    events.CreditChanged,
    events.TaskFinal,
    events.BatchFrozen,
    events.SettlerPaid,
    events.TaskSettled,
    events.BatchClosed,
)
"""What an ordinary task causes, and nobody needs a certificate for. Whoever wants one all the same asks for a block."""
MAX_DRAW_PATIENCE_MS = 250
_LATE_FINAL_MS = 1_000
_FEW_TASKS = 16
"""With more unfinished tasks, blocks come often enough anyway."""


def is_seal_urgent(execution: Execution, happened: Sequence[object], tx_count: int) -> bool:
    """Whether somebody is likely to wait for the certificate of a block's results."""
    return not execution.rules.lazy_blocks or any(_is_awaited(event, tx_count) for event in happened)


def _is_awaited(event: object, tx_count: int) -> bool:
    if isinstance(event, events.ResultFiled):
        return tx_count > MAX_ATTESTED_TXS
    if isinstance(event, events.FactApplied):
        return not isinstance(event.fact, BatchSettled)
    return not isinstance(event, _ROUTINE)


def next_timer_ms(execution: Execution) -> int | None:
    """Return when the tasks' timers need a block.

    The end of a dispute window only queues a task for a batch, and that waits for the other unfinished tasks. So it can
    wait a little for their blocks.
    """
    state = execution.state
    first_ms = state.timers.next_ms()
    if first_ms is None or not execution.rules.lazy_blocks or state.open or len(state.timers.due_ms) > _FEW_TASKS:
        return first_ms
    spared_ms: list[int] = []
    other_ms: list[int] = []
    for offer_id, due_ms in state.timers.due_ms.items():
        audit = state.tasks[offer_id].audit
        (spared_ms if offer_id in state.done and audit is not None and audit.is_spared else other_ms).append(due_ms)
    is_last = len(spared_ms) == len(state.assigned) + len(state.done)
    return min([first_ms + _LATE_FINAL_MS, *other_ms, *([max(spared_ms)] if spared_ms and is_last else [])])
