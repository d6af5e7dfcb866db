"""Decides whether a caller who finds no free place may wait for one.

A queue that callers leave before their turn is worse than a refusal: each job begins just as its caller gives up, and
nobody gets an answer. So the gateway refuses a caller whose expected wait is too long. That wait follows from Little's
law: the callers ahead, times the recent time of a job, divided by the callers' jobs that run at once.

Rule 1: as in CoDel (RFC 8289), only a queue that stands is an overload. The wait must have been too long for some time,
        so a burst passes, and so do the slow first jobs after a start.
Rule 2: while jobs do not move, as in an outage or while servers build a runtime, nobody is refused.
Rule 3: an overload lasts until nobody has been refused for a while. Each new beginning would let another flood in.
Rule 4: callers count as patient until one gives up. The rest of that overload has a short queue, and none at all
        while callers keep giving up. Those who have joined the long queue before are refused at their turn.
"""

import math
from collections import deque
from statistics import fmean
from typing import NoReturn

from edgora.wire.errors import TooMany

_PATIENT_WAIT_S, _PATIENT_WAIT_PER_RUN = 5.0, 2.0
"""A patient caller is admitted if it waits for at most this time, or this multiple of a job's time."""
_ANSWER_S, _WAIT_PER_RUN = 1.5, 0.5
"""Any other is if its answer is expected within this time, or it waits for at most this share of a job's time."""
_BURST_S = 2.0
"""How long the wait may be too long before callers are refused."""
_LASTS_S, _LASTS_RUNS = 10.0, 3
"""For this time, or that of so many jobs, a refusal or a caller who has given up shows that the overload goes on."""


class Overload:
    """Times are seconds on one monotonic clock."""

    def __init__(self) -> None:
        self._runs_s = deque[float](maxlen=32)
        """How long the latest jobs of waiting callers have held their places."""
        self._started_at = self._answered_at = self._refused_at = self._given_up_at = -math.inf
        """When each of these last happened."""
        self._first_excess_at = self._last_excess_at = -math.inf
        """The first and the last of the latest series of requests whose wait was not short."""
        self._are_patient = True

    def note_start(self, now: float, *, was_idle: bool) -> None:
        if was_idle and now - self._refused_at > _LASTS_S:  # the jobs before the pause may have been of another kind
            self._runs_s.clear()
        self._started_at = now

    def note_answer(self, now: float, run_s: float) -> None:
        self._answered_at = now
        self._runs_s.append(run_s)

    def note_giving_up(self, now: float) -> None:
        self._given_up_at = now

    def check(self, now: float, *, waiting: int, running: int) -> None:
        """Raise TooMany unless a caller may join those `waiting` for the places of the `running` callers' jobs."""
        if not self._runs_s:
            return
        running = max(running, 1)
        run_s = fmean(list(self._runs_s)[-running:])
        wait_s, short_s = waiting * run_s / running, _short_wait_s(run_s)
        goes_on, are_giving_up = self._signs(now, run_s)
        self._are_patient = not are_giving_up and (self._are_patient or not goes_on)
        most_s = max(_PATIENT_WAIT_S, _PATIENT_WAIT_PER_RUN * run_s) if self._are_patient else short_s
        if goes_on:
            is_refused = wait_s > most_s or are_giving_up
        else:
            is_refused = wait_s > short_s and self._has_stood(now, run_s) and wait_s > most_s
        if is_refused:
            self._refuse(now, f"{running} requests run for about {run_s:.1f} s each, and {waiting} wait", wait_s)

    def check_turn(self, now: float, waited_s: float) -> None:
        """Raise TooMany if a caller whose turn has come would probably give up before its answer."""
        if self._runs_s and waited_s > _short_wait_s(run_s := fmean(self._runs_s)) and all(self._signs(now, run_s)):
            self._refuse(now, f"this request has waited for {waited_s:.1f} s, and other callers give up", run_s)

    def _signs(self, now: float, run_s: float) -> tuple[bool, bool]:
        """Return whether an overload goes on, and whether callers are giving up."""
        lately = now - max(_LASTS_S, _LASTS_RUNS * run_s)
        return min(self._refused_at, self._answered_at) > lately, self._given_up_at > lately

    def _refuse(self, now: float, cause: str, wait_s: float) -> NoReturn:
        self._refused_at = now
        raise TooMany(
            f"the platform is busy: {cause}",
            retry_after_s=max(1, math.ceil(wait_s)),
            fix="send it again after that time, or queue it with Prefer: respond-async; nothing was paid",
        )

    def _has_stood(self, now: float, run_s: float) -> bool:
        """Note that a wait is not short, and return whether waits have been so for longer than a burst lasts."""
        is_stalled = now - self._started_at > max(_BURST_S, 2 * run_s)
        if is_stalled or now - self._last_excess_at > max(_BURST_S, run_s):
            self._first_excess_at = now
        self._last_excess_at = now
        return now - self._first_excess_at >= _BURST_S


def _short_wait_s(run_s: float) -> float:
    return max(_ANSWER_S - run_s, _WAIT_PER_RUN * run_s)
