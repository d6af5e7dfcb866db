"""`edgora bench solvers`: each paper's own algorithm beside our solver, on the same instances and with default settings."""

import tempfile
from pathlib import Path
from statistics import fmean, median
from typing import Any

import msgspec

from edgora.allocator import papers, registry
from edgora.allocator.goals.measured import Note, cpu_timed
from edgora.allocator.learn.problem import ignore_progress, never_stop
from edgora.wire.errors import Broken, Refused


class Compared(msgspec.Struct, frozen=True, kw_only=True):
    problem: str
    solver: str
    gap_percent: float
    """How far the objective is below the reference, on average."""
    cpu_s: float
    """The median. It includes a learner's training, unless the solver finds shipped weights by itself."""
    is_proven: bool
    """Whether the reference is a proven bound. Otherwise it is the better of the two objectives."""


def compare_solvers(problem: str, seeds: int, note: Note) -> list[Compared]:
    """Return the figures of the paper's algorithm, and then those of our solver."""
    solvers = papers.paper(problem).compared
    solutions = [_solutions(problem, solver, seeds, note) for solver in solvers]
    rounds = list(zip(*solutions, strict=True))
    bounds = [[solution.bound for solution in found if solution.bound is not None] for found in rounds]
    best = list(map(min, bounds)) if all(bounds) else [max(one.objective for one in found) for found in rounds]
    return [
        Compared(
            problem=problem,
            solver=solver,
            gap_percent=fmean(100 * (top - one.objective) / abs(top) for top, one in zip(best, found, strict=True)),
            cpu_s=median(one.cpu_s for one in found),
            is_proven=all(bounds),
        )
        for solver, found in zip(solvers, solutions, strict=True)
    ]


def _solutions(problem: str, solver: str, seeds: int, note: Note) -> list[Any]:
    def solve(training_s: float = 0, **settings: object) -> list[Any]:
        solutions = []
        for seed in range(seeds):
            note(f"{problem} {solver}: instance {seed + 1} of {seeds}")
            instance = registry.draw(registry.problem(problem), seed, {})
            solution = registry.solve(problem, solver, instance, seed=seed, settings=settings)
            if solution.objective is None:
                raise Broken(f"the plan of {solver} for instance {seed} of {problem} breaks a constraint")
            solutions.append(msgspec.structs.replace(solution, cpu_s=training_s + solution.cpu_s))
        return solutions

    try:
        if f"{problem}:{solver}" not in registry.shipped_policies():  # else its training would not be counted
            return solve()
    except Refused as error:
        if error.field != "file":  # that of a learner which ships no weights
            raise
    note(f"{problem} {solver}: training")
    with tempfile.TemporaryDirectory() as folder:
        train = registry.learning(problem).train
        trained, cpu_s = cpu_timed(train, solver, Path(folder), 0, {}, ignore_progress, never_stop)
        return solve(cpu_s, file=trained.policy)
