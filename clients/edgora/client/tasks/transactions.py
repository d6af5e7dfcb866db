"""Build a UE's transactions, and send its cancellations and disputes.

A sender's transactions go in lanes. Within a lane they carry consecutive sequence numbers (`seq`).
"""

from dataclasses import asdict

import msgspec

from edgora.client.account.session import Session, account
from edgora.client.keys.trust import hex0x
from edgora.client.network.nodes import ask, decode_reply
from edgora.client.network.steps import AcquireMutex, Flow, Pause, ReleaseMutex
from edgora.client.network.turns import Turns
from edgora.wire import rest
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Conflict, EdgoraError, RuleRefused
from edgora.wire.ledger.blocks import Kind, Tx
from edgora.wire.market.transactions import Cancel, Dispute, Refute

_VALID_BLOCKS = 2_000
"""A transaction expires after this many blocks. The ledger allows up to 5,000."""
_MAX_ATTEMPTS = 10
"""The most attempts at a transaction whose sequence number other processes keep taking."""
_RETRY_PAUSE_MS = 250
_CANCEL_LANE = 1


def next_seq(funds: rest.Account, lane: int) -> int:
    return next((entry.next_seq for entry in funds.lanes if entry.lane == lane), 0)


def next_tx(session: Session, kind: Kind, lane: int, seq: int, payload: bytes, funds: rest.Account) -> Tx:
    """Build an unsigned transaction that expires `_VALID_BLOCKS` after the height at which `funds` was read."""
    return Tx(kind, session.wallet.address, lane, seq, funds.height + _VALID_BLOCKS, payload)


def is_seq_conflict(error: EdgoraError) -> bool:
    """Return whether the error means a wrong sequence number, as when another process with our key used it first."""
    rule = error.rule if isinstance(error, RuleRefused) else ""
    return rule in {"DUPLICATE", "SEQ_GAP"} or isinstance(error, Conflict)


def with_mutex[T](steps: Flow[T]) -> Flow[T]:
    """Run a flow that signs. Only one does so at a time."""
    yield AcquireMutex()
    try:
        result = yield from steps
    except EdgoraError:
        yield ReleaseMutex()
        raise
    yield ReleaseMutex()
    return result


def post_cancel(session: Session, task: bytes, lane: int = _CANCEL_LANE) -> Flow[rest.Task]:
    """Cancel a task, without waiting for its executor to stop."""
    return with_mutex(post_task_action(session, "cancel", Kind.CANCEL, Cancel(task), lane))


def post_task_action(
    session: Session, verb: str, kind: Kind, payload: Cancel | Dispute | Refute, lane: int
) -> Flow[rest.Task]:
    """Sign and post a cancellation, dispute or refutation of the UE's own task, and return the task's new state.

    `verb` is the last segment of the route. Raises RuleRefused if the ledger refuses the transaction.
    """
    trust, _ = session.known()
    task = payload.offer.digest(trust.market) if isinstance(payload, Refute) else payload.offer_id
    path = f"/v1/tasks/{hex0x(task)}/{verb}"
    turns = Turns(session)
    for attempts_left in reversed(range(_MAX_ATTEMPTS)):
        funds = yield from turns.run(account(session))
        tx = next_tx(session, kind, lane, next_seq(funds, lane), encode(payload), funds)
        order: rest.CancelOrder | rest.RefuteOrder = rest.CancelOrder(  # a dispute has the same fields
            lane=lane,
            seq=tx.seq,
            valid_until_height=tx.valid_until,
            signature=hex0x(session.wallet.signing.sign(tx.digest(trust.domain))),
        )
        if isinstance(payload, Refute):
            order = rest.RefuteOrder(**asdict(order), proof=hex0x(tx.payload))
        try:
            reply = yield from turns.run(ask(session, "POST", path, msgspec.json.encode(order), timeout_ms=30_000))
        except EdgoraError as error:
            if not attempts_left or not is_seq_conflict(error):
                raise
        else:
            if kind is Kind.CANCEL and session.budget is not None:
                session.budget.give_up(task)
            return decode_reply(reply, rest.Task)
        turns.next()  # the node that reported the sequence number may be behind
        yield Pause(_RETRY_PAUSE_MS)
    raise AssertionError("the loop returns or raises")
