"""The events of a run's ledger, with the ledger time of each."""

from collections.abc import Iterable
from typing import TypeVar

import msgspec

from edgora.ports.store import BlockReader, StoredEvent
from edgora.wire.codec import decode
from edgora.wire.market_events import Event

__all__ = ["TimedEvent", "of_kind", "read_events"]

E = TypeVar("E")
_PAGE = 4_096


class TimedEvent(msgspec.Struct):
    time_ms: int
    event: Event


def read_events(*stores: BlockReader) -> list[TimedEvent]:
    """All events, in order. A node that was far behind has skipped some; another one's store has them."""
    found: dict[int, StoredEvent] = {}
    for store in stores:
        after = 0
        while page := store.events(after, _PAGE):
            found.update((event.id, event) for event in page)
            after = page[-1].id
    return [TimedEvent(e.time_ms, decode(e.data, Event)) for _, e in sorted(found.items())]  # type: ignore[arg-type]


def of_kind(events: Iterable[TimedEvent], kind: type[E]) -> list[tuple[int, E]]:
    """Events of one kind, each after its time."""
    return [(t.time_ms, t.event) for t in events if isinstance(t.event, kind)]
