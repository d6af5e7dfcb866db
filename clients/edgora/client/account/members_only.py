"""Keeps an order that is for members away from strangers, under each version of the consortium's rules.

Members are the validators and the admitted servers (`readers`).
"""

import warnings
from collections.abc import Sequence
from dataclasses import replace

from edgora.client.account.orders import Order
from edgora.client.account.pricing import able_to_run
from edgora.client.account.readers import IMPLIED, checked_servers, may_read, sources_among
from edgora.client.account.sellers import Seller, advertisers, validators_among
from edgora.client.account.session import Listing, Session
from edgora.wire.errors import NoServers, NoSource, Refused
from edgora.wire.tasks.runtimes import kind_of
from edgora.wire.versions import rules_of

__all__ = ["has_members_flag", "live_members", "needs_validator_source", "no_member_error", "within_readers"]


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


def needs_validator_source(order: Order, platform: Listing, validators: Sequence[bytes]) -> bool:
    """Whether the rules could give a verified task to a stranger. Its result would be paid, and prove nothing."""
    if not order.verify or platform.rules.admission:
        return False
    live = [seller for seller in advertisers(platform.servers) if seller.server.live]
    return len(validators_among(live, validators)) < len(live)


def has_members_flag(session: Session, platform: Listing) -> bool:
    """Whether offers can have the flag MEMBERS. No node can deny the rules with which the consortium was founded."""
    return platform.rules.members_only or rules_of(session.known()[0].genesis.version).members_only


def _can_stay_at_source(session: Session, order: Order, platform: Listing) -> bool:
    """Whether a member that the user allows as the source would run the order itself."""
    sources = sources_among(session, advertisers(platform.servers), for_members=True)
    sources = [seller for seller in sources if order.source in {None, seller.id}]
    return not sources or bool(able_to_run(session, sources, order))


def _warn_of_unpickling(session: Session, cause: str, fix: str) -> None:
    if cause not in session.told:
        session.told.add(cause)
        warnings.warn(f"unpickle=True trusts every server here, not only members: {cause}; {fix}", stacklevel=1)


def live_members(session: Session, live: Sequence[Seller], order: Order) -> list[Seller]:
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
