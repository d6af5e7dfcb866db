"""The problem registry's entry for mta (multi-task allocation): random instances, files, solving and scoring."""

from typing import Any

from edgora.allocator.formats.arrays import Settings
from edgora.allocator.formats.files import read_settings
from edgora.allocator.mta import instance as instances
from edgora.allocator.mta import plain
from edgora.allocator.mta import solution as solutions
from edgora.allocator.mta.model import Instance
from edgora.allocator.mta.recorded import read_round
from edgora.allocator.mta.solvers import PAPER_SOLVERS, TABLE_SOLVERS, PaperSolver, TableSolver
from edgora.allocator.plain_tables import PlainInstance, PlainOptions, read_plain
from edgora.allocator.solvers import Found, PaperProblem, Search, read_table_answer, solver_class, table_of
from edgora.wire.errors import Refused

Solver = TableSolver | PaperSolver


def _documents(instance: object) -> Any:
    """Return the module that reads and scores this instance's solutions."""
    return plain if isinstance(instance, PlainInstance) else solutions


class MtaProblem(PaperProblem):
    name, solver_classes = "mta", {**TABLE_SOLVERS, **PAPER_SOLVERS}
    instances, solutions = instances, solutions  # the modules to which `PaperProblem` delegates

    def __init__(self) -> None:
        super().__init__()
        self.load_instance = lambda data: self.read_table(data, {}) or instances.load(data)
        self.load_solution = lambda data, instance: _documents(instance).load(data, instance)
        self.score = lambda instance, solution: _documents(instance).score(instance, solution)

    def read_table(self, data: bytes, options: Settings) -> PlainInstance | None:
        """Return the instance if the file is a plain table of values and weights, or has rounds. Raises Refused."""
        chosen = read_settings(options, PlainOptions, "instance")
        return read_round(data, chosen) or read_plain(data, chosen)

    def solution(self, instance: object, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Any:
        if isinstance(instance, PlainInstance):
            return plain.build(instance, solver, seed, found, wall_s, cpu_s)
        return super().solution(instance, solver, seed, found, wall_s, cpu_s)

    def search(self, solver: Solver, instance: object, search: Search) -> Found:
        """Run a solver on a paper instance, or on anything else that has an assignment table of tasks and servers.

        A live round, in which the platform allocates its open tasks, has such a table.
        """
        if isinstance(solver, PaperSolver) and isinstance(instance, Instance):
            return solver.on_paper(instance.model, search)
        if isinstance(solver, TableSolver) and isinstance(instance, PlainInstance):
            return plain.search(instance, solver.on_table, search)
        if isinstance(solver, TableSolver):
            return solver.on_table(table_of(instance), search)
        name = next(name for name, kind in PAPER_SOLVERS.items() if type(solver) is solver_class(kind))
        raise Refused(f"{name} reproduces the paper and needs a paper instance, not a {type(instance).__name__}")

    def nothing(self, instance: object) -> Found:
        """Return the plan that rejects every task, which is always feasible."""
        return Found(table_of(instance).rejected(), status="interrupted")

    def foreign(self, answer: object, instance: object) -> Found:
        """Convert the answer of a user's policy: a Solution, any object with `plan` and `bound`, or a bare plan."""
        return read_table_answer(answer, table_of(instance))


MTA = MtaProblem()
