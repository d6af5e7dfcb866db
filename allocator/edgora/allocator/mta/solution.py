"""Solutions of mta: building one from a plan, loading one strictly, and scoring one against its instance (mta.md 2).

The values in a solution are computed here from the audited plan, never taken from the solver. If the plan breaks a
capacity (C1) or a deadline (C2), the objective is null. `settlement` is then the value of the plan's admissible part,
the tasks that still fit when admitted in arrival order, and `server_utility` splits that value among the servers.
Scoring recomputes and compares every value, so it catches errors in a file that was edited or written by another
program.
"""

import math
from collections.abc import Sequence
from typing import Any, Literal

import msgspec
import numpy as np

from edgora.allocator import claims
from edgora.allocator.claims import check_bound, check_claims, checked_bound, dump, format_value, is_proven, slack_lists
from edgora.allocator.formats.files import checked_indices, read_checked
from edgora.allocator.mta.model import Audit, Instance
from edgora.allocator.mta.solvers import rival_solver
from edgora.allocator.solvers import Found, rival_search
from edgora.allocator.table import REJECTED, Plan
from edgora.wire.errors import Refused

__all__ = ["Score", "Solution", "build", "dump", "load", "score"]

_CLAIM_TOLERANCE = 1e-9
"""Relative tolerance between a claimed and the recomputed number."""


class Solution(claims.Solution[Literal["mta"]], frozen=True, kw_only=True):
    """The JSON document (mta.md 2). Its objective is the settled utility: the total earnings of all servers."""

    plan: Sequence[int]
    """Executing server of each task, -1 if rejected."""
    proven: bool
    """Whether the plan is proven optimal."""
    gap: float | None
    """(bound - objective) / bound; 0 where bound is 0, null where bound or objective is null."""
    reward_sum: float  # the Q-learning rewards of the plan, which the paper plots instead of the objective
    server_utility: Sequence[float]
    settlement: float | None = None
    """The value of the plan's admissible part. Set only if the objective is null."""


class Score(claims.Score, frozen=True, kw_only=True):
    """The result of `edgora score` for one solution.

    `slack` has three entries. `capacity` holds the unused cycles of each server (C1). `deadline` holds the spare time
    of each task, null if the task is rejected (C2). `assignment` is 1 for a rejected task and 0 otherwise (C3).
    """

    settlement: float
    """Value of the admissible part; equals objective where the plan is feasible."""
    literal: float | None
    """The utility by the formula as printed in the paper; null if the plan is infeasible."""
    gap: float | None
    reward_sum: float
    server_utility: Sequence[float]


def build(instance: Instance, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Solution:
    """Audit and evaluate a solver's plan, and return it as a solution. Raises Refused if the plan is malformed."""
    audit = instance.model.audit(found.plan)
    if not len(audit.capacity_slack):  # the audit leaves it empty for a malformed plan
        raise Refused(f"solver {solver}: {audit.violations[0]}", field="plan")
    fields = _derived_fields(instance, found.plan, audit)
    objective: float | None = fields["objective"]
    bound, info = checked_bound(found, objective, _CLAIM_TOLERANCE)
    return Solution(
        problem="mta",
        version=1,
        solver=solver,
        seed=seed,
        plan=found.plan.tolist(),
        bound=bound,
        proven=objective is not None and bound is not None and is_proven(found, instance.table, objective, bound),
        gap=_gap(objective, bound),
        wall_s=wall_s,
        cpu_s=cpu_s,
        info=info,
        **fields,
    )


def _derived_fields(instance: Instance, plan: Plan, audit: Audit) -> dict[str, Any]:
    """Compute the fields of a solution that follow from its plan."""
    model = instance.model
    admitted = model.admissible_part(plan)
    return {
        "objective": model.settled_utility(plan) if audit.feasible else None,
        "reward_sum": model.reward_sum(plan),
        "server_utility": model.server_utility(admitted).tolist(),
        "settlement": None if audit.feasible else model.settled_utility(admitted),
    }


def load(data: bytes, instance: Instance) -> Solution:
    """Parse a solution file. Raises Refused for an unknown or missing field, a wrong shape or an index out of range."""
    return read_checked(data, Solution, "mta solution", lambda solution: _check_arrays(solution, instance))


def _check_arrays(solution: Solution, instance: Instance) -> None:
    checked_indices("plan", solution.plan, instance.m, REJECTED, instance.n - 1)
    if len(solution.server_utility) != instance.n:
        detail = f"server_utility has {len(solution.server_utility)} entries: must have {instance.n}"
        raise Refused(detail, field="server_utility")


def score(instance: Instance, solution: Solution) -> Score:
    """Audit the plan and check every claim of the solution."""
    model = instance.model
    plan = np.array(solution.plan, dtype=np.int64)
    audit = model.audit(plan)
    fields = _derived_fields(instance, plan, audit)
    objective = fields["objective"]
    fields["gap"] = _gap(objective, solution.bound)
    problems = [
        *audit.violations,
        *check_claims(msgspec.to_builtins(solution), fields, _CLAIM_TOLERANCE),
        *_check_bound(instance, solution, objective),
    ]
    if audit.feasible:  # unlike a solution, a score always has a settlement
        fields["settlement"] = objective
    return Score(
        problem="mta",
        solver=solution.solver,
        feasible=audit.feasible,
        holds=not problems,
        literal=model.literal_utility(plan) if audit.feasible else None,
        bound=solution.bound,
        slack=slack_lists(
            {
                "capacity": audit.capacity_slack,
                "deadline": audit.deadline_slack,
                "assignment": (plan == REJECTED).astype(int),
            }
        ),
        problems=problems,
        **fields,
    )


def _gap(objective: float | None, bound: float | None) -> float | None:
    if objective is None or bound is None:
        return None
    return (bound - objective) / bound if bound else 0.0


def _check_bound(instance: Instance, solution: Solution, objective: float | None) -> list[str]:
    """Return the problems with the claimed bound and proof.

    The bound must not be below the value of the solution's own plan, of the global greedy plan, or of a short run of
    `priced`.
    """
    bound = solution.bound
    if bound is None:
        return ["proven is claimed without a bound"] if solution.proven else []
    table = instance.table
    rivals = table.fill(table.rejected()), rival_solver().on_table(table, rival_search()).plan
    best_known = max(*map(table.worth, rivals), objective or 0.0)
    slack = min(_CLAIM_TOLERANCE * best_known, table.resolution) + 2.0 * math.ulp(best_known)
    if problems := check_bound(bound, best_known, slack):
        return problems
    if solution.proven and (objective is None or bound - objective > slack):
        return [
            f"proven is claimed, but the bound is {format_value(bound)} and the objective {format_value(objective)}"
        ]
    return []
