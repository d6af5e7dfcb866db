"""The privacy problem for the registry. It runs fixed rules, learners and users' policies on an instance.

An instance is a system of miners. Each miner has M streams of data, and decides for each whether to offload it.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import replace
from typing import Any

from edgora.allocator.formats.arrays import Settings
from edgora.allocator.privacy import model
from edgora.allocator.privacy import solution as solutions
from edgora.allocator.privacy.evaluation import Simulation, checked_action, trace
from edgora.allocator.privacy.model import Instance
from edgora.allocator.privacy.policies import RULES, Constant, Plan, Policy, Table
from edgora.allocator.solvers import Found, Search, Traced, TracedProblem
from edgora.wire.errors import Refused

_PACKAGE = "edgora.allocator.privacy"
LEARNERS: Mapping[str, str] = {
    "RLO": f"{_PACKAGE}.qlearning:Rlo",
    "DRLO": f"{_PACKAGE}.deep_q:Drlo",
    "CMDP": f"{_PACKAGE}.qlearning:Cmdp",
    "RL-privacy": f"{_PACKAGE}.qlearning:RlPrivacy",
    "afterstate": f"{_PACKAGE}.afterstate:Afterstate",
    "ddqn-vec": f"{_PACKAGE}.deep_q:DdqnVec",
}
SOLVERS: Mapping[str, str | type[Any]] = {**RULES, **LEARNERS}
"""Maps each solver's name to its class, or to a `module:class` path that is imported on demand."""


class PrivacyProblem(TracedProblem):
    name = "privacy"
    solver_classes = SOLVERS
    instances = model
    solutions = solutions

    def search(self, solver: Traced, instance: object, search: Search) -> Found:
        system: Instance = self.require_instance(instance)
        found: Found = solver.solver.solve(system, search)  # `Traced` pairs the solver with its trace file
        if solver.trace is None:
            return found
        trace(policy_of(found), system, system.seed or 0, system.slots, solver.trace)
        return replace(found, info={**found.info, "trace": str(solver.trace)})

    def nothing(self, instance: object) -> Found:  # noqa: ARG002  # the same for every instance
        """Return the fallback plan, which offloads nothing."""
        return Found(Plan(Constant(offload=False)), status="interrupted")

    def foreign(self, answer: object, instance: object) -> Found:
        """Validate the answer of a user's policy.

        The answer is a `Plan`, an object with `act(state)`, or, for one stream, a table of offloading probabilities.
        The last two may be wrapped in a mapping or an object under the name `policy`. An object with `act` is tested on
        an initial state.
        """
        system: Instance = self.require_instance(instance)
        if isinstance(answer, Found):
            answer = answer.plan
        if isinstance(answer, Plan):
            return Found(answer)
        if isinstance(answer, Mapping):
            answer = answer.get("policy")
        elif hasattr(answer, "policy"):
            answer = answer.policy
        if isinstance(answer, Policy):
            checked_action(answer, Simulation(system, batch=1, seed=0).state)
            return Found(Plan(answer))
        if system.M == 1:  # one stream: a table by new data (D1), buffered data (D0), channel (g) and server load
            with suppress(Refused):
                return Found(Plan(Table.of(answer, system)))
        detail = "must answer something with act(state), or for one stream a table of chances by D1, D0, g, level"
        raise Refused(detail, field="policy")


def solve_policy(solver: str, instance: Instance, settings: Settings | None = None, seed: int = 0) -> Policy:
    """Run the named solver and return its policy."""
    return policy_of(PRIVACY.search(PRIVACY.solver(solver, settings or {}), instance, Search(seed)))


def policy_of(found: Found) -> Policy:
    """Extract the policy from a solver's result."""
    assert isinstance(found.plan, Plan)
    return found.plan.policy


PRIVACY = PrivacyProblem()
