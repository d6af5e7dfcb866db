"""The ledger's rules for an order, checked before it is signed: its form, its sizes, its deadline and its audit."""

from collections.abc import Sequence

from edgora.client.account.checking import UNCHECKED_FIX
from edgora.client.account.orders import Order, exact_price
from edgora.client.account.sellers import Seller
from edgora.client.amounts import format_bytes, format_ms
from edgora.wire import rest
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import DoesNotFit, NoServers, Refused, RuleRefused, TooLarge
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market import times
from edgora.wire.market.transactions import MAX_RUN_MS, Offer
from edgora.wire.tasks.runtimes import CLASSIC, PAGE, kind_of
from edgora.wire.units import FINE_PER_WHOLE, shown_price

_MAX_LONG_PRICE = 2**32 - 1
"""The highest fine price of a `LongOffer`. A higher whole price still fits the short one."""


def gets_long_offer(order: Order) -> bool:
    """Return whether the order gets a `LongOffer`. Raises Refused if it needs one and its price is too high."""
    price = 0 if order.price is None else exact_price(order.price, "price")
    if order.is_verified and (order.lock or not order.auditable):
        detail = "a checked task pays its checkers, so it must be auditable, and paid from a deposit and not by lock"
        raise Refused(detail, field="verify", fix=UNCHECKED_FIX)
    needs_long = order.is_verified or order.at_source or order.run_ms is not None or order.files or order.runtime
    if price > _MAX_LONG_PRICE and (needs_long or price % FINE_PER_WHOLE):
        raise Refused(f"the price is above {shown_price(_MAX_LONG_PRICE)} gwei/Mfuel", field="price")
    return price <= _MAX_LONG_PRICE


def check_limits(order: Order, limits: rest.Limits) -> None:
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


def check_deadline(patience_ms: int, min_ms: int, max_ms: int) -> None:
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


def auditors_needed(sellers: Sequence[Seller], info: rest.Info) -> int:
    """Raises Unavailable if `sellers` are too few for an audit."""
    needed = max_faulty(len(info.validators)) + 1
    if len(sellers) < needed:
        raise NoServers(f"{len(sellers)} servers have an advert, {needed} are needed for audits", field="servers")
    return needed


def check_checkable(offer: Offer, trusted: Sequence[Seller], validators: int) -> None:
    """Raise unless f + 1 of the trusted servers that have an advert are live, and can run the task."""
    needed = max_faulty(validators) + 1
    able = [s for s in trusted if s.terms.engine(offer.runtime) and s.terms.has_cores(offer.cores)]
    holding = [seller for seller in able if seller.terms.holds(offer)]
    if len(holding) < needed <= len(able):
        detail = (
            f"to check the result, {needed} servers must allow the task's memory, time and sizes, and {len(holding)} do"
        )
        raise DoesNotFit(detail, field="verify", fix=f"ask for less, or {UNCHECKED_FIX}")
    if (live := sum(seller.server.live for seller in holding)) < needed:
        detail = f"to check the result, {needed} trusted servers must be live and able to run it, and {live} are"
        raise NoServers(detail, field="verify", fix=f"see `edgora doctor`, or {UNCHECKED_FIX}")


def check_auditable(offer: Offer, sellers: Sequence[Seller], info: rest.Info, genesis: Genesis) -> None:
    """Raise RuleRefused unless enough servers could recompute the task within the time limit of an audit."""
    max_ms = info.params.audit_max_ms
    if offer.run_ms:
        max_ms = times.audit_max_ms(genesis.market, offer.run_ms, offer.file_bytes)
    needed = auditors_needed(sellers, info)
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
