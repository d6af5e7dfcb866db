"""Turn an order into an offer, and upload its sealed input to a source. No payment is signed here.

An order is what the user wants computed; an offer is its priced form for the ledger. The source is the server that
receives the input and forwards it to the server that computes. A `bid` is the quote chosen for an order: its price,
source and deadline. An order with `lock` pays from money locked for that task alone, not from the UE's deposit.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from io import BytesIO
from typing import NamedTuple

from msgspec import structs

from edgora.client.account.checking import checked_verify
from edgora.client.account.funding import deposit
from edgora.client.account.members_only import no_member_error
from edgora.client.account.orders import Order, Quote, draft_offer, exact_price, module_digest
from edgora.client.account.pricing import settlement_fee
from edgora.client.account.quoting import compute_quote, quote
from edgora.client.account.readers import ANY, checked_servers, may_read
from edgora.client.account.sellers import advertisers
from edgora.client.account.session import (
    CACHE_TTL_MS,
    Listing,
    Session,
    account,
    get_listing,
    require_quorum,
    retry_unavailable,
)
from edgora.client.account.working_rules import require_working_rules
from edgora.client.files import LocalFile, upload_files
from edgora.client.keys.trust import unhex
from edgora.client.network.nodes import demote_node, is_reachable
from edgora.client.network.steps import Entropy, Flow, Tell, UnixTime
from edgora.client.tasks.inputs import cache_input, upload_input, upload_module_to, upload_options
from edgora.client.tasks.snippets import upload_without_snippets
from edgora.crypto.seal import ContentKey, Context, Envelope, SharedKey, seal
from edgora.wire import rest
from edgora.wire.encoding.exact_json import MAX_EXACT
from edgora.wire.errors import EdgoraError, NoSource, Refused
from edgora.wire.market.gas import max_settlement_fee
from edgora.wire.market.transactions import Offer, OfferFlag
from edgora.wire.tasks.files import CHUNK_BYTES
from edgora.wire.units import whole_price

_TOP_UP_TASKS = 10
"""A top-up from the faucet covers at least this many tasks like the current one."""
_MAX_TOP_UP_WEI = 10**18
"""What a faucet gives at once, unless it is set up otherwise."""


class SourceFailed(EdgoraError):
    """The source did not accept the module or the input. `__cause__` holds the reason."""


class PreparedOffer(NamedTuple):
    """An unsigned offer whose input the source has stored."""

    order: Order
    quote: Quote
    """The quote that the offer is based on."""
    offer: Offer
    content_key: ContentKey
    """The key that sealed the input."""
    source_signature: bytes
    """The source's signature that it keeps the input."""
    funds: rest.Account
    """The UE's account, in the newest state that a node reported along the way."""


def prepare_offer(
    session: Session,
    order: Order,
    agreed: Quote | None,
    patience_ms: int,
    *,
    use_cache: bool,
    is_retry: bool,
    files: Sequence[LocalFile] = (),
) -> Flow[PreparedOffer]:
    """Choose a price and a source, and upload the module and the sealed input.

    `agreed` is a quote that the caller has already accepted, if any.
    `use_cache` means that the session's cached data is recent, so the checks of quorum and funds are skipped.
    `is_retry` means that another source has already failed.
    `files` are the contents of `order.files`. They are sent only if the source is not the one that got them before.
    """
    funds: rest.Account | None = None
    checked_servers(order.servers)
    checked_verify(order.verify)
    if not use_cache:  # an accepted task has shown the rules and a quorum
        yield from retry_unavailable(session, lambda: require_working_rules(session), patience_ms)
        session.stored_modules.clear()
        yield from retry_unavailable(session, lambda: require_quorum(session), patience_ms)
    if agreed is not None and not is_retry and sum(file.size for file in files) > CHUNK_BYTES:
        bid, is_retry = agreed, True  # another source would cost another upload, so a slow one is waited for
    else:
        bid = yield from _choose_quote(session, order, agreed, patience_ms, use_cache=use_cache)
    try:
        yield from upload_module(session, order, bid, is_retry=is_retry)  # before funding: the module may be refused
    except EdgoraError as error:
        yield from demote_node(session, bid.source_url)
        raise SourceFailed(error.detail) from error
    if not use_cache:
        funds = yield from ensure_funds(session, order, bid, (yield from account(session)), patience_ms)
    offer, envelope, key = yield from _seal_offer(session, order, bid)
    outages = session.link.outages
    try:
        if files:
            yield from upload_files(session, files, bid.source_url, for_members=order.servers != ANY)
        store = partial(_store_input, session, offer, bid, is_retry=is_retry)
        held = session.held_snippets.setdefault(bid.source, set())
        stored = yield from upload_without_snippets(order.plaintext, envelope, key, held, store)
    except EdgoraError as error:
        if session.link.outages == outages:  # otherwise it may rightly refuse an offer that has aged
            yield from demote_node(session, bid.source_url)
        raise SourceFailed(error.detail) from error
    if funds is None or stored.account.height >= funds.height:
        funds = stored.account
    session.distant_servers[bid.source] = stored.distant_servers
    session.free_wei = int(funds.free)
    cache_input(session, offer, envelope, key, files, order)
    return PreparedOffer(order, bid, offer, key, unhex(stored.stored), funds)


