"""Solutions and scores of instances that are plain tables (`plain_tables`), in the terms of their files."""

import math
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Literal

import numpy as np

from edgora.allocator import claims
from edgora.allocator.formats.arrays import Floats
from edgora.allocator.formats.files import checked_indices, read_checked
from edgora.allocator.mta.solvers import rival_solver
from edgora.allocator.plain_tables import PlainInstance
from edgora.allocator.solvers import Found, Search, rival_search
from edgora.allocator.table import PROOF, REJECTED, Plan, Table

_TOLERANCE = 1e-9

OnTable = Callable[[Table, Search], Found]


class Solution(claims.Solution[Literal["mta"]], frozen=True, kw_only=True):
    """The JSON document. If `goal` is min, the objective is a cost, and the bound a lower one."""

    goal: Literal["max", "min"]
    plan: Sequence[int]
    proven: bool
    gap: float | None


def search(instance: PlainInstance, on_table: OnTable, search: Search) -> Found:
    """Solve the instance. If the plan leaves out a task that it needs, solve it again with a larger bonus."""
    if not instance.places_all:
        return on_table(instance.table, search)
    for bonus in instance.bonuses:
        found = _attempt(instance, bonus, on_table, search)
        if (found.plan != REJECTED).all():
            return found
        if search.should_stop():
            break
    return replace(found, status=search.status())  # a plan that is not allowed is not optimal


def _attempt(instance: PlainInstance, bonus: float, on_table: OnTable, search: Search) -> Found:
    """Solve the table with this bonus. Return the bound on `instance.table`, and report progress in the file's terms."""
    first = instance.bonuses[0]
    table = instance.table if bonus == first else instance.table_with(bonus)
    # If the bonus rules out pairs, they may be needed. So leave half of the time, unless all tasks find a place.
    spare_s = search.left_s() / 2.0 if (table.value[table.feasible] <= 0.0).any() else 0.0

    def gives_up() -> bool:
        return search.left_s() < spare_s and (inner.best is None or bool((inner.best.plan == REJECTED).any()))

    def converted(found: Found) -> Found:
        if found.bound is None or bonus == first:
            return found
        if found.status == "optimal":  # exactly, because the conversion leaves rounding errors
            return replace(found, bound=instance.table.worth(found.plan))
        return replace(found, bound=found.bound - (bonus - first) * instance.m)

    def report(_worth: float, _bound: float | None) -> None:
        assert inner.best is not None
        search.best = best = converted(inner.best)
        search.report(instance.objective(best.plan), None if best.bound is None else instance.bound(best.bound))

    inner: Search = replace(search, report=report, best=None)
    if spare_s:
        inner.stopped = lambda: search.stopped() or gives_up()
    return converted(on_table(table, inner))


def build(instance: PlainInstance, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Solution:
    plan = checked_indices("plan", found.plan, instance.m, REJECTED, instance.n - 1)
    worth = None if _violations(instance, plan) else instance.table.worth(plan)
    on_table, info = claims.checked_bound(found, worth, _TOLERANCE)
    objective = None if worth is None else instance.objective(plan)
    bound = None if on_table is None else instance.bound(on_table)
    proven = worth is not None and on_table is not None and claims.is_proven(found, instance.table, worth, on_table)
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
    if solution.bound is not None:
        problems += _check_bound(instance, solution.bound, plan)
    if solution.proven and (
        objective is None or solution.bound is None or abs(solution.bound - objective) > _slack(instance, objective)
    ):
        problems.append("proven is claimed, but the bound is not the objective")
    return claims.Score(
        problem="mta",
        solver=solution.solver,
        feasible=not violations,
        holds=not problems,
        objective=objective,
        bound=solution.bound,
        slack=claims.slack_lists({"room": _left(instance, plan)}),
        problems=problems,
    )


def _check_bound(instance: PlainInstance, bound: float, plan: Plan) -> list[str]:
    """Neither the solution's own plan nor that of a short run of `priced` may beat the bound."""
    rival = search(instance, rival_solver().on_table, rival_search()).plan
    objectives = [instance.objective(each) for each in (plan, rival) if not _violations(instance, each)]
    if not objectives:
        return []
    reached = max(objectives, key=lambda objective: instance.sign * objective)
    return claims.check_bound(bound, reached, _slack(instance, reached), sign=instance.sign)


def _slack(instance: PlainInstance, objective: float) -> float:
    """The widest gap that a proof may leave near this objective."""
    table = instance.table
    worth = instance.bonuses[-1] * instance.m if instance.places_all else abs(objective)
    return min(PROOF * worth, table.resolution) + 2.0 * math.ulp(objective)


def _left(instance: PlainInstance, plan: Plan) -> Floats:
    """The room that the plan leaves, without the table's tolerance."""
    tasks = np.flatnonzero(plan != REJECTED)
    return instance.room - np.bincount(plan[tasks], instance.weight[plan[tasks], tasks], instance.n)


def _violations(instance: PlainInstance, plan: Plan) -> list[str]:
    tasks, left = np.flatnonzero(plan != REJECTED), _left(instance, plan)
    found = [f"task {j} may not go to server {plan[j]}" for j in tasks[~instance.allowed[plan[tasks], tasks]]]
    overloaded = np.flatnonzero(
        instance.table.left(plan) < 0
    )  # the solvers' own test, or a plan could beat their bound
    found += [f"server {i} gets {-left[i]:.12g} more than its room" for i in overloaded]
    if instance.places_all and len(tasks) < instance.m:
        found.append(f"{instance.m - len(tasks)} of {instance.m} tasks have no server, and each needs one")
    return found
