"""The policy that a scenario's key `policy` names: it alone decides every round, exactly as it says.

Where policies compete (`live.propose`), a plan is completed greedily, and a failure only costs the policy its turn.
Neither may happen to a policy that is being measured. So a task that it rejects stays open for the next round, and a
failure ends the run.

A task that bids exactly the ask is worth 0, so a solver that maximises the sum has no reason ever to place it. That tie is
broken in favour of the task, where room is left. A user's policy decides it, too.
"""

import time
import traceback
from collections.abc import Callable

import numpy as np

from edgora.allocator.formats.arrays import Bools, Ints, Settings
from edgora.allocator.live import LiveRound, Survey
from edgora.allocator.policies import policy_runner
from edgora.allocator.registry import PolicyError
from edgora.allocator.solvers import Search
from edgora.allocator.table import REJECTED, Plan, Weights, fill_greedily
from edgora.wire.errors import EdgoraError
from edgora.wire.market.experience import Experience
from edgora.wire.market.transactions import Allocation, RoundInstance

_THINKING_SHARE = 0.7
"""The share of a round's budget that the policy gets. The rest is for building its table and sending its answer."""


class SolePolicy:
    """One policy for one run. It may keep what it learns from round to round."""

    def __init__(
        self,
        name: str,
        *,
        seed: int = 0,
        survey: Survey | None = None,
        settings: Settings | None = None,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        """`settings` are a solver's options, and `clock` measures its budget. Raises NotFound or Refused."""
        self.name = name
        self.survey = survey
        self._seed = seed
        self._clock = clock
        self._runner = policy_runner(name, seed, settings or {})

    def decide(
        self, instance: RoundInstance, budget_s: float | None, experience: Experience | None = None
    ) -> Allocation:
        """Return the policy's proposal, which may be empty. With a budget of None, a solver runs to its own end.

        Raises PolicyError if the policy raises, or answers what the market would refuse. The detail has the traceback.
        """
        started = self._clock()
        live = LiveRound(instance, self.survey, experience)
        table = live.table
        room, feasible = table.room.copy(), table.feasible.copy()  # a policy may write to its own
        # With one seed for all rounds, `random` would send the first task of every round to the same server.
        seed = (self._seed * 1_000_003 + instance.round) % 2**63
        deadline = None if budget_s is None else started + _THINKING_SHARE * budget_s
        try:
            found = self._runner.search(live, Search(seed, deadline, clock=self._clock))
        except Exception as error:  # a user's code may raise anything
            raise self._failure(instance, _described(error)) from error
        if fault := _fault_of(found.plan, feasible, live.weight, room):
            raise self._failure(instance, fault)
        plan = found.plan
        if self._runner.stoppable:  # a solver of ours, and not a user's policy
            plan = fill_greedily(plan, live.worth, live.weight, table.left(plan), live.wanted & (table.value == 0))
        return live.allocation(plan, found.bound, self.name, int(1000 * (self._clock() - started)))

    def warm_up(self, instance: RoundInstance) -> None:
        """Let a solver load its libraries before a round's time runs. A user's policy sees real rounds only."""
        if self._runner.stoppable:
            self._runner.propose(LiveRound(instance), 1.0)

    def _failure(self, instance: RoundInstance, what: str) -> PolicyError:
        return PolicyError(f"policy {self.name} failed in round {instance.round}: {what}", field="policy")


def _described(error: Exception) -> str:
    """Return our sentence about an answer that is no plan, or the traceback of what the policy raised."""
    cause = error.__cause__ if isinstance(error, PolicyError) and error.__cause__ else error
    if isinstance(cause, EdgoraError):
        return cause.detail
    frames = cause.__traceback__ and cause.__traceback__.tb_next  # the first frame is our call
    lines = traceback.format_exception(type(cause), cause, frames)
    return f"{type(cause).__name__}: {cause}\n{''.join(lines).rstrip()}"


def _fault_of(plan: Plan, feasible: Bools, weight: Ints, room: Weights) -> str:
    """Return why the market would refuse the plan, or "" if it would not."""
    n, m = feasible.shape
    taken: dict[int, int] = {}
    if np.shape(plan) != (m,):
        return f"its plan has the shape {np.shape(plan)}; it needs one server for each of {m} tasks"
    for task, server in enumerate(plan.tolist()):
        if not REJECTED <= server < n:
            return f"plan[{task}] is {server}; the servers are 0..{n - 1}, and -1 is none"
        if server == REJECTED:
            continue
        if not feasible[server, task]:
            return f"plan[{task}] is {server}, but table.feasible[{server}, {task}] is false"
        taken[server] = taken.get(server, 0) + weight.item(server, task)
    left, server = min(((room.item(i) - fuel, i) for i, fuel in taken.items()), default=(0, 0))
    if left < 0:
        return (
            f"its plan puts a weight of {taken[server]} on server {server}, but table.room[{server}] is {room[server]}"
        )
    return ""