def _choose_quote(
    session: Session, order: Order, agreed: Quote | None, patience_ms: int, *, use_cache: bool
) -> Flow[Quote]:
    """Return the agreed quote, with another source if its own does not answer. If none is agreed, get a quote."""
    if agreed is None:
        if use_cache:
            return (yield from compute_quote(session, order, CACHE_TTL_MS))
        return (yield from quote(session, order, patience_ms))
    trust, _ = session.known()
    # Called only to refuse a lock where gas has a price: the quote may be for an order without a lock.
    settlement_fee(order, whole_price(exact_price(agreed.price, "price")), trust.genesis, is_long=agreed.run_ms > 0)
    if not agreed.run_ms and (order.is_verified or order.runtime or order.run_ms):
        raise Refused("the agreed quote is for another order", field="agreed", fix="get a quote for this one")
    listing = yield from get_listing(session, CACHE_TTL_MS)  # after a refresh, `is_reachable` probes the source again
    if (
        _suits_readers(session, order, agreed, listing)
        and agreed.source_url not in session.demoted
        and (yield from is_reachable(session, agreed.source_url))
    ):
        return agreed
    new_quote = yield from quote(session, replace(order, price=agreed.price), patience_ms)
    return replace(agreed, source=new_quote.source, source_url=new_quote.source_url)


def _suits_readers(session: Session, order: Order, agreed: Quote, listing: Listing) -> bool:
    """Whether a quote's source suits the order's limit `servers`. The quote may be for an order without one."""
    if not order.is_for_members:
        return True
    source = next((seller for seller in advertisers(listing.servers) if seller.id == agreed.source), None)
    if source is None or not may_read(session, source.server, for_members=True):
        return False
    takes_price = source.terms.fine_ask <= exact_price(agreed.price, "price")
    return takes_price or not order.at_source


def upload_module(session: Session, order: Order, bid: Quote, *, is_retry: bool) -> Flow[None]:
    """Upload the order's module to the quote's source, unless that has it."""
    yield from upload_module_to(session, order, bid.source_url, is_retry=is_retry)


def ensure_funds(
    session: Session, order: Order, bid: Quote, funds: rest.Account, patience_ms: int
) -> Flow[rest.Account]:
    """Return the account. If it cannot cover the order's maximum cost, first top it up from the faucet."""
    return funds if order.lock else (yield from top_up(session, bid.maximum, funds, patience_ms))


def top_up(session: Session, wei: int, funds: rest.Account, patience_ms: int) -> Flow[rest.Account]:
    """Return the account once it has `wei` free. Raises DepositShort if that needs a faucet, and there is none."""
    if int(funds.free) >= wei:
        return funds
    asked = max(wei - int(funds.free), min(_TOP_UP_TASKS * wei, _MAX_TOP_UP_WEI))
    return (yield from deposit(session, asked, lambda latest: int(latest.free) >= wei, patience_ms))


def _seal_offer(session: Session, order: Order, bid: Quote) -> Flow[tuple[Offer, Envelope, ContentKey]]:
    trust, _ = session.known()
    platform = yield from get_listing(session, CACHE_TTL_MS)
    source = next((server for server in platform.servers if server.id == bid.source), None)
    if source is None:
        raise NoSource(f"there is no server {bid.source}", field="source", fix="leave the choice to the client")
    if not may_read(session, source, for_members=order.is_for_members):
        raise no_member_error(source.id)
    source_key = trust.server_key(source)
    deadline_ms = bid.deadline_ms
    if bid.patience_ms:  # the time allowed until the deadline; count it from now, because the quote may be old
        deadline_ms = platform.to_node_time((yield UnixTime())) + bid.patience_ms
    entropy = BytesIO((yield Entropy(8 + 32 + 12)))  # the nonce, the content key and its IV
    nonce = int.from_bytes(entropy.read(8), "big") & MAX_EXACT  # JavaScript would round a larger one
    module = module_digest(order)
    context = Context(trust.genesis.chain_id, trust.id, session.wallet.address, nonce, module)
    envelope, content_key = seal(order.plaintext, [source_key], context, entropy.read)
    if session.last_accepted_ms:  # a client with many tasks spares its source the RSA of each
        fresh = BytesIO((yield Entropy(32 + 12))).read
        if source_key.digest not in session.shared_keys:
            session.shared_keys[source_key.digest] = SharedKey(source_key, fresh)
        envelope = session.shared_keys[source_key.digest].reseal(envelope, content_key, fresh)
    run_ms = bid.run_ms and (order.run_ms or bid.run_ms)
    offer = structs.replace(
        draft_offer(order, exact_price(bid.price, "price"), run_ms, len(trust.validators)),
        ue=session.wallet.address,
        nonce=nonce,
        input_digest=envelope.input_digest(platform.rules),
        input_octets=len(envelope.ciphertext),
        desired_ms=bid.desired_ms,
        deadline_ms=deadline_ms,
        result_key=session.wallet.sealing.public.digest,
        key_commit=content_key.commit,
        source=bid.source,
    )
    if order.names_members:
        offer = structs.replace(offer, flags=offer.flags | OfferFlag.MEMBERS)
    # The quote decides, not today's cost of gas: the user has agreed to its maximum.
    if bid.settling > max_settlement_fee(trust.genesis.market, len(trust.genesis.validators)):
        offer = structs.replace(offer, flags=offer.flags | OfferFlag.DEAR_GAS)
    return offer, envelope, content_key


def _store_input(
    session: Session, offer: Offer, bid: Quote, envelope: Envelope, headers: Mapping[str, str], *, is_retry: bool
) -> Flow[rest.StoredInput]:
    """Upload the sealed input to the source, and verify the source's signature that it keeps the input."""
    stored = yield from upload_input(
        session, offer, envelope, bid.source_url, headers=headers, **upload_options(session, is_retry=is_retry)
    )
    trust, _ = session.known()
    trust.check_stored(offer, unhex(stored.stored))
    yield Tell("stored", f"server {offer.source} keeps the sealed input, {offer.input_octets:,} bytes")
    return stored
