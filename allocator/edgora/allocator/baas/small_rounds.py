"""Plays live rounds of any size with a learner that was trained for one UE and a few servers (baas.md 7).

The learner's slots have M servers of different speeds (profile `wired`). Every number that it sees is kept within the
range of its training. If there are fewer than M servers, the last one fills the remaining places.
"""

from dataclasses import dataclass

import numpy as np

from edgora.allocator.baas.model import IDLE, Choice, Params, Slots, latency
from edgora.allocator.baas.policies import FlatPolicy, Policy, TablePolicy
from edgora.allocator.formats.arrays import Floats, Ints
from edgora.allocator.greedy import assign_in_order
from edgora.allocator.live import LiveRound
from edgora.allocator.table import Plan

__all__ = ["SmallPolicy"]


@dataclass(frozen=True, slots=True)
class SmallPolicy:
    """A learned policy for one UE, with the params of its training."""

    policy: Policy
    params: Params

    @classmethod
    def of(cls, policy: Policy) -> "SmallPolicy | None":
        """Wrap the policy if it was trained for one UE in profile `wired`."""
        params = policy.trained_params if isinstance(policy, FlatPolicy | TablePolicy) else None
        return cls(policy, params) if params is not None and (params.U, params.profile) == (1, "wired") else None

    def plan(self, live: LiveRound, whole: Slots) -> Plan:
        """Place the tasks in order of arrival. `whole` is the round as one slot.

        For each task the policy chooses among the M servers with room that would end it soonest. A server's speed is
        that at which the task advances there, transfers included.
        """
        seconds = latency(whole)[0]
        mean_speed = (self.params.f_lo + self.params.f_hi) / 2.0

        def choose(task: int, servers: Ints) -> int:
            shown = self._fill(servers[seconds[task, servers].argsort(kind="stable")])
            speed = 1.0 / seconds[task, shown]
            slot = self._slot(whole, task, shown, speed * mean_speed / speed.mean())
            return int(shown[self.policy.decide(slot).assign[0].argmax()])  # the others are IDLE, which is negative

        return assign_in_order(live.table, live.table.feasible, choose)

    def decide(self, slots: Slots) -> Choice:
        """Request hash power for a work round, and serve nobody.

        The servers are dealt by falling reputation into groups of M, so that each group has high and low reputations.
        """
        count = slots.params.M
        ranked = np.argsort(-slots.Y[0], kind="stable")
        groups = -(-count // self.params.M)
        request = np.empty((1, count))
        for group in (ranked[first::groups] for first in range(groups)):
            shown = self._fill(group)
            request[0, group] = self.policy.decide(self._slot(slots, 0, shown, slots.f[0, shown])).request[
                0, : len(group)
            ]
        return Choice(np.full((1, count), IDLE), request)

    def _fill(self, servers: Ints) -> Ints:
        """Return exactly M servers: the first ones, with the last one repeated if there are too few."""
        return servers[np.minimum(np.arange(self.params.M), len(servers) - 1)]

    def _slot(self, whole: Slots, task: int, servers: Ints, speed: Floats) -> Slots:
        """Return the part of `whole` with one task and M servers."""
        params = self.params

        def within(name: str, values: Floats) -> Floats:
            return np.clip(values, getattr(params, f"{name}_lo"), getattr(params, f"{name}_hi"))

        d, xi, tau = (within(name, getattr(whole, name)[:, task : task + 1]) for name in ("d", "xi", "tau"))
        b, f = within("b", whole.b[:, servers]), within("f", speed[None])
        return Slots(params, d, xi, tau, b, f, whole.A[:, servers], whole.B[:, servers], rate=None)
