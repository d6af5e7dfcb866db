"""Keeps an order that is for members away from strangers. Members are the validators and the admitted servers."""

from collections.abc import Sequence

from edgora.client.account.orders import Order
from edgora.client.account.readers import may_read
from edgora.client.account.sellers import Seller
from edgora.client.account.session import Session
from edgora.wire.errors import NoServers, NoSource


def live_members(session: Session, live: Sequence[Seller], order: Order) -> list[Seller]:
    """Raises NoSource if the order names a stranger as its source, and NoServers if no member takes tasks."""
    members = [seller for seller in live if may_read(session, seller.server, for_members=True)]
    if any(seller.id == order.source for seller in live) and all(seller.id != order.source for seller in members):
        raise no_member_error(order.source)
    if not any(seller.takes_tasks for seller in members):
        detail = "the task is for members only, and no validator or admitted server is live"
        raise NoServers(detail, field="servers", fix="ask again in a few seconds")
    return members


def no_member_error(source: int | None) -> NoSource:
    detail = f"the task must go to an admitted server or a live validator, and server {source} is none"
    return NoSource(detail, field="source", fix="leave the choice to the client")
