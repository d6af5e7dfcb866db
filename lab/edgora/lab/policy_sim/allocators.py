"""The real policies for rounds of tasks, with their thinking time stated or measured."""

import time
from collections.abc import Callable
from functools import partial
from typing import Self

from msgspec.structs import replace

from edgora.allocator.backlog import Backlog
from edgora.allocator.live import Survey, propose
from edgora.allocator.policies import policy_runner
from edgora.allocator.sole import SolePolicy
from edgora.allocator.solvers import Found, Search, StepClock
from edgora.deploy.scenario import Scenario, Virtual
from edgora.wire.market.experience import Experience
from edgora.wire.market.transactions import Allocation, RoundInstance


class Thinking:
    """How a policy's budget is counted, and how much virtual time its answer takes."""

    def __init__(self, model: Virtual, budget_s: float, stated_ms: int) -> None:
        self.budget_s = budget_s
        self._stated_ms = stated_ms
        self.clock: Callable[[], float] = (
            StepClock(budget_s, model.steps) if model.thinking == "stated" else time.monotonic
        )

    @classmethod
    def of_rounds(cls, scenario: Scenario) -> Self:
        return cls(scenario.virtual, max(scenario.market_params().solve_ms, 1) / 1000, scenario.virtual.think_ms)

    def timed[Answer](self, think: Callable[[], Answer]) -> tuple[Answer, int]:
        """Return the answer, and the milliseconds that it took."""
        if isinstance(self.clock, StepClock):
            self.clock.rewind()
            return think(), self._stated_ms
        began_s = self.clock()
        answer = think()
        return answer, round(1000 * (self.clock() - began_s))


class BudgetedPolicy:
    """A server's policy on the clock of a `Thinking`. It is a `live.LivePolicy`."""

    def __init__(self, name: str, seed: int, thinking: Thinking) -> None:
        self.name, self._seed, self._thinking = name, seed, thinking
        self._runner = policy_runner(name, seed, {})

    def propose(self, instance: object, budget_s: float) -> Found:
        clock = self._thinking.clock
        if isinstance(clock, StepClock):  # the caller has taken its own wall time off the budget
            budget_s = self._thinking.budget_s
        return self._runner.search(instance, Search(self._seed, clock() + budget_s, clock=clock))


def policies_of_servers(scenario: Scenario, thinking: Thinking) -> dict[int, BudgetedPolicy]:
    """Return each policy of the servers, by the first server that has it. A second copy of a plan would win nothing."""
    names = [scenario.server(index).policy for index in range(scenario.consortium.nodes)]
    return {names.index(name): BudgetedPolicy(name, scenario.seed, thinking) for name in dict.fromkeys(names)}


class Allocators:
    """The scenario's `policy`, or else the policies of its servers, which compete."""

    def __init__(self, scenario: Scenario, survey: Survey) -> None:
        self._floor_bps = scenario.market_params().floor_bps
        self._thinking = Thinking.of_rounds(scenario)
        self._sole: SolePolicy | None = None
        if scenario.policy:
            self._sole = SolePolicy(scenario.policy, seed=scenario.seed, survey=survey, clock=self._thinking.clock)
        do_compete = not scenario.policy and scenario.platform == "market"
        self._competing = policies_of_servers(scenario, self._thinking) if do_compete else {}
        self._backlogs = {server: Backlog() for server in self._competing}

    def proposals(self, instance: RoundInstance, experience: Experience) -> list[tuple[int, Allocation]]:
        """Return (server, proposal) for a round. `solver_ms` is the thinking time. Raises PolicyError."""
        thinking, sole = self._thinking, self._sole
        if sole is not None:
            decision, took_ms = thinking.timed(partial(sole.decide, instance, thinking.budget_s, experience))
            return [(0, replace(decision, solver_ms=took_ms))]
        proposals = []
        for server, policy in self._competing.items():
            backlog = self._backlogs[server]
            backlog.add(experience)
            unseen = backlog.of_round(instance.round)
            answer, took_ms = thinking.timed(
                partial(propose, instance, policy, thinking.budget_s, floor_bps=self._floor_bps, experience=unseen)
            )
            backlog.mark_seen(instance.round, answer)
            if isinstance(answer, Allocation):
                proposals.append((server, replace(answer, solver_ms=took_ms)))
        return proposals
