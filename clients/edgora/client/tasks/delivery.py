"""Wait for a task's result, verify it and open it.

The request is a long poll that a node answers once the result is certified, so a typical delivery needs one request. Between
two polls of the nearest node another is asked briefly, so that no single node can withhold a result. If too few nodes know
the task, the client submits it again to several nodes.

A `Flow` is a generator that yields steps for the client to perform (see `steps`). Up to f validators may lie.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import NamedTuple

from msgspec import structs

from edgora.client.account.readers import is_unnamed_stranger
from edgora.client.account.session import (
    CACHE_TTL_MS,
    Session,
    get_listing,
    leave_if_cut_off,
    retry_unavailable,
    server_url,
)
from edgora.client.files import download_result
from edgora.client.keys.trust import CertifiedResult, Untrusted, hex0x, newest_epoch, salted_digest
from edgora.client.network.link import LARGE_REPLY_BYTES
from edgora.client.network.nearness import is_clearly_nearer
from edgora.client.network.nodes import ask_several, demote_node, enlist_standby, learn_epochs, weak_quorum_size
from edgora.client.network.steps import Done, Flow, Http, Now, Pause, Tell, TimeOnline, UnixTime, WriteJournal
from edgora.client.network.turns import Turns
from edgora.client.tasks.agreement import validators_agree
from edgora.client.tasks.inputs import upload_to_executor
from edgora.client.tasks.logs import context_of, doubted_prints, log_of_member, log_of_result
from edgora.client.tasks.raw_results import Polled, poll_headers, read_delivery
from edgora.client.tasks.ticket import Ticket
from edgora.client.tasks.transactions import post_task_action
from edgora.client.tasks.watch import (
    NO_RESULT_STATES,
    PAST_ASSIGNED,
    EndReports,
    has_ended_empty,
    is_stalled_pack,
    retry_not_found,
    timeout_error,
    watch,
)
from edgora.crypto.results import is_reference, open_result, result_key
from edgora.crypto.seal import Envelope, SealError
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, NotFound, Refused, RuleRefused, WireError
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.times import audit_max_ms, charged_fuel, is_slow
from edgora.wire.market.transactions import PAID_CODES, Dispute, Offer, ResultCode, needs_confirming
from edgora.wire.tasks.inputs import NOT_COMPILED, RunLog
from edgora.wire.tasks.shares import index_of, shares_in
from edgora.wire.units import OfferId, Wei

_DISPUTE_LANE = 2
"""The lane (numbered sequence of transactions) for disputes. By default, tasks use lane 0 and cancellations lane 1."""
_FIRST_POLL_MS = 600
"""The duration of the first long poll. It is halved for a node that has not answered recently.

While nodes are slow to answer, a result takes longer too, so the poll lasts up to three times as long.
"""
_FAR_ROUND_TRIPS = 4
"""It lasts up to so many round trips longer if the next node is far, so that a look there seldom delays a result."""
_HELD_ALONE_MS = 10_000
"""The longest duration of a long poll. A client with only one node always uses it."""
_HELD_WITH_STANDBY_MS = 3_000
"""A node that hangs is noticed only after its poll is due."""
_AFTER_DEADLINE_MS = 120_000
"""How long after an attempt's deadline its end is still awaited."""
DIFFERED = "its servers got different results, and their runs are paid"
DIFFERENCE_FIX = (
    "the result probably depends on the time, on the order in which threads run, on the address of an object (as its "
    "default repr and the order of a set do) or on memory that was never set; leave that out of the result, or take "
    "one server's word with verify=False"
)
_CHECK_GRACE_MS = 1_000
"""A result that comes just in time is paid, so its check gets this long after the deadline."""


class Share(NamedTuple):
    """What ties one call's result to the certified result of its shared task."""

    digests: bytes
    """The task's index."""
    salt: bytes


