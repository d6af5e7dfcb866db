"""Decides whether a caller who finds no free place may wait for one.

A queue that callers leave before their turn is worse than a refusal: each job begins just as its caller gives up, and
nobody gets an answer. So the gateway refuses a caller whose expected wait is too long. That wait follows from Little's
law: the callers ahead, times the recent time of a job, divided by the callers' jobs that run at once.

As in CoDel (RFC 8289), only a queue that stands counts. The wait must have been too long for some time, so a burst
passes, and so do the slow first jobs after a start. While no job starts at all, as in an outage or while servers build a
runtime, the recent times say nothing, and nobody is refused.
"""

import math
from collections import deque
from statistics import fmean

from edgora.wire.errors import TooMany

__all__ = ["Overload"]

_ANSWER_S = 1.5
"""A caller is admitted if its answer is expected within this time."""
_WAIT_PER_RUN = 0.5
"""It is also admitted if it waits for at most this share of a job's time, since callers of long jobs are patient."""
_BURST_S = 2.0
"""How long the wait may be too long before callers are refused."""


class Overload:
    """Times are seconds on one monotonic clock."""

    def __init__(self) -> None:
        self._runs_s = deque[float](maxlen=32)
        """How long the latest jobs of waiting callers have held their places."""
        self._started_at = -math.inf
        """When a job last started."""
        self._first_excess_at = self._last_excess_at = -math.inf
        """The first and the last of the latest series of requests whose wait was too long."""

    def note_start(self, now: float, *, was_idle: bool) -> None:
        if was_idle:  # the jobs before the pause may have been of another kind
            self._runs_s.clear()
        self._started_at = now

    def note_answer(self, run_s: float) -> None:
        self._runs_s.append(run_s)

    def check(self, now: float, *, waiting: int, running: int) -> None:
        """Raise TooMany unless a caller may join those `waiting` for the places of the `running` callers' jobs."""
        if not (self._runs_s and running):
            return
        run_s = fmean(list(self._runs_s)[-running:])
        if now - self._started_at > max(_BURST_S, 2 * run_s):
            self._last_excess_at = -math.inf
            return
        wait_s = waiting * run_s / running
        if wait_s <= max(_ANSWER_S - run_s, _WAIT_PER_RUN * run_s):
            return
        if now - self._last_excess_at > max(_BURST_S, run_s):
            self._first_excess_at = now
        self._last_excess_at = now
        if now - self._first_excess_at >= _BURST_S:
            raise TooMany(
                f"the platform is busy: {waiting} requests wait, and this one would wait for about {wait_s:.1f} s",
                retry_after_s=math.ceil(wait_s),
                fix="send it again after that time, or queue it with Prefer: respond-async; nothing was paid",
            )
