"""The frame format of links between nodes, the send queue and the receive rate limits (ledger.md 16, 17).

A frame is u32 length (big endian) | u8 kind | content. The length is checked before the content is read, so an
excessive length allocates no memory. A connection carries the frames of one traffic class (consensus, sync for catching
up, or gossip), and these control frames:

- HELLO, once, as the first frame;
- PING, after a second in which nothing else was sent;
- REQUEST and ANSWER, between the API processes (the parts that serve clients) of two nodes, in the sync class only.
"""

import struct
from collections import deque
from enum import IntEnum

import msgspec

from edgora.crypto.links import SignedStatement
from edgora.foundation.pacer import Pacer
from edgora.wire.encoding.codec import B32, U8, U64
from edgora.wire.errors import WireError
from edgora.wire.ledger.pbft import MAX_FRAME, TrafficClass

__all__ = ["EGRESS_OCTETS", "HEADER", "EgressQueue", "Hello", "Kind", "LinkLimits", "Pacer", "frame", "parse_header"]

EGRESS_OCTETS = 16 * 2**20
"""The size limit of one peer's send queue, in bytes, for all traffic classes together."""

HEADER = struct.Struct(">IB")
"""A frame's length and kind."""


class Kind(IntEnum):
    """The kinds of control frames. A data frame's kind is the number of its traffic class."""

    HELLO = 16
    REFUSED = 17
    """Sent instead of a HELLO, with the reason in one sentence. The connection is then closed."""
    PING = 18
    REQUEST = 19
    """u64 request number | request."""
    ANSWER = 20
    """u64 request number | u8 0 | answer, or u64 request number | u8 1 | error message."""


class Hello(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The first frame in each direction. The connection is closed if any field fails its check."""

    version: U8
    genesis_id: B32
    epoch: U64
    traffic: U8
    boot_nonce: U64
    """Drawn at each start of the sender, so that two instances with one key can be told apart."""
    statement: SignedStatement
    """The validator's signature that the key of its TLS certificate is its own."""


def frame(kind: int, content: bytes) -> bytes:
    """Return `content` with a frame header. Raises WireError above 4 MiB, because the peer would cut the link."""
    if len(content) > MAX_FRAME:
        raise WireError(f"a frame of {len(content)} bytes; at most {MAX_FRAME} may be sent")
    return HEADER.pack(len(content), kind) + content


def parse_header(data: bytes, traffic: TrafficClass | None) -> tuple[int, int]:
    """Return the length and the kind from a frame header. `traffic` is None until the HELLO has arrived.

    Raises WireError if the frame is too long, or if its kind is not allowed here.
    """
    length, kind = HEADER.unpack(data)
    if length > MAX_FRAME:
        raise WireError(f"a frame of {length} bytes was announced; at most {MAX_FRAME} are read")
    if traffic is None:
        allowed = kind in (Kind.HELLO, Kind.REFUSED)
    else:
        # A data frame's kind is its traffic class.
        allowed = kind in (traffic, Kind.PING) or (traffic is TrafficClass.SYNC and kind in (Kind.REQUEST, Kind.ANSWER))
    if not allowed:
        raise WireError(f"a frame of kind {kind} is out of place {'before HELLO' if traffic is None else traffic.name}")
    return length, kind


class EgressQueue:
    """The send queue of one peer, with one FIFO per traffic class.

    Above the size limit, the oldest gossip frames are dropped first, then the oldest sync frames.
    """

    def __init__(self, limit: int = EGRESS_OCTETS) -> None:
        self._limit = limit
        self._queues: dict[TrafficClass, deque[bytes]] = {traffic: deque() for traffic in TrafficClass}
        self._sizes = dict.fromkeys(TrafficClass, 0)
        self.dropped = 0
        """The number of frames that were dropped unsent."""

    @property
    def octets(self) -> int:
        return sum(self._sizes.values())

    def push(self, traffic: TrafficClass, data: bytes) -> bool:
        """Queue a frame. Return False if consensus frames alone exceed the limit: the peer has stopped reading."""
        self._queues[traffic].append(data)
        self._sizes[traffic] += len(data)
        for expendable in (TrafficClass.GOSSIP, TrafficClass.SYNC):
            while self._queues[expendable] and self.octets > self._limit:
                self._drop(expendable)
        return self.octets <= self._limit

    def take(self, traffic: TrafficClass, octets: int) -> bytes:
        """Remove and join the next frames of a class: as many as fit in `octets`, but at least one if any is queued."""
        queue = self._queues[traffic]
        batch: list[bytes] = []
        size = 0
        while queue and (not batch or size + len(queue[0]) <= octets):
            batch.append(queue.popleft())
            size += len(batch[-1])
        self._sizes[traffic] -= size
        return b"".join(batch)

    def clear(self, keep: int = 0) -> None:
        """Drop all frames except the newest `keep` bytes of consensus and the newest `keep` bytes of gossip.

        All sync frames are dropped, because this is called when a link is down or stuck, so the peer has given up.
        """
        for traffic, queue in self._queues.items():
            limit = 0 if traffic is TrafficClass.SYNC else keep
            while queue and self._sizes[traffic] > limit:
                self._drop(traffic)

    def _drop(self, traffic: TrafficClass) -> None:
        self._sizes[traffic] -= len(self._queues[traffic].popleft())
        self.dropped += 1


class LinkLimits(msgspec.Struct, frozen=True):
    """Receive rate limits per peer and traffic class, in bytes per second (ledger.md 16).

    The consensus limit allows a full window of full blocks per round trip, and far more than 2,000 votes per second.
    """

    consensus: int = 32 * 2**20
    sync: int = 8 * 2**20
    gossip: int = 4 * 2**20
    penalty_s: float = 5.0
    """How long a peer that broke the protocol stays cut off."""
    followers: int = 60
    """How many followers may be connected. With four validators, the market has room for so many."""
    follower_frames: int = 500
    """Frames per second from one follower."""
    follower_messages: int = 128 * 1024
    """Bytes per second from one follower to the replica, which is about 300 transactions. `sync` limits its calls."""
    follower_shares: int = 4
    """All followers together get the rates of so many."""
