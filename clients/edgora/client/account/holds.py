"""Holds a task's money in the client's `Budget`, and frees it by what the ledger says."""

from contextlib import suppress

from edgora.client.account.budget import Budget, BudgetHeld, Hold
from edgora.client.account.session import Session
from edgora.client.account.session import task as task_state
from edgora.client.network.steps import Flow, UnixTime
from edgora.wire.errors import EdgoraError, NotFound
from edgora.wire.market.gas import max_settlement_fee
from edgora.wire.market.transactions import Offer

__all__ = ["hold_money", "update_budget"]

_UNDECIDED_STATES = frozenset(("OPEN", "ASSIGNED", "DONE"))
_CLOCK_SLACK_MS = 60_000


def hold_money(session: Session, offer: Offer) -> Flow[None]:
    """Raises BudgetSpent or BudgetHeld."""
    if session.budget is None:
        return
    trust, _ = session.known()
    task = offer.digest(trust.market)
    fee = max_settlement_fee(trust.genesis.market, len(trust.genesis.validators), offer.flags)
    try:
        session.budget.hold(task, offer, fee)
    except BudgetHeld:
        yield from update_budget(session)
        session.budget.hold(task, offer, fee)


def update_budget(session: Session) -> Flow[None]:
    """Ask the ledger what cancelled, lost, slow or verified tasks have cost, and free the rest of the client's `Budget`.

    The client does this itself before it refuses a task for money that is held.
    """
    if (budget := session.budget) is not None:
        for task, hold in budget.undecided((yield UnixTime())).items():
            with suppress(EdgoraError):  # the money stays held until a node answers
                yield from _look_up(session, budget, task, hold)


def _look_up(session: Session, budget: Budget, task: bytes, hold: Hold) -> Flow[None]:
    try:
        state = yield from task_state(session, task)
    except NotFound:
        late_ms = (yield UnixTime()) - hold.offer.deadline_ms
        if late_ms > _CLOCK_SLACK_MS:  # it can no longer be ordered
            may_be_forgotten = late_ms > session.known()[0].genesis.market.keep_ms // 2
            budget.settle(task, hold.most if hold.least or may_be_forgotten else 0)
    else:
        if state.state not in _UNDECIDED_STATES:
            budget.settle(task, int(state.amount))
