"""The budget of a search, and how much of it is spent.

A budget is either a time or a number of iterations (`rounds`) of the local search, ruin and recreate. With an iteration
budget, the same seed gives bit-identical results.
"""

import dataclasses
from collections.abc import Callable

from edgora.allocator.compiled import COMPILED
from edgora.allocator.solvers import Search

_HORIZON_S = 60.0
"""Time budget, in seconds, of a search that has no deadline."""
_SLICE_ITERATIONS = 50
"""Iterations per slice of work under an iteration budget. The budget is checked between slices."""
_PUNCTUAL_SLICE_ITERATIONS = 10 if COMPILED else 1
"""The same for a search that must end at its deadline."""
_SLICE_FRACTION = 0.01
"""Target duration of a slice of work under a time budget, as a fraction of that budget."""
_MAX_SLICE_S = 0.005
"""Upper limit on the target duration of a slice, in seconds."""


class Budget:
    """Counts iterations if `rounds` is given, else seconds. The search's deadline applies in both cases."""

    def __init__(self, search: Search, rounds: int | None, *, punctual: bool = False) -> None:
        """Under an iteration budget, a step that has begun runs past the deadline, unless the search is `punctual`."""
        self._cuts_steps = punctual or rounds is None
        self._slice = _PUNCTUAL_SLICE_ITERATIONS if punctual else _SLICE_ITERATIONS
        self._search = search
        self._rounds = rounds
        self._spent = 0
        self._began = search.clock()
        self.horizon_s = _HORIZON_S if search.deadline is None else search.left_s()
        """The whole time budget, in seconds."""

    @property
    def timed(self) -> bool:
        return self._rounds is None

    def fraction_spent(self) -> float:
        """Return the fraction of the budget that is spent."""
        if self._rounds is not None:
            return self._spent / self._rounds
        return min(1.0, (self._search.clock() - self._began) / max(self.horizon_s, 1e-9))

    def fraction_after(self, share: float) -> float:
        """Return the fraction of the whole budget that will be spent after using `share` of the rest."""
        spent = min(1.0, self.fraction_spent())
        return spent + share * (1.0 - spent)

    def over(self) -> bool:
        return self.fraction_spent() >= 1.0 or self._search.should_stop()

    def should_interrupt(self) -> bool:
        """Whether to interrupt the current step."""
        return self._search.should_stop() if self._cuts_steps else self._search.stopped()

    def has_time_for(self, seconds: float) -> bool:
        """Whether at least `seconds` are left. Always true if steps run to completion."""
        return not self._cuts_steps or self._search.left_s() >= seconds

    def shortened_search(self, seconds: float) -> Search | None:
        """Return a copy of the search whose deadline is `seconds` earlier.

        Return None if steps run to completion.
        """
        deadline = self._search.deadline
        if not self._cuts_steps:
            return None
        return dataclasses.replace(self._search, deadline=None if deadline is None else deadline - seconds)

    def spend(self, rounds: int) -> None:
        """Charge `rounds` iterations to the budget."""
        self._spent += rounds

    def in_slices(self, until: float, cost: int, work: Callable[[int], bool]) -> None:
        """Call work(k) repeatedly, until the fraction `until` of the budget is spent or a call returns True.

        k is the number of work units for that call, and each unit is charged as `cost` iterations. With a time budget,
        k adapts so that a call takes about one time slice.
        """
        clock = self._search.clock
        slice_s = min(_SLICE_FRACTION * self.horizon_s, _MAX_SLICE_S)
        adapts = self.timed and self._search.steps is None  # on a clock of steps, any amount of work takes one
        units = 1 if adapts else max(1, self._slice // cost)
        while self.fraction_spent() < until and not self.over():
            before = clock()
            done = work(units)
            elapsed = clock() - before
            self.spend(units * cost)
            if adapts:
                units = max(1, min(2 * units, int(units * slice_s / max(elapsed, 1e-7))))
            if done:
                return
