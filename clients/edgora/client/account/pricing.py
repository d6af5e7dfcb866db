"""The price to offer for an order, the servers that accept it, and the fee for settling it.

Prices are fine prices (`orders`). Up to f servers may lie.
"""

from collections.abc import Sequence
from statistics import median_low

from edgora.client.account.near_prices import short_fuel
from edgora.client.account.orders import LOWEST, Order, draft_offer, exact_price
from edgora.client.account.readers import members_or_all
from edgora.client.account.sellers import Seller, members_among
from edgora.client.account.session import Listing, Session
from edgora.client.amounts import format_money
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Refused, RuleRefused
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.gas import MODEL_COST, gas_flags, max_settlement_fee, min_task_pay
from edgora.wire.market.short_calls import is_short_call
from edgora.wire.market.transactions import LongOffer, Offer
from edgora.wire.units import FINE_PER_WHOLE, Wei, ceil_div, cost_wei, shown_price

_MAX_PRICE_FACTOR = 2
"""The default `max_price` as a multiple of the median ask, including the median fee for forwarding the input."""


def choose_price(
    order: Order, offer: Offer, live: Sequence[Seller], source: Seller, platform: Listing, validators: Sequence[bytes]
) -> tuple[int, int]:
    """Return the fine price to offer, and the highest allowed.

    Unless the order sets a price, the offer is the lowest price that f + 1 servers accept, among the prices
    allowed. At the very lowest ask, one dishonest server could win every task and compute none.

    Anybody can register servers, so strangers have a say only in an order that no other server can take.
    """
    if order.price is not None:
        is_usual = order.usual_price is not None and not is_short_call(offer, short_fuel(source, live), platform.rules)
        return (exact_price((is_usual and order.usual_price) or order.price, "price"),) * 2
    step, slack_ms = 1 if isinstance(offer, LongOffer) else FINE_PER_WHOLE, platform.info.params.slack_ms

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
    selling = [s for s in live if s.takes_tasks]  # nobody can buy at the others' asks
    counted = members_among(selling, validators)
    voters = counted if any(s.id in costs for s in counted) else selling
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


def find_takers(offer: Offer, live: Sequence[Seller], price: int) -> tuple[Sequence[Seller], Sequence[str]]:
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


def able_to_run(session: Session, sellers: Sequence[Seller], order: Order) -> list[Seller]:
    """Return the servers that would run the order themselves, within its price."""
    offer = draft_offer(order, 0, order.run_ms or 1, validators=1)
    able = [seller for seller in sellers if seller.objection(offer) is None]
    limit = order.max_price if order.price is None else order.price
    if limit is None:
        selling = members_or_all(session, [seller for seller in sellers if seller.takes_tasks])
        highest = _MAX_PRICE_FACTOR * median_low([seller.terms.fine_ask for seller in selling] or [0])
    elif limit == LOWEST:
        highest = min((seller.terms.fine_ask for seller in members_or_all(session, able)), default=0)
    else:
        highest = exact_price(limit, "max_price" if order.price is None else "price")
    return [seller for seller in able if seller.terms.fine_ask <= highest]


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
            f"the task pays {format_money(max_pay)} at most, and settling it takes {format_money(min_pay)} in a batch of 100",
            rule="TASK_TOO_SMALL",
            field="price",
            fix=f"offer at least {min_price} gwei/Mfuel, or put more work into one task",
        )
    return max_settlement_fee(params, validator_count, gas_flags(params, gas_cost))
