"""Load shedding: decides whether this node accepts more tasks (ledger.md 16).

An overloaded node refuses new work immediately, so that the latency of accepted work does not grow. There are two signs
of overload:

- Many requests are in progress, and the oldest is slow. Slow consensus, a busy CPU and a slow disk all cause this.
- Many tasks wait for a server. A waiting task counts only if it is newer than the oldest of the recently assigned
  tasks. An older task may be one that no server wants, so it says nothing about load. This keeps an attacker from using
  such tasks to make the servers look busy.

While many tasks wait, a node accepts tasks at about the rate at which its own tasks are assigned: those whose source
it is, because their UEs uploaded to it. The servers then stay busy, and waiting times stay short. Refused clients are
told when to retry.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from itertools import count

import msgspec

from edgora.wire.errors import TooMany
from edgora.wire.market.events import TaskAssigned, TaskEnded, TaskOpened

SHED_THRESHOLD = 32
"""The number of requests in progress, or of waiting tasks, at which load shedding can begin."""
MAX_REQUESTS = 1_024
"""The hard limit on requests in progress."""
SLOW_S = 1.0
"""A request that takes longer than this is slow. This is also the target for how long a task waits for a server."""
RATE_WINDOW_S = 2.0
"""The time window over which the assignment rate is measured."""
BURST_S = 0.25
"""After a pause, the node accepts a burst of as many tasks as it would accept in this time."""
MAX_RETRY_S = 30
"""The maximum retry delay that `LoadShedder.check_capacity` gives a refused client."""


class LoadShedder:
    """Tracks the requests in progress and the tasks that wait for a server."""

    def __init__(self, clock_s: Callable[[], float], index: int) -> None:
        """`index` is this node's server id."""
        self._clock_s, self._index = clock_s, index
        self._request_starts: dict[int, float] = {}
        """The start time of each request in progress, oldest first."""
        self._request_ids = count()
        self._unassigned: dict[bytes, tuple[int, bool]] = {}
        """Unassigned tasks, oldest first: (ledger time of opening in ms, whether this node is the source)."""
        self._assigned = deque[tuple[float, int, bool]]()
        """Recently assigned tasks: (local time of assignment, ledger time of opening, whether this node is the source).
        """
        self._queue_length = 0
        """The number of unassigned tasks that were opened after the oldest task in `_assigned`."""
        self._next_accept_s = self._last_retry_s = 0.0
        """The time at which the next task may be accepted, and the time at which the last refused client will retry."""

    def observe_block(self, timed_events: Iterable[tuple[int, msgspec.Struct]]) -> None:
        """Update the statistics from the events of an applied block, given as (header time in ms, event)."""
        for time_ms, event in timed_events:
            if isinstance(event, TaskOpened):
                self._unassigned[event.offer_id] = time_ms, event.offer.source == self._index
            elif isinstance(event, TaskAssigned):
                opened_ms, is_local = self._unassigned.pop(event.offer_id, (time_ms, False))
                self._assigned.append((self._clock_s(), opened_ms, is_local))
            elif isinstance(event, TaskEnded):
                self._unassigned.pop(event.offer_id, None)
        self._drop_old_assignments()
        oldest_ms = min((opened_ms for _, opened_ms, _ in self._assigned), default=0)
        self._queue_length = 0
        for opened_ms, _ in reversed(self._unassigned.values()):
            if opened_ms <= oldest_ms:
                break
            self._queue_length += 1

    def _drop_old_assignments(self) -> None:
        """Drop the entries of `_assigned` whose time of assignment is more than RATE_WINDOW_S ago."""
        while self._assigned and self._assigned[0][0] < self._clock_s() - RATE_WINDOW_S:
            self._assigned.popleft()

    def check_capacity(self) -> None:
        """Raise TooMany if the servers are too busy for another task."""
        self._drop_old_assignments()
        if self._queue_length < SHED_THRESHOLD or not self._assigned:
            return
        now = self._clock_s()
        wait_s = self._queue_length * RATE_WINDOW_S / len(self._assigned)  # queue length divided by assignment rate
        local_per_s = max(1, sum(is_local for *_, is_local in self._assigned)) / RATE_WINDOW_S
        # Accept tasks faster than they are assigned while the wait is below SLOW_S, and slower while it is above.
        rate_factor = max(0.25, 1.5 - wait_s / SLOW_S / 2)  # 1.5 without a wait, 1 at SLOW_S, never below 0.25
        interval_s = 1 / (local_per_s * rate_factor)
        due_s = max(self._next_accept_s, now - BURST_S)
        if due_s <= now:
            self._next_accept_s = due_s + interval_s
            return
        # Each refused client gets a later time than the one before, so that they do not all return at once.
        self._last_retry_s = max(self._last_retry_s, now + wait_s) + interval_s
        raise TooMany(
            f"all servers are busy: {self._queue_length} tasks wait for one, each for about {wait_s:.1f} s",
            retry_after_s=min(max(1, round(self._last_retry_s - now)), MAX_RETRY_S),
            fix="send the identical request again after that time",
        )

    @contextmanager
    def track_request(self) -> Iterator[None]:
        """Count a request as in progress during the `with` block. Raises TooMany if the node is overloaded."""
        now = self._clock_s()
        request_id = next(self._request_ids)
        oldest_start_s = next(iter(self._request_starts.values()), now)
        waited_s = now - oldest_start_s
        in_progress = len(self._request_starts)
        if in_progress >= MAX_REQUESTS or (in_progress >= SHED_THRESHOLD and waited_s > SLOW_S):
            raise TooMany(
                f"this node is busy: {in_progress} requests are in progress, the oldest for {waited_s:.1f} s",
                retry_after_s=max(1, round(waited_s)),
                fix="send the identical request again after that time, or use another node",
            )
        self._request_starts[request_id] = now
        try:
            yield
        finally:
            del self._request_starts[request_id]
