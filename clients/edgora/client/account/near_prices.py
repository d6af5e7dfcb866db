"""Decides whether a short call offers its source's ask, where the usual price could send it to a distant server.

Which servers are distant is the source's own word. A false one earns it no more than its ask, within the user's ceiling,
and only from its own users.
"""

from edgora.client.account.orders import Order
from edgora.client.account.sellers import Seller
from edgora.client.account.session import Listing, Session, account
from edgora.client.network.steps import Flow
from edgora.wire.errors import EdgoraError
from edgora.wire.market.short_calls import is_short_call
from edgora.wire.market.transactions import Offer

__all__ = ["can_afford", "is_notable", "may_stay_near"]

_NOTABLE_SHARE = 100


def may_stay_near(session: Session, platform: Listing, order: Order, offer: Offer, source: Seller) -> bool:
    """Whether the ledger would keep this task at its source if the price allowed it. Plans and policies come first."""
    is_open = session.follows_nearest and not (order.at_source or order.spread or platform.info.params.prefer)
    is_ready = source.terms.cores > 0 and not source.server.last and source.objection(offer) is None
    return is_open and is_ready and platform.rules.prefers_source and is_short_call(offer, source.advert.speed)


def can_afford(session: Session, platform: Listing, order: Order, wei: int) -> Flow[bool]:
    """Whether budget and deposit have room for a task of `wei`, and for one that they may not show yet."""
    if (budget := session.budget) is not None and budget.limit - budget.spent - budget.held < 2 * wei:
        return False
    if order.lock or platform.info.development:
        return not order.lock  # nobody knows how much the account on the chain can lock
    if session.free_wei is None:
        try:
            session.free_wei = int((yield from account(session)).free)
        except EdgoraError:
            return False
    return session.free_wei >= 2 * wei


def is_notable(extra_wei: int, max_cost: int | None) -> bool:
    """Whether paying more for one task could leave too little of `max_cost` for those that follow."""
    return max_cost is not None and _NOTABLE_SHARE * extra_wei > max_cost
