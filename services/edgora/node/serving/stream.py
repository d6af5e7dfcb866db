"""Streams of server-sent events, for the whole ledger or for one task. A client can resume after its last event id.

Each event is encoded once for all clients. An idle stream sends a keep-alive comment periodically, because proxies
close idle connections.
"""

import asyncio
from collections.abc import AsyncIterator

import msgspec
from cachetools import FIFOCache

from edgora.market.model.records import FINISHED
from edgora.node.limits.fair_share import FairShare
from edgora.node.view import resources
from edgora.node.view.archive import ArchivedEvent, decode_event
from edgora.node.view.follower import Follower
from edgora.ports.store import StoredEvent
from edgora.web.events import event_frame

EVENTS_PER_READ = 512
KEEP_ALIVE_S = 15.0
CACHED_FRAMES = 4_096
"""The number of encoded events in the cache."""
_KEEP_ALIVE = b": nothing new\n\n"
"""A line that starts with a colon is a comment, which clients ignore."""
_encoder = msgspec.json.Encoder()


class EventStreams:
    """All open event streams of a node."""

    def __init__(self, follower: Follower, most: int) -> None:
        """`follower` is the node's copy of the ledger state. `most` is the maximum number of open streams."""
        self._follower = follower
        self.stream_limit = FairShare(most, "event streams")
        """The route in `api.events` holds one place of this limit while its stream is open."""
        self._encoded = FIFOCache[int, bytes](CACHED_FRAMES)
        self._closed = asyncio.Event()

    @property
    def open(self) -> int:
        """How many streams are open."""
        return self.stream_limit.in_use

    def close(self) -> None:
        """End every stream. Clients resume at any node."""
        self._closed.set()

    def newest(self) -> int:
        """Return the id of the newest event."""
        return self._follower.archive.last_event

    async def all(self, after: int) -> AsyncIterator[bytes]:
        """Yield every event with an id above `after`, including future events."""
        while not self._closed.is_set():
            events = self._read_events(after, EVENTS_PER_READ)
            for item in events:
                after = item.id
                yield self._frame(item)
            if not events:
                woken = await self._wait_for_block()
                if not woken:
                    yield _KEEP_ALIVE

    async def stored(self, after: int) -> AsyncIterator[bytes]:
        """Yield the events so far with an id above `after`, each as its ledger time and its canonical encoding."""
        while events := self._read_events(after, EVENTS_PER_READ):
            after = events[-1].id
            yield b"".join(event_frame(f"{one.time_ms} {one.data.hex()}".encode(), id=one.id) for one in events)

    async def of_task(self, offer_id: bytes, after: int) -> AsyncIterator[bytes]:
        """Yield a task's events with an id above `after`, until it is finished. `offer_id` is the task's id."""
        while not self._closed.is_set():
            task = self._follower.archive.tasks.get(offer_id)
            ids = [] if task is None else sorted({event_id for event_id in task.events if event_id > after})
            for event_id in ids:
                after = event_id
                for item in self._read_events(after=event_id - 1, limit=1):
                    yield self._frame(item)
            if task is None or (task.state in FINISHED and not ids):
                return
            if not ids:
                woken = await self._wait_for_block()
                if not woken:
                    yield _KEEP_ALIVE

    async def _wait_for_block(self) -> bool:
        """Wait for a new block or for `close`. Return False if KEEP_ALIVE_S passes first."""
        futures = [asyncio.ensure_future(self._follower.wait_for_block()), asyncio.ensure_future(self._closed.wait())]
        try:
            done, _ = await asyncio.wait(futures, timeout=KEEP_ALIVE_S, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for future in futures:
                future.cancel()
        return bool(done)

    def _read_events(self, after: int, limit: int) -> list[StoredEvent]:
        """Return up to `limit` events with an id above `after`, from blocks that the follower has applied."""
        return [item for item in self._follower.store.events(after, limit) if item.height <= self._follower.height]

    def _frame(self, item: StoredEvent) -> bytes:
        frame = self._encoded.get(item.id)
        if frame is None:
            body = resources.event(ArchivedEvent(item.id, item.height, item.time_ms, decode_event(item.data)))
            frame = event_frame(_encoder.encode(body), body.type, item.id)
            self._encoded[item.id] = frame
        return frame
