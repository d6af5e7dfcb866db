"""Choose the server that gets a task's files, and upload them before anything is signed."""

from collections.abc import Sequence
from dataclasses import replace

from edgora.client.account.orders import Order, Quote
from edgora.client.account.quoting import compute_quote
from edgora.client.account.readers import ANY, sources_among
from edgora.client.account.sellers import advertisers
from edgora.client.account.session import CACHE_TTL_MS, Session, retry_unavailable
from edgora.client.files import LocalFile, Uploaded, upload_files
from edgora.client.network.nodes import demote_node
from edgora.client.network.steps import Flow, Tell
from edgora.client.tasks.holders import choose_holder
from edgora.client.tasks.offers import upload_module
from edgora.wire.errors import EdgoraError, Unavailable

_LARGE_MODULE_BYTES = 2**20
_SOURCES_TRIED = 3


def bring_files(
    session: Session, source: int | None, files: Sequence[LocalFile], order: Order, patience_ms: int
) -> Flow[tuple[Quote, Sequence[Uploaded]]]:
    """Upload the files and a large module, preferably to `source`. If a server fails or is full, try another."""

    def make_quote() -> Flow[Quote]:
        nonlocal source
        if source is not None and order.source is None:
            try:
                return (yield from compute_quote(session, replace(order, source=source), CACHE_TTL_MS))
            except EdgoraError:
                source = None
                session.clear_cache()
        return (yield from compute_quote(session, order, CACHE_TTL_MS))

    # The verified repeat of an unrestricted segment reads that one's files, so `verify` alone does not choose the keys.
    for_members = order.servers != ANY
    if source is None and order.source is None and files and session.listing:
        live = [seller for seller in advertisers(session.listing.servers) if seller.server.live]
        sources = sources_among(session, live, for_members=order.is_for_members)
        sources = [each for each in sources if not each.server.last]
        source = yield from choose_holder(session, files, sources, for_members=for_members, is_channel=order.channel)
    for tries_left in reversed(range(_SOURCES_TRIED)):
        quote = yield from retry_unavailable(session, make_quote, patience_ms)
        try:
            if order.runtime and len(order.module) > _LARGE_MODULE_BYTES:
                yield from upload_module(session, order, quote, is_retry=False)
            uploaded = (
                (yield from upload_files(session, files, quote.source_url, for_members=for_members))
                if order.files
                else []
            )
        except Unavailable as error:
            if not tries_left or order.source is not None or session.link.is_offline:
                raise
            yield Tell("waiting", f"{error.detail}; trying another server")
            yield from demote_node(session, quote.source_url)
            source = None
        else:
            return quote, uploaded
    raise AssertionError("the loop returns or raises")
