"""Run a program to its end: attempt after attempt, each a task of its own, within the total that was shown.

Before an attempt is signed, its reserve fits into the total less all that earlier attempts can have cost. Both sums are
in the attempt's journal entry (see `history`), so this also holds for a run that goes on after the client was killed.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from hashlib import sha256

from edgora.client.account.orders import Order, Quote, compute_quote, server_url
from edgora.client.account.session import CACHE_TTL_MS, Session, Vigil, account, retry_unavailable
from edgora.client.amounts import format_bytes, format_money, format_ms
from edgora.client.files import LocalFile, Uploaded, upload_files
from edgora.client.keys.trust import hex0x
from edgora.client.network.nodes import connect, demote_node
from edgora.client.network.steps import Entropy, Flow, Now, ReadJournal, Tell, UnixTime, Work, WriteJournal
from edgora.client.programs.fixes import at_limit
from edgora.client.programs.history import needs_fields, newest_attempt
from edgora.client.programs.ladder import Rung
from edgora.client.programs.plans import Plan, plan
from edgora.client.programs.program import Program
from edgora.client.programs.results import Result, limit_met, needs_of, result_of
from edgora.client.tasks.delivery import Delivery, NoResult, deliver, most_cost
from edgora.client.tasks.flow import RETENTION_MS, cancel, resend, submit_with_files
from edgora.client.tasks.offers import ensure_funds, upload_module
from edgora.client.tasks.ticket import Ticket, ticket_of
from edgora.wire.errors import EdgoraError, Refused, Unavailable
from edgora.wire.market.times import audit_max_ms
from edgora.wire.market.transactions import PAID_CODES, ResultCode
from edgora.wire.tasks.runtimes import PAGE
from edgora.wire.units import Wei

__all__ = ["SUBMIT_PATIENCE_MS", "Run", "abandon", "bring_files", "fetch_result", "longest_wait_ms", "run"]

SUBMIT_PATIENCE_MS = 120_000
_AFTER_DEADLINE_MS = 120_000
"""How long after an attempt's deadline its end is still awaited."""
_LARGE_MODULE_BYTES = 2**20
_SOURCES_TRIED = 3
_REPEATS = 2
"""How often a run goes on after a server has lost one of its attempts."""
_LASTING_REASONS = frozenset(("CANCELLED", "EXPIRED", "BAD_INPUT", "BAD_MODULE", "NOT_REPEATABLE", None))
_MEASURED_CODES = PAID_CODES | {ResultCode.SLOW}
"""The endings that say something about what a module needs."""
_LIMIT_FIELDS = frozenset(("fuel_limit", "memory", "output_octets", "seconds", "price", "deadline", "balance"))


@dataclass(slots=True)
class Run:
    """The state of one call of `run`. The client keeps it, in order to `abandon` a run that is interrupted."""

    id: str = ""
    total: int = 0
    """The most that the run may cost."""
    spent: int = 0
    """The most that its ended attempts can have cost."""
    attempts: int = 0
    uploaded: int = 0
    source: int | None = None
    """The server that has the files."""


def run(
    session: Session,
    state: Run,
    program: Program,
    agreed: Plan | None,
    remark: Mapping[str, str],
    patience_ms: int | None,
    on_result: Callable[[Result], None] | None,
) -> Flow[Result]:
    """See `Client.run`."""
    began_ms = yield Now()
    agreed = agreed or (yield from plan(session, program))
    job = program.fingerprint()
    limits = program.run_ms, program.memory_pages, program.output_bytes, program.fuel_limit, program.max_cost
    request = sha256(repr((job, limits, program.verify)).encode()).hexdigest()
    fields = {**remark, "name": program.name, "module": program.lineage, "job": job, "request": request}
    state.total, state.source = agreed.maximum, agreed.quote.source
    try:
        result = yield from _climb(session, state, program, agreed, fields, patience_ms)
        result = replace(result, seconds=((yield Now()) - began_ms) / 1000, uploaded=state.uploaded)
        if on_result is not None:
            yield Work(partial(on_result, result))
        yield from _close(result.task)
    finally:
        session.open_runs.discard(state.id)
    return result


