"""Orders, which describe a computation, and quotes, which estimate its cost and time. Nothing is signed here.

Fuel is the unit of computing. A server's advert states its speed, its capacity and its ask, a price in gwei per Mfuel.
The source is the server that the input is uploaded to. Up to f servers may lie. People state prices in gwei per Mfuel;
here they are computed as fine prices, whole thousandths of that.
"""

import warnings
from collections.abc import Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from functools import lru_cache
from statistics import median_low

from edgora.client.account.budget import require_budget
from edgora.client.account.readers import IMPLIED, checked_servers, may_read, members_or_all, sources_among
from edgora.client.account.sellers import (
    Seller,
    advertisers,
    auditors_among,
    live_sellers,
    members_among,
    upgrade_needed,
    validators_among,
)
from edgora.client.account.session import (
    CACHE_TTL_MS,
    Listing,
    Session,
    get_listing,
    retry_unavailable,
    server_url,
    source_url,
)
from edgora.client.amounts import format_bytes, format_money, format_ms
from edgora.client.keys.trust import hex0x
from edgora.client.network.nodes import ask_several
from edgora.client.network.steps import Entropy, Flow, Http, UnixTime
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import DoesNotFit, EdgoraError, NoServers, NoSource, Refused, RuleRefused, TooLarge, Unavailable
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market import times
from edgora.wire.market.gas import MODEL_COST, gas_flags, max_settlement_fee, min_task_pay
from edgora.wire.market.terms import TOKEN_CAPACITY
from edgora.wire.market.transactions import MAX_RUN_MS, FileRef, LongOffer, Offer, OfferFlag
from edgora.wire.tasks.environments import signed_ms
from edgora.wire.tasks.runtimes import CLASSIC, PAGE, kind_of
from edgora.wire.units import FINE_PER_WHOLE, Digest, Wei, ceil_div, cost_wei, fine_price, shown_price, whole_price
from edgora.wire.urls import shown_url
from edgora.wire.versions import rules_of

__all__ = [
    "LEDGER_MS",
    "LOWEST",
    "Order",
    "Price",
    "Quote",
    "compute_quote",
    "draft_offer",
    "exact_limit",
    "exact_price",
    "has_members_flag",
    "module_digest",
    "module_name",
    "most_fuel",
    "needs_validator_source",
    "no_member_error",
    "quote",
    "server_url",
    "settlement_fee",
    "within_readers",
]

_DESIRED_FACTOR = 2
"""The default `desired_ms` as a multiple of the expected time. A server that takes longer counts as slow."""
_MAX_PRICE_FACTOR = 2
"""The default `max_price` as a multiple of the median ask, including the median fee for forwarding the input."""
_PATIENCE_MS = 60_000
"""The shortest default time from a submission to its deadline."""
_WAITING_MS = 30_000
"""What a default deadline allows for a task to wait for a server, beyond the time of its run."""
_TRANSFER_FACTOR = 4
"""A link that is shared with other transfers is this much slower than advertised."""
LEDGER_MS = 100
"""What ordering a task and its result takes on an idle platform. It is most of a small task's time."""
_MAX_LONG_PRICE = 2**32 - 1
"""The highest fine price of a `LongOffer`. A higher whole price still fits the short one."""

