"""The solver `priced`: an anytime heuristic for any assignment table that also proves an upper bound (mta.md 4).

Dual prices give a bound and a first plan within milliseconds. The remaining time goes to ruin and recreate, to the
Lagrangian bound, and to a search of the plans near that bound. If servers hold few tasks, the Lagrangian bound and a
diving heuristic run before ruin and recreate.

With `rounds`, the budget is a number of iterations instead of a time, and the same seed gives bit-identical results.
"""

from typing import ClassVar

from edgora.allocator.formats.arrays import Count, StrictStruct
from edgora.allocator.mta.anytime import Anytime, precompile
from edgora.allocator.solvers import Found, Search
from edgora.allocator.table import Table

_REFINE_UNTIL = 0.9
"""Refining the prices ends at this fraction of the whole budget, at the latest."""
_IMPROVE_UNTIL = 0.4
"""The first run of ruin and recreate ends at this fraction of the budget that remains when that run starts."""
_TIGHTEN_UNTIL = 0.55
"""Minimising the Lagrangian bound ends at this fraction of the same remaining budget."""
_BRANCH_UNTIL = 0.7
"""The search near the bound ends at this fraction of the same remaining budget. Ruin and recreate gets the rest."""
_DIVE_AT = 0.7
"""If capacity is scarce, the Lagrangian bound may use this fraction of the remaining budget before the dive starts."""


class Priced(StrictStruct, frozen=True):
    rounds: Count | None = None
    """Budget in ruin-and-recreate iterations; other steps are charged an equivalent. None runs until the time limit."""

    libraries: ClassVar[tuple[str, ...]] = ("numpy",)

    def __post_init__(self) -> None:
        precompile()

    @property
    def default_limit_s(self) -> float | None:
        return 1.0 if self.rounds is None else None

    def on_table(self, table: Table, search: Search) -> Found:
        anytime = Anytime(table, search, self.rounds)
        budget = anytime.budget
        anytime.build_first_plan()
        anytime.refine_and_rebuild(_REFINE_UNTIL)
        if anytime.scarce:  # servers hold few tasks
            anytime.tighten_bound(budget.fraction_after(_DIVE_AT))
            anytime.dive()
        improve_until, tighten_until, branch_until = map(
            budget.fraction_after, (_IMPROVE_UNTIL, _TIGHTEN_UNTIL, _BRANCH_UNTIL)
        )
        anytime.improve(improve_until)
        anytime.tighten_bound(tighten_until)
        if anytime.can_branch:
            anytime.branch_and_bound(branch_until)
        anytime.improve(1.0)
        return anytime.found()
