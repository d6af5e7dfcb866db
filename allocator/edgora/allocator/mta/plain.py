"""Solutions and scores of instances that are plain tables (`plain_tables`), in the terms of their files."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Literal

import numpy as np

from edgora.allocator import claims
from edgora.allocator.formats.files import checked_indices, read_checked
from edgora.allocator.plain_tables import PlainInstance
from edgora.allocator.solvers import Found
from edgora.allocator.table import REJECTED, Plan, Table

_TOLERANCE = 1e-9


class Solution(claims.Solution[Literal["mta"]], frozen=True, kw_only=True):
    """The JSON document. If `goal` is min, the objective is a cost, and the bound a lower one."""

    goal: Literal["max", "min"]
    plan: Sequence[int]
    proven: bool
    gap: float | None


def search(instance: PlainInstance, on_table: Callable[[Table], Found], has_time: Callable[[], bool]) -> Found:
    """Solve the instance. If the plan leaves out a task that it needs, solve it once more, insisting on all."""
    found = on_table(instance.table)
    if not (instance.places_all and (found.plan == REJECTED).any() and has_time()):
        return found
    strict = replace(instance, insists=True)
    found = on_table(strict.table)
    return replace(found, bound=None if found.bound is None else instance.on_table(strict.bound(found.bound)))


def build(instance: PlainInstance, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Solution:
    plan = checked_indices("plan", found.plan, instance.m, REJECTED, instance.n - 1)
    worth = None if _violations(instance, plan) else instance.table.worth(plan)
    on_table, info = claims.checked_bound(found, worth, _TOLERANCE)
    objective = None if worth is None else instance.objective(plan)
    bound = None if on_table is None else instance.bound(on_table)
    proven = worth is not None and on_table is not None and on_table - worth <= _TOLERANCE * abs(on_table)
    gap = None
    if objective is not None and bound is not None:
        bound = objective if proven else bound  # the conversion from the table leaves rounding errors
        gap = abs(bound - objective) / (max(abs(bound), abs(objective)) or 1.0)
    return Solution(
        problem="mta",
        version=1,
        solver=solver,
        seed=seed,
        wall_s=wall_s,
        cpu_s=cpu_s,
        objective=objective,
        bound=bound,
        info=info,
        goal=instance.goal,
        plan=plan.tolist(),
        proven=proven,
        gap=gap,
    )


def load(data: bytes, instance: PlainInstance) -> Solution:
    def check(solution: Solution) -> None:
        checked_indices("plan", solution.plan, instance.m, REJECTED, instance.n - 1)

    return read_checked(data, Solution, "solution of a plain table", check)


def score(instance: PlainInstance, solution: Solution) -> claims.Score:
    plan = np.array(solution.plan, dtype=np.int64)
    violations = _violations(instance, plan)
    objective = None if violations else instance.objective(plan)
    problems = [*violations, *claims.check_claim("objective", solution.objective, objective, _TOLERANCE)]
    if objective is not None and solution.bound is not None:
        beyond = objective - solution.bound if solution.goal == "max" else solution.bound - objective
        if beyond > _TOLERANCE * abs(objective):
            problems.append(f"bound is claimed {claims.format_value(solution.bound)}, but the plan itself is better")
    if solution.proven and (objective is None or claims.check_claim("bound", solution.bound, objective, _TOLERANCE)):
        problems.append("proven is claimed, but the bound is not the objective")
    return claims.Score(
        problem="mta",
        solver=solution.solver,
        feasible=not violations,
        holds=not problems,
        objective=objective,
        bound=solution.bound,
        slack=claims.slack_lists({"room": instance.table.left(plan)}),
        problems=problems,
    )


def _violations(instance: PlainInstance, plan: Plan) -> list[str]:
    tasks, left = np.flatnonzero(plan != REJECTED), instance.table.left(plan)
    found = [f"task {j} may not go to server {plan[j]}" for j in tasks[~instance.allowed[plan[tasks], tasks]]]
    overloaded = np.flatnonzero(left < -_TOLERANCE * instance.room)
    found += [f"server {i} gets {-left[i]:.12g} more than its room" for i in overloaded]
    if instance.places_all and len(tasks) < instance.m:
        found.append(f"{instance.m - len(tasks)} of {instance.m} tasks have no server, and each needs one")
    return found