Price = int | Decimal | float | str
"""Gwei per Mfuel, with at most three decimals."""
LOWEST = "lowest"
"""A `max_price` that stands for the lowest price which any server takes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Order:
    """A computation to submit. The functions in `edgora.client.kernels` build orders from files."""

    module: bytes
    """The WASM program."""
    plaintext: bytes
    """The program's input, packed by `wire.tasks.inputs.TaskInput`. The client seals it before the upload."""
    fuel_limit: int
    """The most fuel that the run may use."""
    output_octets: int
    """The largest output that the run may produce, in bytes."""
    memory_pages: int
    """The most memory that the run may use, in WASM pages of 64 KiB."""
    label: str = ""
    """The name of the bundled kernel. Empty for your own program."""
    price: Price | None = None
    """The price in gwei per Mfuel. None picks the lowest price that f + 1 servers accept, so that one is honest."""
    max_price: Price | None = None
    """The limit on the price that the client picks. None means twice the median ask, and "lowest" the lowest."""
    desired_ms: int | None = None
    """How soon you want the result. None means twice the expected time, and at least one second."""
    patience_ms: int | None = None
    """The time from submission to the deadline. None means four times `desired_ms`, and at least a minute.

    A run that is stopped there can cost up to `Quote.late_cost`.
    """
    source: int | None = None
    """The number of the server to upload the input to. None lets the client choose one that answers."""
    auditable: bool = True
    """Whether other servers may compute the task again to check the result."""
    lock: bool = False
    """Whether to pay from money locked for this task alone, instead of from your deposit."""
    lane: int = 0
    """The lane (the numbered sequence of your transactions) that carries the task."""
    verify: bool = False
    """Whether to deliver the result only after f + 1 servers computed the same. Each of them is paid."""
    run_ms: int | None = None
    """The most processor time. None allows what `fuel_limit` fuel can take in an ordinary program."""
    runtime: str = CLASSIC
    """The runtime that runs the module. `run` sets it, and `files`, for a `Program`."""
    files: tuple[FileRef, ...] = ()
    spread: bool = False
    """Whether the client picks a price that every server within `max_price` accepts, for many tasks at once."""
    at_source: bool = False
    """Whether only the `source` may compute the task."""
    channel: bool = False
    """Whether the task is a pack of a channel. `channel` sets it."""
    cores: int = 1
    """For an environment, the cores among which `fuel_limit` is divided."""
    shared: bool = False
    """Whether `plaintext` is that of several calls. The client sets it for calls that are made at the same time."""
    servers: str | None = None
    """With "members", only validators and admitted servers can read the input and the result. `verify` implies it."""

    @property
    def is_for_members(self) -> bool:
        """Whether only validators and admitted servers may read the task."""
        return self.verify or self.servers is not None

    @property
    def needs_trust(self) -> bool:
        """Whether only validators and admitted servers may compute the task."""
        return self.is_for_members or not kind_of(self.runtime).is_repeatable


@dataclass(frozen=True, slots=True, kw_only=True)
class Quote:
    """What an order would cost, and how long it would take."""

    source: int
    """The number of the server that would receive the input."""
    source_url: str
    fuel_limit: int
    price: float
    """The price in gwei per Mfuel: the order's own, or one derived from the servers' certified asks."""
    maximum: Wei
    """The most that the task can cost, in wei: the price of `fuel_limit` fuel for each of `runs`, plus `settling`."""
    expected_ms: int
    """The expected time on the fastest server that would accept the order."""
    desired_ms: int
    deadline_ms: int
    """The deadline in Unix milliseconds, if the order is submitted now."""
    servers: int
    """The number of servers that would accept the order."""
    refusals: Sequence[str]
    """For each other live server, the reason why it would not accept the order."""
    patience_ms: int = 0
    """The time from submission to the deadline."""
    max_price: float = 0
    """The highest price that the client would offer, whatever the servers ask."""
    settling: int = 0
    """The highest settlement fee in wei, due if the task is alone in its batch. 0 where gas is free."""
    run_ms: int = 0
    """The most processor time. 0 where the consortium's rules have no such limit."""
    runs: int = 1
    """The runs that `maximum` covers. Those of further servers are paid only if they verify a result or a slow run."""

    @property
    def late_cost(self) -> Wei:
        """The most that the task can cost if no result comes by its deadline: `maximum`, or 0 before version 3 of the rules.

        It is free if its server was late. If the run has had its processor time by then, that time is paid.
        """
        return self.maximum if self.run_ms else Wei(0)

    def within(self, max_cost: int | None) -> "Quote":
        """Return this quote if `max_cost` wei cover its `maximum`, or if that is None. Raises OverBudget otherwise."""
        require_budget(max_cost, self.maximum)
        return self


def exact_price(price: Price, field: str) -> int:
    """Return a price in wei per fuel. Raises Refused, naming `field`, if it has more than three decimals."""
    if isinstance(price, int) or (isinstance(price, float) and price.is_integer()):
        return FINE_PER_WHOLE * int(price)
    return fine_price(f"{price:.12g}" if isinstance(price, float) else price, field)  # 3 * 0.017 is 0.051


