"""The events of a run's ledger, with the ledger time of each."""

from collections.abc import Iterable

import msgspec

from edgora.ports.store import BlockReader, StoredEvent
from edgora.wire.encoding.codec import decode
from edgora.wire.market.events import Event

_PAGE_SIZE = 4_096


class TimedEvent(msgspec.Struct):
    time_ms: int
    event: Event


def read_events(store: BlockReader, *others: BlockReader) -> list[TimedEvent]:
    """Return the events of the nodes' block stores, in order. All are read, as a node far behind may lack some."""
    by_id: dict[int, StoredEvent] = {}  # an event has the same id on every node
    for reader in (store, *others):
        after = 0
        while page := reader.events(after, _PAGE_SIZE):
            by_id.update((event.id, event) for event in page)
            after = page[-1].id
    return [TimedEvent(e.time_ms, decode(e.data, Event)) for _, e in sorted(by_id.items())]  # type: ignore[arg-type]


def of_kind[E](events: Iterable[TimedEvent], kind: type[E]) -> list[tuple[int, E]]:
    """Return the events of one type as (ledger time in ms, event) pairs."""
    return [(t.time_ms, t.event) for t in events if isinstance(t.event, kind)]
