"""The privacy paper's model for one UE that mines: one miner with one stream."""

import numpy as np

from edgora.allocator import registry
from edgora.allocator.mining import Payoff, Seen
from edgora.allocator.privacy.model import Instance, State, draw
from edgora.allocator.privacy.policies import Policy
from edgora.allocator.privacy.problem import LEARNERS, planned
from edgora.allocator.privacy.trained import shipped

__all__ = ["MINERS", "PrivacyMiner", "PrivacyMiners"]

_BUDGET_S = 30.0
"""Time for a solver that makes its policy now, seconds."""


class PrivacyMiner:
    """See `mining.Miner`."""

    def __init__(self, instance: Instance, policy: Policy) -> None:
        self._instance, self._policy = instance, policy
        self.bad_rate = instance.constants.r_0 / instance.constants.r_1

    def new_kb(self, rng: np.random.Generator) -> float:
        c = self._instance.constants
        return c.D1_lo + c.grid * float(rng.integers(0, c.K))

    def turns(self, rng: np.random.Generator) -> bool:
        return bool(rng.random() >= self._instance.constants.sigma)

    def sends(self, seen: Seen) -> bool:
        return bool(self._policy.act(_state(seen)).item())

    def outcome(self, seen: Seen, *, sent: bool) -> Payoff:
        found = self._instance.model.slot(_state(seen), np.full((1, 1, 1), sent))
        return Payoff(
            found.D0.item(),
            found.P.item(),
            found.cost.item(),
            found.reward.item(),
            energy_mj=1000.0 * found.E.item(),
            latency_ms=1000.0 * found.L.item(),
        )


class PrivacyMiners:
    """See `mining.Miners`."""

    compared = ("NO", "EO", "myopic")

    def miner(self, policy: str, beta: float) -> PrivacyMiner:
        """A learner's name stands for its weights in the package.

        Any other solver or `module:object` makes its policy now.
        """
        instance = draw(0, {"beta": beta})
        ready = shipped(policy, instance) if policy in LEARNERS else None
        return PrivacyMiner(instance, ready or planned(registry.policy("privacy", policy).propose(instance, _BUDGET_S)))


def _state(seen: Seen) -> State:
    return State(
        D1=np.full((1, 1, 1), seen.new_kb),
        D0=np.full((1, 1, 1), seen.waiting_kb),
        g=np.full((1, 1), int(seen.good)),
        level=np.full(1, seen.level),
        backlog=np.zeros(1),
    )


MINERS = PrivacyMiners()