def exact_limit(price: Price, field: str) -> int:
    """Like `exact_price`, but a `max_price` may be LOWEST, which counts as tighter than any number."""
    return 0 if (field, price) == ("max_price", LOWEST) else exact_price(price, field)


def quoted_price(fine: int) -> float:
    """Return a fine price in gwei per Mfuel: an int if it is whole. Unlike a Decimal, a float goes into JSON."""
    return fine / FINE_PER_WHOLE if fine % FINE_PER_WHOLE else fine // FINE_PER_WHOLE


def draft_offer(order: Order, fine: int, run_ms: int, validators: int) -> Offer:
    """Return the order's offer as far as prices and limits go. It is a `LongOffer` unless `run_ms` is 0."""
    kind = kind_of(order.runtime)
    if not kind.is_repeatable:  # no sample of such results is audited
        order = replace(order, auditable=order.verify)
    if kind.is_paid_by_time:
        run_ms = signed_ms(order.fuel_limit, order.cores)
    flags = OfferFlag.AUDITABLE * order.auditable | OfferFlag.BY_LOCK * order.lock | OfferFlag.VERIFY * order.verify
    flags |= OfferFlag.AT_SOURCE * order.at_source | OfferFlag.CHANNEL * order.channel | OfferFlag.SHARED * order.shared
    offer = Offer(
        ue=bytes(20),
        nonce=0,
        module_digest=module_digest(order),
        input_digest=bytes(32),
        input_octets=len(order.plaintext),
        output_octets=order.output_octets,
        memory_pages=order.memory_pages,
        fuel_limit=order.fuel_limit,
        price=whole_price(fine),
        desired_ms=0,
        deadline_ms=0,
        result_key=bytes(32),
        key_commit=bytes(32),
        source=0,
        flags=flags,
    )
    if not run_ms:
        return offer
    return LongOffer.of(
        offer,
        fine_price=fine,
        run_ms=run_ms,
        runs=max_faulty(validators) + 1 if order.auditable and not order.lock else 1,
        module_bytes=len(order.module),
        runtime=order.runtime,
        files=order.files,
    )


def quote(session: Session, order: Order, patience_ms: int = 30_000) -> Flow[Quote]:
    """Estimate what an order would cost now, and how long it would take. Nothing is signed or paid.

    Raises Refused if the ledger or every server would refuse the order, and Unavailable if no server is live within
    `patience_ms`.
    """
    return (yield from retry_unavailable(session, lambda: compute_quote(session, order), patience_ms))


def compute_quote(session: Session, order: Order, max_age_ms: int = 0) -> Flow[Quote]:
    """Compute a quote from adverts that are at most `max_age_ms` old."""
    platform = yield from get_listing(session, max_age_ms)
    info, trust = platform.info, session.known()[0]
    validators = len(trust.validators)
    order = within_readers(session, order, platform)
    is_long = _is_long(order, platform)
    _check_limits(order, info.limits)
    sellers = advertisers(platform.servers)
    live = live_sellers(sellers)
    if order.is_for_members:
        live = _live_members(session, live, order)
    source = yield from _choose_source(session, live, order)
    if order.needs_trust:
        live = live_sellers(auditors_among(live, trust.validators))
    run_ms = (order.run_ms or _default_run_ms(order, live, members_or_all(session, live))) if is_long else 0
    unpriced = draft_offer(order, 0, run_ms, validators)
    price, max_price = _choose_price(order, unpriced, live, source, info.params.slack_ms, trust.validators)
    offer = draft_offer(order, price, run_ms, validators)
    takers, refusals = _find_takers(offer, [source] if order.at_source and order.is_for_members else live, price)
    settling = settlement_fee(order, offer.price, trust.genesis, is_long=is_long, gas_cost=info.gas_cost)
    if order.auditable:
        _check_auditable(offer, auditors_among(sellers, trust.validators), info, trust.genesis)
    now_ms = platform.to_node_time((yield UnixTime()))
    expected_ms = min(taker.expected_ms(offer, source) + (LEDGER_MS if taker.terms.cores else 0) for taker in takers)
    desired_ms = order.desired_ms or min(max(_DESIRED_FACTOR * expected_ms, 1_000), info.limits.desired_ms)
    patience_ms, latest_ms = max(_PATIENCE_MS, 4 * desired_ms), info.limits.deadline_ms
    if is_long:  # the voucher is signed a little later, and must outlast the task
        latest_ms = min(
            latest_ms,
            times.latest_deadline_ms(trust.genesis.market, now_ms, run_ms, offer.file_bytes) - now_ms - 10_000,
        )
        patience_ms = min(max(patience_ms, *(_generous_ms(taker, offer, source) for taker in takers)), latest_ms)
    if order.patience_ms is not None:
        patience_ms = order.patience_ms
    quickest_ms = min(seller.expected_ms(offer, source) for seller in sellers)
    _check_deadline(patience_ms, quickest_ms + info.params.slack_ms, latest_ms)
    url = server_url(session, source.server)
    assert url is not None
    return Quote(
        source=source.id,
        source_url=url,
        fuel_limit=order.fuel_limit,
        price=quoted_price(price),
        maximum=Wei(offer.max_cost + settling),
        expected_ms=expected_ms,
        desired_ms=desired_ms,
        deadline_ms=now_ms + patience_ms,
        servers=len(takers),
        refusals=refusals,
        patience_ms=patience_ms,
        max_price=quoted_price(max_price),
        settling=settling,
        run_ms=run_ms,
        runs=offer.runs,
    )


