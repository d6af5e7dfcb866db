"""The format of ITEM.live.json, which holds an item (a paper's figure or table) as measured on a running platform.

`edgora reproduce ITEM --live` writes the file (`lab.experiments.live_figures`). `reproduce.page` shows the
measurements next to the simulated figure.
"""

from collections.abc import Sequence
from itertools import combinations
from typing import Literal

import msgspec

from edgora.allocator.learn.problem import Statistic
from edgora.foundation.wording import three_digits

Trend = Literal["rises", "falls", ""]


class LiveRow(msgspec.Struct, frozen=True):
    """The measurements at one point of the figure."""

    at: str
    """The point's label, which is its value of `LiveFigure.across`."""
    values: Sequence[Statistic | None]
    """The mean over seeds for each of `LiveFigure.columns`, or null if no run produced that quantity."""


class LiveFigure(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The live measurements of one item as a table, or the reason why the item cannot be measured."""

    item: str
    none: str = ""
    """The reason why the item cannot be measured on a platform. If it is set, all fields below are empty."""
    across: str = ""
    """The name of the parameter that varies from row to row."""
    columns: Sequence[str] = ()
    """The names of the measured quantities, with units. The last one is the quantity that the paper plots."""
    model: str = ""
    """The name of the column that holds the paper's model prediction for the last column, or "" if there is none."""
    rows: Sequence[LiveRow] = ()
    simulated: Trend = ""
    """Whether the simulated quantity rises or falls from the first row to the last. Empty if there is no trend."""
    differs: str = ""
    """A description of how the live setup differs from the paper's."""
    scenario: str = ""
    seeds: Sequence[int] = ()
    wall_s: float = 0.0
    machine: str = ""
    version: str = ""
    problems: Sequence[str] = ()
    """The problems that the runs reported, without duplicates."""
    commit: str | None = None

    def summary(self) -> str:
        """Summarise the last column in one line, or return `none` if nothing was measured.

        The line gives the measured range, the range that the model predicts, and whether the measurements follow the
        simulated trend.
        """
        means = self._means(column=-1)
        if not means:
            return self.none
        text = f"{self.columns[-1]}: {_format_range(means)}"
        if self.model:
            text += f", by the model {_format_range(self._means(self.columns.index(self.model)))}"
        if not self.simulated:
            return text
        agreeing, pairs = self._agreement()
        if agreeing == pairs:
            return f"{text}; {self.simulated}, as simulated"
        return f"{text}; in the simulation it {self.simulated}, and {agreeing} of {pairs} pairs of live rows agree"

    def trend_sentence(self) -> str:
        """Say whether the last column follows the simulated trend. Return "" if the simulation has none."""
        if not self.simulated:
            return ""
        agreeing, pairs = self._agreement()
        if agreeing == pairs:
            return f"The last column {self.simulated} from row to row, as in the simulation."
        return (
            f"The live runs do not show the simulated order, in which the last column {self.simulated} from row to row."
        )

    def _agreement(self) -> tuple[int, int]:
        """Return how many pairs of rows follow the simulated trend in the last column, and how many pairs there are."""
        pairs = list(combinations(self._means(column=-1), 2))
        return sum(a < b if self.simulated == "rises" else a > b for a, b in pairs), len(pairs)

    def _means(self, column: int) -> list[float]:
        return [value.mean for row in self.rows if (value := row.values[column]) is not None]


def _format_range(means: Sequence[float]) -> str:
    """Format the range of the means as "MIN to MAX", or as one number if both ends print the same."""
    return " to ".join(dict.fromkeys((three_digits(min(means)), three_digits(max(means)))))
