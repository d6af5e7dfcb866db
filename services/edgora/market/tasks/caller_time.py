"""Decides which tasks start the sandbox's clock at their caller's time: those opened under version 11 (market.md 12).

The clock changes a run's output and fuel. A task therefore keeps the rule under which it was opened, so that its
executor, checkers and auditors compute alike, whenever each of them runs it.
"""

from edgora.market.model.execution import Execution
from edgora.market.model.records import CallerTimeStart, Task
from edgora.wire.market.transactions import MAX_DEADLINE_MS, Offer
from edgora.wire.versions import rules_of


def note_start(execution: Execution) -> None:
    """Record the first block under the rule. Call it before a block's transactions."""
    state = execution.state
    if execution.rules.caller_time and state.caller_time_start is None and not _held_from_genesis(execution):
        state.caller_time_start = CallerTimeStart(state.next_order(), execution.now_ms)


def applies_to(execution: Execution, task: Task) -> bool:
    start = execution.state.caller_time_start
    return _held_from_genesis(execution) if start is None else task.order >= start.order


def had_same_rule(execution: Execution, offer_id: bytes, offer: Offer, other: Task) -> bool:
    """Whether the task of `offer` is known to have had the same rule as `other`. It may have left the state."""
    start, task = execution.state.caller_time_start, execution.state.tasks.get(offer_id)
    if start is None:
        return True
    if task is not None:
        return applies_to(execution, task) == applies_to(execution, other)
    return applies_to(execution, other) and offer.deadline_ms > start.time_ms + MAX_DEADLINE_MS


def _held_from_genesis(execution: Execution) -> bool:
    return rules_of(execution.genesis.version).caller_time