@dataclass(frozen=True, slots=True)
class Delivery:
    """A task's result. A quorum certified it, and it was sealed so that only this device can open it."""

    task: OfferId
    code: ResultCode
    """How the run ended. Check that it is `ResultCode.OK` before you use `output`."""
    output: bytes
    fuel_used: int
    cost: Wei
    """The price of the fuel used, in wei, for each server that verified it too. Gas comes on top: see `max_settling`."""
    executor: int
    """The number of the server that computed the result."""
    certified: CertifiedResult
    sealed: rest.SealedResult
    proofs: rest.TaskProofs
    log: RunLog | None = None
    """Why the run ended, its exit status and its stderr, as the executor reports them. None if there is no log."""
    confirmed_by: tuple[int, ...] = ()
    """For a verified task, the other servers that computed the same result."""
    was_slow: bool = False
    """Whether the run is charged by its processor time. `cost` is then an upper bound, until auditors have judged."""
    share: Share | None = None
    """Set if the task was shared with other calls. Code, output, fuel, cost and log are then this call's own."""
    has_differed: bool = False
    """Whether it is a native task that is paid although too few servers agree. Its code is then TRAP, without output."""
    unconfirmed: bytes | None = None
    """The executor's output of such a task, unless f + 1 others have outvoted it."""
    doubted_prints: tuple[str, ...] = ()
    """Of "stdout" and "stderr", those for which the other servers of a verified function do not confirm the log."""


class NoResult(Refused):
    """A task has ended without a result, and costs nothing. `reason` is the ledger's code for why."""

    def __init__(self, state: rest.Task, *, is_certain: bool = False) -> None:
        fix = "nothing was charged; submit it again"
        super().__init__(f"the task ended without a result: {state.why}", field="task", fix=fix)
        self.reason = "GRACE" if is_stalled_pack(state) else None if state.reason is None else state.reason.code
        if self.reason == "RESULTS_DIFFER":
            self.fix = DIFFERENCE_FIX
        self.executor = state.executor
        self.doubts_source = state.executor != state.offer.source and (
            self.reason == "UNAVAILABLE" or state.reopened > 0
        )
        """Whether the source may have kept the task from the other servers."""
        self.is_certain = is_certain
        """Whether more nodes have said so than may lie."""

    def given_up(self, cause: str) -> None:
        """Say why the client has cancelled it. The ledger knows only that it did."""
        self.detail = f"the task ended without a result: {cause}, so the client gave it up"
        self.args = (self.detail,)


class CheckLate(Refused):
    """A task has run within its `deadline`, but its result was not checked by then."""

    def __init__(self, task: bytes) -> None:
        detail = f"task {hex0x(task)} has run, but its deadline passed before other servers had checked the result"
        fix = "it is paid if they confirm it, and `edgora tasks fetch` then gets it; next time, allow more time"
        super().__init__(detail, field="deadline", fix=fix)


class ResultExpired(Refused):
    """A task is paid, and its servers have deleted its result, which nobody fetched in time."""

    def __init__(self, task: bytes, keep_ms: int) -> None:
        detail = f"task {hex0x(task)} is paid, but its result has expired: servers keep one for {keep_ms // 1000:,} s"
        super().__init__(detail, field="task", fix="submit it again, and fetch its result sooner")


class _ExecutorLied(Untrusted):
    """A certified result does not decrypt, or does not match its digest."""


class _Unconfirmed(Untrusted):
    """A node sent the result of a verified task without enough confirmations."""

    certified: CertifiedResult


def deliver(session: Session, ticket: Ticket, patience_ms: int = 600_000) -> Flow[Delivery]:
    """Wait for a task's result, verify it against the quorum's certificate, and decrypt it.

    If a certified result does not decrypt or does not match its digest, the client disputes it. Unless its order has
    `verify=False`, a result is returned only once f + 1 servers have filed it.

    Raises Refused with the reason if the task ends without a result or its result has expired, Untrusted if the nodes'
    answers fail verification, and Unknown if there is no result after `patience_ms`.
    """
    return (yield from _await_delivery(session, ticket, patience_ms, follows=True))


def longest_wait_ms(session: Session, ticket: Ticket) -> Flow[int]:
    """Return for how long a task may yet end with a result."""
    trust, _ = session.known()
    audit_ms = audit_max_ms(trust.genesis.market, ticket.offer.run_ms, ticket.offer.file_bytes)
    now_ms: int = yield UnixTime()
    return max(0, ticket.offer.deadline_ms - now_ms) + 2 * audit_ms + _AFTER_DEADLINE_MS


