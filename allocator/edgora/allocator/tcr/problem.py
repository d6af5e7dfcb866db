"""The registry entry of the tcr problem: its instances, solvers and solutions."""

from collections.abc import Mapping

from edgora.allocator.decisions import DecisionProblem, Solver
from edgora.allocator.solvers import Found
from edgora.allocator.tcr import instance as instances
from edgora.allocator.tcr import solution as solutions
from edgora.allocator.tcr.model import Decision

__all__ = ["SOLVERS", "TCR", "Solver", "TcrProblem"]

_PACKAGE = "edgora.allocator.tcr"
SOLVERS: Mapping[str, str] = {
    "priced": f"{_PACKAGE}.solvers:Priced",
    "exact": f"{_PACKAGE}.solvers:Exact",
    "dashf": f"{_PACKAGE}.dashf:Dashf",
    "rucaa": f"{_PACKAGE}.solvers:Rucaa",
    "gucaa": f"{_PACKAGE}.solvers:Gucaa",
    "aauco": f"{_PACKAGE}.dashf:Aauco",
    "gucro": f"{_PACKAGE}.dashf:Gucro",
    "gucro-exact": f"{_PACKAGE}.solvers:GucroExact",
}


class TcrProblem(DecisionProblem):
    name = "tcr"
    places = SOLVERS
    decision = Decision
    instances, solutions = instances, solutions
    mapped = True

    def nothing(self, instance: object) -> Found:
        """Return the fallback answer: GUCAA's greedy association with equal shares."""
        return Found(self.own(instance).model.baseline(), status="interrupted")


TCR = TcrProblem()
