"""The life cycle of a task on the UE's side, shared by the blocking and the asynchronous client.

    submit   seal and upload the input, fund the account, sign the task and put it on the ledger; returns a Ticket
    deliver  wait for the result, verify it and open it; returns a Delivery
    finish   wait until the task is paid or refunded
    cancel   withdraw a task that waits, or stop one that runs
    resume   continue after a crash

Each is a `Flow`: a generator that yields steps for the client to perform (see `steps`). The source is the server that
receives the input.

`trust` verifies prices, keys and results before the client relies on them. Whatever must survive a crash is written to
the journal before it is sent. An unanswered request may still have arrived, so a retry sends the same bytes, and the
ledger executes them only once.

A typical task needs three requests: PUT the input, POST the task, GET the delivery. The session has cached everything
else from earlier tasks.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Any

import msgspec

from edgora.client.account.funding import fund, sign_voucher
from edgora.client.account.holds import hold_money
from edgora.client.account.orders import Order, Quote
from edgora.client.account.session import CACHE_TTL_MS, Session, account, get_listing, require_quorum, retry_unavailable
from edgora.client.account.session import task as task_state
from edgora.client.account.voucher_caps import VoucherCaps
from edgora.client.files import LocalFile
from edgora.client.keys.trust import Untrusted, hex0x, offer_body
from edgora.client.network.checkups import check_clocks
from edgora.client.network.nodes import ask_several, connect, decode_reply, weak_quorum_size
from edgora.client.network.steps import Done, Flow, Http, Pause, ReadJournal, Tell, TimeOnline, UnixTime, WriteJournal
from edgora.client.network.turns import Turns
from edgora.client.tasks.delivery import Delivery, deliver
from edgora.client.tasks.locks import Unsigned, interrupted_lock, lock_funds
from edgora.client.tasks.offers import SourceFailed, ensure_funds, prepare_offer
from edgora.client.tasks.records import RETENTION_MS, unfinished
from edgora.client.tasks.releases import give_up_leftovers
from edgora.client.tasks.ticket import Ticket, ticket_of
from edgora.client.tasks.transactions import is_seq_conflict, next_seq, next_tx, post_cancel, with_mutex
from edgora.client.tasks.watch import PAST_ASSIGNED, finish, watch
from edgora.crypto.results import result_secret
from edgora.wire import rest
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Conflict, EdgoraError, NotFound, Refused, RuleRefused, Unavailable, Unknown
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import TaskPayload
from edgora.wire.units import OfferId

__all__ = [
    "RETENTION_MS",
    "Delivery",
    "Ticket",
    "cancel",
    "deliver",
    "finish",
    "fund",
    "resend",
    "resume",
    "submit",
    "submit_with_files",
    "ticket_of",
]

_EXECUTE_WAIT_MS = 5_000
"""How long a node waits for the ledger to execute a task. Then the client checks for a quorum and retries."""
_SUBMIT_PATH = f"/v1/tasks?timeout_ms={_EXECUTE_WAIT_MS}"
_STALE_OFFER_RULES = frozenset(
    (
        "DEADLINE_TOO_FAR",
        "DEADLINE_TOO_SOON",
        "FINE_PRICE_TOO_LOW",
        "FLAGS",
        "FUEL_TOO_LARGE",
        "NO_SERVER_FITS",
        "NOT_AUDITABLE",
        "PRICE_TOO_LOW",
        "SOURCE_BARRED",
        "VOUCHER_TOO_LATE",
    )
)
"""Refusals which suggest that the offer was based on servers' stale adverts, or on a node's wrong clock."""
_AGED_OFFER_RULES = frozenset(("DEADLINE_TOO_SOON", "EXPIRED", "VOUCHER_TOO_EARLY"))
"""Refusals of a transaction that was signed before an outage or a wait for other processes, and arrived after it."""
_CLOCK_RULES = frozenset(("DEADLINE_TOO_FAR", "DEADLINE_TOO_SOON", "VOUCHER_TOO_EARLY", "VOUCHER_TOO_LATE"))
"""Refusals of a time. A node's clock can be wrong although it agrees with ours, as when both are on one host."""
_TRANSIENT_RULES = frozenset(("LOCK_UNKNOWN", "CHAIN_NOT_SEEN", "UNKNOWN_SENDER", "VOUCHER_SHORT", "SETTLEMENT_BEHIND"))
"""Refusals that may pass: the transaction was signed from stale account data, or a node or the chain is behind."""
_CHAIN_RULES = frozenset(("CHAIN_NOT_SEEN", "SETTLEMENT_BEHIND"))
_RETRY_PAUSE_MS = 250
_SETTLEMENT_PAUSE_MS = 2_000
"""The pause while the ledger takes no tasks because payments are behind. Each try is a transaction."""
_STOP_WAIT_MS = 15_000
"""How long `cancel` waits for an executor to stop. One that is there needs well under a second."""
_DEPOSIT_RETRIES = 4
"""How often a refusal for a short deposit is retried with refreshed account data."""