def fetch_result(session: Session, task: bytes, patience_ms: int | None = None) -> Flow[Result]:
    """Wait for one attempt of `run`, given its task's id, and return its result. No further attempt is started.

    Raises Refused if the journal does not have the task.
    """
    fields = (yield ReadJournal()).get(task, {})
    ticket = ticket_of(task, fields)
    if session.trust is None:
        yield from connect(session)
    fetched = result_of(ticket, (yield from _deliver(session, ticket, patience_ms)))
    if limit_met(fetched.delivery) is not None and not fields.get("closed"):
        return replace(fetched, fix="run the same again, and it goes on with higher limits")
    return fetched


def _close(task: bytes) -> Flow[None]:
    """Record that a run has ended with this attempt, so that an equal one starts anew."""
    entries = yield ReadJournal()
    yield WriteJournal(task, entries[task]["stage"], {"closed": True})


def abandon(session: Session, state: Run) -> Flow[None]:
    """Cancel the attempt of an interrupted run, and report what became of it. A result that is there stays fetchable."""
    session.open_runs.discard(state.id)
    attempt = newest_attempt((yield ReadJournal()), "run", state.id)
    if attempt is None or attempt[1]["stage"] not in {"signed", "accepted"}:
        return
    task, fields = attempt
    yield Tell("cancelling", f"stopping task {hex0x(task)}")
    try:
        if fields["stage"] == "signed" and not (yield from resend(session, task, fields["submission"].encode())):
            return
        ended = yield from cancel(session, task)
    except EdgoraError as error:
        yield Tell("interrupted", f"the task is not cancelled: {error.detail}; run the same again for its result")
        return
    if ended.result is None or ended.result.code == ResultCode.CANCELLED.name:
        yield from _close(task)
    cost = "what it has used" if ended.cancelling else format_money(int(ended.cost or ended.amount))
    yield Tell("interrupted", f"the task is cancelled, and costs {cost}")


def _climb(
    session: Session, state: Run, program: Program, agreed: Plan, fields: Mapping[str, str], patience_ms: int | None
) -> Flow[Result]:
    ended = yield from _take_up(session, state, fields["request"], patience_ms)
    rung, cost, result = agreed.first, state.spent, None
    lost, is_repeat, vigil = 0, False, Vigil(0)
    too_little = agreed.too_little_bytes
    while True:
        if ended is None:
            wanted = rung
            rung, is_short_of_deposit = yield from _afford(session, state, program, agreed, wanted)
            if result is not None and rung.fuel <= result.fuel_used and rung != wanted:  # it would get no further
                return replace(
                    result,
                    fix=_money_fix(state, is_short_of_deposit=is_short_of_deposit),
                    over_budget=not is_short_of_deposit,
                )
            if result is not None and not is_repeat:
                yield Tell("raised", f"{result.reason}; starting again with {_describe(agreed, rung, result)}")
            try:
                ticket = yield from _submit(session, state, program, agreed, rung, fields, patience_ms)
            except Refused as error:
                if result is None or error.field not in _LIMIT_FIELDS:
                    raise
                return replace(result, fix=f"a larger attempt is refused: {error.detail}")
            may_repeat, vigil = (
                lost < _REPEATS and program.patience_ms is None,
                Vigil((yield Now()), is_repeat=is_repeat),
            )
            if may_repeat and ticket.offer.runtime:  # only such a task can be cancelled while it is assigned
                session.repeatable[hex0x(ticket.task)] = vigil
            try:
                ended = ticket, (yield from _deliver(session, ticket, patience_ms))
            except NoResult as error:
                lost += 1
                if not may_repeat or (error.reason in _LASTING_REASONS and not vigil.is_given_up):
                    yield from _close(ticket.task)
                    raise
                yield Tell("repeated", f"{error.detail}; that costs nothing, and it starts again")
                yield from _avoid_source(session, state)
                is_repeat = True
                continue
            finally:
                session.repeatable.pop(hex0x(ticket.task), None)
        (ticket, delivery), ended = ended, None
        offer, met, needs = ticket.offer, limit_met(delivery), needs_of(ticket.offer, delivery)
        state.spent += most_cost(offer, delivery) + agreed.quote.settling
        cost += delivery.cost
        result = replace(result_of(ticket, delivery), cost=Wei(cost), attempts=state.attempts)
        if delivery.code in _MEASURED_CODES:
            has_ended = delivery.code in {ResultCode.OK, ResultCode.TRAP}
            too_little = max(too_little, needs.too_little_bytes)
            remembered = needs_fields(needs._replace(too_little_bytes=too_little), ended=has_ended)
            yield WriteJournal(ticket.task, "delivered", remembered)
        if vigil.is_given_up and delivery.code is ResultCode.CANCELLED:  # its server came back just too late
            lost, is_repeat = lost + 1, True
            continue
        if met is None:
            return result
        tried = Rung(offer.fuel_limit, offer.memory_pages, offer.output_octets)
        is_out_of_time = delivery.code is ResultCode.SLOW and offer.run_ms >= round(1000 * (agreed.seconds or 0))
        above = None if is_out_of_time else agreed.ladder.above(tried, met, needs)
        if above is None:
            return at_limit(result, met, program, agreed)
        rung, is_repeat = above, False


