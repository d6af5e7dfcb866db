"""A priority queue of per-task timers. A task is identified by the id of its offer."""

from heapq import heappop, heappush

_PURGE_SLACK = 64
"""The heap may hold this many more stale entries than valid ones, so that a small heap is not purged all the time."""


class Timers:
    """At most one timer per task, with fast access to the earliest.

    Replaced and cancelled timers stay in the heap. They are skipped, and purged once they outnumber the valid ones.
    """

    def __init__(self) -> None:
        self.due_ms: dict[bytes, int] = {}
        self._heap: list[tuple[int, int, bytes]] = []
        """Entries of (due time, order, offer id). An entry is valid if `due_ms` has the same time."""

    def set(self, offer_id: bytes, order: int, due_ms: int | None) -> None:
        """Set the task's timer, or cancel it with None. Of timers with equal times, the lower `order` fires first."""
        if self.due_ms.get(offer_id) == due_ms:
            return
        if due_ms is None:
            del self.due_ms[offer_id]
        else:
            self.due_ms[offer_id] = due_ms
            heappush(self._heap, (due_ms, order, offer_id))
            if len(self._heap) > 2 * len(self.due_ms) + _PURGE_SLACK:
                self._purge()

    def _purge(self) -> None:
        valid = {(due, order, offer_id) for due, order, offer_id in self._heap if self.due_ms.get(offer_id) == due}
        self._heap = sorted(valid)  # a sorted list is a heap

    def next_ms(self) -> int | None:
        while self._heap:
            due, _, offer_id = self._heap[0]
            if self.due_ms.get(offer_id) == due:
                return due
            heappop(self._heap)
        return None

    def pop_due(self, now: int) -> bytes | None:
        """Remove the earliest timer and return its offer id; None if no timer is due at `now`."""
        due = self.next_ms()
        if due is None or due > now:
            return None
        _, _, offer_id = heappop(self._heap)
        del self.due_ms[offer_id]
        return offer_id
