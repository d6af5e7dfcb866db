"""Bounds the number of waiting tasks that a block examines (market.md 4).

A short queue is searched whole. In a long one, the search leaves the front after a `window` of tasks that do not fit.
So that those cannot hide the rest, it also examines the new tasks, and the next window of a sweep. After any event the
sweep goes once round the queue, one window in each block.
"""

from bisect import bisect_left

from edgora.market.model.execution import Execution
from edgora.market.model.records import Sweep, Task
from edgora.market.model.rules import MAX_ROUND_TASKS, room_of, slot_weight

_WINDOW, _PACED_WINDOW = 32, 512
"""Paced servers belong to studies, whose policies should see all tasks that fit."""
_STEP_MS = 100


def _window(execution: Execution) -> int:
    sell_cores = sum(bool(terms and terms.cores) for terms in execution.validator_terms())
    return _WINDOW if sell_cores > execution.f else _PACED_WINDOW


def begin_or_end(execution: Execution) -> None:
    """Give a long queue a sweep, and take it from a short one. This moves expiries, so it comes before the timeouts."""
    state, waiting = execution.state, len(execution.state.open)
    is_long = execution.rules.bounded_search and waiting > 2 * _WINDOW and waiting > 2 * _window(execution)
    if is_long != (state.sweep is not None):
        state.sweep = Sweep(left=waiting) if is_long else None


def most_misses(execution: Execution) -> int:
    """After how many tasks that do not fit a search leaves the front of the queue."""
    return len(execution.state.open) if execution.state.sweep is None else _window(execution)


def _new(execution: Execution, sweep: Sweep) -> list[tuple[int, bytes]]:
    start = bisect_left(execution.state.open, (sweep.new_from,))
    return execution.state.open[start : start + MAX_ROUND_TASKS]


def _swept(execution: Execution, sweep: Sweep) -> list[tuple[int, bytes]]:
    queue, count = execution.state.open, _window(execution)
    start = bisect_left(queue, (sweep.position,))
    return (queue[start : start + count] + queue[: min(start, count)])[:count]


def further_tasks(execution: Execution) -> list[Task]:
    """The tasks that a search examines besides the front of a long queue, oldest first."""
    state = execution.state
    if (sweep := state.sweep) is None:
        return []
    return [state.tasks[offer_id] for _, offer_id in sorted({*_new(execution, sweep), *_swept(execution, sweep)})]


def advance(execution: Execution, *, has_searched: bool) -> None:
    """Move on after a block's rounds. `has_searched` says that what its search found has had its chance."""
    state = execution.state
    if (sweep := state.sweep) is None:
        return
    has_recovery = any(state.meta.time_ms < each.until_ms <= execution.now_ms for each in state.standings.values())
    left = len(state.open) if execution.events or has_recovery else sweep.left
    position, new_from = sweep.position, sweep.new_from
    if all(room_of(seller) < max(1, slot_weight(seller)) for seller in execution.sellers()):
        left = 0
    if has_searched:
        new_from = max((order + 1 for order, _ in _new(execution, sweep)), default=new_from)
        if left and (swept := _swept(execution, sweep)):
            position, left = swept[-1][0] + 1, max(0, left - len(swept))
    state.sweep = Sweep(position, left, new_from)


def next_step_ms(execution: Execution) -> int | None:
    """When the sweep needs its next block; None if it has been round the queue."""
    sweep = execution.state.sweep
    return (execution.now_ms // _STEP_MS + 1) * _STEP_MS if sweep is not None and sweep.left else None
