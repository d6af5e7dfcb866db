"""An index of the OPEN tasks by account, so that a block finds whose turn it is without reading the whole queue."""

from bisect import bisect_left, insort
from collections.abc import Callable
from operator import itemgetter

from edgora.market.model.records import Task, Turn


class AccountQueues:
    """Each account's OPEN tasks, and the line of those accounts. `last_turn` reads the state's table of turns."""

    def __init__(self, last_turn: Callable[[bytes], Turn | None]) -> None:
        self._last_turn = last_turn
        self.tasks: dict[bytes, list[tuple[int, int, bytes]]] = {}
        """For each account, (negated price, order, offer id) of its tasks: the dearest first, then the oldest."""
        self.waiting_since: dict[bytes, int] = {}
        """For each account, the order at which it was last served, or else that of its oldest task."""
        self.line: list[tuple[int, bytes]] = []
        """The same as (order, account), ascending."""

    def add(self, task: Task) -> None:
        insort(self.tasks.setdefault(task.offer.ue, []), _entry(task))
        self.update_line(task.offer.ue)

    def remove(self, task: Task) -> None:
        queue = self.tasks[task.offer.ue]
        del queue[bisect_left(queue, _entry(task))]
        if not queue:
            del self.tasks[task.offer.ue]
        self.update_line(task.offer.ue)

    def update_line(self, ue: bytes) -> None:
        """Put an account in its place, after its tasks or its turn have changed."""
        if ue in self.waiting_since:
            del self.line[bisect_left(self.line, (self.waiting_since.pop(ue), ue))]
        if ue in self.tasks:
            turn = self._last_turn(ue)
            self.waiting_since[ue] = min(map(itemgetter(1), self.tasks[ue])) if turn is None else turn.order
            insort(self.line, (self.waiting_since[ue], ue))


def _entry(task: Task) -> tuple[int, int, bytes]:
    """A pack without a call costs nothing, so its price counts as 0."""
    return 0 if task.offer.is_channel else -task.offer.fine_price, task.order, task.offer_id
