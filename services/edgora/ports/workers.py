"""The port that computes independent pieces of work: in this process, in local subprocesses, or on a cluster."""

from collections.abc import Callable, Iterator, Sequence
from typing import Protocol

from edgora.wire.errors import Unavailable

MAX_ATTEMPTS = 3
"""The maximum number of attempts at a piece whose worker process keeps dying."""


class PieceLost(Unavailable):
    """Every worker process that was given this piece died before it returned a result."""


class Workers(Protocol):
    count: int
    """The number of pieces that are computed concurrently."""

    def run[Item, Result](
        self, task: Callable[[Item], Result], items: Sequence[Item]
    ) -> Iterator[tuple[Item, Result | PieceLost]]:
        """Call `task` on each item, and yield (item, result) in order of completion.

        If a worker process dies, its piece is retried; after `MAX_ATTEMPTS` attempts the result is a `PieceLost`.
        An exception from `task` ends the run. Closing the iterator cancels the running pieces. The task, the items and
        the results are pickled to cross process boundaries.
        """
        ...


class _InProcess:
    count = 1

    def run[Item, Result](
        self, task: Callable[[Item], Result], items: Sequence[Item]
    ) -> Iterator[tuple[Item, Result | PieceLost]]:
        for item in items:
            yield item, task(item)


IN_PROCESS: Workers = _InProcess()
"""Workers that compute the pieces in this process, one after the other, in order."""
