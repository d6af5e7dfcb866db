"""Puts a channel's packs on the ledger within its budget, connects to their servers, and follows them to their end."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from edgora.client.account.budget import Spending, require_budget
from edgora.client.account.orders import Order, Quote, exact_price
from edgora.client.account.readers import is_member, may_read, sources_among
from edgora.client.account.sellers import Seller, advertisers, auditors_among, live_sellers
from edgora.client.account.session import CACHE_TTL_MS, Session, get_listing, server_url, source_url, url_of
from edgora.client.channels.pack import Pack, PackTerms
from edgora.client.files import LocalFile, Uploaded
from edgora.client.keys.trust import hex0x
from edgora.client.network.nodes import demote_node
from edgora.client.network.outages import probe
from edgora.client.network.steps import Flow
from edgora.client.network.surveys import await_nearest
from edgora.client.tasks.delivery import Delivery, NoResult, confirmed_most_cost, deliver_patiently, most_cost
from edgora.client.tasks.flow import submit_with_files
from edgora.client.tasks.losses import confirm_loss
from edgora.client.tasks.sources import bring_files
from edgora.client.tasks.ticket import Ticket
from edgora.client.tasks.transactions import post_cancel
from edgora.outbound.websocket import Socket
from edgora.wire.errors import EdgoraError, Unavailable
from edgora.wire.ledger.blocks import max_faulty
from edgora.wire.market.channels import decode_greeting
from edgora.wire.tasks.runtimes import kind_of

_PATIENCE_MS = 120_000
_ASSIGNMENT_S = 30.0
_FILING_S = 2.0
"""A closed pack that is not certified by then is cancelled, so that validators look whether its server is still there."""
_AVOID_S = 60.0
_HANDSHAKE_S = 5.0
_MAX_CATCH_UP_S = 5.0
"""The longest wait for a silent connection, after a probe has shown that the link works."""


class ClientAccess(NamedTuple):
    """What a channel needs of its client."""

    session: Session
    run: Callable[[Flow[Any]], Awaitable[Any]]
    connect: Callable[..., Awaitable[Socket]]
    unix_ms: Callable[[], int]
    survey: Callable[[], None] = lambda: None
    """Lets the client look for a nearer node if that is due, as it does before each request."""


@dataclass(slots=True)
class Packs:
    client: ClientAccess
    name: str
    budget: int | None
    near: int | None = None
    """The server that the user has moved the channel to. None leaves that to the order of the client's nodes."""
    is_pinned: bool = False
    """Whether the user has chosen the server, so that the channel does not follow the nearest node."""
    spending: Spending = field(init=False)
    tasks: list[bytes] = field(default_factory=list)
    _nearest_node: str | None = None
    """The client's nearest node when the channel last chose a source."""
    _avoided_until: dict[int, float] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.spending = Spending(self.budget)

    @property
    def runs(self) -> int:
        """How many servers compute a checked pack."""
        return max_faulty(len(self.client.session.known()[0].validators)) + 1

    def avoid(self, server: int) -> None:
        self._avoided_until[server] = asyncio.get_running_loop().time() + _AVOID_S

    def has_nearer_node(self) -> bool:
        """Return True once each time that the client has found a nearer node, so that a new pack should be ordered."""
        if self.is_pinned or self._nearest_node is None:
            return False
        self.client.survey()
        known, self._nearest_node = self._nearest_node, self.client.session.nearest_node
        return known != self._nearest_node

    async def answers(self, server: int) -> bool:
        """Return whether a server answers a probe. While the client is offline, this waits."""
        session = self.client.session
        return bool(await self.client.run(probe(url_of(session, session.listing, server) or session.first_node)))

    async def check_link(self, server: int) -> None:
        """Wait until the link works, and then until a connection to this server could have caught up."""
        loop = asyncio.get_running_loop()
        began_s = loop.time()
        if await self.answers(server):
            await asyncio.sleep(min(4 * (loop.time() - began_s), _MAX_CATCH_UP_S))

    def _on_this_link(self, seconds: float) -> float:
        """Extend a server's time for a short exchange by what this link needs for it."""
        session = self.client.session
        return seconds + (4 * session.link.round_trip_ms() + session.latency_ms) / 1000

    async def ask_last(self, server: int) -> None:
        """A node that hangs would delay every request that goes to it first."""
        if url := url_of(self.client.session, self.client.session.listing, server):
            await self.client.run(demote_node(self.client.session, url))

    async def sellers(self) -> Sequence[Seller]:
        listing = await self.client.run(get_listing(self.client.session, CACHE_TTL_MS))
        return advertisers(listing.servers)

    async def quote(
        self, order: Order, files: Sequence[LocalFile], without: Sequence[int] = ()
    ) -> tuple[Quote, Sequence[Uploaded]]:
        """Choose the source, and upload what it lacks. If only those in `without` are left, its first comes last."""
        session, now_s, source = self.client.session, asyncio.get_running_loop().time(), self.near
        self.is_pinned |= order.source is not None
        if avoided := {*without, *(server for server, until_s in self._avoided_until.items() if until_s > now_s)}:
            await self.client.run(await_nearest(session))
            places = {url.rstrip("/"): place for place, url in enumerate(session.urls_in_order())}

            def rank(seller: Seller) -> tuple[bool, bool, bool, bool, bool, int]:
                url = server_url(session, seller.server) or ""
                return (
                    seller.id in without[:1],
                    seller.id in avoided,
                    url in session.demoted,
                    seller.server.last,
                    seller.id != self.near,
                    places.get(url, len(places)),
                )

            live = live_sellers(await self.sellers())
            live = [seller for seller in live if source_url(session, seller.server)] or live
            able = [seller for seller in live if seller.terms.engine(order.runtime)]
            others = [seller for seller in able or live if seller.id not in without[:1]]
            sources = sources_among(session, others, for_members=order.is_for_members)
            sources += [seller for seller in others if seller.id == self.near]  # the user has named it
            source = min(sources or able or live, key=rank).id
        brought: tuple[Quote, Sequence[Uploaded]] = await self.client.run(
            bring_files(session, source, files, order, _PATIENCE_MS)
        )
        self._nearest_node = session.nearest_node
        return brought

    async def submit(self, terms: PackTerms, quote: Quote) -> Pack:
        """Raises OverBudget, or what `submit` does."""
        session, order = self.client.session, terms.order
        if self._avoided_until and await self._must_stay_at_source(order, quote):
            order = replace(order, at_source=True)
        require_budget(self.spending.left, quote.maximum, "the next pack")
        self.spending.reserve(quote.maximum)
        try:
            flow = submit_with_files(session, order, terms.files, quote, {"name": self.name}, _PATIENCE_MS)
            ticket: Ticket = await self.client.run(flow)
        finally:  # if it reached the ledger after all, it gets no call and costs nothing
            self.spending.settle(quote.maximum)
        self.spending.reserve(ticket.offer.max_cost + quote.settling)
        self.tasks.append(ticket.task)
        return Pack(terms, ticket, quote.settling, session.known()[0])

    async def _must_stay_at_source(self, order: Order, quote: Quote) -> bool:
        """Whether a stranger has just lost a pack, so that the next waits for its source and not for another stranger."""
        session, sellers, now_s = self.client.session, await self.sellers(), asyncio.get_running_loop().time()
        price = exact_price(quote.price, "price")
        takers = [each.id for each in sellers if each.terms.engine(order.runtime) and each.terms.fine_ask <= price]
        avoided = [each for each in sellers if self._avoided_until.get(each.id, now_s) > now_s]
        return quote.source in takers and not all(is_member(session, each.server) for each in avoided)

    async def connect(self, pack: Pack) -> None:
        """Raises EdgoraError."""
        loop, session = asyncio.get_running_loop(), self.client.session
        outages, sellers = session.link.outages, await self.sellers()
        until_s = loop.time() + _ASSIGNMENT_S
        urls = {
            seller.id: server_url(session, seller.server)
            for seller in sellers
            if may_read(session, seller.server, for_members=pack.terms.order.is_for_members)
        }
        while loop.time() < until_s and (url := urls.get(pack.server)) and not pack.is_ended:
            socket = await self.client.connect(
                f"{url}/v1/tasks/{hex0x(pack.ticket.task)}/calls?{pack.query()}",
                timeout_s=self._on_this_link(_HANDSHAKE_S),
            )
            async with AsyncExitStack() as unused:
                unused.push_async_callback(socket.close)
                try:
                    greeting = decode_greeting(await asyncio.wait_for(socket.receive(), self._on_this_link(_FILING_S)))
                except TimeoutError:
                    break
                if greeting.state == "ready" and self._is_common(greeting.engine, pack.ticket.offer.runtime, sellers):
                    pack.connected(socket, greeting)
                    unused.pop_all()
                    return
            if greeting.state == "elsewhere":
                del urls[pack.server]
                pack.server = greeting.server
            elif greeting.state != "waiting":
                break
        await self.answers(pack.server)
        if not session.link.was_down_since(outages):
            session.clear_cache()
        raise Unavailable(
            f"server {pack.server} has not opened task {hex0x(pack.ticket.task)}", fix="see `edgora doctor`"
        )

    def _is_common(self, engine: str, runtime: str, sellers: Sequence[Seller]) -> bool:
        """Answers under an engine that nobody else has could never be refuted."""
        if not kind_of(runtime).is_repeatable:  # its answers are never audited, so any server of its class will do
            return engine == runtime
        validators = self.client.session.known()[0].validators
        having = [seller for seller in auditors_among(sellers, validators) if seller.terms.engine(runtime) == engine]
        return len(having) > max_faulty(len(validators))

    async def cancel(self, pack: Pack, after_s: float = 0) -> None:
        await asyncio.sleep(after_s)
        with suppress(EdgoraError):  # it has ended, or will at its deadline
            await self.client.run(post_cancel(self.client.session, pack.ticket.task))

    async def result(self, pack: Pack, *, is_lost: bool, may_run_on: bool = False) -> Delivery | NoResult:
        """Wait for the end of a closed pack. NoResult costs nothing, unless a stalled pack is checked after all. Raises EdgoraError.

        may_run_on: Only its connection has failed. Its server finishes the call, which a repeat would pay for again.
        """
        session, run, ticket = self.client.session, self.client.run, pack.ticket
        filing_s = self._on_this_link(_FILING_S) + (ticket.offer.run_ms / 1000 if may_run_on else 0)
        cancelling = asyncio.ensure_future(self.cancel(pack, 0 if is_lost and not may_run_on else filing_s))
        try:
            delivery: Delivery = await run(deliver_patiently(session, ticket, None, follows=False))
        except NoResult as nothing:
            if not (nothing.is_certain or await run(confirm_loss(session, ticket.task))):
                raise
            if nothing.reason != "GRACE":
                self.spending.settle(ticket.offer.max_cost + pack.settling)
            return nothing
        finally:
            cancelling.cancel()
        most = most_cost(ticket.offer, delivery)
        if self.budget is not None:
            most = await run(confirmed_most_cost(session, ticket.offer, delivery))
        self.spending.settle(ticket.offer.max_cost, delivery.cost, most)
        return delivery
