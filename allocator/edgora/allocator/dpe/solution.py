"""Build, parse and score solutions for data processing efficiency (DPE; dpe.md 2).

A solution's objective is computed here from the audited decision, never taken from the solver. Scoring recomputes the
objective and compares, so it catches false claims in a file that was edited or written by another program.

DPE is the sum of a user part, for the data processed locally, and a server part, for the offloaded data. C1 to C10 are
the constraints that `Model.audit` checks.
"""

from collections.abc import Sequence
from typing import Literal

import numpy as np

from edgora.allocator import claims
from edgora.allocator.claims import check_bound, check_claim, checked_bound, dump, slack_lists
from edgora.allocator.decisions import read_solution
from edgora.allocator.dpe.model import Decision, Instance
from edgora.allocator.dpe.priced import Priced
from edgora.allocator.solvers import Found, rival_search

__all__ = ["ARRAYS", "Score", "Solution", "build", "decision", "dump", "load", "score"]

ARRAYS = ("phi", "gamma", "b", "p", "fu", "fs")
"""The decision's arrays other than `assoc`. `Decision` explains them."""

_CLAIM_TOLERANCE = 1e-6
"""Relative tolerance between a claimed and the recomputed number."""
_BOUND_TOLERANCE = 1e-9
"""The relative rounding error that is allowed when a bound is compared with an objective value."""
_ROUNDING = 1e-14


class Solution(claims.Solution[Literal["dpe"]], frozen=True, kw_only=True):
    """A solution file (dpe.md 2). The objective is DPE. The arrays are those of `Decision`."""

    assoc: Sequence[int]
    phi: Sequence[float]
    gamma: Sequence[float]
    b: Sequence[float]
    p: Sequence[float]
    fu: Sequence[float]
    fs: Sequence[float]


class Score(claims.Score, frozen=True, kw_only=True):
    """The output of `edgora score`.

    In `slack`, C6 and C8 have one entry per server, and the rest of C3-C10 one per user. C1 and C2 always hold, because
    `assoc` gives each user exactly one server.
    """

    user_part: float | None
    server_part: float | None
    server_gap: float | None
    """The relative gap of the server part, (bound - DPE) / (bound - optimal user part); null without both values."""


def build(instance: Instance, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Solution:
    """Audit and evaluate a solver's decision, and return it as a solution."""
    plan: Decision = found.plan
    objective = instance.model.dpe(plan) if instance.model.audit(plan).feasible else None
    bound, info = checked_bound(found, objective, _BOUND_TOLERANCE)
    return Solution(
        problem="dpe",
        version=1,
        solver=solver,
        seed=seed,
        objective=objective,
        bound=bound,
        wall_s=wall_s,
        cpu_s=cpu_s,
        assoc=plan.assoc.tolist(),
        **{name: getattr(plan, name).tolist() for name in ARRAYS},
        info=info,
    )


def decision(solution: Solution) -> Decision:
    """The decision that a solution holds."""
    assoc = np.array(solution.assoc, dtype=np.int64)
    return Decision(assoc, **{name: np.array(getattr(solution, name), dtype=np.float64) for name in ARRAYS})


def load(data: bytes, instance: Instance) -> Solution:
    """Parse a solution file. Raises Refused for an unknown or missing field, a wrong shape or an index out of range."""
    return read_solution(data, Solution, "dpe solution", Decision, instance)


def score(instance: Instance, solution: Solution) -> Score:
    """Audit the decision and check every claim of the solution."""
    model = instance.model
    plan = decision(solution)
    audit = model.audit(plan)
    terms = model.terms(plan)
    objective = terms.dpe if audit.feasible else None
    problems = [*audit.violations, *check_claim("objective", solution.objective, objective, _CLAIM_TOLERANCE)]
    bound = solution.bound
    gap = None
    if bound is not None:
        quick_dpe = _quick_objective(instance)
        best_known = quick_dpe if objective is None else max(quick_dpe, objective)
        # The user part is a constant, which must not widen the tolerance beyond its rounding errors.
        slack = _BOUND_TOLERANCE * abs(best_known - model.user_part) + _ROUNDING * best_known
        problems += check_bound(bound, best_known, slack)
        if objective is not None:
            server_bound = bound - model.user_part  # the optimal user part, not this decision's
            gap = (bound - objective) / server_bound if server_bound > 0.0 else 0.0
    return Score(
        problem="dpe",
        solver=solution.solver,
        feasible=audit.feasible,
        holds=not problems,
        objective=objective,
        user_part=terms.user_part if audit.feasible else None,
        server_part=terms.server_part if audit.feasible else None,
        bound=bound,
        server_gap=gap,
        slack=slack_lists(audit.slack),
        problems=problems,
    )


def _quick_objective(instance: Instance) -> float:
    """Return the DPE of a quick run of `priced`, the platform's own solver. A claimed bound below it is false."""
    model = instance.model
    found = Priced(proof=False).solve(model, rival_search())
    return model.dpe(found.plan)
