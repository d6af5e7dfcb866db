"""Old names and calls of the allocators."""

from __future__ import annotations

from collections.abc import Callable
from types import ModuleType
from typing import TYPE_CHECKING, Any

from edgora.compat.patches import adds, after, computes, replaces

if TYPE_CHECKING:
    from edgora.allocator.conic.program import ConvexProgram, Solver
    from edgora.allocator.formats.arrays import Floats
    from edgora.allocator.learn.network import Perceptron
    from edgora.allocator.privacy.exact import MinerTables
    from edgora.allocator.solvers import TracedProblem
    from edgora.allocator.tcr.pairs import Leaves


@after("edgora.allocator.formats.arrays")
def _released_field_orders(arrays: ModuleType) -> None:
    """A metaclass cannot be changed later, so it is replaced before any struct is defined with it."""
    from edgora.compat.fields import FormerFieldOrder

    vars(arrays)["StructMeta"] = FormerFieldOrder


@computes("edgora.allocator.registry:PROBLEMS")
@computes("edgora.allocator.goals.measured:PROBLEMS")
def _problems() -> object:
    from edgora.allocator import papers

    return papers.names()


@computes("edgora.allocator.fleet.radio_plan:PROBLEMS")
def _problems_with_plans() -> object:
    from edgora.allocator import papers

    return papers.names_offering("plans")


@computes("edgora.allocator.reproduce:ITEMS")
@computes("edgora.allocator.reproduce.item:ITEMS")
def _items() -> object:
    from edgora.allocator import papers

    return {paper: papers.paper(paper).items for paper in papers.names_offering("items")}


@computes("edgora.allocator.solvers:TracedProblem.learning")
def _learning(self: TracedProblem) -> object:
    from edgora.allocator import papers

    return papers.load_part(self.name, "learners")


@adds("edgora.allocator.conic.program:ConvexProgram.compile")
def _compile(self: ConvexProgram, solver: Solver = "clarabel") -> None:
    from edgora.allocator.conic.program import require_solver

    require_solver(solver)  # the first solve compiles


@replaces("edgora.allocator.learn.network:Perceptron.__init__")
def _perceptron(init: Callable[..., None], self: Perceptron, layers: Any) -> None:
    """`layers` may be a list of (weight, bias) pairs."""
    if not isinstance(layers, dict):
        pairs, layers = layers, {}
        for k, (weight, bias) in enumerate(pairs):
            layers |= {f"{k}.weight": weight, f"{k}.bias": bias}
    init(self, layers)


@computes("edgora.allocator.learn.network:Perceptron.layers")
def _layers(self: Perceptron) -> list[tuple[Any, Any]]:
    return [(self.weights[f"{k}.weight"].T, self.weights[f"{k}.bias"]) for k in range(self._last_layer + 1)]


@adds("edgora.allocator.privacy.exact:MinerTables.metric")
def _metric(self: MinerTables, name: str) -> Floats:
    return self.metrics[name]


@adds("edgora.allocator.tcr.pairs:Leaves.most")
def _most(self: Leaves, users: int) -> Floats:
    return self.user_bounds(users)
