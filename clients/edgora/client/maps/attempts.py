"""The flows of one attempt: submit its task or take up an earlier one, wait for it, look at it, and cancel it."""

from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple, Protocol, cast

from edgora.client.account.budget import BudgetHeld, BudgetSpent, require_budget
from edgora.client.account.holds import update_budget
from edgora.client.account.near_prices import is_notable
from edgora.client.account.orders import Order, Quote, draft_offer, exact_price
from edgora.client.account.quoting import compute_quote
from edgora.client.account.readers import is_unnamed_stranger, sources_among
from edgora.client.account.sellers import advertisers, auditors_among
from edgora.client.account.session import (
    CACHE_TTL_MS,
    Session,
    account,
    get_listing,
    retry_unavailable,
    source_url,
    url_of,
    why,
)
from edgora.client.account.session import task as task_state
from edgora.client.keys.trust import hex0x, newest_epoch
from edgora.client.maps.billing import compare_times
from edgora.client.maps.resuming import ResultFolder, units_field
from edgora.client.maps.schedule import Attempt, Ending, Seen
from edgora.client.maps.sizing import Unit
from edgora.client.maps.work import Computation, Draft, TaskFailed
from edgora.client.network.nodes import demote_node, get, learn_epochs
from edgora.client.network.steps import (
    Flow,
    Http,
    InThread,
    Now,
    Pause,
    ReadJournal,
    Reply,
    Tell,
    TimeOnline,
    UnixTime,
    WriteJournal,
)
from edgora.client.programs.history import believed, needs_fields
from edgora.client.programs.ladder import AttemptLimits, Needs
from edgora.client.programs.plans import affordable_fuel
from edgora.client.programs.program import Program
from edgora.client.programs.results import ProgramFailed, needs_of, result_of
from edgora.client.tasks.delivery import (
    CheckLate,
    Delivery,
    NoResult,
    ResultExpired,
    compile_error,
    confirmed_most_cost,
    deliver_patiently,
    most_cost,
)
from edgora.client.tasks.flow import RETENTION_MS, resend, submit_with_files
from edgora.client.tasks.lies import look_for_lies
from edgora.client.tasks.losses import blames_source, confirm_loss, is_lost
from edgora.client.tasks.offers import top_up
from edgora.client.tasks.sources import bring_files
from edgora.client.tasks.ticket import Ticket, ticket_of
from edgora.client.tasks.transactions import post_cancel
from edgora.wire import rest
from edgora.wire.errors import (
    BadSignature,
    DepositShort,
    DoesNotFit,
    EdgoraError,
    NotFound,
    OverBudget,
    Refused,
    RuleRefused,
    TooLarge,
    TooMany,
    Unavailable,
)
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.runtimes import kind_of

_LARGE_ITEM_BYTES = 2**20
"""The next map should know of a larger output, or its first task may be paid and lack space."""
_NOTABLE_SHARE = 1_000
"""To free less than this part of the budget is not worth delaying results."""
_PROBE_MS, _MONEY_PAUSE_MS = 5_000, 250
_SUBMIT_PATIENCE_MS = 120_000
_MAP_STAGES = frozenset(("trust", "runtime", "installing", "deposit", "waiting", "disputed", "uploading", "uploaded"))
"""The progress that concerns a whole map. The steps of each of its tasks would bury that."""


class _Calls(Protocol):
    """What a work of the form "function" can do besides."""

    def native_repeats(self, units: Sequence[Unit], outcomes: Sequence[Any]) -> Flow[Sequence[Unit]]: ...


class Accepted(NamedTuple):
    attempt: Attempt
    now_ms: int
    reserve: int
    rung: AttemptLimits


class ShortOfMoney(NamedTuple):
    attempt: Attempt
    error: Refused


class Ended(NamedTuple):
    attempt: Attempt
    now_ms: int
    ending: Ending
    ticket: Ticket | None = None
    delivery: Delivery | None = None


class Checked(NamedTuple):
    attempt: Attempt
    seen: Seen | None


