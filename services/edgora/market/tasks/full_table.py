"""Makes room in a full table of OPEN tasks, at the cost of the account that has most for its deposit (market.md 3).

Accounts are free, and so is an offer that no server takes. Only money tells one user from a thousand.
"""

from edgora.market.model.execution import Execution
from edgora.market.tasks.lifecycle import end_unpaid
from edgora.wire.market.transactions import MAX_OPEN, Reason, TaskState


def has_room(execution: Execution, ue: bytes) -> bool:
    """Whether the table takes a task of this account, if need be in the place of another's."""
    if len(execution.state.open) < MAX_OPEN:
        return True
    own = _load(execution, ue, more=1)
    return execution.rules.accounts_take_turns and any(_load(execution, each) > own for each in execution.state.open_of)


def make_room(execution: Execution) -> None:
    """Before a task is opened in a full table, end the newest of the account with the highest load. That is free."""
    state = execution.state
    if len(state.open) >= MAX_OPEN:
        _, ue = max((_load(execution, ue), ue) for ue in state.open_of)
        task = next(task for _, offer_id in reversed(state.open) if (task := state.tasks[offer_id]).offer.ue == ue)
        end_unpaid(execution, task, TaskState.EXPIRED, Reason("DISPLACED", task.offer_id.hex(), (state.open_of[ue],)))


def _load(execution: Execution, ue: bytes, more: int = 0) -> int:
    """OPEN tasks for each wei that is deposited or locked, in fixed point."""
    state = execution.state
    account = state.accounts.get(ue)
    wei = (account.balance if account else 0) + state.locked_wei[ue]
    return ((state.open_of.get(ue, 0) + more) << 128) // (wei + 1)
