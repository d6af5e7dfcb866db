"""An in-process bus for the embedded platform, tests and simulations.

It behaves like `RedisBus`; one test suite covers both. All callers must share one event loop.
"""

import asyncio
import time
from collections import OrderedDict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from edgora.ports.bus import Delivery
from edgora.wire.errors import Unavailable


@dataclass(slots=True)
class _Group:
    """The delivery state of one consumer group."""

    last_delivered: int = 0
    """The number of the last entry that was delivered to the group."""
    pending: dict[int, float] = field(default_factory=dict)
    """The delivery time of each unacknowledged entry, by entry number, oldest first."""


@dataclass(slots=True)
class _Topic:
    entries: OrderedDict[int, tuple[float, bytes]] = field(default_factory=OrderedDict)
    """The publication time and the data of each entry, by entry number, oldest first."""
    last_number: int = 0
    """The number of the newest entry. Numbers start at 1."""
    groups: dict[str, _Group] = field(default_factory=dict)
    arrival: asyncio.Event = field(default_factory=asyncio.Event)
    """Wakes the consumers that wait in `take`."""

    def oldest_time(self) -> float:
        published_at, _ = next(iter(self.entries.values()))
        return published_at

    def delivery(self, number: int) -> Delivery:
        _, data = self.entries[number]
        return Delivery(str(number), data)


class MemoryBus:
    """Topics in memory, each limited to `kept` entries and an age of `kept_ms`.

    An entry that is not acknowledged within `stale_ms` is delivered again.
    """

    def __init__(
        self,
        *,
        kept: int = 1024,
        kept_ms: int = 60_000,
        stale_ms: int = 5_000,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._max_entries = kept
        self._max_age_s = kept_ms / 1000.0
        self._stale_s = stale_ms / 1000.0
        self._clock = clock
        self._topics: dict[str, _Topic] = {}
        self._closed = False

    async def publish(self, topic: str, data: bytes) -> None:
        self._check_open()
        stream = self._topics.setdefault(topic, _Topic())
        now = self._clock()
        stream.last_number += 1
        stream.entries[stream.last_number] = now, data
        while len(stream.entries) > self._max_entries or stream.oldest_time() < now - self._max_age_s:
            stream.entries.popitem(last=False)
        stream.arrival.set()

    async def take(self, topic: str, group: str, consumer: str, *, limit: int, wait_ms: int) -> Sequence[Delivery]:
        del consumer  # any consumer of a group may get a stale entry
        self._check_open()
        stream = self._topics.setdefault(topic, _Topic())
        group_state = stream.groups.setdefault(group, _Group())
        deadline = self._clock() + wait_ms / 1000.0
        while True:
            numbers = self._take_stale(stream, group_state, limit)
            numbers += self._take_new(stream, group_state, limit - len(numbers))
            remaining_s = deadline - self._clock()
            if numbers or remaining_s <= 0.0:
                return [stream.delivery(number) for number in numbers]
            stream.arrival.clear()
            try:
                await asyncio.wait_for(stream.arrival.wait(), remaining_s)
            except TimeoutError:
                return []
            self._check_open()

    def _take_stale(self, stream: _Topic, group: _Group, limit: int) -> list[int]:
        now = self._clock()
        for dropped in [number for number in group.pending if number not in stream.entries]:
            del group.pending[dropped]
        due = [number for number, delivered_at in group.pending.items() if now - delivered_at >= self._stale_s][:limit]
        for number in due:
            del group.pending[number]  # so that it moves to the end
            group.pending[number] = now
        return due

    def _take_new(self, stream: _Topic, group: _Group, limit: int) -> list[int]:
        oldest = next(iter(stream.entries), stream.last_number + 1)
        first = max(group.last_delivered + 1, oldest)
        numbers = list(range(first, min(stream.last_number, first + limit - 1) + 1))
        if numbers:
            group.last_delivered = numbers[-1]
            group.pending.update(dict.fromkeys(numbers, self._clock()))
        return numbers

    async def ack(self, topic: str, group: str, ids: Sequence[str]) -> None:
        self._check_open()
        stream = self._topics.get(topic)
        group_state = stream.groups.get(group) if stream else None
        if group_state:
            for number in ids:
                group_state.pending.pop(int(number), None)

    async def close(self) -> None:
        self._closed = True
        for stream in self._topics.values():
            stream.arrival.set()

    def _check_open(self) -> None:
        if self._closed:
            raise Unavailable("the bus is closed")
