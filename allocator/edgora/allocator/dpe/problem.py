"""The registry entry of the dpe problem (data processing efficiency): its instances, solvers and solutions."""

from collections.abc import Mapping

from edgora.allocator.decisions import DecisionProblem, Solver
from edgora.allocator.dpe import instance as instances
from edgora.allocator.dpe import solution as solutions
from edgora.allocator.dpe.model import Decision
from edgora.allocator.solvers import Found, Search

__all__ = ["DPE", "SOLVERS", "DpeProblem", "Solver"]

_PACKAGE = "edgora.allocator.dpe"
SOLVERS: Mapping[str, str] = {
    "rucaa": f"{_PACKAGE}.solvers:Rucaa",
    "gucaa": f"{_PACKAGE}.solvers:Gucaa",
    "aauco": f"{_PACKAGE}.daur:Aauco",
    "gucro": f"{_PACKAGE}.solvers:Gucro",
    "daur": f"{_PACKAGE}.daur:Daur",
    "exact": f"{_PACKAGE}.solvers:Exact",
    "priced": f"{_PACKAGE}.priced:Priced",
}
"""Each solver's `module:class` path, which is imported on demand. The classes explain the names."""


class DpeProblem(DecisionProblem):
    name, solver_classes, decision_type = "dpe", SOLVERS, Decision
    instances, solutions = instances, solutions
    mapped = True  # `draw` accepts the positions of real stations and users

    def search(self, solver: Solver, instance: object, search: Search) -> Found:
        return solver.solve(self.require_instance(instance).model, search)

    def nothing(self, instance: object) -> Found:
        """Return the fallback answer: the greedy association, equal resource shares and maximal offloading.

        `gucaa` gives each user the least loaded server, and `gamma0` is the CPU split that minimises delay.
        """
        model = self.require_instance(instance).model
        return Found(model.equal_shares(model.gucaa(), model.instance.phi_max, model.gamma0), status="interrupted")


DPE = DpeProblem()
