"""Estimates an order's cost and time from the servers' adverts. Nothing is signed here.

A server's advert states its speed, its capacity and its ask, a price in gwei per Mfuel. `compute_quote` asks who may read
the order (`members_only`), where its input goes (`source_choice`), what to offer (`pricing`), and whether the ledger
would take it (`order_rules`).
"""

from collections.abc import Sequence
from dataclasses import replace
from statistics import median_low

from edgora.client.account.checking import checked_verify
from edgora.client.account.members_only import live_members
from edgora.client.account.near_prices import can_afford, may_stay_near, short_fuel
from edgora.client.account.order_rules import (
    auditors_needed,
    check_auditable,
    check_checkable,
    check_deadline,
    check_limits,
    gets_long_offer,
)
from edgora.client.account.orders import Order, Quote, draft_offer, quoted_price
from edgora.client.account.pricing import choose_price, find_takers, settlement_fee
from edgora.client.account.readers import checked_servers, members_or_all
from edgora.client.account.sellers import Seller, advertisers, auditors_among, live_sellers
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing, retry_unavailable, server_url
from edgora.client.account.source_choice import choose_source
from edgora.client.account.working_rules import require_working_rules
from edgora.client.network.steps import Flow, UnixTime
from edgora.wire.market import times
from edgora.wire.market.short_calls import NEAR_DESIRED_MS
from edgora.wire.market.transactions import MAX_RUN_MS, Offer
from edgora.wire.tasks.runtimes import CLASSIC, kind_of
from edgora.wire.units import Wei

_DESIRED_FACTOR = 2
"""The default `desired_ms` as a multiple of the expected time. A server that takes longer counts as slow."""
_PATIENCE_MS = 60_000
"""The shortest default time from a submission to its deadline."""
_WAITING_MS = 30_000
"""What a default deadline allows for a task to wait for a server, beyond the time of its run."""
_TRANSFER_FACTOR = 4
"""A link that is shared with other transfers is this much slower than advertised."""
LEDGER_MS = 100
"""What ordering a task and its result takes on an idle platform. It is most of a small task's time."""


def quote(session: Session, order: Order, patience_ms: int = 30_000) -> Flow[Quote]:
    """Estimate what an order would cost now, and how long it would take. Nothing is signed or paid.

    Raises Refused if the ledger or every server would refuse the order, and Unavailable if no server is live within
    `patience_ms`.
    """
    return (yield from retry_unavailable(session, lambda: compute_quote(session, order), patience_ms))


def compute_quote(session: Session, order: Order, max_age_ms: int = 0) -> Flow[Quote]:
    """Compute a quote from adverts that are at most `max_age_ms` old."""
    platform = yield from get_listing(session, max_age_ms)
    yield from require_working_rules(session)
    info, trust = platform.info, session.known()[0]
    validators = len(trust.validators)
    checked_servers(order.servers)
    checked_verify(order.verify)
    is_long = gets_long_offer(order)
    check_limits(order, info.limits)
    sellers = advertisers(platform.servers)
    live = live_sellers(sellers)
    if order.is_for_members:
        live = live_members(session, live, order)
    source = yield from choose_source(session, live, order)
    if order.needs_trust:
        live = live_sellers(auditors_among(live, trust.validators))
    run_ms = (order.run_ms or _default_run_ms(order, live, members_or_all(session, live))) if is_long else 0
    unpriced = draft_offer(order, 0, run_ms, validators)
    price, max_price = choose_price(order, unpriced, live, source, platform, trust.validators)
    offer = draft_offer(order, price, run_ms, validators)
    takers, refusals = find_takers(offer, [source] if order.at_source and order.is_for_members else live, price)
    settling = settlement_fee(order, offer.price, trust.genesis, is_long=is_long, gas_cost=info.gas_cost)
    if order.auditable:
        check_auditable(offer, auditors_among(sellers, trust.validators), info, trust.genesis)
    if order.is_verified:
        check_checkable(offer, auditors_among(sellers, trust.validators), validators)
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
    check_deadline(patience_ms, quickest_ms + info.params.slack_ms, latest_ms)
    url = server_url(session, source.server)
    assert url is not None
    usual = Quote(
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
        checking=(offer.runs - 1) * offer.cost(offer.fuel_limit) * order.is_verified,
    )
    ask, distant = source.terms.fine_ask, session.distant_servers.get(source.id, ())
    may_go_far = any(taker.id in distant for taker in takers)
    if not (may_go_far and is_long and may_stay_near(session, platform, order, offer, source, live)):
        return usual
    if ask <= price:
        return replace(usual, desired_ms=NEAR_DESIRED_MS)
    if ask > max_price:
        return usual
    near = yield from compute_quote(session, replace(order, price=quoted_price(ask), source=source.id), CACHE_TTL_MS)
    if not (yield from can_afford(session, platform, order, near.maximum)):
        return usual
    return replace(near, max_price=usual.max_price, usual=usual, short_fuel=short_fuel(source, live))


def most_fuel(session: Session, patience_ms: int = 30_000) -> Flow[int]:
    """Return the largest `fuel_limit` that one task can have now.

    At this limit, one live server has capacity for the task and enough servers can audit it in time.
    """

    def compute_limit() -> Flow[int]:
        platform = yield from get_listing(session, CACHE_TTL_MS)
        yield from require_working_rules(session)
        auditors = advertisers(platform.servers)
        needed = auditors_needed(auditors, platform.info)
        audit_ms = platform.info.params.audit_max_ms
        auditable = sorted(s.advert.speed * (MAX_RUN_MS if s.terms.cores else audit_ms) // 1000 for s in auditors)
        max_room = max(seller.room for seller in members_or_all(session, live_sellers(auditors)))
        return min(auditable[-needed], max_room, kind_of(CLASSIC).limits.fuel)

    return (yield from retry_unavailable(session, compute_limit, patience_ms))


def _default_run_ms(order: Order, live: Sequence[Seller], members: Sequence[Seller]) -> int:
    """Return as much processor time as the fuel allows on any server. More would only prolong audit and voucher."""
    wanted_ms = times.budget_ms(order.fuel_limit, 0, min(seller.advert.speed for seller in live))
    return min(wanted_ms, median_low(seller.terms.limits.run_ms for seller in members))


def _generous_ms(taker: Seller, offer: Offer, source: Seller) -> int:
    """Return a time to the deadline that a busy server keeps, even with a module that is slow for its fuel."""
    sent_ms = times.transfer_ms(offer.input_octets + offer.file_bytes + offer.module_bytes, source.advert.uplink)
    transfers_ms = sent_ms + times.transfer_ms(offer.output_octets, taker.advert.uplink)
    return _WAITING_MS + times.OPEN_MS * offer.is_channel + taker.allowed_ms(offer) + _TRANSFER_FACTOR * transfers_ms