def needs_validator_source(order: Order, platform: Listing, validators: Sequence[bytes]) -> bool:
    """Whether the rules could give a verified task to a stranger. Its result would be paid, and prove nothing."""
    if not order.verify or platform.rules.admission:
        return False
    live = [seller for seller in advertisers(platform.servers) if seller.server.live]
    return len(validators_among(live, validators)) < len(live)


def within_readers(session: Session, order: Order, platform: Listing) -> Order:
    """Return the order in a form that keeps strangers from running it under the consortium's rules. Raises Refused.

    The version of the rules is a node's word.
    """
    checked_servers(order.servers)
    if not order.is_for_members or has_members_flag(session, platform):
        return order
    fix = "ask its operators to run `edgora consortium upgrade`"
    if platform.rules.admission:  # these rules give verified and native tasks to members, and all audits
        if order.verify or not kind_of(order.runtime).is_repeatable:
            return order
        if order.servers != IMPLIED or _can_stay_at_source(session, order, platform):
            return replace(order, at_source=True)
        _warn_of_unpickling(session, "this consortium's rules may give any server what your own does not take", fix)
        return order
    cause = "under this consortium's rules any server may audit a task, and so read it"
    if order.servers not in {None, IMPLIED}:
        raise Refused(f"servers is {order.servers!r}, but {cause}", field="servers", fix=fix)
    if order.verify:
        stays = needs_validator_source(order, platform, session.known()[0].validators)
    else:
        _warn_of_unpickling(session, cause, fix)
        stays = _can_stay_at_source(session, order, platform)
    return replace(order, at_source=True) if stays and platform.has_terms else order


def has_members_flag(session: Session, platform: Listing) -> bool:
    """Whether offers can have the flag MEMBERS. No node can deny the rules with which the consortium was founded."""
    return platform.rules.members_only or rules_of(session.known()[0].genesis.version).members_only


def _can_stay_at_source(session: Session, order: Order, platform: Listing) -> bool:
    """Whether a member that the user allows as the source would run the order itself."""
    sources = sources_among(session, advertisers(platform.servers), for_members=True)
    sources = [seller for seller in sources if order.source in {None, seller.id}]
    return not sources or bool(_able_to_run(session, sources, order))


def _warn_of_unpickling(session: Session, cause: str, fix: str) -> None:
    if cause not in session.told:
        session.told.add(cause)
        warnings.warn(f"unpickle=True trusts every server here, not only members: {cause}; {fix}", stacklevel=1)


def _live_members(session: Session, live: Sequence[Seller], order: Order) -> list[Seller]:
    """Raises NoSource if the order names a stranger as its source, and NoServers if no member is live."""
    members = [seller for seller in live if may_read(session, seller.server, for_members=True)]
    if any(seller.id == order.source for seller in live) and all(seller.id != order.source for seller in members):
        raise no_member_error(order.source)
    if not members:
        detail = "the task is for members only, and no validator or admitted server is live"
        raise NoServers(detail, field="servers", fix="ask again in a few seconds")
    return members


