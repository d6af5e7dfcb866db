"""In-process links, the carrier of the embedded platform and of tests.

Bytes pass through memory instead of TLS; everything else is done by `adapters.links.transport`. The validators of a
process share one `MemoryNetwork`. Its methods `cut`, `mend`, `delay`, `hold` and `release` inject network faults at run
time.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable

from edgora.adapters.background import BackgroundTasks
from edgora.adapters.links.handshake import Stream
from edgora.adapters.links.transport import Identity, LinkLimits, Links
from edgora.ports.clock import Clock

_MAX_UNREAD_OCTETS = 256 * 1024
"""The writer blocks while more than this many bytes are unread, as with a socket buffer."""


class _MemoryStream:
    """One end of a stream. What the other end writes arrives here."""

    other: "_MemoryStream"

    def __init__(self, peer_key: bytes, delay_ms: Callable[[], int], is_held: Callable[[], bool]) -> None:
        self.peer_key = peer_key
        self._delay_ms, self._is_held = delay_ms, is_held
        self._reader = asyncio.StreamReader()
        self._backlog: list[bytes] = []
        """Data that arrived while either validator was held (`MemoryNetwork.hold`)."""
        self._in_flight = deque[bytes]()
        """Data that is waiting out the link's delay, oldest first."""
        self._unread_octets = 0
        self.has_space = asyncio.Event()
        """Set while the other end may write: at most _MAX_UNREAD_OCTETS are unread here, or this end is closed."""
        self.has_space.set()
        self.closed = False

    async def readexactly(self, count: int) -> bytes:
        data = await self._reader.readexactly(count)
        self._unread_octets -= count
        if self._unread_octets <= _MAX_UNREAD_OCTETS:
            self.has_space.set()
        return data

    def write(self, data: bytes) -> None:
        self.other.deliver(data)

    async def drain(self) -> None:
        await self.other.has_space.wait()
        if self.closed:
            raise ConnectionResetError("the stream is closed")

    def close(self) -> None:
        for end in (self, self.other):
            end.close_this_end()

    # ---- called by the other end and by the network

    def close_this_end(self) -> None:
        if not self.closed:
            self.closed = True
            self.has_space.set()
            self._reader.feed_eof()

    def deliver(self, data: bytes) -> None:
        """Deliver data to this end after the current delay, but never ahead of earlier data."""
        if self.closed:
            return
        self._unread_octets += len(data)
        if self._unread_octets > _MAX_UNREAD_OCTETS:
            self.has_space.clear()
        delay_ms = self._delay_ms()
        if not delay_ms and not self._in_flight:
            self._arrive(data)
            return
        # Each timer delivers the oldest data, so the order holds even if the delay has changed.
        self._in_flight.append(data)
        asyncio.get_running_loop().call_later(delay_ms / 1000, lambda: self._arrive(self._in_flight.popleft()))

    def _arrive(self, data: bytes) -> None:
        if self._is_held() or self._backlog:
            self._backlog.append(data)
        elif not self.closed:
            self._reader.feed_data(data)

    def flush(self) -> None:
        """Deliver the data that was held back, in order."""
        backlog, self._backlog = self._backlog, []
        for data in backlog:
            self._arrive(data)


class MemoryNetwork:
    """The simulated network between the validators of one process."""

    def __init__(self) -> None:
        self.listening: dict[int, _MemoryCarrier] = {}
        self._cut_pairs: set[frozenset[int]] = set()
        self._delay_ms: dict[frozenset[int], int] = {}
        self._paused: set[int] = set()
        self._streams: dict[frozenset[int], list[_MemoryStream]] = {}
        """The dialling end of each stream, by pair of validators."""
        self._background = BackgroundTasks()

    def links(self, identity: Identity, clock: Clock, limits: LinkLimits | None = None) -> Links:
        """Return the transport for one validator on this network."""
        return Links(identity, _MemoryCarrier(self, identity.index, identity.link_key.spki), clock, limits)

    def cut(self, a: int, b: int) -> None:
        """Break all links between two validators, until `mend`."""
        pair = frozenset((a, b))
        self._cut_pairs.add(pair)
        for stream in self._streams.pop(pair, []):
            stream.close()

    def mend(self, a: int, b: int) -> None:
        self._cut_pairs.discard(frozenset((a, b)))

    def delay(self, a: int, b: int, delay_ms: int) -> None:
        """Set the one-way latency between two validators, for both directions."""
        self._delay_ms[frozenset((a, b))] = delay_ms

    def hold(self, index: int) -> None:
        """Simulate a paused validator: hold back all data to and from it until `release`."""
        self._paused.add(index)

    def release(self, index: int) -> None:
        self._paused.discard(index)
        for pair, streams in self._streams.items():
            if index in pair:
                for stream in streams:
                    stream.flush()
                    stream.other.flush()

    def dial(self, caller: "_MemoryCarrier", peer: int, *, anonymous: bool = False) -> Stream:
        """Open a stream to `peer`. Raises ConnectionRefusedError if the link is cut or the peer is not listening."""
        pair = frozenset((caller.index, peer))
        callee = self.listening.get(peer)
        if pair in self._cut_pairs or callee is None:
            raise ConnectionRefusedError(f"validator {peer} cannot be reached")

        def new_end(peer_key: bytes) -> _MemoryStream:
            return _MemoryStream(peer_key, lambda: self._delay_ms.get(pair, 0), lambda: bool(pair & self._paused))

        caller_end, callee_end = new_end(callee.link_key), new_end(b"" if anonymous else caller.link_key)
        caller_end.other, callee_end.other = callee_end, caller_end
        open_streams = [stream for stream in self._streams.get(pair, []) if not stream.closed]
        self._streams[pair] = [*open_streams, caller_end]
        self._background.start(callee.accept(callee_end))
        return caller_end


class _MemoryCarrier:
    """`links.Carrier` of one validator."""

    accept: Callable[[Stream], Awaitable[None]]

    def __init__(self, network: MemoryNetwork, index: int, link_key: bytes) -> None:
        self._network, self.index, self.link_key = network, index, link_key

    async def listen(self, accept: Callable[[Stream], Awaitable[None]]) -> None:
        self.accept = accept
        # A second instance of a validator does not listen: the first one keeps the address, as with a TCP port.
        self._network.listening.setdefault(self.index, self)

    def admit(self, peer: int, link_key: bytes, endpoint: str) -> None:
        """Do nothing: every validator on this network is reachable by its index."""

    def endpoints(self) -> dict[int, str]:
        return {}

    async def dial(self, peer: int, *, anonymous: bool = False) -> Stream:
        return self._network.dial(self, peer, anonymous=anonymous)

    async def close(self) -> None:
        if self._network.listening.get(self.index) is self:
            del self._network.listening[self.index]