def submit(
    session: Session,
    order: Order,
    agreed: Quote | None = None,
    remark: Mapping[str, str] | None = None,
    patience_ms: int = 120_000,
) -> Flow[Ticket]:
    """Put an order on the ledger, and return its ticket once the ledger has executed the transaction.

    If your deposit is too small and the platform has a development faucet, the client tops the deposit up.

    agreed: A quote that the user has accepted. Its price is kept, and its deadline counts from now.
    remark: Your own fields for the journal. They are written with the signed task, so a crash loses both or neither.
    patience_ms: The timeout for each of these waits: live servers, a quorum of validators, a deposit, the transaction.
    """
    return (yield from submit_with_files(session, order, (), agreed, remark or {}, patience_ms))


def submit_with_files(
    session: Session,
    order: Order,
    files: Sequence[LocalFile],
    agreed: Quote | None,
    remark: Mapping[str, str],
    patience_ms: int,
) -> Flow[Ticket]:
    """Like `submit`, for an order that names `files`. Upload them before, so that no other flow has to wait for that."""
    began_ms = yield UnixTime()
    ticket = yield from with_mutex(_submit(session, order, files, agreed, remark, patience_ms))
    session.last_accepted_ms = yield UnixTime()
    yield Done("submit", ticket.task, began_ms, session.last_accepted_ms)
    return ticket


