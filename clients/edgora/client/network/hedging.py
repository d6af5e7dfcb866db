"""The schedule of a hedged request: when to ask which node, and when to stop. It reads no clock and does no I/O.

A node may refuse, hang, or send its answer byte by byte. So while an answer is late, the next node is asked as well,
and the first `Race.enough` good answers win. An answer is good if its HTTP status is below 300.
"""

import sys
from collections.abc import Mapping, Sequence

from edgora.client.network.steps import Race, Reply, Unreachable

__all__ = ["RaceSchedule"]

_GRACE_MS = 500
"""How long to wait for more good answers after the first."""


class RaceSchedule:
    """The state of a race in progress. A request is identified by its index in `Race.requests`."""

    def __init__(self, race: Race, now_ms: int) -> None:
        self._race = race
        self._hedge_delay_ms = race.hedge_delay_ms
        self._next_hedge_ms = now_ms + race.hedge_delay_ms
        self._grace_end_ms = sys.maxsize
        """The deadline for more good answers. It is set when the first good answer has arrived."""
        self._hedge_count = 0
        """The number of extra requests that became due because answers were late."""
        self._deadlines: dict[int, int] = {}
        """The deadline of each request in flight."""
        self._sent_count = 0
        self._finished = False
        self._answers: dict[int, Reply | Unreachable] = {}

    def start_due(self, now_ms: int) -> Sequence[int]:
        """Return the indices of the requests to send now. Requests past their deadline become Unreachable."""
        for index in [index for index, deadline_ms in self._deadlines.items() if deadline_ms <= now_ms]:
            self.record_answer(index, Unreachable(f"no whole answer within {self._race.requests[index].timeout_ms} ms"))
        has_good_answer = self._missing_count < self._race.enough
        if has_good_answer:
            self._grace_end_ms = min(self._grace_end_ms, now_ms + _GRACE_MS)
        if now_ms >= self._grace_end_ms or self.is_over():
            self._finished = True
            return ()
        if now_ms >= self._next_hedge_ms:
            self._hedge_count += 1
            self._hedge_delay_ms *= 2
            self._next_hedge_ms = now_ms + self._hedge_delay_ms
        in_flight = len(self._deadlines)
        wanted = max(self._missing_count + self._hedge_count - in_flight, 0)
        new = range(self._sent_count, min(self._sent_count + wanted, len(self._race.requests)))
        self._sent_count += len(new)
        self._deadlines |= {index: now_ms + self._race.requests[index].timeout_ms for index in new}
        return new

    def wait_ms(self, now_ms: int) -> int:
        """Return how long the caller may wait for an answer before it must call `start_due` again."""
        deadlines = [self._grace_end_ms, *self._deadlines.values()]
        if self._sent_count < len(self._race.requests):
            deadlines.append(self._next_hedge_ms)
        return max(0, min(deadlines) - now_ms)

    def record_answer(self, index: int, answer: Reply | Unreachable) -> None:
        """Record the answer to a request in flight. One that comes after the request has timed out is ignored."""
        if self._deadlines.pop(index, None) is not None:
            self._answers[index] = answer

    def answers(self) -> Mapping[int, Reply | Unreachable | None]:
        """Return the answer to each sent request, in order of arrival. Requests still in flight map to None."""
        return {**self._answers, **dict.fromkeys(self._deadlines)}

    def is_over(self) -> bool:
        return self._finished or self._missing_count <= 0 or len(self._answers) == len(self._race.requests)

    @property
    def _missing_count(self) -> int:
        """The number of good answers that are still needed."""
        good = sum(isinstance(answer, Reply) and answer.status < 300 for answer in self._answers.values())
        return self._race.enough - good
