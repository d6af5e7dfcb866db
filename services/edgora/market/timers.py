"""A priority queue of per-task timers."""

from heapq import heappop, heappush

__all__ = ["Timers"]


class Timers:
    """At most one timer per task, with fast access to the earliest.

    Replaced and cancelled timers stay in the heap. They are skipped, and purged once they outnumber the valid ones.
    """

    def __init__(self) -> None:
        self._due: dict[bytes, int] = {}
        self._heap: list[tuple[int, int, bytes]] = []

    def set(self, offer_id: bytes, order: int, due_ms: int | None) -> None:
        if self._due.get(offer_id) == due_ms:
            return
        if due_ms is None:
            del self._due[offer_id]
        else:
            self._due[offer_id] = due_ms
            heappush(self._heap, (due_ms, order, offer_id))
            if len(self._heap) > 2 * len(self._due) + 64:
                self._heap = sorted({entry for entry in self._heap if self._due.get(entry[2]) == entry[0]})

    def next_ms(self) -> int | None:
        while self._heap:
            due, _, offer_id = self._heap[0]
            if self._due.get(offer_id) == due:
                return due
            heappop(self._heap)
        return None

    def pop_due(self, now: int) -> bytes | None:
        """Remove the earliest timer and return its offer id; None if no timer is due at `now`."""
        due = self.next_ms()
        if due is None or due > now:
            return None
        offer_id = heappop(self._heap)[2]
        del self._due[offer_id]
        return offer_id