def _submit(
    session: Session,
    order: Order,
    files: Sequence[LocalFile],
    agreed: Quote | None,
    remark: Mapping[str, str],
    patience_ms: int,
    earlier: Ticket | None = None,
    caps: VoucherCaps | None = None,
    *,
    is_retry: bool = False,
) -> Flow[Ticket]:
    """Submit with the session's cached data. If that fails, refresh the data and submit again.

    `earlier` is a refused ticket for the same order. The new transaction reuses its sequence number, so at most one of
    the two is executed, even if the refusing node lied. `caps` has what the order has signed so far. `is_retry` means
    that one source has already failed.
    """
    caps = caps or VoucherCaps(session.max_owed_wei)
    submit_again = partial(_submit, session, order, files, agreed, remark, patience_ms, caps=caps)
    waited_before_ms = caps.waited_ms
    use_cache, outages = session.is_cache_fresh((yield UnixTime())), session.link.outages
    resumed = (yield from interrupted_lock(session, order, agreed)) if order.lock else None
    if resumed is not None:
        unsigned, funds = resumed, (yield from account(session))
    else:
        try:
            prepared = yield from prepare_offer(
                session, order, agreed, patience_ms, use_cache=use_cache, is_retry=is_retry, files=files
            )
        except EdgoraError as error:
            if session.link.outages != outages and isinstance(error.__cause__, Refused):  # the offer may have aged
                return (yield from submit_again(earlier))
            source_failed = isinstance(error, SourceFailed)
            if is_retry or not (use_cache or source_failed):
                cause = error.__cause__ if source_failed else None  # SourceFailed only wraps the real error
                raise (cause or error) from None
            session.clear_cache()
            session.files.confirmed.clear()
            return (yield from submit_again(earlier, is_retry=source_failed))
        _, quote, offer, key, stored, known = prepared
        unsigned = Unsigned(offer, quote.source_url, stored, key.result_salt, result_secret(key), quote.settling)
        funds = yield from ensure_funds(session, order, quote, known, patience_ms)
    yield from hold_money(session, unsigned.offer)
    retry_until_ms = (yield TimeOnline()) + patience_ms
    if order.lock:  # paid from money locked on the chain for this task, not by a voucher on the deposit
        caps.count_lock()
        lock_lag_ms = yield from lock_funds(session, order, unsigned)
        retry_until_ms += lock_lag_ms
    waited_for: RuleRefused | None = None
    turns = Turns(session)
    for attempt in count():
        seq = next_seq(funds, order.lane) if earlier is None else earlier.submission.seq
        ticket = yield from _sign_task(session, order, unsigned, remark, funds, seq, caps)
        try:  # ask the source first: it has just answered, and it knows the account state that was used
            yield from post_submission(session, ticket.task, ticket.body, patience_ms, unsigned.source_url)
        except RuleRefused as error:
            refusal = _with_cause(error, waited_for)
        else:
            return ticket
        waited_for = refusal if refusal.rule in _CHAIN_RULES else None
        was_delayed = session.link.outages != outages or waited_before_ms < caps.waited_ms < patience_ms
        if was_delayed and refusal.rule in _AGED_OFFER_RULES:
            with suppress(NotFound):  # it may have arrived before the outage, and only its answer was lost
                yield from task_state(session, ticket.task)
                yield WriteJournal(ticket.task, "accepted", {})
                return ticket
            return (yield from submit_again(ticket))
        had_wrong_clock = refusal.rule in _CLOCK_RULES and (yield from check_clocks(session, is_urgent=True))
        if had_wrong_clock or ((use_cache or resumed is not None) and refusal.rule in _STALE_OFFER_RULES):
            session.clear_cache()
            turns.next()  # in case this node's clock is wrong
            return (yield from turns.run(submit_again(ticket)))
        retryable = yield from _is_retryable(refusal, attempt, retry_until_ms)
        has_lost_race = refusal.rule == "VOUCHER_SHORT" or is_seq_conflict(refusal)
        if earlier is not None and refusal.rule == "DUPLICATE":  # `earlier` may have been executed after all
            on_ledger = yield from resend(session, earlier.task, earlier.body)
            if on_ledger:
                return earlier
            earlier = None  # its sequence number is used up, so it can never be ordered
        elif not retryable:
            yield from require_quorum(session)  # a missing quorum may be the real cause; if so, raise that instead
            raise caps.explain(refusal) if has_lost_race or caps.saw_own_voucher else refusal
        if has_lost_race:
            yield from caps.back_off()
        if refusal.rule == "SETTLEMENT_BEHIND":
            yield Tell("waiting", "the ledger takes no tasks until the chain has caught up with its payments")
            yield Pause(_SETTLEMENT_PAUSE_MS)
        if attempt > 0:  # refreshing the account did not help, so this node is behind
            turns.next()
            yield Pause(_RETRY_PAUSE_MS)
        funds = yield from turns.run(account(session))
    raise AssertionError("the loop returns or raises")


def _with_cause(refusal: RuleRefused, waited_for: EdgoraError | None) -> RuleRefused:
    """If an offer has grown too old during a wait, name what it waited for. A later deadline would not have helped."""
    if waited_for is None or refusal.rule not in _AGED_OFFER_RULES:
        return refusal
    detail = f"the task grew too old while it waited: {waited_for.detail}"
    return RuleRefused(detail, rule=refusal.rule, fix="send it again when that has passed; `edgora status` tells")


