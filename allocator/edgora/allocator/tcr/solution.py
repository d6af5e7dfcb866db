"""Build, parse and score solutions of the problem that maximises TCR, the trust-cost ratio (tcr.md 2).

A solution's objective is computed here from the audited decision, never taken from the solver. It is null if the
decision violates a constraint. Scoring recomputes the objective and compares, so it catches false claims in a file that
was edited or written by another program.
"""

from collections.abc import Sequence
from dataclasses import fields
from typing import Literal

from edgora.allocator import claims
from edgora.allocator.claims import check_bound, check_claim, checked_bound, dump, finite_or_none, slack_lists
from edgora.allocator.decisions import read_solution
from edgora.allocator.formats.arrays import read_decision
from edgora.allocator.solvers import Found, rival_search
from edgora.allocator.tcr.model import Decision, Instance
from edgora.allocator.tcr.solvers import Priced

__all__ = ["Score", "Solution", "build", "decision", "dump", "load", "score"]

_CLAIM_TOLERANCE = 1e-6
"""Relative tolerance between a claimed and the recomputed number."""


class Solution(claims.Solution[Literal["tcr"]], frozen=True, kw_only=True):
    """A solution file (tcr.md 2). The objective is TCR. `model` explains the arrays, which have one entry per user."""

    assoc: Sequence[int]
    phi: Sequence[float]
    gamma: Sequence[float]
    b: Sequence[float]
    pu: Sequence[float]
    ps: Sequence[float]
    fu: Sequence[float]
    fs: Sequence[float]


class Score(claims.Score, frozen=True, kw_only=True):
    """The output of `edgora score`.

    The keys of `slack` name constraints (tcr.md 1). C5, C7 and C9 have one entry per server. C3, C4, C6, C8, C10, C11
    and `positive` have one per user.
    """

    T: float | None
    """System delay, s; null where it is not finite."""
    E: float | None
    """Energy, J."""
    trust: float | None


def build(instance: Instance, solver: str, seed: int, found: Found, wall_s: float, cpu_s: float) -> Solution:
    """Audit and evaluate a solver's decision, and return it as a solution."""
    plan: Decision = found.plan
    audit = instance.model.audit(plan)
    terms = audit.terms
    objective = terms.tcr if audit.feasible else None
    bound, info = checked_bound(found, objective, _CLAIM_TOLERANCE)
    return Solution(
        problem="tcr",
        version=1,
        solver=solver,
        seed=seed,
        wall_s=wall_s,
        cpu_s=cpu_s,
        objective=objective,
        bound=bound,
        info={"T": finite_or_none(terms.T), "E": finite_or_none(terms.E), "trust": finite_or_none(terms.trust), **info},
        **{field.name: getattr(plan, field.name).tolist() for field in fields(Decision)},
    )


def decision(source: object, instance: Instance) -> Decision:
    """Build a `Decision` from the attributes or keys of `source`. Raises Refused with the invalid field."""
    return read_decision(Decision, source, instance.N, instance.M)


def load(data: bytes, instance: Instance) -> Solution:
    """Parse a solution file. Raises Refused for an unknown or missing field, a wrong shape or an index out of range."""
    return read_solution(data, Solution, "tcr solution", Decision, instance)


def score(instance: Instance, solution: Solution) -> Score:
    """Audit the decision and check every claim of the solution."""
    model = instance.model
    audit = model.audit(decision(solution, instance))
    terms = audit.terms
    objective = terms.tcr if audit.feasible else None
    problems = [*audit.violations, *check_claim("objective", solution.objective, objective, _CLAIM_TOLERANCE)]
    if solution.bound is not None:  # a valid bound is at least the TCR of this decision and of a short search's
        reached = max(model.terms(Priced().solve(instance, rival_search()).plan).tcr, objective or 0.0)
        problems += check_bound(solution.bound, reached, _CLAIM_TOLERANCE * reached)
    return Score(
        problem="tcr",
        solver=solution.solver,
        feasible=audit.feasible,
        holds=not problems,
        objective=objective,
        bound=solution.bound,
        T=finite_or_none(terms.T),
        E=finite_or_none(terms.E),
        trust=finite_or_none(terms.trust),
        slack=slack_lists(audit.slack),
        problems=problems,
    )
