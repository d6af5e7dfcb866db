"""Puts a server that has kept a user waiting behind the others, for that user's tasks at that source (market.md 4).

A user can make an honest server fail, differ or take long, and so can a source. Hence a ban costs no stake, and holds
for nobody else. `standing` has the faults that count for all users.
"""

from typing import Final, Literal

from edgora.market.model.execution import BAN_MS, Execution
from edgora.market.model.records import Setback, Task
from edgora.wire.market.transactions import Offer, OpenTask

Cause = Literal["LATE", "SLOW_ONCE", "SLOW", "DIFFERED", "FAILED"]
CAUSES: Final = {"LATE": 1, "SLOW_ONCE": 2, "SLOW": 3, "FAILED": 3, "DIFFERED": 4}
"""The weight of each. Those below `_BAN` only count in the choice of checkers."""
_BAN: Final = 3
_WAIT_FACTOR, _LONGEST_MS = 20, 86_400_000
"""A long wait is remembered for longer, so that a server's next chances cost its user a small part of the time."""


def note(execution: Execution, task: Task, server: int, cause: Cause) -> None:
    """Remember that a server has kept this task's user waiting until now. A lighter cause hides no heavier one."""
    offer, state, now_ms = task.offer, execution.state, execution.now_ms
    if not execution.rules.user_bans:
        state.put_ban(offer.source, server, now_ms + BAN_MS)
        if execution.rules.contained_failures:
            state.add_ban_cause(offer.source, server, offer.ue)
        return
    noted = state.setbacks(offer.ue, offer.source)
    before = noted.get(server)
    # One slow run may have waited for its module to compile, and so may all that were under way with it.
    if cause == "SLOW" and (before is None or before.cause == "LATE"):
        cause = "SLOW_ONCE"
    elif cause == "SLOW" and before is not None and before.at_ms > task.assigned_ms:
        return
    if before is None or CAUSES[before.cause] <= CAUSES[cause]:
        waited_ms = 0 if cause in {"LATE", "FAILED"} else now_ms - task.assigned_ms
        until_ms = now_ms + min(max(BAN_MS, _WAIT_FACTOR * waited_ms), _LONGEST_MS)
        state.put_setbacks(
            offer.ue, offer.source, (noted | {server: Setback(server, cause, now_ms, until_ms)}).values()
        )


def forget_lateness(execution: Execution, offer: Offer, server: int) -> None:
    noted = execution.state.setbacks(offer.ue, offer.source)
    if server in noted and noted.pop(server).cause == "LATE":
        execution.state.put_setbacks(offer.ue, offer.source, noted.values())


def banned(execution: Execution, task: Offer | OpenTask) -> dict[int, str]:
    """Return the cause of each ban for a task's user and source, by server."""
    state, noted = execution.state, execution.state.setbacks(task.ue, task.source).values()
    earlier = (server for source, server in state.bans.ordered() if source == task.source)
    return {server: "FAILED" for server in earlier if task.ue in state.ban_causes(task.source, server)} | {
        each.server: each.cause for each in noted if CAUSES[each.cause] >= _BAN
    }
