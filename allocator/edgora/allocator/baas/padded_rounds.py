"""Plays live rounds with a flat network that was trained for another size, such as that of a training job's defaults."""

from dataclasses import dataclass

import numpy as np

from edgora.allocator.baas.model import Choice, Params, Slots
from edgora.allocator.baas.policies import FlatPolicy, Policy
from edgora.allocator.baas.solvers import match_pairs
from edgora.wire.errors import Refused

__all__ = ["PaddedPolicy"]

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