class Withdrawn(NamedTuple):
    pass


@dataclass(slots=True, kw_only=True)
class Attempts:
    """What the attempts of one map share. Their flows run side by side."""

    session: Session
    work: Computation
    map_id: str
    remark: Mapping[str, str]
    patience_ms: int | None
    budget: int | None
    results: ResultFolder | None
    earlier: Mapping[bytes, Mapping[str, Any]]
    """The journal's entries of the map's interrupted runs."""
    report: Callable[[object], None]
    tells_all: bool
    """Whether the steps of each task are reported as progress."""
    is_single: bool
    """See `Settings`."""
    is_fresh: bool
    """See `Driver.is_fresh`."""
    is_last: Callable[[Attempt], bool] = lambda _: False
    """See `Schedule`."""
    signed: dict[Attempt, bytes] = field(default_factory=dict)
    """The task that each attempt has signed last, while it may be running."""
    source: int | None = None
    """The server that has the files."""
    is_source_fixed: bool = False
    """Whether the owner has chosen it."""
    uploaded: int = 0
    """The bytes of files that had to be sent."""
    is_native: bool = False
    """Whether the task that is being submitted is."""
    refusal: Refused | None = None
    """Why no task of this work can run."""
    is_stopped: bool = False

    def perform(self, attempt: Attempt) -> Flow[Ended | ShortOfMoney | None]:
        """Return None once the map is stopped. From then on nothing is added to `signed`."""
        steps, answer = self._attempt(attempt), None
        try:
            while not self.is_stopped:
                step = steps.send(answer)
                if isinstance(step, WriteJournal) and step.stage == "signed":
                    self.signed[attempt] = step.task
                is_told = not isinstance(step, Tell) or self.tells_all or step.stage in _MAP_STAGES
                answer = (yield step) if is_told else None
        except StopIteration as end:
            ended: Ended | ShortOfMoney = end.value
            return ended
        finally:
            steps.close()
        return None

    def check(self, attempt: Attempt, task: bytes) -> Flow[Checked]:
        with suppress(EdgoraError):  # the next check tries again
            return Checked(attempt, (yield from self._look_at(task)))
        return Checked(attempt, None)

    def withdraw(self, attempt: Attempt) -> Flow[Withdrawn]:
        """Cancel an attempt that is stranded, or whose rival has won. Its own flow goes on, and learns what it has cost."""
        if attempt in self.signed and (yield from self._cancel(self.signed[attempt])) and not attempt.is_wanted:
            self.signed.pop(attempt, None)
        return Withdrawn()

    def _cancel(self, task: bytes) -> Flow[bool]:
        """Return False if the task may still be running."""
        try:
            yield from post_cancel(self.session, task)
        except RuleRefused:  # it has ended, or the rules are too old to stop it
            return True
        except EdgoraError:
            return False
        return True

    def abandon(self, tasks: Sequence[bytes]) -> Flow[int]:
        """Cancel tasks that may or may not have reached the ledger. Return how many may still be running."""
        entries = yield ReadJournal()
        self.session.cancelling.update(tasks)
        for done, task in enumerate(tasks):
            fields = entries.get(task, {"stage": "refused"})
            try:
                is_open = fields["stage"] == "accepted" or (
                    fields["stage"] == "signed"
                    and (yield from resend(self.session, task, fields["submission"].encode(), _PROBE_MS))
                )
            except EdgoraError:
                return len(tasks) - done
            if is_open and not (yield from self._cancel(task)):
                return len(tasks) - done
            self.session.cancelling.discard(task)
        return 0

    # ---- from the units to a task

    def _attempt(self, attempt: Attempt) -> Flow[Ended | ShortOfMoney]:
        if attempt.recalled is not None:
            return (yield from self._take_up(attempt, attempt.recalled))
        if isinstance(error := self.refusal or attempt.units[0].payload, Exception):
            return Ended(attempt, (yield Now()), Ending(failure=error))
        if not self.is_single:  # `run` has looked, and a shared task would keep the error from its calls
            yield from look_for_lies(self.session)
        try:
            ticket, quote = yield from self._submit(attempt)
        except Refused as error:
            match error:
                case OverBudget() | BudgetHeld() | DepositShort() | RuleRefused(rule="DEPOSIT_SHORT"):
                    return ShortOfMoney(attempt, error)
                case TooLarge() | DoesNotFit() | RuleRefused(rule="NOT_AUDITABLE"):  # other units may be taken
                    return Ended(attempt, (yield Now()), Ending(failure=error))
            if attempt.span.is_raised and not isinstance(error, BadSignature | TooMany):  # a smaller one was taken
                return Ended(attempt, (yield Now()), Ending(failure=error))
            raise
        self.signed[attempt] = ticket.task
        reserve = ticket.offer.max_cost + quote.settling
        self.report(Accepted(attempt, (yield Now()), reserve, AttemptLimits.of(ticket.offer)))
        yield Tell("task", hex0x(ticket.task))
        return (yield from self._await(attempt, ticket, quote.settling))

    def _submit(self, attempt: Attempt) -> Flow[tuple[Ticket, Quote]]:
        """Submit a task. Where money is short, lower its limits to fit the unreserved balance."""
        allowance, shortage, has_requoted = attempt.allowance, None, False
        while True:
            try:
                with suppress(_NowhereElse):
                    return (yield from self._submit_within(attempt, allowance, avoids_failed=True))
                return (yield from self._submit_within(attempt, allowance, avoids_failed=False))
            except (DepositShort, BudgetSpent, BudgetHeld) as error:
                of_deposit = isinstance(error, DepositShort)
                if attempt.least_fuel is None or not (self.is_native or of_deposit):
                    raise
                free, has_waited = yield from self._free_wei(of_deposit=of_deposit)
                if shortage is not None and not (self.is_native and (has_waited or free < (allowance or 0))):
                    raise  # otherwise another call has taken the money first
                allowance, shortage = free if attempt.allowance is None else min(free, attempt.allowance), error
            except RuleRefused as error:
                if has_requoted or error.rule not in {"PRICE_TOO_LOW", "FINE_PRICE_TOO_LOW"}:
                    raise
                has_requoted = True  # the cheap servers have stopped selling since we fetched their adverts
                self.session.clear_cache()
            except OverBudget as error:
                raise (error if shortage is None or allowance == attempt.allowance else shortage) from None

    def _free_wei(self, *, of_deposit: bool) -> Flow[tuple[int, bool]]:
        """Return what is free, and whether waiting has freed it. Native tasks hold far more than they will cost."""
        session, has_waited = self.session, False
        until_ms = (yield TimeOnline()) + (
            self.patience_ms or _SUBMIT_PATIENCE_MS + session.known()[0].genesis.market.batch_ms
        )
        while True:
            if of_deposit or (budget := session.budget) is None:
                funds = yield from account(session)
                free, held = int(funds.free), int(funds.reserved)
            else:
                yield from update_budget(session)
                free, held = budget.limit - budget.spent - budget.held, budget.held
            if not self.is_native or free >= held or (yield TimeOnline()) > until_ms:
                return free, has_waited and free >= held
            has_waited = True
            yield Pause(_MONEY_PAUSE_MS)

    def _avoided(self, attempt: Attempt, order: Order) -> set[int]:
        """The server that has failed this attempt's units, and for native work those that overstate their time."""
        avoided = set() if attempt.avoid is None else {attempt.avoid}
        if not kind_of(order.runtime).is_repeatable:
            avoided.update(self.session.overstating)
        return avoided

    def may_pay_for_nearness(self, attempt: Attempt, quote: Quote, allowance: int | None) -> bool:
        """Whether the budget has room for a quote that is above its usual one."""
        extra_wei = quote.maximum - (quote.usual or quote).maximum
        is_covered = allowance is None or quote.maximum <= allowance
        return is_covered and (self.is_last(attempt) or not is_notable(extra_wei, self.budget))

    def _submit_within(
        self, attempt: Attempt, allowance: int | None, *, avoids_failed: bool
    ) -> Flow[tuple[Ticket, Quote]]:
        session, rung = self.session, attempt.rung
        patience_ms = self._submit_ms
        changes: dict[str, Any] = {"spread": attempt.is_crowded}

        def drafted() -> tuple[Draft, Order]:
            draft = self.work.draft(attempt.units, rung, self.map_id)
            order = draft.order(None)
            changes["is_resent"] = self.work.may_repeat and order.source is None
            return draft, replace(order, **changes)

        # A thread costs more than a lone program's order, which its plan has built without one already.
        is_quick = self.is_single and isinstance(lone := attempt.units[0].payload, Program) and not lone.files
        draft, order = drafted() if is_quick else (yield InThread(drafted))
        self.is_source_fixed, self.is_native = order.source is not None, kind_of(order.runtime).is_paid_by_time
        if avoid := self._avoided(attempt, order) if avoids_failed else set():
            order, changes["spread"] = replace(order, spread=True), True
        if self.is_single and allowance is not None and order.runtime and not order.lock:
            yield from self._fund_ahead(attempt, allowance, has_files=bool(draft.files))
        if allowance is not None or avoid:
            quote = yield from retry_unavailable(
                session, lambda: compute_quote(session, order, CACHE_TTL_MS), patience_ms
            )
            if quote.usual is not None and not self.may_pay_for_nearness(attempt, quote, allowance):
                changes["max_price"], quote = quote.usual.price, quote.usual
                order = replace(order, **changes)
            if avoid:
                changes |= {"source": (yield from self._other_server(order, quote, avoid)), "at_source": True}
            if allowance is not None and quote.maximum > allowance:
                rung = rung._replace(fuel=affordable_fuel(quote, allowance))
                # A plan's total has no room for a loss that was paid, so the repeat makes do with the rest.
                takes_rest = self.is_single and attempt.is_repeat and not attempt.span.is_raised
                if attempt.least_fuel is None or rung.fuel < (1 if takes_rest else attempt.least_fuel):
                    self._require(allowance, quote)
                changes["price"] = quote.price
            if avoid or rung != attempt.rung:
                draft, order = yield InThread(drafted)
        try:
            quote, uploaded = yield from bring_files(session, self.source, draft.files, order, patience_ms)
            self.uploaded += sum(file.sent for file in uploaded)
            self._require(allowance, quote)  # another source has other fees
            order = draft.order(uploaded) if is_quick else (yield InThread(partial(draft.order, uploaded)))
            order = replace(order, **changes)
            remark = {
                **self.remark,
                **draft.remark,
                "units": units_field(attempt.start, attempt.units),
                "reserve": str(quote.maximum),
            }
            ticket = yield from submit_with_files(session, order, draft.files, quote, remark, patience_ms)
        except EdgoraError as error:
            if avoid and attempt not in self.signed:
                raise _NowhereElse(error.detail) from error
            raise
        if (draft.files or self.is_single) and (not avoid or self.source is None):
            self.source = ticket.offer.source
        return ticket, quote

    def _fund_ahead(self, attempt: Attempt, wei: int, *, has_files: bool) -> Flow[None]:
        """Ask a faucet for all attempts at once, because each deposit takes seconds to count. Raises DepositShort."""
        if has_files or attempt.span.is_raised or not self.session.is_cache_fresh((yield UnixTime())):
            funds = yield from retry_unavailable(self.session, partial(account, self.session), self._submit_ms)
            try:
                yield from top_up(self.session, wei, funds, _SUBMIT_PATIENCE_MS)
            except DepositShort:
                if wei == attempt.allowance:  # otherwise it is cut to the deposit already
                    raise
            except Refused:  # a faucet that gives less is asked again for each task
                return

    @property
    def _submit_ms(self) -> int:
        return _SUBMIT_PATIENCE_MS if self.patience_ms is None else self.patience_ms

    def _other_server(self, order: Order, quote: Quote, avoid: Collection[int]) -> Flow[int]:
        """Return the least busy server, other than those to `avoid`, that takes the order at the quote's price."""
        session, price = self.session, exact_price(quote.price, "price")
        platform = yield from get_listing(session)
        offer = draft_offer(order, price, quote.run_ms, len(platform.info.validators))
        sellers = advertisers(platform.servers)
        takers = [
            seller
            for seller in (auditors_among(sellers, session.known()[0].validators) if order.needs_trust else sellers)
            if seller.server.live and seller.terms.fine_ask <= price and seller.objection(offer) is None
        ]
        takers = [seller for seller in takers if seller.id not in avoid]
        others = [
            (source_url(session, server) in session.demoted, server.last, server.tasks, terms.fine_ask, server.id)
            for server, _, terms in sources_among(session, takers, for_members=order.is_for_members)
        ]
        # Only a long offer can name its server, and the owner may have chosen who gets the input.
        if not others or not quote.run_ms or order.source is not None:
            raise _NowhereElse("no other server takes it")
        return min(others)[-1]

    def _require(self, allowance: int | None, quote: Quote) -> None:
        if allowance is not None:
            budget = allowance if self.budget is None else self.budget
            require_budget(budget, quote.maximum, "the next task", committed=budget - allowance)

    def _take_up(self, attempt: Attempt, task: bytes) -> Flow[Ended]:
        fields = self.earlier[task]
        ticket, has_ended = ticket_of(task, dict(fields)), "most" in fields
        settling = int(fields["reserve"]) - ticket.offer.max_cost
        is_kept = (yield UnixTime()) < ticket.offer.deadline_ms + RETENTION_MS
        unknown = Ending(is_lost=True, cost=min(int(fields.get("cost", 0)), attempt.reserve), most=attempt.reserve)
        if fields["units"] != units_field(attempt.start, attempt.units):  # the items have changed
            if is_kept and not has_ended:
                yield from self.abandon([task])
            return Ended(attempt, (yield Now()), unknown, ticket)
        kept = None if self.results is None else (yield InThread(partial(self.results.read, ticket)))
        if kept is not None:
            yield from learn_epochs(self.session, newest_epoch((*kept.proofs.items, *kept.proofs.confirmations)))
        elif not is_kept:
            return Ended(attempt, (yield Now()), unknown, ticket)
        elif fields["stage"] == "signed" and not (yield from resend(self.session, task, ticket.body)):
            if (yield from confirm_loss(self.session, task, or_unknown=True)):
                return Ended(attempt, (yield Now()), Ending(is_lost=True))
            yield WriteJournal(task, "signed", {})  # the refusal was one node's word
        self.signed[attempt] = task
        self.report(Accepted(attempt, (yield Now()), attempt.reserve, attempt.rung))
        if kept is not None:
            self.session.unchecked.note(ticket.task, ticket.offer, (yield UnixTime()))
            return (yield from self._ended(attempt, ticket, kept, settling))
        try:
            return (yield from self._await(attempt, ticket, settling))
        except NotFound:
            if not (yield from confirm_loss(self.session, task, or_unknown=True)):
                raise
            return Ended(attempt, (yield Now()), unknown, ticket)

    # ---- from the task to outcomes

    def _await(self, attempt: Attempt, ticket: Ticket, settling: int) -> Flow[Ended]:
        try:
            delivery = yield from deliver_patiently(self.session, ticket, self.patience_ms, follows=self.tells_all)
        except NoResult as error:
            ending = yield from self._without_result(attempt, ticket, error)
            return Ended(attempt, (yield Now()), ending, ticket)
        except (CheckLate, ResultExpired) as error:
            is_repeated = isinstance(error, ResultExpired) and attempt.recalled is not None  # its owner has asked again
            ending = Ending(failure=error, is_lost=is_repeated, most=ticket.offer.max_cost + settling)
            return Ended(attempt, (yield Now()), ending, ticket)
        if not self.is_single:
            envelope = replace(delivery.sealed.envelope, ciphertext="")  # larger than the output, and of no further use
            delivery = replace(delivery, sealed=replace(delivery.sealed, envelope=envelope))
        if self.results is not None and not self.is_stopped:
            yield InThread(partial(self.results.keep, delivery))
        return (yield from self._ended(attempt, ticket, delivery, settling))

    def _without_result(self, attempt: Attempt, ticket: Ticket, error: NoResult) -> Flow[Ending]:
        session, source = self.session, ticket.offer.source
        ending = Ending(failure=error, server=error.executor)
        if attempt.recalled is not None:  # the interruption may have cancelled it, and its owner has asked again
            is_certain = error.is_certain or (yield from confirm_loss(session, ticket.task))
            return ending._replace(is_lost=is_certain, most=0 if is_certain else attempt.reserve)
        if attempt.is_given_up and error.reason == "CANCELLED":
            error.given_up(attempt.cause)
        if error.reason == "RESULTS_DIFFER":  # the same few servers would differ again
            return ending
        if not (attempt.is_given_up or is_lost(error.reason) or (yield from self._is_strangers_claim(error))):
            return ending
        if (refusal := (yield from compile_error(session, ticket, error))) is not None:
            self.refusal = refusal
            return ending._replace(failure=refusal, most=0 if error.is_certain else attempt.reserve)
        if error.doubts_source and self.is_source_fixed:  # it would win the repeat, and so gain by withholding
            error.fix = "nothing was charged; choose another source, or leave that to the client"
            return ending._replace(most=0 if error.is_certain else attempt.reserve)
        if not (error.is_certain or (yield from confirm_loss(session, ticket.task))):
            return ending._replace(most=attempt.reserve)  # it may still be paid
        # The source may be gone, and servers that could not fetch from it get none of its tasks for a while.
        if attempt.is_given_up or error.doubts_source or blames_source(error.reason):
            if (url := url_of(session, session.listing, source)) is not None:
                yield from demote_node(session, url)
            self.source = None
            session.clear_cache()
        return ending._replace(is_lost=True)

    def _is_strangers_claim(self, error: NoResult) -> Flow[bool]:
        """Whether a stranger has blamed the work. Any number of them could agree on that, so a member must try it."""
        if error.reason not in {"BAD_INPUT", "BAD_MODULE"}:
            return False
        return is_unnamed_stranger(self.session, (yield from get_listing(self.session, CACHE_TTL_MS)), error.executor)

    def _ended(self, attempt: Attempt, ticket: Ticket, delivery: Delivery, settling: int) -> Flow[Ended]:
        most = most_cost(ticket.offer, delivery)
        is_last = (self.is_single or self.is_last(attempt)) and delivery.code is ResultCode.OK
        if self.budget is not None and not is_last and _NOTABLE_SHARE * (most - delivery.cost) > self.budget:
            most = yield from confirmed_most_cost(self.session, ticket.offer, delivery)
        ending = Ending(needs=needs_of(ticket.offer, delivery), cost=delivery.cost, most=most + settling)
        if not (ticket.offer.runtime_kind.is_repeatable or delivery.confirmed_by):
            # A limit that was met rests on this server's word, so the next attempt is another's.
            ending = ending._replace(server=delivery.executor)

        item_bytes = len(delivery.output) // max(1, len(attempt.units))
        if self.work.form == "model" and not self.is_single and item_bytes > _LARGE_ITEM_BYTES:
            yield WriteJournal(ticket.task, "delivered", needs_fields(Needs(0, 0, item_bytes, 0), ended=True))

        if delivery.code is ResultCode.CANCELLED and attempt.recalled is not None:  # by the interruption
            ending = ending._replace(is_lost=True)
        elif delivery.code is ResultCode.CANCELLED and attempt.is_given_up:  # its server came back just too late
            ending = ending._replace(is_lost=True, failure=ProgramFailed(result_of(ticket, delivery)))
        elif attempt.is_wanted:
            read = partial(self._read, attempt, ticket, delivery, ending)
            ending = read() if is_last and item_bytes <= _LARGE_ITEM_BYTES else (yield InThread(read))
            if self.work.form == "function" and ticket.offer.runtime_kind.is_repeatable:
                repeats = yield from cast("_Calls", self.work).native_repeats(attempt.units, ending.outcomes)
                ending = ending._replace(repeats=repeats)
        if ticket.offer.runtime_kind.is_paid_by_time:
            yield from self._note_time(ticket, delivery, ending)
        return Ended(attempt, (yield Now()), ending, ticket, delivery)

    def _note_time(self, ticket: Ticket, delivery: Delivery, ending: Ending) -> Flow[None]:
        if delivery.confirmed_by:
            yield from compare_times(self.session, delivery, ticket.offer.cores)
        if self.work.form == "function" and (needs := ending.needs) and (count := len(ending.outcomes)):
            one = Needs(needs.fuel // count, needs.memory_bytes, needs.output_bytes // count, needs.run_ms // count)
            one = believed(one, ticket.offer)
            yield WriteJournal(ticket.task, "delivered", needs_fields(one, ended=True))

    def _read(self, attempt: Attempt, ticket: Ticket, delivery: Delivery, ending: Ending) -> Ending:
        try:
            return ending._replace(outcomes=self.work.outcomes(attempt.units, ticket, delivery))
        except TaskFailed as failed:
            return ending._replace(failure=failed.error, met=failed.met, culprit=failed.culprit, errors=failed.errors)
        except Refused as malformed:
            return ending._replace(failure=malformed)

    def ending_of_share(self, attempt: Attempt, ticket: Ticket, delivery: Delivery, most: int) -> Ending:
        """Return the ending of an attempt that has run in a shared task."""
        remark = self.work.draft(attempt.units, attempt.rung, self.map_id).remark
        ending = Ending(needs=needs_of(ticket.offer, delivery), cost=delivery.cost, most=most)
        return self._read(attempt, replace(ticket, fields={**ticket.fields, **remark}), delivery, ending)

    def _look_at(self, task: bytes) -> Flow[Seen | None]:
        session = self.session
        state = yield from task_state(session, task)
        if state.state not in {"OPEN", "ASSIGNED"}:
            return None
        platform = yield from get_listing(session, CACHE_TTL_MS)
        server = state.offer.source if state.executor is None or state.state == "OPEN" else state.executor
        url = url_of(session, platform, server)
        path = f"/v1/tasks/{state.id}/progress"
        probe = Http("GET", f"{url}{path}", headers=session.headers, timeout_ms=_PROBE_MS)
        progress = None
        if state.state == "ASSIGNED" and is_unnamed_stranger(session, platform, server):
            progress = yield from get(session, path, rest.TaskProgress)  # the user need not reach it while nodes do
        is_heard = progress is not None and progress.stage != "unknown"
        is_silent = url is not None and not is_heard and not isinstance((yield probe), Reply)
        if url is not None and is_silent:
            yield from demote_node(session, url)
        if state.state == "OPEN":  # it waits for a free server, unless none can fetch its input or may take it
            is_unwanted = any(reason.code == "NOTHING_FITS" for reason in (yield from why(session, task)).reasons)
            withholds = state.reason is not None and state.reason.code == "UNAVAILABLE"
            return Seen(server, is_silent, is_stranded=True, withholds=withholds) if is_silent or is_unwanted else None
        progress = progress or (yield from get(session, path, rest.TaskProgress))
        if progress.stage == "unknown":
            may_cancel = state.offer.long is not None and not state.cancelling
            return Seen(server, is_silent=True, is_stranded=may_cancel) if is_silent else None
        if progress.stage not in {"queued", "compiling", "running"}:
            return None
        running_ms = platform.to_node_time((yield UnixTime())) - (state.assigned_ms or state.opened_ms)
        return Seen(server, is_silent=False, running_ms=running_ms, fuel=progress.fuel)


class _NowhereElse(Unavailable):
    """No other server can be named for a task, so the market chooses."""