def _is_retryable(refusal: RuleRefused, attempt: int, until_ms: int) -> Flow[bool]:
    """Return whether to sign again with refreshed account data. `attempt` counts from 0."""
    if refusal.rule == "DEPOSIT_SHORT":
        return attempt < _DEPOSIT_RETRIES
    if refusal.rule in _TRANSIENT_RULES or is_seq_conflict(refusal):
        now_ms: int = yield TimeOnline()
        return now_ms < until_ms
    return False


def _sign_task(
    session: Session,
    order: Order,
    unsigned: Unsigned,
    remark: Mapping[str, str],
    funds: rest.Account,
    seq: int,
    caps: VoucherCaps,
) -> Flow[Ticket]:
    """Sign the transaction that carries the offer, write it to the journal, and return the ticket."""
    offer, salt, secret = unsigned.offer, unsigned.salt, unsigned.secret
    trust, _ = session.known()
    voucher = None
    if not order.lock:
        platform = yield from get_listing(session, CACHE_TTL_MS)
        node_time_ms, is_seq_free = platform.to_node_time((yield UnixTime())), seq >= next_seq(funds, order.lane)
        voucher = yield from sign_voucher(session, offer, funds, node_time_ms, caps, may_raise=is_seq_free)
    payload = encode(TaskPayload(offer, unsigned.source_signature, voucher))
    tx = next_tx(session, Kind.TASK, order.lane, seq, payload, funds)
    tx_hash = tx.digest(trust.domain)
    voucher_body = None
    if voucher is not None:
        voucher_body = rest.VoucherBody(
            cap=str(int.from_bytes(voucher.cap, "big")),
            valid_until_s=voucher.valid_until_s,
            signature=hex0x(voucher.signature),
        )
    submission = rest.TaskSubmission(
        offer=offer_body(offer),
        stored=hex0x(unsigned.source_signature),
        lane=tx.lane,
        seq=tx.seq,
        valid_until_height=tx.valid_until,
        signature=hex0x(session.wallet.signing.sign(tx_hash)),
        result_key=hex0x(session.wallet.sealing.public.spki),
        voucher=voucher_body,
    )
    task = OfferId(offer.digest(trust.market))
    fields: dict[str, Any] = {
        **remark,
        "label": order.label,
        "salt": hex0x(salt),
        "secret": hex0x(secret),
        "tx_hash": hex0x(tx_hash),
        "genesis_id": hex0x(trust.id),
        "nodes": session.nodes,
        "submission": msgspec.json.encode(submission).decode(),
    }
    if order.is_verified and order.patience_ms is not None:
        fields["has_deadline"] = "true"  # its user's own, which covers the check
    yield WriteJournal(task, "signed", fields)
    return Ticket(task, offer, salt, tx_hash, order.label, fields, secret)


def post_submission(
    session: Session, task: bytes, body: bytes, patience_ms: int = 120_000, first_node: str | None = None
) -> Flow[None]:
    """Post a signed submission. This is idempotent: the ledger executes it at most once.

    While the outcome is unknown, the same bytes are sent again, because a new offer could make the task run twice.
    `first_node` is the node to ask first.
    """
    waited_for: Unavailable | None = None

    def post() -> Flow[Sequence[tuple[str, rest.TaskAccepted]]]:
        nonlocal waited_for
        try:
            return (yield from _post_to_enough(session, body, first_node))
        except Conflict as conflict:  # another process with our key was faster; retry until its transaction is executed
            raise Unavailable(conflict.detail, field=conflict.field) from None
        except Unavailable as error:
            waited_for = error
            raise

    try:
        ((_, accepted),) = yield from retry_unavailable(session, post, patience_ms)
    except RuleRefused as refusal:
        if refusal.rule != "OFFER_SEEN":
            raise _with_cause(refusal, waited_for) from None
        yield WriteJournal(task, "accepted", {})
        yield Tell("ordered", "on the ledger by an earlier signature, whose answer was lost")
        return
    yield WriteJournal(task, "accepted", {"height": accepted.height})
    state = accepted.task
    is_running = state.state == "ASSIGNED" and state.offer.long is not None  # then its progress says more
    yield Tell("ordered", f"on the ledger at height {accepted.height}" + ("" if is_running else f": {state.why}"))