def _avoid_source(session: Session, state: Run) -> Flow[None]:
    """The last source may be gone, and servers that could not fetch from it get none of its tasks for a while."""
    for server in session.listing.servers if session.listing else ():
        if server.id == state.source and (url := server_url(session, server)) is not None:
            yield from demote_node(session, url)
    state.source = None
    session.clear_cache()


def _take_up(
    session: Session, state: Run, request: str, patience_ms: int | None
) -> Flow[tuple[Ticket, Delivery] | None]:
    """Go on with an interrupted run of the same request and return its last attempt, or begin a run and return None."""
    trust, _ = session.known()
    task, fields = newest_attempt((yield ReadJournal()), "request", request) or (b"", {"closed": True})
    is_open = not fields.get("closed") and fields["stage"] != "refused" and fields["run"] not in session.open_runs
    if is_open and fields["genesis_id"] == hex0x(trust.id):
        ticket = ticket_of(task, dict(fields))
        if (yield UnixTime()) < ticket.offer.deadline_ms + RETENTION_MS:
            state.id = fields["run"]
            session.open_runs.add(state.id)
            delivery = yield from _fetch_interrupted(session, ticket, patience_ms)
            if delivery is not None:
                state.attempts, state.spent = int(fields["attempt"]), int(fields["spent"])
                state.total = min(int(fields["total"]), state.spent + ticket.offer.max_cost + state.total)
                return ticket, delivery
            session.open_runs.discard(state.id)
    state.id = (yield Entropy(8)).hex()
    session.open_runs.add(state.id)
    return None


def _fetch_interrupted(session: Session, ticket: Ticket, patience_ms: int | None) -> Flow[Delivery | None]:
    """Return None if the attempt has ended without a result, or was cancelled."""
    if ticket.fields["stage"] == "signed" and not (yield from resend(session, ticket.task, ticket.body)):
        return None
    yield Tell("resumed", f"going on with task {hex0x(ticket.task)} of an interrupted run; nothing is paid twice")
    try:
        delivery = yield from _deliver(session, ticket, patience_ms)
    except Refused as error:
        if error.field not in {"task", "id"}:
            raise
        return None
    return None if delivery.code is ResultCode.CANCELLED else delivery


def _afford(session: Session, state: Run, program: Program, agreed: Plan, rung: Rung) -> Flow[tuple[Rung, bool]]:
    """Cut an attempt's fuel to what the total and the deposit still cover. Also say whether the deposit is the bound.

    A faucet is asked for the whole total at once, because each deposit takes seconds to count.
    """
    if agreed.seconds is None:  # a single attempt, whose reserve is the total
        return rung, False
    left = free = state.total - state.spent
    was_funded = not state.attempts and not program.files and session.is_cache_fresh((yield UnixTime()))
    if not (program.lock or was_funded):
        funds = yield from account(session)
        order, whole = agreed.order(program, rung), replace(agreed.quote, maximum=Wei(left))
        try:
            yield from ensure_funds(session, order, whole, funds, SUBMIT_PATIENCE_MS)
        except Refused as error:
            if error.field == "balance":  # there is no faucet; one that gives less is asked again for each attempt
                free = int(funds.free)
                if not state.attempts and free < agreed.reserve(min(rung.fuel, agreed.ladder.first().fuel)):
                    raise
    return rung._replace(fuel=min(rung.fuel, agreed.affordable_fuel(min(left, free)))), free < left


