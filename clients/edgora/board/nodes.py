"""Discovers the URLs of the nodes.

The board starts with at least one node URL and asks for the list of servers. Each server's key document (`keys`), which
the ledger certifies, holds its public URL. That may differ from its URL inside the deployment's network. Until the list
arrives, the board uses the configured URLs, unless they are internal (`settings.inside`).

The board relays the page's requests to the validators, and to the nodes that it was given. Anybody can stake a server
with any URL, so it calls no other. If it was given all validators, it does not follow their published URLs either.

The URLs go into the Content-Security-Policy header, so each must be a bare origin and their number is limited.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

from edgora.board.settings import BoardSettings, origin_of
from edgora.client import AsyncClient, Wallet
from edgora.wire import rest
from edgora.wire.errors import EdgoraError, Refused

_log = logging.getLogger("edgora.board")
_MAX_SERVERS = 64
STARTUP_POLL_S = 1.0
"""The polling interval until a node has answered."""
POLL_S = 30.0
"""The polling interval after the first answer. It is long because servers rarely join."""
_MOST_QUICK_POLLS = 60
"""The first answer may lack the URLs of validators that are still starting, or are down for long."""


@dataclass(frozen=True, slots=True, kw_only=True)
class BoardNode:
    index: int
    """Server id."""
    url: str
    """The base URL of the node's REST API, as reachable from the visitor's browser."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServerListing:
    """A node's answer: the list of servers, and whether the platform is in development mode."""

    servers: Sequence[rest.Server]
    development: bool
    validators: Sequence[str] = ()
    """Their signers' addresses."""
    lies_on_request: bool = False


def server_fetcher(settings: BoardSettings) -> Callable[[], Awaitable[ServerListing]]:
    """Return a function that fetches the list of servers from any of the configured nodes.

    A client trusts only the first genesis document that it sees. Each call creates a new client, so the board still
    works after the platform was set up again.
    """
    wallet: Wallet | None = None  # a throwaway; generating it is slow, so the first call does that in a thread

    async def fetch_servers() -> ServerListing:
        nonlocal wallet
        wallet = wallet or await asyncio.to_thread(Wallet.generate)
        async with AsyncClient(list(settings.nodes), wallet, inside=settings.inside) as client:
            info = await client.connect()
            return ServerListing(
                servers=await client.servers(),
                development=info.development,
                validators=info.validators,
                lies_on_request=info.lies_on_request,
            )

    return fetch_servers


class BoardNodes:
    """The list of nodes that the page receives. `run` keeps it up to date until cancelled."""

    def __init__(self, settings: BoardSettings, ask: Callable[[], Awaitable[ServerListing]] | None = None) -> None:
        """`ask` fetches the list of servers. With None, the nodes in `settings` are asked."""
        self._given, self._is_inside = [origin_of(url) for url in settings.nodes], settings.inside
        self._is_for_phones = settings.certificate is not None  # they can reach a seller in no other way
        self._urls: dict[int, str] = {} if settings.inside else dict(enumerate(self._given))
        self.relayed = dict(self._urls)
        """By server id, the URL to which the board relays."""
        self._fetch_servers = ask or server_fetcher(settings)
        self.development = False
        """Whether the platform is in development mode."""
        self.lies_on_request = False
        """Whether a visitor may have a server lie. Phones may not."""
        self.learned = asyncio.Event()
        """Set once a node has answered."""

    @property
    def nodes(self) -> tuple[BoardNode, ...]:
        return tuple(BoardNode(index=i, url=url) for i, url in sorted(self._urls.items()))

    async def learn(self) -> None:
        """Fetch the list of servers once and update the URLs. Raises EdgoraError if no node answers."""
        reply = await self._fetch_servers()
        relayed = {}
        for server in reply.servers[:_MAX_SERVERS]:
            is_given = len(self._given) >= max(len(reply.validators), server.id + 1)
            if server.keys is None:  # it is replacing them, or this node has not heard from it yet
                if server.id in self.relayed:
                    relayed[server.id] = self.relayed[server.id]
                elif is_given and server.signer in reply.validators:
                    relayed[server.id] = self._given[server.id]
            else:
                try:
                    self._urls[server.id] = origin_of(server.keys.public_url)
                    url = origin_of(server.keys.network_url) if self._is_inside else self._urls[server.id]
                    if url in self._given or self._is_for_phones:
                        relayed[server.id] = url
                    elif server.signer in reply.validators:
                        relayed[server.id] = self._given[server.id] if is_given else url
                except Refused as error:
                    _log.warning(
                        "a server's public URL is left out", extra={"server": server.id, "detail": error.detail}
                    )
        self.relayed = relayed or self.relayed
        self.development = reply.development
        self.lies_on_request = reply.lies_on_request and not self._is_for_phones
        self.learned.set()

    async def run(self) -> None:
        """Poll the nodes forever. Errors are logged and retried, because the nodes may not be up yet."""
        quick_polls = _MOST_QUICK_POLLS
        while True:
            try:
                await self.learn()
            except EdgoraError as error:
                _log.info("no node has returned the list of servers", extra={"detail": error.detail})
            lacks_urls = quick_polls > 0 and not self.relayed.keys() <= self._urls.keys()
            quick_polls -= lacks_urls
            await asyncio.sleep(POLL_S if self.learned.is_set() and not lacks_urls else STARTUP_POLL_S)
