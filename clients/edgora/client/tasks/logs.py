"""The log of a run, which has its stderr: where the client gets it, and which copies it believes.

The holders of a result keep its sealed log, so it usually arrives with the result. No quorum certifies a log, but the
other servers of a verified native function file digests of what it has printed.
"""

import logging
from http import HTTPStatus

from edgora.client.account.readers import is_unnamed_stranger
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing, url_of
from edgora.client.keys.trust import CertifiedResult, hex0x
from edgora.client.network.nodes import PROBE_TIMEOUT_MS, decode_reply, demote_node
from edgora.client.network.steps import Flow, Http, Unreachable
from edgora.client.tasks.ticket import Ticket
from edgora.crypto.results import open_log, open_relayed_log, prints_digests
from edgora.crypto.seal import Context, Envelope
from edgora.wire import rest
from edgora.wire.errors import EdgoraError
from edgora.wire.market.transactions import Offer
from edgora.wire.tasks.environments import COMPARED_STREAMS
from edgora.wire.tasks.inputs import RunLog

_log = logging.getLogger("edgora.runtime")
_PROGRAM_LOG_MS = 10_000
"""A program's log has its stderr and says which limit to raise, so a busy member is worth waiting for."""
_STRANGER_MS = 2_000
_RELAY_MS = 5_000
"""Longer than a node waits for other servers."""


def context_of(session: Session, offer: Offer) -> Context:
    """Return what a task's envelopes are bound to."""
    trust, _ = session.known()
    return Context(trust.genesis.chain_id, trust.id, offer.ue, offer.nonce, offer.module_digest)


def log_of_result(
    session: Session, ticket: Ticket, sealed: rest.SealedResult, executor: int, *, is_expected: bool
) -> Flow[RunLog | None]:
    """Return the log of a result, or None if it is empty. If it is lost, warn: the result is valid without it.

    is_expected: Whether every such run leaves a log. A classic one that succeeds without stderr leaves none.
    """
    log = None if sealed.log is None else _opened(session, ticket, sealed.log, is_relayed=True)
    if log is None:
        try:
            log = yield from _ask_around(session, ticket, sealed, executor, is_expected=is_expected)
        except EdgoraError:  # no node lists the servers
            log = None
    if log is None:
        _log.warning(
            "edgora: the stderr of task %s is lost: no log of server %d has arrived", hex0x(ticket.task), executor
        )
    return None if log == RunLog() else log


def doubted_prints(
    session: Session, ticket: Ticket, result: CertifiedResult, proofs: rest.TaskProofs, log: RunLog | None
) -> tuple[str, ...]:
    """Return the streams of a verified result's log for which too few servers vouch."""
    if ticket.offer.runtime_kind.is_repeatable or ticket.secret is None:
        return ()
    own = prints_digests(ticket.secret, b"" if log is None else log.stderr)
    others = session.known()[0].confirmed_prints(result, proofs.confirmations)
    return tuple(
        name
        for place, name in enumerate(COMPARED_STREAMS)
        if result.executor_counts + sum(each[place] == own[place] for each in others) < ticket.offer.runs
    )


def log_of_member(session: Session, ticket: Ticket, executor: int) -> Flow[RunLog | None]:
    """Return the log of a run without a result. A stranger's is not asked for, because it must not end a call."""
    try:
        listing = yield from get_listing(session, CACHE_TTL_MS)
    except EdgoraError:
        return None
    if is_unnamed_stranger(session, listing, executor) or (url := url_of(session, listing, executor)) is None:
        return None
    return (yield from _ask(session, ticket, url, _member_timeout_ms(ticket), is_relayed=False))[1]


def _ask_around(
    session: Session, ticket: Ticket, sealed: rest.SealedResult, executor: int, *, is_expected: bool
) -> Flow[RunLog | None]:
    """Ask the user's node to fetch the log, then the holders, and last the executor, whose own copy is sealed in another way."""
    status, log = yield from _ask(session, ticket, session.first_node, _RELAY_MS, "?relay=true")
    if log is not None or (status == HTTPStatus.NO_CONTENT and not is_expected):
        return log or RunLog()
    listing = yield from get_listing(session, CACHE_TTL_MS)
    for holder in dict.fromkeys(sealed.holders):
        url = url_of(session, listing, holder)
        if (
            url is None
            or url in {session.first_node, *session.demoted}
            or is_unnamed_stranger(session, listing, holder)
        ):
            continue
        if (log := (yield from _ask(session, ticket, url, _RELAY_MS))[1]) is not None:
            return log
    url, is_stranger = url_of(session, listing, executor), is_unnamed_stranger(session, listing, executor)
    if url is None or (is_stranger and url in session.demoted):
        return None
    timeout_ms = _STRANGER_MS if is_stranger else _member_timeout_ms(ticket)
    status, log = yield from _ask(session, ticket, url, timeout_ms, is_relayed=False)
    return RunLog() if status == HTTPStatus.NOT_FOUND and not is_expected else log


def _member_timeout_ms(ticket: Ticket) -> int:
    return _PROGRAM_LOG_MS if ticket.offer.runtime else PROBE_TIMEOUT_MS


def _ask(
    session: Session, ticket: Ticket, url: str, timeout_ms: int, query: str = "", *, is_relayed: bool = True
) -> Flow[tuple[int | None, RunLog | None]]:
    """Return the HTTP status of one server's answer, and the log if it has sent one that opens."""
    target = f"{url}/v1/tasks/{hex0x(ticket.task)}/log{query}"
    reply = yield Http("GET", target, headers=session.headers, timeout_ms=timeout_ms)
    if isinstance(reply, Unreachable):
        yield from demote_node(session, url)
        return None, None
    try:
        return reply.status, _opened(session, ticket, decode_reply(reply, rest.JweEnvelope), is_relayed=is_relayed)
    except EdgoraError:
        return reply.status, None


def _opened(session: Session, ticket: Ticket, sealed: rest.JweEnvelope, *, is_relayed: bool) -> RunLog | None:
    context = context_of(session, ticket.offer)
    try:
        envelope = Envelope.from_jwe(sealed)
        if not is_relayed:
            return RunLog.unpack(open_log(envelope, ticket.secret, session.wallet.sealing, context))
        return None if ticket.secret is None else RunLog.unpack(open_relayed_log(envelope, ticket.secret, context))
    except EdgoraError:
        return None
