"""Chooses an order's source: the server that its input is uploaded to."""

from collections.abc import Sequence

from edgora.client.account.orders import Order
from edgora.client.account.pricing import able_to_run
from edgora.client.account.readers import members_or_all, sources_among
from edgora.client.account.sellers import Seller
from edgora.client.account.session import Session, server_url, source_url
from edgora.client.network.nodes import ask_several
from edgora.client.network.steps import Entropy, Flow, Http
from edgora.client.network.surveys import await_nearest
from edgora.wire.errors import EdgoraError, NoSource, Unavailable
from edgora.wire.urls import shown_url


def nearest_first(session: Session, sellers: Sequence[Seller]) -> Flow[list[Seller]]:
    """Return the sellers that are among the given nodes, in the order of their round trips.

    One of several given URLs may be another name of a server. It then stands for the server that it says it is.
    """
    yield from await_nearest(session)
    by_url = {server_url(session, seller.server): seller for seller in sellers}
    by_id = {seller.id: seller for seller in sellers}
    listed = {server_url(session, server) for server in session.listing.servers} if session.listing else set()
    found: dict[int, Seller] = {}
    for url in session.by_nearness() if session.has_choice else [session.nearest_node]:
        seller = by_url.get(url.rstrip("/"))
        if url not in listed and url not in session.demoted and session.has_choice and session.is_own(url):
            seller = seller or by_id.get(session.identities[url].server)
        if seller is not None:
            found.setdefault(seller.id, seller)
    return list(found.values())


def choose_source(session: Session, live: Sequence[Seller], order: Order) -> Flow[Seller]:
    """Choose the source: the server that the order names, else the nearest given one, else the least busy one.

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
        reachable = able_to_run(session, reachable, order) or reachable
    reachable = sources_among(session, reachable, for_members=order.is_for_members)
    urls = {s.id: server_url(session, s.server) or "" for s in reachable}
    places = {seller.id: place for place, seller in enumerate((yield from nearest_first(session, reachable)))}
    chosen_url = session.nodes[0].rstrip("/")
    if order.at_source and order.spread:  # the ledger cannot spread such tasks
        drawn = reachable[int.from_bytes((yield Entropy(2))) % len(reachable)]
        places, chosen_url = {drawn.id: 0}, urls[drawn.id]

    def rank(seller: Seller) -> tuple[bool, bool, int, int, int]:
        url = urls[seller.id]
        # A record is one of runs, so it does not overrule the user's choice of a node that only passes the input on.
        is_last = seller.server.last and (url != chosen_url or order.at_source or order.channel)
        place = places.get(seller.id, len(places))
        return url in session.demoted, is_last or not seller.takes_tasks, place, seller.server.tasks, seller.id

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
