"""The link addresses of members that have moved (ledger.md 17).

A member signs its new address, so any node can pass it on. The ledger takes no part: a move works under all versions of
the rules, and also while the moved member is needed for a quorum.
"""

import asyncio
import logging
from collections.abc import Collection
from pathlib import Path
from typing import Annotated

import msgspec

from edgora.adapters.disk.durable import write_file
from edgora.adapters.links.handshake import Identity
from edgora.crypto.sign import recover
from edgora.wire.consortium.genesis import LinkEndpoint
from edgora.wire.encoding.codec import B20, U64, decode, encode
from edgora.wire.encoding.eip712 import Typed
from edgora.wire.errors import Refused, WireError

_log = logging.getLogger(__name__)
SWAP = 255
"""The traffic class in the HELLO of a connection that only swaps address books."""
MAX_BOOK_BYTES = 128 * 1024
MAX_ADDRESS = 262
"""The length of the longest host name, with a port."""


class Move(Typed, frozen=True):
    TYPE = "Move(address signer,uint64 timeMs,string links)"

    signer: B20
    time_ms: U64
    links: Annotated[str, msgspec.Meta(max_length=MAX_ADDRESS)]


_Entries = list[tuple[Move, bytes]]


class AddressBook:
    """The latest signed move of each member. It is kept in `path`, if that is given."""

    def __init__(self, identity: Identity, path: Path | None = None) -> None:
        self._key, self._domain, self._path = identity.signing_key, identity.genesis.ledger_domain(), path
        self._entries: dict[bytes, tuple[Move, bytes]] = {}
        self._saving = asyncio.Lock()
        self.edition = 0
        """It rises with each change."""
        if path is not None and path.exists():
            try:
                self._take(decode(path.read_bytes(), _Entries))
            except Refused as error:
                _log.warning("%s is damaged, and is fetched from the other nodes again: %s", path, error.detail)

    def announce(self, links: str, time_ms: int) -> None:
        """Enter this node's own address."""
        move = Move(self._key.address, time_ms, links)
        self._take([(move, self._key.sign(move.digest(self._domain)))])

    def address_of(self, signer: bytes) -> str:
        """Return the host:port of a member, or "" if it has never moved."""
        return self._entries[signer][0].links if signer in self._entries else ""

    def to_bytes(self) -> bytes:
        return encode(list(self._entries.values()))

    async def merge(self, book: bytes, members: Collection[bytes]) -> None:
        """Take the later moves of `members` from another node's book. Raises Refused at the first false one."""
        edition = self.edition
        by_signer = {entry[0].signer: entry for entry in decode(book, _Entries)}  # one signature to check for each
        self._take([entry for signer, entry in by_signer.items() if signer in members])
        if self._path is not None and self.edition != edition:
            async with self._saving:
                await asyncio.to_thread(write_file, self._path, self.to_bytes())

    def _take(self, entries: _Entries) -> None:
        later = {}
        for move, signature in entries:
            if move.signer not in self._entries or move.time_ms > self._entries[move.signer][0].time_ms:
                LinkEndpoint.parse(move.links, "links")
                if recover(move.digest(self._domain), signature) != move.signer:
                    raise WireError(f"a new address of 0x{move.signer.hex()} lacks its signature")
                later[move.signer] = move, signature
        for signer, (move, _) in later.items():
            _log.info("0x%s has its link at %s", signer.hex(), move.links)
        self._entries |= later
        self.edition += bool(later)