def _post_to_enough(
    session: Session, body: bytes, first_node: str | None
) -> Flow[Sequence[tuple[str, rest.TaskAccepted]]]:
    """Post a submission. If the nodes that refuse it may all be liars, post it to the other validators too.

    A node could order the task and yet refuse it, so that the client would sign another and pay for both.
    """
    request = Http("POST", _SUBMIT_PATH, body, timeout_ms=2 * _EXECUTE_WAIT_MS)
    post = partial(ask_several, session, request, partial(decode_reply, kind=rest.TaskAccepted), single_pass=True)
    try:
        return (yield from post(first_node=first_node))
    except Unavailable, Conflict:  # the same bytes are sent again
        raise
    except EdgoraError as error:
        refusal = error
    asked = session.count_distinct(set(session.nodes) - session.demoted.keys())
    if session.trust is None or asked >= weak_quorum_size(session):
        raise refusal
    if session.are_members_hidden:
        detail = f"the node refuses the task, and hides the validators that could confirm that: {refusal.detail}"
        raise Untrusted(detail, field="node", fix="name a further node, and look at `edgora tasks list`")
    if others := [url for url in session.standby if url not in session.demoted]:
        try:
            return (yield from post(among=others))
        except RuleRefused, Conflict, Unknown:
            raise
        except EdgoraError:  # none can be reached, or the user has no login there
            pass
    raise refusal


def resend(session: Session, task: bytes, body: bytes, patience_ms: int = 120_000) -> Flow[bool]:
    """Resend a submission that may already have arrived. Return True if it is on the ledger, False if it is refused.

    A refusal is final, and is recorded in the journal.
    """
    try:
        yield from post_submission(session, task, body, patience_ms)
    except RuleRefused as refusal:
        yield WriteJournal(task, "refused", {"rule": refusal.rule, "why": refusal.detail})
        return False
    return True


def cancel(session: Session, task: bytes, lane: int = 1) -> Flow[rest.Task]:
    """Cancel a task, and return its new state. A waiting task costs nothing, and a running one what it has used.

    Raises RuleRefused if the task has ended, unless another release has left it unfinished. That work is then given up.
    """
    if session.trust is None:
        yield from connect(session)
    was_left = yield from give_up_leftovers(session, task)
    try:
        state = yield from post_cancel(session, task, lane)
    except RuleRefused:
        if not was_left:
            raise
        state = yield from task_state(session, task)
    if state.cancelling:
        with suppress(Unknown):  # the executor is silent; the charge is bounded by the time of the cancellation
            state = yield from watch(session, task, PAST_ASSIGNED, _STOP_WAIT_MS)
    return state


def resume(session: Session) -> Flow[list[Ticket]]:
    """Return the tickets of the journal's unfinished tasks, to continue after a crash or restart.

    Submissions that may not have reached the ledger are sent again. The result leaves out tasks that the ledger
    refuses, tasks of other consortia, and tasks delivered so long ago that the nodes no longer keep them.
    """
    tickets = []
    for task, fields in unfinished((yield ReadJournal()), (yield UnixTime())):
        if session.trust is None:
            yield from connect(session)
        trust, _ = session.known()
        if fields.get("genesis_id", hex0x(trust.id)) != hex0x(trust.id):
            continue
        if fields["stage"] == "signed":  # no node has confirmed it
            on_ledger = yield from resend(session, task, fields["submission"].encode())
            if not on_ledger:
                continue
        tickets.append(ticket_of(task, dict(fields)))
    return tickets
