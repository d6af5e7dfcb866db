"""The key documents of all servers (protocol.md 2). A key document has a server's sealing key and its REST URLs.

Only a certified document is used: one whose hash matches the server's `meta_hash` on the ledger. When that hash
changes, the document is fetched again. Each server also reports its geographic position, which cannot be verified.
"""

import asyncio
import logging
from collections.abc import Sequence

from edgora.crypto.keys import SealingPublicKey, parse_public_key
from edgora.market.model.records import Server
from edgora.node.data.peers import Peers
from edgora.node.view.follower import Follower
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import decode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.errors import EdgoraError, Unavailable

_log = logging.getLogger("edgora.directory")
RETRY_S = 1.0


class Directory:
    """A cache of key documents by server id. `run` fills it and keeps it up to date."""

    def __init__(
        self,
        own_id: int,
        documents: Sequence[ServerMetadata],
        position_mm: tuple[int, int] | None,
        follower: Follower,
        peers: Peers,
    ) -> None:
        """`documents` are this server's key documents, newest first."""
        self._follower, self._peers = follower, peers
        self._own_id = own_id
        self._documents: dict[int, Sequence[ServerMetadata]] = {own_id: documents}
        self._positions: dict[int, tuple[int, int] | None] = {own_id: position_mm}
        self._fetching: set[int] = set()
        """The servers to which `run` has a pending request."""

    def get(self, server: int) -> ServerMetadata | None:
        """Return the certified document of a server, or None if it is not in the cache."""
        record = self._follower.market.server(server)
        if record is None:
            return None
        return next((doc for doc in self._documents.get(server, ()) if doc.hash == record.meta_hash), None)

    def own_document(self) -> ServerMetadata:
        """Return this server's certified document, or its newest document if none is certified."""
        return self.get(self._own_id) or self.newest_own_document()

    def newest_own_document(self) -> ServerMetadata:
        """Return the document that this server announces. The ledger certifies it some time later."""
        return self._documents[self._own_id][0]

    def position_mm(self, server: int) -> tuple[int, int] | None:
        return self._positions.get(server)

    async def sealing_key(self, server: int) -> SealingPublicKey:
        """Return a server's RSA sealing key, fetching its document if necessary. Raises Unavailable."""
        document = self.get(server) or await self._fetch(server)
        try:
            return parse_public_key(document.rsa_spki)
        except EdgoraError as error:
            raise Unavailable(f"server {server} certifies a key that is not usable: {error.detail}") from None

    async def _fetch(self, server: int) -> ServerMetadata:
        record = self._follower.market.server(server)
        if record is None:
            raise Unavailable(f"there is no server {server}")
        reply = await self._peers.describe(server)
        if keccak(reply.document) != record.meta_hash:
            raise Unavailable(f"server {server} shows a key document that is not the certified one")
        document = decode(reply.document, ServerMetadata)
        self._documents[server] = (document,)
        self._positions[server] = reply.position_mm
        return document

    async def run(self) -> None:
        """Request all missing documents concurrently, every RETRY_S, until cancelled."""
        async with asyncio.TaskGroup() as fetches:
            while True:
                for server in self._follower.market.servers():
                    if server.id not in {self._own_id, *self._fetching} and self._is_wanted(server):
                        self._fetching.add(server.id)
                        fetches.create_task(self._try_fetch(server.id))
                await asyncio.sleep(RETRY_S)

    def _is_wanted(self, server: Server) -> bool:
        """Sellers call each other through validators, so they do not keep asking for one that has gone."""
        execution = self._follower.market.execution
        is_direct = any(execution.validator_index(end) is not None for end in (self._own_id, server.id))
        return self.get(server.id) is None and (is_direct or execution.is_live(server))

    async def _try_fetch(self, server: int) -> None:
        try:
            await self._fetch(server)
        except EdgoraError as error:
            _log.debug("no key document yet", extra={"server": server, "detail": error.detail})
        finally:
            self._fetching.discard(server)
