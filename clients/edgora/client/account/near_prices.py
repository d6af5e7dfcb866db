"""Decides whether a short call asks to stay at its source, and offers its ask, where it could go to a distant server.

Which servers are distant is the source's own word. A false one earns it no more than its ask, within the user's ceiling,
and only from its own users.
"""

from collections.abc import Sequence
from statistics import median_low

from edgora.client.account.orders import Order
from edgora.client.account.sellers import Seller
from edgora.client.account.session import Listing, Session, account
from edgora.client.network.steps import Flow
from edgora.wire.errors import EdgoraError
from edgora.wire.market.short_calls import is_short_call
from edgora.wire.market.transactions import Offer

_NOTABLE_SHARE = 100


def short_fuel(source: Seller, live: Sequence[Seller]) -> int:
    """The most fuel of a short call. A source cannot raise it by boasting."""
    return min(source.advert.speed, median_low(seller.advert.speed for seller in live))


def may_stay_near(
    session: Session, platform: Listing, order: Order, offer: Offer, source: Seller, live: Sequence[Seller]
) -> bool:
    """Whether the task may ask for its source, and would then stay if its price allowed. Plans and policies come first."""
    is_decided = order.at_source or order.spread or order.desired_ms or platform.info.params.prefer
    is_open = order.is_resent and session.follows_nearest and not is_decided
    is_ready = source.terms.cores > 0 and not source.server.last and source.objection(offer) is None
    return is_open and is_ready and is_short_call(offer, short_fuel(source, live), platform.rules)


def can_afford(session: Session, platform: Listing, order: Order, wei: int) -> Flow[bool]:
    """Whether the deposit has room for a task of `wei`, and for one that it may not show yet.

    A budget never has, because it must buy as many calls among distant servers as among near ones.
    """
    if session.budget is not None or order.lock:  # nobody knows how much the account on the chain can lock
        return False
    if platform.info.development:
        return True
    if session.free_wei is None:
        try:
            session.free_wei = int((yield from account(session)).free)
        except EdgoraError:
            return False
    return session.free_wei >= 2 * wei


def is_notable(extra_wei: int, max_cost: int | None) -> bool:
    """Whether paying more for one task could leave too little of `max_cost` for those that follow."""
    return max_cost is not None and _NOTABLE_SHARE * extra_wei > max_cost
