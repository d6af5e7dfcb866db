"""Decides how often a call runs in both places. There is no clock and no I/O here.

A *trial* is a call at home that also goes to the server. A *check* is a trial while the server's answers are in use.
A *miss* is an answer that was useless because of the function or its settings, and not because of the link.
"""

from edgora.client.offload.estimates import Forecast

_TRIAL_PAUSE_S, _TRIAL_CALLS = 2.0, 4
"""The least time, and the fewest calls at home, between two trials."""
_HOPELESS_PAUSE_S = 60.0
"""That time if the server would lose at any rate of the link."""
_BACKOFF, _MAX_UNUSED_OPENINGS = 4, 6
"""After each pack that was opened in vain, the next waits four times as long, up to about an hour."""
_RESTS = (0, 8, 64, 256)
"""For how many calls nothing is sent after the first, second, ... miss in a row."""
_FORGIVING_CALLS, _FORGIVING_ANSWERS = 60, 3
"""A row ends so many calls after its rest, or once more answers were used than a miss and the next trial waste."""
_FIRST_CHECK, _CHECK_SHARE = 16, 0.02
"""Checks come after 16, 64, 256, ... used answers, and whenever this share of their time has paid for one."""


class Pacing:
    def __init__(self) -> None:
        self.is_trial_due = True
        self._last_trial_s = self._last_sent_s = -_HOPELESS_PAUSE_S
        self._home_calls = self._last_trial_call = self._rest_end = 0
        self._misses = self._unused_openings = self._used = self._used_at_miss = 0
        self._next_check, self._credit = _FIRST_CHECK, 0.0

    @property
    def is_resting(self) -> bool:
        return self._home_calls < self._rest_end

    def ran_at_home(self) -> None:
        self._home_calls += 1

    def tried(self, now_s: float) -> None:
        """A call was about to leave. A change of the function may yet keep it at home."""
        self._last_trial_s, self._last_trial_call, self.is_trial_due = now_s, self._home_calls, False

    def sent(self, now_s: float) -> None:
        self._last_sent_s = now_s

    def opened(self) -> None:
        self._unused_openings = min(self._unused_openings + 1, _MAX_UNUSED_OPENINGS)

    def found_open(self) -> None:
        self._unused_openings = 0

    def used(self) -> None:
        self._unused_openings = 0
        self._used += 1
        if self._used >= self._used_at_miss + _FORGIVING_ANSWERS:
            self._misses = 0

    def missed(self) -> None:
        if self.is_resting:  # it was sent together with the one that began the rest
            return
        if self._home_calls > self._rest_end + _FORGIVING_CALLS:
            self._misses = 0
        self._rest_end = self._home_calls + _RESTS[min(self._misses, len(_RESTS) - 1)]
        self._misses, self._used_at_miss = self._misses + 1, self._used
        self.is_trial_due = True

    def may_try(self, now_s: float, *, is_open: bool, is_hopeless: bool) -> bool:
        if not is_open and now_s - self._last_sent_s < _BACKOFF**self._unused_openings - 1:
            return False
        has_paused = now_s - self._last_trial_s >= (_HOPELESS_PAUSE_S if is_hopeless else _TRIAL_PAUSE_S)
        has_run = self._home_calls - self._last_trial_call >= _TRIAL_CALLS
        return (self.is_trial_due and not is_hopeless) or (has_paused and has_run)

    def take_check(self, forecast: Forecast) -> bool:
        """Return whether a call that would leave is a check instead."""
        if self._used >= self._next_check:
            self._next_check *= _BACKOFF
        elif self._credit < 1:
            self._credit += _CHECK_SHARE * forecast.away_s / max(forecast.away_s, forecast.home_s)
            return False
        self._credit = 0
        return True
