"""Links between validators as a port (ledger.md 16, 17).

A transport carries frames between authenticated validators. Each `wire.ledger.pbft.TrafficClass` has its own
connection, so that bulk data never delays votes. Frames may be lost at any time; the replica retransmits the messages
that matter. A frame that does arrive is complete, in order, from the named peer, and at most
`wire.ledger.pbft.MAX_FRAME` bytes long.

A member is a validator of any epoch. A follower is any other registered server. It has links to the members only.
"""

from collections.abc import Sequence
from typing import NamedTuple, Protocol

from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.ledger.members import Member
from edgora.wire.ledger.pbft import MAX_FRAME, TrafficClass

MAX_ANSWER = MAX_FRAME - 16
"""The maximum size of a request or an answer in bytes: the frame limit minus space for a header."""


class LinkView(NamedTuple):
    """The status of the links to one peer."""

    peer: int
    connected: bool
    """Whether the links of all traffic classes are up."""
    heard_ms_ago: int | None
    """Milliseconds since the last frame from the peer; None if there never was one."""
    refused: str
    """The reason why either side refused the latest connection attempt; empty if it was not refused."""
    dropped_frames: int
    """The number of frames to this peer that the egress queue has dropped since the transport started."""
    sent_bytes: int = 0
    """The bytes of all frames to this peer since then, without handshakes and the overhead of TLS."""
    received_bytes: int = 0


class Registration(NamedTuple):
    """What the ledger certifies of a server that has a stake."""

    signer: bytes
    meta_hash: bytes
    """The hash of its key document."""


class Receiver(Protocol):
    """The callbacks to which a transport delivers incoming frames and requests."""

    async def received(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        """Handle a frame. The connection is not read until this returns, so back-pressure reaches the sender."""
        ...

    async def asked(self, peer: int, request: bytes) -> bytes:
        """Answer another node's request in at most MAX_ANSWER bytes. A raised EdgoraError is sent to the caller."""
        ...

    async def received_from_follower(self, peer: int, data: bytes) -> None:
        """Like `received`, for a frame that must not hold up those of members."""
        ...

    def registration(self, server: int) -> Registration | None:
        """Return the registration of a server; None if it may not follow the ledger."""
        ...

    async def own_documents(self) -> Sequence[ServerMetadata]:
        """Return this node's key documents, newest first. Raises Unavailable."""
        ...


class Transport(Protocol):
    @property
    def peers(self) -> Sequence[int]:
        """The server ids of all other members, and then of the followers that are connected."""
        ...

    def add_peer(self, member: Member) -> None:
        """Add a validator of a later epoch to the peers. Idempotent."""
        ...

    async def start(self, receiver: Receiver, boot_nonce: int) -> None:
        """Start listening and dialling.

        `boot_nonce` identifies this running instance. Peers refuse a second instance with the same identity.
        """
        ...

    def send(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        """Queue a frame without blocking.

        If more than 16 MiB are queued, frames are dropped: gossip first, then sync (catching up), and votes last.
        """
        ...

    async def call(self, peer: int, request: bytes, timeout_ms: int) -> bytes:
        """Send a request in the sync traffic class and return the answer.

        Raises Unavailable if the peer is not connected, times out or refuses. `timeout_ms` starts anew, for up to five
        minutes, while the link moves large frames or the line of waiting calls moves.
        """
        ...

    def cut(self, peer: int, reason: str) -> None:
        """Close the links to a peer that violated the protocol. They reconnect after a backoff."""
        ...

    def links(self) -> Sequence[LinkView]:
        """The link status of every other member, and of each follower that has introduced itself."""
        ...

    def endpoints(self) -> dict[int, str]:
        """The host:port at which each member is dialled, this node included, by server id."""
        ...

    async def stop(self) -> None: ...
