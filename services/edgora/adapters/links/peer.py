"""The state that `links.Links` keeps for each other node. Times are the event loop's, in seconds."""

import asyncio

from edgora.adapters.background import PendingRequests
from edgora.adapters.links.followers import Allowance
from edgora.adapters.links.frames import EgressQueue
from edgora.adapters.links.handshake import Stream
from edgora.wire.ledger.pbft import TrafficClass

MAX_REQUESTS = 16
"""How many requests of one peer a member answers at a time."""


class Connection:
    """A stream after its handshake."""

    def __init__(self, stream: Stream, traffic: TrafficClass, now: float) -> None:
        self.stream, self.traffic = stream, traffic
        self.wake_writer = asyncio.Event()
        """Wakes the writer task, when frames are queued or the connection closes."""
        self.heard_at = self.sent_at = now
        """When a frame or a piece of one was last received, and when the last frame was written."""
        self.is_reading = self.is_writing = False
        """Whether a frame is on its way in, and whether the stream has yet to take what was written."""
        self.closed = False

    def close(self) -> None:
        """Close the stream and stop the writer.

        A stream to a silent peer takes a while to close, and frames written in that time would be lost.
        """
        self.closed = True
        self.stream.close()
        self.wake_writer.set()


class Peer:
    """The connections, send queue and status of one other node."""

    def __init__(self, index: int, address: bytes, link_key: bytes) -> None:
        self.index, self.address, self.link_key = index, address, link_key
        """The validator's server id, its Ethereum address, and its public TLS key."""
        self.queue = EgressQueue()
        self.connections: dict[TrafficClass, Connection] = {}
        self.sent_bytes = self.received_bytes = 0
        self.boot_nonce = 0
        """The random number that the peer drew at its start. It exposes a second node that runs with the same key."""
        self.heard_at: float | None = None
        self.failure_reason = ""
        """Why the latest connection failed or was cut. A new connection clears it."""
        self.banned_until = 0.0
        """A peer that broke the protocol is neither dialled nor accepted before this time."""
        self.pending_requests = PendingRequests[bytes]()
        """Our requests that the peer has not answered yet."""
        self.call_timeouts: dict[asyncio.Timeout, tuple[float, float]] = {}
        """Those of our calls, each with the silence that it allows, and the time at which it ends in any case."""
        self.has_line_moved = False
        """Whether an answer has freed a turn, while all were taken, since the links were last looked at."""
        self.requests_in_progress = 0
        """The number of the peer's requests that we are still answering."""
        self.request_turns = asyncio.Semaphore(MAX_REQUESTS)
        """Holds back the requests that the peer would refuse. A large server fetches hundreds of inputs at once."""
        self.allowance: Allowance | None = None
        """A follower's rates, which outlast its connections. None for a member."""

    @property
    def is_follower(self) -> bool:
        return self.allowance is not None

    def postpone_calls_if_busy(self, now: float) -> None:
        """Start the timeouts of our calls anew, if they may be waiting behind something that moves."""
        sync = self.connections.get(TrafficClass.SYNC)
        if self.has_line_moved or (sync is not None and (sync.is_reading or sync.is_writing)):
            for timeout, (silence_s, latest) in self.call_timeouts.items():
                if not timeout.expired():
                    timeout.reschedule(min(now + silence_s, latest))
        self.has_line_moved = False

    def close(self) -> None:
        for connection in self.connections.values():
            connection.close()