def no_member_error(source: int | None) -> NoSource:
    detail = f"the task must go to an admitted server or a live validator, and server {source} is none"
    return NoSource(detail, field="source", fix="leave the choice to the client")


def most_fuel(session: Session, patience_ms: int = 30_000) -> Flow[int]:
    """Return the largest `fuel_limit` that one task can have now.

    At this limit, one live server has capacity for the task and enough servers can audit it in time.
    """

    def compute_limit() -> Flow[int]:
        platform = yield from get_listing(session, CACHE_TTL_MS)
        auditors = advertisers(platform.servers)
        needed = _auditors_needed(auditors, platform.info)
        audit_ms = platform.info.params.audit_max_ms
        auditable = sorted(s.advert.speed * (MAX_RUN_MS if s.terms.cores else audit_ms) // 1000 for s in auditors)
        max_room = max(seller.room for seller in members_or_all(session, live_sellers(auditors)))
        return min(auditable[-needed], max_room, kind_of(CLASSIC).limits.fuel)

    return (yield from retry_unavailable(session, compute_limit, patience_ms))


def _is_long(order: Order, platform: Listing) -> bool:
    """Return whether the order gets a `LongOffer`. Raises if it needs one and the platform takes none."""
    price = 0 if order.price is None else exact_price(order.price, "price")
    if order.verify and (order.lock or not order.auditable):
        detail = "a verified task pays its auditors, so it must be auditable and paid from a deposit"
        raise Refused(detail, field="verify", fix="leave out the lock")
    needs = (
        ("a verified result", "verify", order.verify),
        ("a task for one server", "at_source", order.at_source),
        ("a limit on processor time", "seconds", order.run_ms is not None),
        ("a task with files", "files", order.files),
        (f"the runtime {order.runtime}", "runtime", order.runtime),
        ("a price with decimals", "price", price % FINE_PER_WHOLE),
    )
    need = next(((what, field) for what, field, is_used in needs if is_used), None)
    if need is not None and not platform.has_terms:
        raise upgrade_needed(platform.info, *need)
    if need is not None and price > _MAX_LONG_PRICE:
        raise Refused(f"the price is above {shown_price(_MAX_LONG_PRICE)} gwei/Mfuel", field="price")
    return platform.has_terms and price <= _MAX_LONG_PRICE


def _default_run_ms(order: Order, live: Sequence[Seller], members: Sequence[Seller]) -> int:
    """Return as much processor time as the fuel allows on any server. More would only prolong audit and voucher."""
    wanted_ms = times.budget_ms(order.fuel_limit, 0, min(seller.advert.speed for seller in live))
    return min(wanted_ms, median_low(seller.terms.limits.run_ms for seller in members))


def _generous_ms(taker: Seller, offer: Offer, source: Seller) -> int:
    """Return a time to the deadline that a busy server keeps, even with a module that is slow for its fuel."""
    sent_ms = times.transfer_ms(offer.input_octets + offer.file_bytes + offer.module_bytes, source.advert.uplink)
    transfers_ms = sent_ms + times.transfer_ms(offer.output_octets, taker.advert.uplink)
    return _WAITING_MS + times.OPEN_MS * offer.is_channel + taker.allowed_ms(offer) + _TRANSFER_FACTOR * transfers_ms


def _choose_price(
    order: Order, offer: Offer, live: Sequence[Seller], source: Seller, slack_ms: int, validators: Sequence[bytes]
) -> tuple[int, int]:
    """Return the fine price to offer, and the highest allowed.

    Unless the order sets a price, the offer is the lowest price that f + 1 servers accept, among the prices
    allowed. At the very lowest ask, one dishonest server could win every task and compute none.

    Anybody can register servers, so strangers have a say only in an order that no other server can take.
    """
    if order.price is not None:
        return (exact_price(order.price, "price"),) * 2
    step = 1 if isinstance(offer, LongOffer) else FINE_PER_WHOLE

    def total_price(fine_ask: int, forward: int) -> int:
        """Return an ask plus the fee for forwarding the input at `forward` wei per KiB, in whole steps."""
        fee = forward * ceil_div(offer.input_octets + offer.file_bytes, 1024)
        return step * ceil_div(fine_ask + ceil_div(fee, offer.fuel_limit), step)

    costs = {
        s.id: total_price(s.terms.fine_ask, 0 if s.id == source.id else int(source.advert.forward))
        for s in live
        if s.objection(offer) is None
        and (order.patience_ms is None or s.expected_ms(offer, source) + slack_ms <= order.patience_ms)
    }
    counted = members_among(live, validators)
    voters = counted if any(s.id in costs for s in counted) else live
    # Who comes last is a node's word, but the ceiling bounds what a lie can cost. LOWEST means the lowest of all.
    ranked = sorted((s.server.last and order.max_price != LOWEST, costs[s.id]) for s in voters if s.id in costs)
    wanted = [cost for _, cost in ranked[: max_faulty(len(validators)) + 1]]
    if order.max_price is None or order.max_price == LOWEST:
        asks, forwards = [s.terms.fine_ask for s in voters], [int(s.advert.forward) for s in voters]
        ceiling = _MAX_PRICE_FACTOR * total_price(median_low(asks), median_low(forwards))
        if order.max_price == LOWEST and wanted:
            ceiling = min(ceiling, costs.get(source.id, wanted[0]) if order.at_source else wanted[0])
    else:
        ceiling = exact_price(order.max_price, "max_price")
        ceiling = ceiling // step * step or ceiling  # below one step, the refusal quotes it as it was given
    wants_source = order.at_source or order.channel
    wanted += [cost for server, cost in costs.items() if order.spread or (wants_source and server == source.id)]
    return max((price for price in wanted if price <= ceiling), default=ceiling), ceiling


def _find_takers(offer: Offer, live: Sequence[Seller], price: int) -> tuple[Sequence[Seller], Sequence[str]]:
    """Return the servers that accept the offer at `price`, and the others' reasons. Raises Refused if none accepts."""
    takers, refusals = [], []
    for seller in live:
        ask = seller.terms.fine_ask
        if objection := seller.objection(offer):
            refusals.append(objection.detail)
        elif ask > price:
            refusals.append(f"server {seller.id} asks {shown_price(ask)} gwei/Mfuel, above {shown_price(price)}")
        else:
            takers.append(seller)
    if not takers:
        raise _no_taker_error(offer, live, refusals)
    return takers, refusals


def _check_deadline(patience_ms: int, min_ms: int, max_ms: int) -> None:
    """Raise Refused if the deadline is too far ahead, and RuleRefused if no server can meet it."""
    if patience_ms > max_ms:
        detail = f"the deadline is {format_ms(patience_ms)} ahead, at most {format_ms(max_ms)} are allowed"
        raise Refused(detail, field="deadline", fix="ask for less fuel or set an earlier deadline")
    if patience_ms < min_ms:
        raise RuleRefused(
            f"the deadline is {format_ms(patience_ms)} ahead, the quickest server needs {format_ms(min_ms)}",
            rule="DEADLINE_TOO_SOON",
            field="deadline",
            fix="ask for less fuel or set a later deadline",
        )


def settlement_fee(
    order: Order, price: int, genesis: Genesis, *, is_long: bool = False, gas_cost: int = MODEL_COST
) -> Wei:
    """Return the order's highest settlement fee, or 0 where gas is free. `gas_cost` is that of `rest.Info`.

    Where gas has a price, raises RuleRefused for an order that pays by lock. So it does for one that pays less than the
    lowest fee at `price` whole gwei per Mfuel, unless it is to be a `LongOffer`, which may be that small.
    """
    params = genesis.market
    validator_count = len(genesis.validators)
    if not params.gas_price:
        return Wei(0)
    if order.lock:
        detail = "users pay for settling here, and a lock cannot"
        raise RuleRefused(detail, rule="LOCK_UNPRICED", field="lock", fix="pay from a deposit")
    max_pay = cost_wei(order.fuel_limit, price)
    min_pay = min_task_pay(params, validator_count)
    if max_pay < min_pay and not is_long:
        min_price = ceil_div(min_pay, 1000 * order.fuel_limit)
        raise RuleRefused(
            f"the task pays {format_money(max_pay)} at most, and settling it takes {format_money(min_pay)} even in a full batch",
            rule="TASK_TOO_SMALL",
            field="price",
            fix=f"offer at least {min_price} gwei/Mfuel, or put more work into one task",
        )
    return max_settlement_fee(params, validator_count, gas_flags(params, gas_cost))


def _check_limits(order: Order, limits: rest.Limits) -> None:
    """Raise Refused if the order is outside the ledger's fixed limits."""
    for field, value, minimum in (
        ("fuel_limit", order.fuel_limit, 1),
        ("output_octets", order.output_octets, 0),
        ("memory_pages", order.memory_pages, 0),
    ):
        if value < minimum:
            raise DoesNotFit(f"{field} is {value}; {minimum} or more are allowed", field=field)
    if order.run_ms is not None and not 0 < order.run_ms <= MAX_RUN_MS:
        detail = (
            f"{format_ms(order.run_ms)} of processor time are asked for; at most {MAX_RUN_MS // 1000} s are allowed"
        )
        raise Refused(detail, field="seconds", fix="split the work into several tasks")
    module, output, pages = limits.module_octets, limits.output_octets, limits.memory_pages
    if order.runtime != CLASSIC:
        larger = kind_of(order.runtime).limits
        module, output, pages = larger.module_bytes, larger.output_bytes, larger.memory_pages
    for field, template, size, limit in (
        ("input", "the input has {}", len(order.plaintext), limits.input_octets),
        ("module", "the module has {}", len(order.module), module),
        ("output_octets", "the output may have {}", order.output_octets, output),
        ("memory_pages", "{} of memory are asked for", PAGE * order.memory_pages, PAGE * pages),
    ):
        if size > limit:
            has, most = format_bytes(size), format_bytes(limit)
            detail = f"{template.format(f'{size:,} bytes' if has == most else has)}; at most {most} are allowed"
            raise TooLarge(detail, field=field, fix="ask for less")


def _no_taker_error(offer: Offer, live: Sequence[Seller], refusals: Sequence[str]) -> Refused:
    """Build the error that says why no server accepts the offer, and what would help."""
    detail = "no live server takes it: " + "; ".join(refusals)
    if asks := [seller.terms.fine_ask for seller in live if seller.objection(offer) is None]:
        return Refused(detail, field="price", fix=f"offer at least {shown_price(min(asks))} gwei/Mfuel")
    largest = max(live, key=lambda seller: (seller.terms.engine(offer.runtime) is not None, seller.room))
    objection = largest.objection(offer)
    assert objection is not None
    fix = f"no price helps: {objection.fix or 'ask for less'}, or split the work"
    return type(objection)(detail, field=objection.field, fix=fix)


def _auditors_needed(sellers: Sequence[Seller], info: rest.Info) -> int:
    """Raises Unavailable if `sellers` are too few for an audit."""
    needed = max_faulty(len(info.validators)) + 1
    if len(sellers) < needed:
        raise NoServers(f"{len(sellers)} servers have an advert, {needed} are needed for audits", field="servers")
    return needed


def _check_auditable(offer: Offer, sellers: Sequence[Seller], info: rest.Info, genesis: Genesis) -> None:
    """Raise RuleRefused unless enough servers could recompute the task within the time limit of an audit."""
    max_ms = info.params.audit_max_ms
    if offer.run_ms:
        max_ms = times.audit_max_ms(genesis.market, offer.run_ms, offer.file_bytes)
    needed = _auditors_needed(sellers, info)
    fast_enough = sum(
        times.promised_ms(offer.fuel_limit, offer.run_ms, s.advert.speed, s.terms.cores) <= max_ms for s in sellers
    )
    if fast_enough < needed:
        speeds = sorted(seller.advert.speed for seller in sellers)
        raise RuleRefused(
            f"{fast_enough} servers could audit {offer.fuel_limit} fuel in time, {needed} are needed",
            rule="NOT_AUDITABLE",
            field="fuel_limit",
            fix=f"ask for at most {speeds[-needed] * max_ms // 1000} fuel",
        )


def _choose_source(session: Session, live: Sequence[Seller], order: Order) -> Flow[Seller]:
    """Choose the source: the server that the order names, else the nearest one, else the least busy one.

    A server that has just died is still listed, so the client probes its choice unless that server answered last time.
    """
    reachable = [s for s in live if source_url(session, s.server) is not None]
    wanted = [url for s in live if order.source in {None, s.id} and (url := server_url(session, s.server))]
    if session.only_given_nodes and wanted and set(wanted).isdisjoint(session.nodes):
        raise NoSource(
            f"only_given_nodes is set, and the input could only go to {', '.join(map(shown_url, wanted))}",
            field="only_given_nodes",
            fix="give a live node that you trust by the URL that it publishes, or switch that off",
        )
    if order.source is not None:
        if all(s.id != order.source for s in live):
            detail = f"server {order.source} is not live or has no capacity"
            raise NoSource(detail, field="source", fix="leave the choice to the client")
        chosen = [s for s in reachable if s.id == order.source]
        if not chosen:
            detail = f"the node we ask has no key document of server {order.source} yet"
            raise Unavailable(detail, field="source", fix="ask again in a few seconds")
        return chosen[0]
    if not reachable:
        raise Unavailable("no live server has published its key document yet", field="source")
    if order.at_source or (order.channel and len(members_or_all(session, live)) < len(live)):
        # A pack that its source does not take may go to a stranger, whom the user would have to reach.
        reachable = _able_to_run(session, reachable, order) or reachable
    reachable = sources_among(session, reachable, for_members=order.is_for_members)
    urls = {s.id: server_url(session, s.server) or "" for s in reachable}
    nearest = session.nearest_node
    if nearest in session.demoted or nearest not in urls.values():
        nearest = session.nodes[0].rstrip("/")
    if order.at_source and order.spread:  # the ledger cannot spread such tasks
        nearest = list(urls.values())[int.from_bytes((yield Entropy(2))) % len(urls)]

    def rank(seller: Seller) -> tuple[bool, bool, bool, int, int]:
        url = urls[seller.id]
        # A record is one of runs, so it does not overrule the user's choice of a node that only passes the input on.
        is_last = seller.server.last and (url != nearest or order.at_source or order.channel)
        is_sick = seller.advert.capacity <= TOKEN_CAPACITY
        return url in session.demoted, is_last or is_sick, url != nearest, seller.server.tasks, seller.id

    ranked = sorted(reachable, key=rank)
    ranked_urls = [urls[server.id] for server in ranked]
    if ranked_urls[0] in session.responsive:
        return ranked[0]
    probe = Http("GET", "/v1/info")
    try:
        answers = yield from ask_several(session, probe, lambda _: None, among=ranked_urls, single_pass=True)
    except EdgoraError:
        raise Unavailable(
            f"none of the {len(reachable)} live servers answers from here",
            field="source",
            fix="check the public URLs that GET /v1/servers shows, or ask again in a few seconds",
        ) from None
    answering_url, _ = answers[0]
    return ranked[ranked_urls.index(answering_url)]


def _able_to_run(session: Session, sellers: Sequence[Seller], order: Order) -> list[Seller]:
    """Return the servers that would run the order themselves, within its price."""
    offer = draft_offer(order, 0, order.run_ms or 1, validators=1)
    able = [seller for seller in sellers if seller.objection(offer) is None]
    limit = order.max_price if order.price is None else order.price
    if limit is None:
        highest = _MAX_PRICE_FACTOR * median_low(seller.terms.fine_ask for seller in members_or_all(session, sellers))
    elif limit == LOWEST:
        highest = min((seller.terms.fine_ask for seller in members_or_all(session, able)), default=0)
    else:
        highest = exact_price(limit, "max_price" if order.price is None else "price")
    return [seller for seller in able if seller.terms.fine_ask <= highest]


_cached_digest = lru_cache(8)(keccak)  # consecutive orders usually have the same module


def module_digest(order: Order) -> Digest:
    return _cached_digest(order.module)


def module_name(order: Order) -> str:
    """Return the digest of the order's module in 0x-hex."""
    return hex0x(module_digest(order))
