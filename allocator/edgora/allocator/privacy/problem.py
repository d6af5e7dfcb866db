"""The privacy problem: rules, learners and users' policies."""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from edgora.allocator.arrays import Settings
from edgora.allocator.privacy import model
from edgora.allocator.privacy import solution as solutions
from edgora.allocator.privacy.evaluation import Simulation, checked, trace
from edgora.allocator.privacy.model import Instance
from edgora.allocator.privacy.policies import RULES, Constant, Plan, Policy, Rule, Table
from edgora.allocator.solvers import Found, Search, Traced, TracedProblem
from edgora.wire.errors import Refused

__all__ = ["LEARNERS", "PRIVACY", "RULES", "SOLVERS", "PrivacyProblem", "Solver", "planned", "solved"]

_ROOM = "edgora.allocator.privacy"
LEARNERS: Mapping[str, str] = {
    "RLO": f"{_ROOM}.qlearning:Rlo",
    "DRLO": f"{_ROOM}.deep_q:Drlo",
    "CMDP": f"{_ROOM}.qlearning:Cmdp",
    "RL-privacy": f"{_ROOM}.qlearning:RlPrivacy",
    "afterstate": f"{_ROOM}.afterstate:Afterstate",
    "ddqn-vec": f"{_ROOM}.deep_q:DdqnVec",
}
SOLVERS: Mapping[str, str | type[Any]] = {**RULES, **LEARNERS}
"""Each solver, or where it lives."""


Solver = Rule  # released name


class PrivacyProblem(TracedProblem):
    name, places = "privacy", SOLVERS
    instances, solutions = model, solutions

    def search(self, solver: Traced, instance: object, search: Search) -> Found:
        own: Instance = self.own(instance)
        found: Found = solver.solver.solve(own, search)
        if solver.trace is None:
            return found
        trace(planned(found), own, own.seed or 0, own.slots, solver.trace)
        return replace(found, info={**found.info, "trace": str(solver.trace)})

    def nothing(self, instance: object) -> Found:  # noqa: ARG002  # any instance's
        """What is always allowed: everything on the device."""
        return Found(Plan(Constant(offload=False)), status="interrupted")

    def foreign(self, answer: object, instance: object) -> Found:
        """What a user's policy answered: a `Plan`, anything with `act(state)`, or for one stream a table of chances.

        A mapping or an object may hold it as `policy`. What acts is tried on the first slot.
        """
        own: Instance = self.own(instance)
        if isinstance(answer, Found):
            answer = answer.plan
        if isinstance(answer, Plan):
            return Found(answer)
        if isinstance(answer, Mapping):
            answer = answer.get("policy")
        elif hasattr(answer, "policy"):
            answer = answer.policy
        if isinstance(answer, Policy):
            checked(answer, Simulation(own, 1, 0).state)
            return Found(Plan(answer))
        if own.M == 1:
            with suppress(Refused):
                return Found(Plan(Table.of(answer, own)))
        detail = "must answer something with act(state), or for one stream a table of chances by D1, D0, g, level"
        raise Refused(detail, field="policy")


def solved(solver: str, instance: Instance, settings: Settings | None = None, seed: int = 0) -> Policy:
    """The policy that a solver finds."""
    return planned(PRIVACY.search(PRIVACY.solver(solver, settings or {}), instance, Search(seed)))


def planned(found: Found) -> Policy:
    """The policy in what a solver found."""
    assert isinstance(found.plan, Plan)
    return found.plan.policy


PRIVACY = PrivacyProblem()
