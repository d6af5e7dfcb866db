"""Version 11 remembers for each source which checkers have kept its users waiting. Later ones use `bans`."""

from edgora.market.model.execution import Execution
from edgora.market.model.records import LateCheckers, Task

LATE_MS = 100
"""A checker is late if the user waits for it this much longer than for the executor."""
_REMEMBERED_MS = 600_000


def late_for(execution: Execution, source: int) -> dict[int, int]:
    """Return when each was last late."""
    noted = (execution.state.late_checkers.get(source) or LateCheckers()).noted
    return {server: at_ms for server, at_ms in noted if at_ms + _REMEMBERED_MS > execution.now_ms}


def note_wait(execution: Execution, task: Task, checker: int) -> None:
    """Note whether a checker has kept the user waiting until now."""
    if execution.rules.user_bans:
        return
    before = late_for(execution, task.offer.source)
    late = {server: at_ms for server, at_ms in before.items() if server != checker}
    if task.result is not None and execution.now_ms > task.result.done_ms + LATE_MS:
        late[checker] = execution.now_ms
    if late != before:
        execution.state.late_checkers.put(task.offer.source, LateCheckers(tuple(late.items())) if late else None)
