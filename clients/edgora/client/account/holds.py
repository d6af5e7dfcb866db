"""Holds a task's money in the client's `Budget`, and frees it by what the ledger says."""

from contextlib import suppress

from edgora.client.account.budget import Budget, BudgetHeld, BudgetSpent, Hold
from edgora.client.account.fees import highest_fee, look_up_payments
from edgora.client.account.session import Session
from edgora.client.account.session import task as task_state
from edgora.client.network.steps import Flow, UnixTime
from edgora.wire.errors import EdgoraError, NotFound
from edgora.wire.market.transactions import Offer

_UNDECIDED_STATES = frozenset(("OPEN", "ASSIGNED", "DONE"))
_CLOCK_SLACK_MS = 60_000


def hold_money(session: Session, offer: Offer) -> Flow[None]:
    """Raises BudgetSpent or BudgetHeld."""
    if session.budget is None:
        return
    trust, _ = session.known()
    task = offer.digest(trust.market)
    fee = highest_fee(session, offer.flags)
    try:
        session.budget.hold(task, offer, fee)
    except BudgetHeld, BudgetSpent:
        yield from update_budget(session)
        session.budget.hold(task, offer, fee)


def update_budget(session: Session) -> Flow[None]:
    """Ask the ledger what cancelled, lost, slow or verified tasks have cost, and free the rest of the client's `Budget`.

    A settled task gives back the fee that it has not used, once f + 1 validators report the same fee. The client does
    all this itself before it refuses a task for its budget.
    """
    if (budget := session.budget) is not None:
        for task, hold in budget.undecided((yield UnixTime())).items():
            with suppress(EdgoraError):  # the money stays held until a node answers
                yield from _look_up(session, budget, task, hold)
        yield from look_up_payments(
            session, budget.awaiting_fees(), lambda task, paid: budget.settle_fee(task, paid.settling if paid else None)
        )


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
