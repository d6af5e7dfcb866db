"""Shared code for problems whose plan is a "decision": a server and resource shares for each user.

An instance has N users and M servers. `assoc`, the association, holds the index of each user's server.
"""

import math
from dataclasses import dataclass, replace
from typing import Any, Protocol

import numpy as np

from edgora.allocator import solvers
from edgora.allocator.formats.arrays import Floats, Ints, read_decision
from edgora.allocator.formats.files import read_checked
from edgora.allocator.solvers import Found, PaperProblem, Search, plan_and_bound
from edgora.wire.errors import Refused


class Solver(solvers.Solver, Protocol):
    def solve(self, given: Any, search: Search) -> Found:
        """Return the best decision found within the search's limits. Pass each improvement to `search.keep`."""
        ...


@dataclass(frozen=True, slots=True, eq=False)
class Resources:
    """The resources of the users, one array entry each. Clock rates are in cycles/s, or fuel/s for a live fleet."""

    assoc: Ints
    """The index of the user's server."""
    phi: Floats
    """The share of the user's data that the server processes."""
    gamma: Floats
    """The share of `fs` that processes data. The rest generates blocks."""
    b: Floats
    """Bandwidth in Hz."""
    pu: Floats
    """The user's transmit power (uplink) in watts."""
    ps: Floats
    """The server's transmit power for this user (downlink) in watts."""
    fu: Floats
    """The user's own clock rate."""
    fs: Floats
    """The clock rate that the server allocates to the user."""


class DecisionProblem(PaperProblem):
    decision_type: type[Any]
    """The dataclass of the paper's plans, as `read_decision` takes it."""

    def search(self, solver: Solver, instance: object, search: Search) -> Found:
        """Run the solver. Raises Refused for an instance of another problem."""
        return solver.solve(self.require_instance(instance), search)

    def foreign(self, answer: object, instance: object) -> Found:
        """Convert the answer of a custom policy, one from outside this package, to a `Found`: a plan with its bound.

        The answer may be a decision, a Solution, a mapping of arrays, or anything with `plan` and `bound`.
        """
        typed = self.require_instance(instance)
        plan, bound = plan_and_bound(answer)
        plan = read_decision(self.decision_type, plan, typed.N, typed.M)
        return replace(answer, plan=plan) if isinstance(answer, Found) else Found(plan, bound)


def read_solution[T](data: bytes, kind: type[T], what: str, decision: type[Any], instance: Any) -> T:
    """Parse a solution. Raises Refused for an unknown or missing field, a wrong shape, or a value out of range.

    `kind` is the solution's class, `what` names the file in messages, and `decision` is the dataclass of its plan.
    """
    solution = read_checked(data, kind, what, lambda given: read_decision(decision, given, instance.N, instance.M))
    for name in ("objective", "bound"):
        value = getattr(solution, name)
        if value is not None and not math.isfinite(value):
            raise Refused(f"{name} is not a finite number", field=name)
    return solution


def balanced_association(gain: Floats) -> Ints:
    """Return the association of the papers' greedy baseline, GUCAA, for channel gains of shape (N,M).

    In index order, each user joins the least loaded server. Ties go to the server with the higher channel gain.
    """
    loads = np.zeros(gain.shape[1], dtype=np.int64)
    assoc = np.empty(len(gain), dtype=np.int64)
    for n, user_gains in enumerate(gain):
        least_loaded = np.flatnonzero(loads == loads.min())
        assoc[n] = least_loaded[np.argmax(user_gains[least_loaded])]
        loads[assoc[n]] += 1
    return assoc


def sharer_counts(assoc: Ints) -> Ints:
    """Return, for each user, the number of users on its server."""
    return np.bincount(assoc)[assoc]


def slack_to_limit(amount: Floats, limit: Floats) -> Floats:
    """Return the slack `limit - amount`, or -inf where the amount is not positive."""
    return np.where(amount > 0.0, limit - amount, -np.inf)


def audit_constraints(
    *checks: tuple[str, str, Floats, Floats | float | None],
) -> tuple[dict[str, Floats], tuple[str, ...]]:
    """Return the slack of each constraint, and one sentence for each broken constraint.

    Each check is (constraint name, noun for the thing limited, slack, tolerance). The slack may be as low as
    -tolerance. If the tolerance is None, the slack must be strictly positive. A NaN slack counts as broken.
    """
    sentences = []
    for name, noun, slack, tolerance in checks:
        satisfied = slack > 0.0 if tolerance is None else slack >= -tolerance
        if not satisfied.all():
            index = int(np.argmin(satisfied))
            sentences.append(f"{name} is broken: {noun} {index} is beyond its limit by {-slack[index]:.6g}")
    return {name: slack for name, _, slack, _ in checks}, tuple(sentences)
