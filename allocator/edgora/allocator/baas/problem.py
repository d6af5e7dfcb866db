"""The BaaS problem for the registry. It runs a solver or a user's policy on an instance, one slot at a time.

T is the number of slots and M the number of servers. An instance's A and B are its reputation history before slot 0.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from edgora.allocator.baas import instance as instances
from edgora.allocator.baas import recorded
from edgora.allocator.baas import solution as solutions
from edgora.allocator.baas.instance import Instance, of_slots
from edgora.allocator.baas.model import IDLE, P_MEAN, SLOT_ARRAYS, Choice, Params, SlotResult, Slots
from edgora.allocator.baas.policies import SOLVERS, ExactSolver
from edgora.allocator.baas.solution import Plan, play, read_plan
from edgora.allocator.baas.solvers import optimum, reward_bound
from edgora.allocator.formats.files import write_trace_arrays
from edgora.allocator.learn.problem import Proposer
from edgora.allocator.solvers import Found, Search, Status, Traced, TracedProblem, plan_and_bound


@dataclass(frozen=True, slots=True)
class UserPolicy:
    """Adapts a user's policy to `policies.Policy`.

    `Slots` holds one slot of several independent copies of the environment. The policy is called once per copy and
    slot. It gets a one-slot instance with the reputation history that its own earlier decisions produced.
    """

    policy: Proposer
    budget_s: Callable[[], float]
    """Returns the time budget for the next call of the policy, in seconds."""
    seed: int | None = None
    """The seed recorded in the instances that the policy gets."""

    def decide(self, slots: Slots) -> Choice:
        """Ask the policy for each copy. Raises Refused for an invalid plan; the policy's own exceptions propagate."""
        plans = []
        for copy in range(slots.copies):
            instance = of_slots(slots.select(copy), self.seed)
            raw_plan, _ = plan_and_bound(self.policy.propose(instance, self.budget_s()))
            plans.append(read_plan(raw_plan, instance))
        return Choice(np.concatenate([p.assign for p in plans]), np.concatenate([p.request for p in plans]))


class BaasProblem(TracedProblem):
    name = "baas"
    solver_classes = SOLVERS
    instances = instances
    solutions = solutions

    def __init__(self) -> None:
        super().__init__()
        self.load_instance = recorded.load

    def search(self, solver: Traced, instance: object, search: Search) -> Found:
        """Decide the slots in order, carrying reputation over. If time runs out, the remaining slots stay idle."""
        baas: Instance = self.require_instance(instance)
        policy = solver.solver.policy(search.seed)  # `Traced` pairs the solver with its trace file
        plan = _idle_plan(baas)
        status: Status = "done"
        for played, _ in enumerate(_play_and_record(baas, plan, policy.decide), start=1):
            if played < baas.T and search.should_stop():
                status = search.status()
                break
        upper_bound = None
        if isinstance(solver.solver, ExactSolver) and status == "done":
            max_reward = optimum if baas.T == 1 else reward_bound  # with several slots, the bound holds for any history
            upper_bound = sum(float(max_reward(baas.slot(t, baas.A, baas.B))[0]) for t in range(baas.T)) / baas.T
            if baas.T == 1:
                status = "optimal"
        info: dict[str, object] = {}
        if solver.trace is not None:
            _trace_plan(baas, plan, solver.trace)
            info["trace"] = str(solver.trace)
        return Found(plan, bound=upper_bound, status=status, info=info)

    def nothing(self, instance: object) -> Found:
        """Return the fallback plan, in which all servers are idle and request 60 MHash/s."""
        return Found(_idle_plan(self.require_instance(instance)), status="interrupted")

    def ask(self, policy: Proposer, instance: object, budget_s: float) -> object:
        """Run a user's policy one slot at a time. Each slot has the reputation history of its earlier decisions."""
        baas: Instance = self.require_instance(instance)
        if not baas.listed:  # the instance is a single slot, not a list of slots
            return policy.propose(baas, budget_s)

        plan = _idle_plan(baas)
        for _ in _play_and_record(baas, plan, UserPolicy(policy, lambda: budget_s / baas.T, baas.seed).decide):
            pass  # each iteration records one slot in `plan`
        return plan

    def foreign(self, answer: object, instance: object) -> Found:
        """Validate the answer of a user's policy.

        The answer has `assign` and `request` as attributes or keys, either directly or inside a `plan`. It may also
        have a `reward_bound`.
        """
        baas: Instance = self.require_instance(instance)
        raw_plan, claimed_bound = plan_and_bound(answer)
        return Found(read_plan(raw_plan, baas), claimed_bound)


def _idle_plan(instance: Instance) -> Plan:
    """Return a plan in which all servers are idle and request 60 MHash/s, the default mean hash power."""
    shape = (instance.T, instance.params.M)
    return Plan(np.full(shape, IDLE), np.full(shape, P_MEAN))


def _play_and_record(instance: Instance, plan: Plan, decide: Callable[[Slots], Choice]) -> Iterator[SlotResult]:
    """Play the slots in order, and record each decision in `plan`."""

    def decide_and_record(t: int, slots: Slots) -> Choice:
        choice = decide(slots)
        plan.assign[t] = choice.assign[0]  # an instance is played as one copy
        plan.request[t] = choice.request[0]
        return choice

    return instance.play(decide_and_record)


def _trace_plan(instance: Instance, plan: Plan, path: Path) -> None:
    results = play(instance, plan)
    trace = {name: np.concatenate([getattr(r, name) for r in results]) for name in ("rep", "hash", "assign", "reward")}
    for name in (*SLOT_ARRAYS, "rate"):
        if getattr(instance, name) is not None:
            trace[name] = getattr(instance, name)
    write_trace(path, instance.params, {**trace, "start": np.arange(instance.T) == 0})  # only slot 0 starts an episode


def write_trace(path: Path, params: Params, trace: Mapping[str, NDArray[Any]]) -> None:
    """Write the trace of baas.md 2 as an .npz file. Raises Refused if the file cannot be written."""
    write_trace_arrays(path, profile=params.profile, **trace)


BAAS = BaasProblem()