def _submit(
    session: Session,
    state: Run,
    program: Program,
    agreed: Plan,
    rung: Rung,
    fields: Mapping[str, str],
    patience_ms: int | None,
) -> Flow[Ticket]:
    patience_ms = SUBMIT_PATIENCE_MS if patience_ms is None else patience_ms
    quote, uploaded = yield from bring_files(session, state, program.files, agreed.order(program, rung), patience_ms)
    order = agreed.order(program, rung, uploaded if agreed.seconds else None)
    state.attempts += 1
    sums = {"run": state.id, "attempt": str(state.attempts), "total": str(state.total), "spent": str(state.spent)}
    files = program.files if order.files else ()
    ticket = yield from submit_with_files(session, order, files, quote, {**fields, **sums}, patience_ms)
    state.source = ticket.offer.source
    yield Tell("task", hex0x(ticket.task))
    return ticket


def bring_files(
    session: Session, state: Run, files: Sequence[LocalFile], order: Order, patience_ms: int
) -> Flow[tuple[Quote, Sequence[Uploaded]]]:
    """Choose the source, and upload the files and a large module. If the source fails or is full, try another."""

    def make_quote() -> Flow[Quote]:
        if state.source is not None and order.source is None:
            try:
                return (yield from compute_quote(session, replace(order, source=state.source), CACHE_TTL_MS))
            except EdgoraError:
                state.source = None
                session.clear_cache()
        return (yield from compute_quote(session, order, CACHE_TTL_MS))

    for tries_left in reversed(range(_SOURCES_TRIED)):
        quote = yield from retry_unavailable(session, make_quote, patience_ms)
        try:
            if order.runtime and len(order.module) > _LARGE_MODULE_BYTES:
                yield from upload_module(session, order, quote, is_retry=False)
            uploaded = yield from upload_files(session, files if order.files else (), quote.source_url)
        except Unavailable as error:
            if not tries_left or order.source is not None:
                raise
            yield Tell("waiting", f"{error.detail}; trying another server")
            yield from demote_node(session, quote.source_url)
            state.source = None
        else:
            state.uploaded += sum(file.sent for file in uploaded)
            return quote, uploaded
    raise AssertionError("the loop returns or raises")


def _deliver(session: Session, ticket: Ticket, patience_ms: int | None) -> Flow[Delivery]:
    if patience_ms is None:
        patience_ms = yield from longest_wait_ms(session, ticket)
    return (yield from deliver(session, ticket, patience_ms))


def longest_wait_ms(session: Session, ticket: Ticket) -> Flow[int]:
    """Return for how long a task may yet end with a result."""
    trust, _ = session.known()
    audit_ms = audit_max_ms(trust.genesis.market, ticket.offer.run_ms, ticket.offer.file_bytes)
    now_ms: int = yield UnixTime()
    return max(0, ticket.offer.deadline_ms - now_ms) + 2 * audit_ms + _AFTER_DEADLINE_MS


def _describe(agreed: Plan, rung: Rung, last: Result) -> str:
    """Name the limit that an attempt has more of than the last one."""
    if limit_met(last.delivery) == "memory":
        return f"{format_bytes(PAGE * rung.memory_pages)} of memory"
    if last.code is ResultCode.OUTPUT:
        return f"{format_bytes(rung.output_bytes)} of output"
    run_ms = min(1000 * rung.fuel // agreed.ladder.speed, round(1000 * (agreed.seconds or 0)))
    return f"fuel for about {format_ms(run_ms)}"


def _money_fix(state: Run, *, is_short_of_deposit: bool) -> str:
    if is_short_of_deposit:
        return "your deposit does not cover a larger attempt: add to it with `edgora wallet deposit`"
    return (
        f"the total of {format_money(state.total)} does not cover a larger attempt: "
        "run it again, which starts higher, with a larger --max-cost (max_cost=) if you gave one"
    )
