"""Plays live rounds of any size with a learner that was trained for one size (baas.md 7).

`SmallPolicy` has one UE and M servers of different speeds (profile `wired`). Every number that it sees is kept within the
range of its training. If there are fewer than M servers, the last one fills the remaining places.
"""

from dataclasses import dataclass

import numpy as np

from edgora.allocator.baas.model import IDLE, Choice, Params, Slots
from edgora.allocator.baas.policies import FlatPolicy, Policy, TablePolicy
from edgora.allocator.baas.round_slots import filled, small_slot, task_slot
from edgora.allocator.baas.solvers import match_pairs
from edgora.allocator.formats.arrays import Ints
from edgora.allocator.greedy import assign_in_order
from edgora.allocator.live import LiveRound
from edgora.allocator.table import Plan
from edgora.wire.errors import Refused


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
        """Place the tasks in order of arrival, each at a server of its `task_slot`. `whole` is the round as one slot."""

        def choose(task: int, servers: Ints) -> int:
            shown, slot = task_slot(self.params, whole, task, servers)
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
            shown = filled(self.params, group)
            slot = small_slot(self.params, slots, 0, shown, slots.f[0, shown])
            request[0, group] = self.policy.decide(slot).request[0, : len(group)]
        return Choice(np.full((1, count), IDLE), request)


_USUAL_RATE = 50.0
"""In Mbit/s. A live slot's rates span many powers of ten, and those of the training about one."""


@dataclass(frozen=True, slots=True)
class PaddedPolicy:
    """Shows the network the first tasks, with tasks and servers repeated until its input is full."""

    policy: FlatPolicy
    params: Params

    @classmethod
    def of(cls, policy: Policy) -> "PaddedPolicy | None":
        if isinstance(policy, FlatPolicy) and policy.trained_params is not None and not policy.takes_one_ue:
            return cls(policy, policy.trained_params)
        return None

    def decide(self, slots: Slots) -> Choice:
        trained, tasks, count = self.params, slots.params.U, slots.params.M
        if count > trained.M:
            detail = (
                f"{self.policy.name} was trained for {trained.M} servers, and {count} are live: train it with M={count}"
            )
            raise Refused(detail, field="policy")
        ues, servers = np.arange(trained.U) % tasks, np.arange(trained.M) % count
        d, xi, tau = (
            np.clip(getattr(slots, name)[:, ues], getattr(trained, f"{name}_lo"), getattr(trained, f"{name}_hi"))
            for name in ("d", "xi", "tau")
        )
        b, f, A, B = (values[:, servers] for values in (slots.b, slots.f, slots.A, slots.B))
        rates = np.full((1, tasks, count), _USUAL_RATE) if slots.rate is None else slots.rate
        rate = np.clip(rates[:, ues][:, :, servers], _USUAL_RATE / 10, _USUAL_RATE * 10)
        padded = Slots(trained, d, xi, tau, b, f, A, B, rate if trained.profile == "hetero" else None)
        scores = self.policy.scores(padded)[:, :tasks, :count]
        return Choice(match_pairs(scores, idle=False), self.policy.decide(padded).request[:, :count])
