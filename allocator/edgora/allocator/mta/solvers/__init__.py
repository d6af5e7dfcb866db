"""The solvers of mta.md 3 and 4, by the name that `--solver` takes.

Most solvers work on the assignment table, so they handle both paper instances and live rounds. The solvers that follow
the paper literally need the model of a paper instance. Like the paper's algorithms, they may break a capacity (C1) or
a deadline (C2).

baselines   the paper's random and greedy assignments
qlearning   the paper's Q-learning, as printed and repaired, and the untrained rule with the same help
priced      an anytime heuristic with a proven bound
exact       a proven optimum, by HiGHS

A new solver is a frozen struct whose fields are its settings. It gets a module here and an entry in a table below.
"""

from typing import Protocol, runtime_checkable

from edgora.allocator.greedy import Associated, GreedyGlobal
from edgora.allocator.mta.model import Model
from edgora.allocator.mta.solvers.baselines import Greedy, GreedyNaive, RandomFeasible, RandomNaive
from edgora.allocator.solvers import Found, Search, Solver
from edgora.allocator.table import Table

__all__ = ["PAPER_SOLVERS", "TABLE_SOLVERS", "PaperSolver", "TableSolver"]


@runtime_checkable
class TableSolver(Solver, Protocol):
    """A solver that works on the assignment table. Every plan that it returns is feasible."""

    def on_table(self, table: Table, search: Search) -> Found: ...


@runtime_checkable
class PaperSolver(Solver, Protocol):
    """A solver that works on a paper instance. Unless it is also a `TableSolver`, its plan may break C1 or C2."""

    def on_paper(self, model: Model, search: Search) -> Found: ...


# A solver that needs numba or scipy is given by its path, because their imports take longer than most solves.
TABLE_SOLVERS: dict[str, str | type[TableSolver]] = {
    "random": RandomFeasible,
    "greedy": Greedy,
    "greedy-global": GreedyGlobal,
    "greedy-noisy": f"{__name__}.qlearning:GreedyNoisy",
    "associated": Associated,
    "exact": f"{__name__}.exact:Exact",
    "priced": f"{__name__}.priced:Priced",
    "qlearning": f"{__name__}.qlearning:QLearning",
    "qlearning-explore": f"{__name__}.qlearning:QLearningExplore",
}

PAPER_SOLVERS: dict[str, str | type[PaperSolver]] = {
    "random-naive": RandomNaive,
    "greedy-naive": GreedyNaive,
    "qlearning-paper": f"{__name__}.qlearning:QLearningPaper",
}


def rival_solver() -> TableSolver:
    """Return the short run of `priced` against whose plan a score tests a claimed bound."""
    from edgora.allocator.compiled import COMPILED
    from edgora.allocator.mta.solvers.priced import Priced

    return Priced(rounds=5_000 if COMPILED else 50)
