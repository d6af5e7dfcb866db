"""Streams of server-sent events, for the whole ledger or for one task. A client can resume after its last event id.

Each block's events are read and encoded once for all clients, and go to each in one write. An idle stream sends
a keep-alive comment periodically, because proxies close idle connections.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import suppress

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
_CACHED_PAGES = 8
"""Streams that have seen the same event share what follows it, and those that keep up have all seen the same."""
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
        self._pages = FIFOCache[int, tuple[int, bytes]](_CACHED_PAGES)
        """By an event's id: the id of the last event that was read after it, and the frames up to that one."""
        self._is_closed = False

    @property
    def open(self) -> int:
        """How many streams are open."""
        return self.stream_limit.in_use

    def close(self) -> None:
        """End every stream. Clients resume at any node."""
        self._is_closed = True
        self._follower.wake_waiters()

    def newest(self) -> int:
        """Return the id of the newest event."""
        return self._follower.archive.last_event

    async def all(self, after: int) -> AsyncIterator[bytes]:
        """Yield every event with an id above `after`, including future events."""
        while not self._is_closed:
            if page := self._page(after):
                after, frames = page
                yield frames
            elif not await self._wait_for_block():
                yield _KEEP_ALIVE

    async def stored(self, after: int) -> AsyncIterator[bytes]:
        """Yield the events so far with an id above `after`, each as its ledger time and its canonical encoding."""
        while events := self._read_events(after, EVENTS_PER_READ):
            after = events[-1].id
            yield b"".join(event_frame(f"{one.time_ms} {one.data.hex()}".encode(), id=one.id) for one in events)

    async def of_task(self, offer_id: bytes, after: int) -> AsyncIterator[bytes]:
        """Yield a task's events with an id above `after`, until it is finished. `offer_id` is the task's id."""
        while not self._is_closed:
            task = self._follower.archive.tasks.get(offer_id)
            ids = [] if task is None else sorted({event_id for event_id in task.events if event_id > after})
            for event_id in ids:
                after = event_id
                yield self._encoded.get(event_id) or b"".join(map(self._frame, self._read_events(event_id - 1, 1)))
            if task is None or (task.state in FINISHED and not ids):
                return
            if not ids:
                woken = await self._wait_for_block()
                if not woken:
                    yield _KEEP_ALIVE

    async def _wait_for_block(self) -> bool:
        """Wait for a new block or for `close`. Return False if KEEP_ALIVE_S passes first."""
        with suppress(TimeoutError):
            async with asyncio.timeout(KEEP_ALIVE_S):
                await self._follower.wait_for_block()
                return True
        return False

    def _page(self, after: int) -> tuple[int, bytes] | None:
        if after not in self._pages and after < self.newest() and (events := self._read_events(after, EVENTS_PER_READ)):
            self._pages[after] = events[-1].id, b"".join(map(self._frame, events))
        return self._pages.get(after)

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
