"""The sums of an algorithm's decisions beside those of its baseline, in bounded memory."""

import math
from dataclasses import dataclass, field

from edgora.wire import rest

_MOST_POINTS = 64
_EQUAL_WITHIN = 1e-6
"""A relative difference that rounding explains."""
_NOTHING = rest.TallyPoint(decisions=0, value=0.0, baseline_value=0.0)


@dataclass(slots=True)
class RunningTally:
    """For the decisions that share the paper, kind, algorithm and baseline of the first one. It is saved by field name."""

    newest: rest.Decision | None = None
    sums: rest.TallyPoint = _NOTHING
    points: list[rest.TallyPoint] = field(default_factory=lambda: [_NOTHING])
    stride: int = 1
    counts: dict[str, int] = field(
        default_factory=lambda: dict.fromkeys(("better", "equal", "worse", "uncontested"), 0)
    )
    baseline_size: float = 0.0

    def add(self, decision: rest.Decision) -> None:
        """Count a decision, unless it lacks one of the two values."""
        own, theirs, before = decision.value, decision.baseline_value, self.sums
        if own is None or theirs is None:
            return
        self.newest = decision
        self.baseline_size += abs(theirs)
        if math.isclose(own, theirs, rel_tol=_EQUAL_WITHIN):
            self.counts["equal"] += 1
        else:
            self.counts["better" if (own < theirs) == decision.is_lower_better else "worse"] += 1
        self.counts["uncontested"] += decision.is_contested is False
        self.sums = rest.TallyPoint(
            decisions=before.decisions + 1, value=before.value + own, baseline_value=before.baseline_value + theirs
        )
        if self.sums.decisions % self.stride == 0:
            self.points.append(self.sums)
        if len(self.points) > _MOST_POINTS:
            self.points, self.stride = self.points[::2], 2 * self.stride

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
            better=self.counts["better"],
            equal=self.counts["equal"],
            worse=self.counts["worse"],
            uncontested=self.counts["uncontested"],
            baseline_size=self.baseline_size,
            sums=[*(point for point in self.points if point != self.sums), self.sums],
        )