def deliver_patiently(session: Session, ticket: Ticket, patience_ms: int | None, *, follows: bool) -> Flow[Delivery]:
    """Like `deliver`, but also wait for nodes that are away. Without `follows`, no request only reports progress."""
    ms = (yield from longest_wait_ms(session, ticket)) if patience_ms is None else patience_ms
    return (yield from retry_unavailable(session, partial(_await_delivery, session, ticket, ms, follows=follows), ms))


def _await_delivery(session: Session, ticket: Ticket, patience_ms: int, *, follows: bool) -> Flow[Delivery]:
    began_ms, budget = (yield UnixTime()), session.budget
    if budget is not None:
        budget.follow(ticket.task)
    try:
        delivery = yield from _deliver(session, ticket, patience_ms, follows=follows)
    except EdgoraError as error:
        if budget is not None:
            budget.give_up(ticket.task)
        yield Done("deliver", ticket.task, began_ms, (yield UnixTime()), error.detail)
        raise
    if budget is not None:
        budget.delivered(ticket.task, delivery.fuel_used, delivery.cost, most_cost(ticket.offer, delivery))
    yield Done("deliver", ticket.task, began_ms, (yield UnixTime()))
    return delivery


def _deliver(session: Session, ticket: Ticket, patience_ms: int, *, follows: bool) -> Flow[Delivery]:
    start_ms = yield TimeOnline()
    last_why = ""
    follows = follows and session.reports_progress
    follows_later = follows and not session.follows_quick_tasks
    if follows and not follows_later:  # follow the task's events first, to report them as progress
        last_why = (yield from watch(session, ticket.task, PAST_ASSIGNED, patience_ms)).why
    path = f"/v1/tasks/{hex0x(ticket.task)}"
    end_reports, late_reports, expiry_reports = EndReports(session), EndReports(session), EndReports(session)
    responders: set[str] = set()
    turns, nearest = Turns(session), session.first_node
    is_look = is_return = False  # a look at another node is not held, and a return to the nearest follows it
    polls = looks = 0
    forged_results = 0
    disputed = is_outvoted = False
    resubmitted = False

    def poll() -> Flow[Polled]:
        """Poll for the task. If no node knows it, or the polls reach too few nodes, resubmit it once and poll again."""
        nonlocal resubmitted
        most_ms = 1 if is_look else max(_FIRST_POLL_MS // 2, (yield from _time_for_check(session, ticket)))
        try:
            answer = yield from turns.run(
                _poll_delivery(session, ticket, polls, is_brief=follows_later, most_ms=most_ms)
            )
        except NotFound:
            if resubmitted:
                raise
        else:
            is_repeat = turns.last_node in responders and not is_return
            reaches_too_few = is_repeat and len(responders) < weak_quorum_size(session)
            responders.add(turns.last_node)
            if resubmitted or answer.result is not None or not reaches_too_few:
                return answer
        resubmitted = True
        yield from _resubmit(session, ticket)
        return (yield from turns.run(_poll_delivery(session, ticket, polls)))

    while True:
        answer = yield from retry_not_found(poll, patience_ms)
        state, sender = answer.task, turns.last_node
        is_waiting = False
        if follows_later and state.state in PAST_ASSIGNED:
            follows_later = False
            if state.executor is not None:
                yield Tell("assigned", f"server {state.executor} has it")
        if state.why != last_why and not follows_later:
            last_why = state.why
            yield Tell(state.state.lower(), last_why)
        if answer.result is not None and not is_stalled_pack(state):
            try:
                delivery = yield from _verify_and_open(session, ticket, answer)
                break
            except _ExecutorLied as error:  # dispute once, then wait for the auditors' result
                if disputed or ticket.secret is None:  # a ticket of an old release has no secret
                    raise
                disputed = True
                yield from _dispute(session, ticket.task, error, patience_ms)
                continue
            except _Unconfirmed as few:  # this node is behind, or withholds the auditors' filings
                if not ticket.offer.runtime_kind.is_repeatable and state.state != "DONE":
                    is_outvoted |= not int(state.earned)
                    if end_reports.record_report(sender):
                        delivery = _disagreed(ticket, few.certified, answer.result, answer.proofs)
                        if not is_outvoted:
                            delivery = yield from _with_unconfirmed(session, ticket, delivery)
                        break
                forged_results = 0
                if (yield TimeOnline()) - start_ms > patience_ms:
                    raise
                yield Pause(100)
            except Refused:  # this node sent a forged result, so ask the next one
                forged_results += 1
                if forged_results == len(session.nodes):
                    raise
                yield from demote_node(session, sender)  # or it stays ahead of all that were silent a moment ago
        elif has_ended_empty(state):
            believed = end_reports.record_report(sender)  # one node's word is not enough
            if believed:
                raise NoResult(state, is_certain=end_reports.is_certain)
        elif state.state == "DONE" and (yield from _time_for_check(session, ticket)) < 0:
            if late_reports.record_report(sender):
                raise CheckLate(ticket.task)
        else:
            yield from _raise_if_expired(session, ticket, state, expiry_reports, sender)
            end_reports.record_denial()
            forged_results = 0  # only all nodes in a row end the wait: one liar is asked many times during a long one
            if (yield TimeOnline()) - start_ms > patience_ms:
                raise timeout_error(state, patience_ms)
            yield from leave_if_cut_off(session, start_ms)
            yield from upload_to_executor(session, state)  # only if an executor could not fetch the input
            if state.state in PAST_ASSIGNED:
                yield Pause(100)  # this node cannot reach the servers that hold the result
            elif follows_later:
                follows_later = False
                last_why = (yield from watch(session, ticket.task, PAST_ASSIGNED, patience_ms)).why
                responders.clear()
                continue
            else:
                is_waiting = True
        polls += not is_look
        others = [url for url in session.urls_in_order() if url != sender and url not in session.demoted]
        is_return, is_look = is_waiting and is_look, is_waiting and not is_look and bool(others)
        if is_look:
            turns.go_to(others[looks % len(others)])
            looks += 1
        elif is_return:
            turns.go_to(None)
        else:
            turns.next()
    if session.has_choice and nearest not in session.demoted:
        misses = session.misses[nearest] = 0 if sender == nearest else session.misses.get(nearest, 0) + 1
        if misses > (len(delivery.output) > LARGE_REPLY_BYTES):  # a large one is not fetched again for a first miss
            session.missed[nearest] = f"{path}/delivery", (yield Now())
    if ticket.offer.runtime_kind.is_paid_by_time and delivery.log is not None and state.done_ms and state.assigned_ms:
        # The next limit follows this time, so a server may not claim more than the ledger has seen pass.
        cpu_ms = min(delivery.log.cpu_ms, max(1, state.done_ms - state.assigned_ms))
        delivery = replace(delivery, log=structs.replace(delivery.log, cpu_ms=cpu_ms))
    session.sealed_inputs.pop(ticket.task, None)
    session.unchecked.note(ticket.task, ticket.offer, (yield UnixTime()))
    certified = delivery.certified
    costs = {"cost_wei": str(delivery.cost), "most_wei": str(most_cost(ticket.offer, delivery))}
    yield WriteJournal(
        ticket.task, "delivered", {"code": certified.code.name, "fuel_used": certified.fuel_used, **costs}
    )
    servers = " and by server ".join(map(str, (certified.executor, *delivery.confirmed_by)))
    yield Tell("verified", f"certified by a quorum at height {certified.height}, run by server {servers}")
    return delivery


def _raise_if_expired(
    session: Session, ticket: Ticket, state: rest.Task, reports: EndReports, sender: str
) -> Flow[None]:
    """Count a node that has no result for a paid task, once servers may have deleted it. It takes f + 1 of them."""
    keep_ms = session.known()[0].genesis.market.keep_ms
    if state.state != "SETTLED" or state.done_ms is None or (yield UnixTime()) <= state.done_ms + keep_ms:
        return
    have_all_said_so = reports.record_report(sender)
    if reports.is_certain:
        yield WriteJournal(ticket.task, "settled", {})  # or `resume` would return it for ever
        raise ResultExpired(ticket.task, keep_ms)
    if have_all_said_so:
        yield from enlist_standby(session)


def _time_for_check(session: Session, ticket: Ticket) -> Flow[int]:
    """Return for how long the check is still awaited, if the user has set a deadline. The ledger's bounds only the run."""
    if "has_deadline" not in ticket.fields:
        return _HELD_ALONE_MS
    now_ms: int = yield UnixTime()
    return (
        ticket.offer.deadline_ms
        + _CHECK_GRACE_MS
        - (session.listing.to_node_time(now_ms) if session.listing else now_ms)
    )


def _disagreed(
    ticket: Ticket, certified: CertifiedResult, sealed: rest.SealedResult, proofs: rest.TaskProofs
) -> Delivery:
    """Return the end of a native task that is paid although it is not verified. Its output is not opened."""
    fuel, cost = certified.fuel_used, Wei(ticket.offer.runs * ticket.offer.cost(certified.fuel_used))
    ended = Delivery(ticket.task, ResultCode.TRAP, b"", fuel, cost, certified.executor, certified, sealed, proofs)
    return replace(ended, log=RunLog(DIFFERED), has_differed=True)


def _with_unconfirmed(session: Session, ticket: Ticket, ended: Delivery) -> Flow[Delivery]:
    envelope = Envelope.from_jwe(ended.sealed.envelope)
    try:
        output = yield from _open_output(session, ticket, envelope, ended.certified, ended.sealed.holders)
    except _ExecutorLied:  # it is too late for a dispute
        return ended
    log = yield from log_of_result(session, ticket, ended.sealed, ended.executor, is_expected=True)
    return replace(ended, unconfirmed=output, log=RunLog(DIFFERED, stderr=b"" if log is None else log.stderr))


def _resubmit(session: Session, ticket: Ticket) -> Flow[None]:
    """Submit the task again to f + 1 nodes, in case the node that accepted it did not pass it on."""
    request = Http("POST", f"/v1/tasks?timeout_ms={_FIRST_POLL_MS}", ticket.body)
    with suppress(EdgoraError):
        yield from ask_several(session, request, lambda _: None, enough=weak_quorum_size(session), single_pass=True)


def _poll_delivery(
    session: Session, ticket: Ticket, polls: int, *, is_brief: bool = False, most_ms: int = _HELD_ALONE_MS
) -> Flow[Polled]:
    """Long-poll for the task's state, proofs and result. The node answers once it has a certified result or times out.

    The duration doubles with each earlier poll (`polls`), so that busy nodes are not polled constantly.
    A client's only node is polled for long, unless `is_brief`.
    """
    if len(session.nodes) == 1 and not is_brief:
        long_poll_ms = _HELD_WITH_STANDBY_MS if session.standby else _HELD_ALONE_MS
    else:
        usual_ms = max(_FIRST_POLL_MS, 3 * min(session.latency_ms, _FIRST_POLL_MS))
        first_ms = usual_ms if session.first_node in session.responsive else _FIRST_POLL_MS // 2
        if session.has_choice:
            near_ms, far_ms = map(session.link.round_trip_ms, session.by_nearness()[:2])
            first_ms += min(_FAR_ROUND_TRIPS * far_ms, _FIRST_POLL_MS) * is_clearly_nearer(near_ms, far_ms)
        long_poll_ms = min(first_ms * 2**polls, _HELD_ALONE_MS)
    long_poll_ms = min(long_poll_ms, most_ms)
    path = f"/v1/tasks/{hex0x(ticket.task)}/delivery?attested=true&timeout_ms={long_poll_ms}"
    request = Http("GET", path, headers=poll_headers(ticket.offer) if session.has_lean_transfers else {})
    ((_, delivery),) = yield from ask_several(session, request, read_delivery, long_poll_ms=long_poll_ms)
    return delivery


def _verify_and_open(session: Session, ticket: Ticket, polled: Polled) -> Flow[Delivery]:
    """Verify and decrypt a result. Raises Refused if it is forged."""
    offer, sealed, proofs, envelope = ticket.offer, polled.result, polled.proofs, polled.envelope()
    assert sealed is not None
    if polled.ciphertext is not None:  # a `Delivery` shows the whole envelope
        sealed = replace(sealed, envelope=envelope.to_jwe())
    trust, _ = session.known()
    yield from learn_epochs(session, newest_epoch((*proofs.items, *proofs.confirmations)))
    certified = trust.certified_result(ticket.task, envelope.cipher_digest, proofs.items)
    if certified is None:
        raise Untrusted("the sealed result is not one that was certified for this task", field="result")
    confirmed_by: tuple[int, ...] = ()
    if needs_confirming(offer.flags, certified.code):
        confirmed_by = trust.confirming_servers(certified, proofs.confirmations)
        if 1 + len(confirmed_by) < offer.runs:
            few = _Unconfirmed(f"{1 + len(confirmed_by)} of {offer.runs} servers have filed the result", field="result")
            few.certified = certified
            raise few
        if doubt := trust.doubt_of(certified, proofs.confirmations, offer.runs):
            raise Untrusted(f"the result is not verified: {doubt}", field="verify", fix="submit the task again")
    output = yield from _open_output(session, ticket, envelope, certified, sealed.holders)
    is_quiet = ticket.label or offer.is_channel  # bundled kernels, which alone have a label, and packs
    has_failed, log = certified.code is not ResultCode.OK, None
    if has_failed or not is_quiet:
        is_expected = has_failed or bool(offer.runtime)
        log = yield from log_of_result(session, ticket, sealed, certified.executor, is_expected=is_expected)
    was_slow = yield from _was_slow(session, offer, certified)
    return Delivery(
        task=ticket.task,
        code=certified.code,
        output=output,
        fuel_used=certified.fuel_used,
        cost=_cost(offer, certified, confirmed_by, was_slow=was_slow),
        executor=certified.executor,
        certified=certified,
        sealed=replace(sealed, log=None),  # maps keep their deliveries, and need the log only once
        proofs=proofs,
        log=log,
        confirmed_by=confirmed_by,
        was_slow=was_slow,
        doubted_prints=doubted_prints(session, ticket, certified, proofs, log) if confirmed_by else (),
    )


def _open_output(
    session: Session, ticket: Ticket, envelope: Envelope, certified: CertifiedResult, holders: Sequence[int]
) -> Flow[bytes]:
    offer = ticket.offer
    context, sealing_key = context_of(session, offer), session.wallet.sealing
    try:
        if offer.runtime and ticket.secret is not None and is_reference(envelope):
            key = result_key(ticket.secret, ticket.task, certified.result_digest)
            urls = yield from _holder_urls(session, (certified.executor, *holders))
            is_right = partial(_is_certified, ticket, certified)
            output = yield from download_result(session, envelope, key, offer.output_octets, urls, is_right)
        else:
            output = open_result(envelope, certified.result_digest, ticket.secret, ticket.task, sealing_key, context)
            output = output if _is_certified(ticket, certified, output) else None
    except SealError as error:
        raise _ExecutorLied(f"server {certified.executor} sealed a result that does not open: {error.detail}") from None
    if output is None:
        raise _ExecutorLied(f"server {certified.executor} sealed another result than it filed", field="result")
    return output


def _is_certified(ticket: Ticket, certified: CertifiedResult, output: bytes) -> bool:
    if ticket.offer.is_shared:
        try:
            if not PAID_CODES.issuperset(share.code for share in shares_in(output)):
                return False
        except WireError:
            return False
        output = index_of(output)
    return salted_digest(ticket.salt, certified.code, output) == certified.result_digest


def _holder_urls(session: Session, holders: Sequence[int]) -> Flow[list[str]]:
    """The first of the holders is the executor, which alone still has the result in its cache."""
    platform = yield from get_listing(session, CACHE_TTL_MS)
    servers = sorted(platform.servers, key=lambda server: (server.id != holders[0], server.id not in holders))
    urls = {server.id: url for server in servers if (url := server_url(session, server)) is not None}
    strangers = [urls.pop(number) for number in list(urls) if is_unnamed_stranger(session, platform, number)]
    # A client that needs a tunnel to one server is unlikely to reach the others.
    members = sorted(urls.values(), key=lambda url: url not in session.tunnels.values())
    return [*members, *session.nodes, *strangers]


def _was_slow(session: Session, offer: Offer, result: CertifiedResult) -> Flow[bool]:
    if result.code is ResultCode.SLOW or not offer.run_ms or result.spent <= 2 * result.fuel_used:
        return result.code is ResultCode.SLOW
    platform = yield from get_listing(session, CACHE_TTL_MS)
    speed = next((s.advert.speed for s in platform.servers if s.id == result.executor and s.advert is not None), 0)
    return is_slow(result.fuel_used, result.spent, speed)


def _slow_cost(offer: Offer, result: CertifiedResult) -> Wei:
    """Return the most that a run costs if auditors find it slow. Nobody gets more than the executor claimed."""
    fuel = charged_fuel(result.fuel_used, result.spent, speed=0)  # a server's speed only lowers it
    return Wei(offer.runs * offer.cost(min(offer.fuel_limit, fuel)))


def most_cost(offer: Offer, delivery: Delivery) -> Wei:
    """Return the most that a delivered task can cost, without its settlement fee."""
    may_be_slow = delivery.certified.spent > 2 * delivery.fuel_used  # whatever speed its server had
    return max(delivery.cost, _slow_cost(offer, delivery.certified) if may_be_slow else Wei(0))


def confirmed_most_cost(session: Session, offer: Offer, delivery: Delivery) -> Flow[Wei]:
    """`most_cost`, but lower if validators confirm that the run was not slow, which no certificate shows.

    On a busy server most tiny runs might be, and each would keep several times its cost of a budget for ever.
    """

    def is_paid_by_fuel(state: rest.Task) -> bool:
        return state.claims_time is False or 0 < int(state.amount) <= delivery.cost

    most = most_cost(offer, delivery)
    if most > delivery.cost and (yield from validators_agree(session, delivery.task, is_paid_by_fuel)):
        return delivery.cost
    return most


def _cost(offer: Offer, result: CertifiedResult, confirmed_by: Sequence[int], *, was_slow: bool) -> Wei:
    if was_slow:
        return _slow_cost(offer, result)
    return Wei(min(offer.runs, 1 + len(confirmed_by)) * offer.cost(result.fuel_used))


def _dispute(session: Session, task: OfferId, lie: _ExecutorLied, patience_ms: int) -> Flow[None]:
    """Dispute the result and wait for the audit's verdict. Raises Untrusted if the result cannot be disputed."""
    yield Tell("disputed", f"{lie.detail}; auditors compute it again before anything is paid")
    refusal: str | None = None
    try:
        yield from post_task_action(session, "dispute", Kind.DISPUTE, Dispute(task), _DISPUTE_LANE)
    except EdgoraError as error:
        if not isinstance(error, RuleRefused) or error.rule != "NOT_DISPUTABLE":
            raise _undisputable_error(lie, error.detail) from None
        refusal = error.detail  # another process with our key, or an auditor, may have disputed it already
    state = yield from watch(session, task, PAST_ASSIGNED - {"DONE"}, patience_ms)  # in DONE, the lie still stands
    if refusal is not None and state.state not in NO_RESULT_STATES:
        raise _undisputable_error(lie, refusal)


def _undisputable_error(lie: _ExecutorLied, why: str) -> Untrusted:
    return Untrusted(f"{lie.detail}; it cannot be disputed: {why}", field="result")


def compile_error(session: Session, ticket: Ticket, lost: NoResult) -> Flow[Refused | None]:
    """Return the error for a task whose last server could not compile its module."""
    if lost.reason != "UNAVAILABLE" or lost.executor is None or not ticket.offer.runtime_kind.has_module:
        return None
    log = yield from log_of_member(session, ticket, lost.executor)
    if log is None or NOT_COMPILED not in log.reason:
        return None
    lost.detail = f"{NOT_COMPILED} within the time and memory that server {lost.executor} allows"
    lost.args, lost.fix = (lost.detail,), "nothing was charged; build it with smaller functions"
    return lost
