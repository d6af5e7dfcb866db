"""The registry entry of the tcr (trust-cost ratio) problem: its instances, solvers and solutions."""

from collections.abc import Mapping

from edgora.allocator.decisions import DecisionProblem, Solver
from edgora.allocator.solvers import Found
from edgora.allocator.tcr import instance as instances
from edgora.allocator.tcr import solution as solutions
from edgora.allocator.tcr.model import Decision

__all__ = ["SOLVERS", "TCR", "Solver", "TcrProblem"]

SOLVERS: Mapping[str, str] = {
    "priced": "edgora.allocator.tcr.solvers:Priced",
    "exact": "edgora.allocator.tcr.solvers:Exact",
    "dashf": "edgora.allocator.tcr.dashf:Dashf",
    "rucaa": "edgora.allocator.tcr.solvers:Rucaa",
    "gucaa": "edgora.allocator.tcr.solvers:Gucaa",
    "aauco": "edgora.allocator.tcr.dashf:Aauco",
    "gucro": "edgora.allocator.tcr.dashf:Gucro",
    "gucro-exact": "edgora.allocator.tcr.solvers:GucroExact",
}
"""The `module:class` of each solver. As text, so that cvxpy is imported only for the solvers that need it."""


class TcrProblem(DecisionProblem):
    name = "tcr"
    solver_classes = SOLVERS
    decision_type = Decision
    instances = instances
    solutions = solutions
    mapped = True  # `draw` accepts the positions of real stations and users

    def nothing(self, instance: object) -> Found:
        """Return the fallback answer: the paper's greedy baseline GUCAA, with equal shares."""
        return Found(self.require_instance(instance).model.baseline(), status="interrupted")


TCR = TcrProblem()
