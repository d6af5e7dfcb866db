"""The replica's input queues and their priorities (ledger.md 16).

The replica's own events (timers, verified signatures) come first. Consensus messages come next, then sync (catch-up)
messages, and last gossip together with client transactions. For every eighth input the order of these three traffic
classes is reversed, so that a flood in one class cannot starve another.

Each peer has its own buffer limit in each traffic class. While a buffer is full, its connection is not read.
"""

import asyncio
from collections import deque
from typing import NamedTuple

from edgora.ledger.effects import ClientTx, ContractSeen, TimerFired, Verified
from edgora.wire.ledger.pbft import TrafficClass

_MAX_PEER_OCTETS = 2 * 2**20
"""The buffer limit per peer and traffic class, in bytes."""
_MAX_CLIENT_TXS = 20_000
"""The maximum number of queued client transactions."""
_REVERSE_EVERY = 8
"""The priority of the traffic classes is reversed once per this many inputs."""


class Frame(NamedTuple):
    """A message from a peer that is not decoded yet."""

    peer: int
    traffic: TrafficClass
    data: bytes


Item = Frame | ClientTx | TimerFired | Verified | ContractSeen


class Inbox:
    """A priority queue with many producers and one consumer, all on the same event loop."""

    def __init__(self) -> None:
        self._own_events: deque[TimerFired | Verified | ContractSeen] = deque()
        self._queues: dict[TrafficClass, deque[Frame | ClientTx]] = {traffic: deque() for traffic in TrafficClass}
        self._buffered_octets: dict[tuple[int, TrafficClass], int] = {}
        self._client_txs = 0
        self._take_count = 0
        self._not_empty = asyncio.Event()
        self._space_freed = asyncio.Event()

    def put_own(self, event: TimerFired | Verified | ContractSeen) -> None:
        self._own_events.append(event)
        self._not_empty.set()

    def put_client(self, tx: ClientTx) -> bool:
        """Queue a client transaction. Return False if the queue is full."""
        if self._client_txs >= _MAX_CLIENT_TXS:
            return False
        self._client_txs += 1
        self._queues[TrafficClass.GOSSIP].append(tx)
        self._not_empty.set()
        return True

    async def put_frame(self, peer: int, traffic: TrafficClass, data: bytes) -> None:
        """Queue a frame. Wait first if the peer's buffer for this traffic class is full."""
        key = (peer, traffic)
        while self._buffered_octets.get(key, 0) >= _MAX_PEER_OCTETS:
            self._space_freed.clear()
            await self._space_freed.wait()
        self._buffered_octets[key] = self._buffered_octets.get(key, 0) + len(data)
        self._queues[traffic].append(Frame(peer, traffic, data))
        self._not_empty.set()

    async def ready(self) -> None:
        """Wait until there is something to take."""
        await self._not_empty.wait()

    def take(self) -> Item | None:
        """Remove and return the next input, or None if the inbox is empty."""
        self._take_count += 1
        if self._own_events:
            return self._own_events.popleft()
        lowest_first = self._take_count % _REVERSE_EVERY == 0
        for traffic in reversed(self._queues) if lowest_first else self._queues:
            if self._queues[traffic]:
                item = self._queues[traffic].popleft()
                self._release_space(item)
                return item
        self._not_empty.clear()
        return None

    def _release_space(self, item: Frame | ClientTx) -> None:
        if isinstance(item, ClientTx):
            self._client_txs -= 1
            return
        key = (item.peer, item.traffic)
        before = self._buffered_octets[key]
        self._buffered_octets[key] = before - len(item.data)
        if before >= _MAX_PEER_OCTETS > self._buffered_octets[key]:  # the buffer was full, and no longer is
            self._space_freed.set()
