"""The schedule of a hedged request: when to ask which node, and when to stop. It reads no clock and does no I/O.

A node may refuse, hang, or send its answer byte by byte. So while an answer is late, the next node is asked as well,
and the first good answers win.
"""

import sys
from collections.abc import Mapping, Sequence

from edgora.client.steps import Race, Reply, Unreachable

__all__ = ["Running"]

_MORE_MS = 500
"""How long to wait for more good answers after the first."""


class Running:
    """The state of a race in progress. A request is identified by its index ("place") in `Race.requests`."""

    def __init__(self, race: Race, now_ms: int) -> None:
        self._race = race
        self._apart_ms = race.apart_ms
        self._next_ms = now_ms + race.apart_ms
        self._ends_ms = sys.maxsize
        """The deadline for more good answers. It is set when the first good answer has arrived."""
        self._late = 0
        """The number of extra requests that became due because answers were late."""
        self._ends: dict[int, int] = {}
        """The deadline of each request in flight."""
        self._begun = 0
        self._over = False
        self._answers: dict[int, Reply | Unreachable] = {}

    def begin(self, now_ms: int) -> Sequence[int]:
        """Return the indices of the requests to send now. Requests past their deadline become Unreachable."""
        for place in [place for place, end in self._ends.items() if end <= now_ms]:
            self.answered(place, Unreachable(f"no whole answer within {self._race.requests[place].timeout_ms} ms"))
        if self._missing < self._race.enough:
            self._ends_ms = min(self._ends_ms, now_ms + _MORE_MS)
        if now_ms >= self._ends_ms or self.over():
            self._over = True
            return ()
        if now_ms >= self._next_ms:
            self._late += 1
            self._apart_ms *= 2
            self._next_ms = now_ms + self._apart_ms
        wanted = self._missing + self._late - len(self._ends)
        new = range(self._begun, min(self._begun + max(wanted, 0), len(self._race.requests)))
        self._begun += len(new)
        self._ends |= {place: now_ms + self._race.requests[place].timeout_ms for place in new}
        return new

    def wait_ms(self, now_ms: int) -> int:
        """Return how long the caller may wait for an answer before it must call `begin` again."""
        due = [
            self._ends_ms,
            *self._ends.values(),
            *([self._next_ms] if self._begun < len(self._race.requests) else []),
        ]
        return max(0, min(due) - now_ms)

    def answered(self, place: int, answer: Reply | Unreachable) -> None:
        if self._ends.pop(place, None) is not None:
            self._answers[place] = answer

    def answers(self) -> Mapping[int, Reply | Unreachable | None]:
        """Return the answer to each sent request, in order of arrival. Requests still in flight map to None."""
        return {**self._answers, **dict.fromkeys(self._ends)}

    def over(self) -> bool:
        return self._over or self._missing <= 0 or len(self._answers) == len(self._race.requests)

    @property
    def _missing(self) -> int:
        good = sum(isinstance(answer, Reply) and answer.status < 300 for answer in self._answers.values())
        return self._race.enough - good
