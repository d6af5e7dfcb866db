"""The sums of an algorithm's decisions beside those of its baseline, in bounded memory."""

import math
from collections import Counter

from edgora.wire import rest

__all__ = ["RunningTally"]

_MOST_POINTS = 64
_EQUAL_WITHIN = 1e-6
"""A relative difference that rounding explains."""


class RunningTally:
    """For the decisions that share the paper, kind, algorithm and baseline of the first one."""

    def __init__(self) -> None:
        self.newest: rest.Decision | None = None
        self._sums = rest.TallyPoint(decisions=0, value=0.0, baseline_value=0.0)
        self._points, self._stride = [self._sums], 1
        self._counts = Counter[str]()
        self._baseline_size = 0.0

    def add(self, decision: rest.Decision) -> None:
        """Count a decision, unless it lacks one of the two values."""
        own, theirs, before = decision.value, decision.baseline_value, self._sums
        if own is None or theirs is None:
            return
        self.newest = decision
        self._baseline_size += abs(theirs)
        if math.isclose(own, theirs, rel_tol=_EQUAL_WITHIN):
            self._counts["equal"] += 1
        else:
            self._counts["better" if (own < theirs) == decision.is_lower_better else "worse"] += 1
        self._counts["uncontested"] += decision.is_contested is False
        self._sums = rest.TallyPoint(
            decisions=before.decisions + 1, value=before.value + own, baseline_value=before.baseline_value + theirs
        )
        if self._sums.decisions % self._stride == 0:
            self._points.append(self._sums)
        if len(self._points) > _MOST_POINTS:
            self._points, self._stride = self._points[::2], 2 * self._stride

    def resource(self) -> rest.Tally | None:
        """Return None until a decision has been counted."""
        if (newest := self.newest) is None:
            return None
        return rest.Tally(
            kind=newest.kind,
            algorithm=newest.algorithm,
            baseline=newest.baseline,
            measure=newest.measure,
            is_lower_better=newest.is_lower_better,
            better=self._counts["better"],
            equal=self._counts["equal"],
            worse=self._counts["worse"],
            uncontested=self._counts["uncontested"],
            baseline_size=self._baseline_size,
            sums=[*(point for point in self._points if point is not self._sums), self._sums],
        )
