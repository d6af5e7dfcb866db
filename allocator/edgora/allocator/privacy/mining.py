"""Adapts the privacy model to a UE that mines.

The UE is one miner with one stream of data, so each of the model's axes (systems, miners, streams) has length 1.

Symbols: D1 is the new data, one of K sizes from D1_lo on in steps of `grid`. D0 is the buffered data and g the channel
(0 bad, 1 good). `level` is the server's background load, and `backlog` its unfinished work from earlier slots (steps
of time). E, L and P are energy, latency and privacy.
"""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from edgora.allocator import own_policies, registry
from edgora.allocator.fleet.mining import PlayedSlot, SlotObservation, SlotPayoff
from edgora.allocator.formats.policy_options import split_options
from edgora.allocator.learn.libraries import split_online
from edgora.allocator.learn.network import Arrays, read
from edgora.allocator.privacy.model import Instance, draw
from edgora.allocator.privacy.online import OnlineDrlo
from edgora.allocator.privacy.policies import Plan, Policy
from edgora.allocator.privacy.problem import LEARNERS, policy_of
from edgora.allocator.privacy.slot import State
from edgora.allocator.privacy.trained import load, load_shipped
from edgora.wire.errors import Refused

_BUDGET_S = 30.0
"""Time budget for a solver that has to compute or train its policy, seconds."""


class PrivacyMiner:
    """Implements `edgora.allocator.fleet.mining.Miner`."""

    def __init__(self, instance: Instance, policy: Policy) -> None:
        self.instance, self.policy = instance, policy
        self.bad_rate_share = instance.constants.r_0 / instance.constants.r_1
        """The radio's rate on a bad channel, as a fraction of its rate on a good one."""

    def draw_new_kb(self, rng: np.random.Generator) -> float:
        c = self.instance.constants
        return c.D1_lo + c.grid * float(rng.integers(0, c.K))

    def draw_channel_flip(self, rng: np.random.Generator) -> bool:
        """Draw whether the channel flips between good and bad. `sigma` is the probability that it stays."""
        return bool(rng.random() >= self.instance.constants.sigma)

    def should_offload(self, observation: SlotObservation) -> bool:
        return bool(self.policy.act(_to_state(observation)).item())

    def payoff(self, observation: SlotObservation, *, offloaded: bool) -> SlotPayoff:
        result = self.instance.model.slot(_to_state(observation), np.full((1, 1, 1), offloaded))
        return SlotPayoff(
            left_kb=result.D0.item(),
            privacy=result.P.item(),
            cost=result.cost.item(),
            reward=result.reward.item(),
            energy_mj=1000.0 * result.E.item(),
            latency_ms=1000.0 * result.L.item(),
        )

    def met_reward(self, slot: PlayedSlot) -> float:
        """Return the paper's reward with the measured latency. A puzzle that has failed takes at least the deadline."""
        assert slot.met_ms is not None
        payoff = self.payoff(slot.observation, offloaded=slot.offloaded)
        met_ms = max(slot.met_ms, 1000.0 * self.instance.constants.tau * slot.has_failed)
        return payoff.reward + self.instance.model.latency_price * (payoff.latency_ms - met_ms) / 1000.0

    def learn(self, slot: PlayedSlot) -> None:
        if isinstance(self.policy, OnlineDrlo) and slot.next_observation is not None:
            before, after = _to_state(slot.observation), _to_state(slot.next_observation)
            self.policy.learn(before, self.met_reward(slot), after, offloaded=slot.offloaded)


class PrivacyMiners:
    """Implements `edgora.allocator.fleet.mining.MinerFactory`."""

    baselines = ("NO", "EO", "myopic")  # offload nothing, offload everything, maximise the current slot's reward

    def create_miner(self, policy: str, beta: float) -> PrivacyMiner:
        """Create a miner with the named policy. `beta` is the weight of energy against latency.

        `policy` is a solver's name, `module:object`, `FILE.npz` or `job:ID`. A solver that learns uses the weights that ship
        with the package, if there are any. Otherwise the policy is computed or trained during this call.
        `DRLO learn=true` goes on learning.
        """
        instance = draw(0, {"beta": beta})  # seed 0, and defaults for the other settings
        policy, options = split_options(policy)
        online, others = split_online(options)
        if others:
            detail = f"a mining policy has no option {min(others)}"
            raise Refused(detail, field=min(others), fix="give only learn and library")
        weights = own_policies.trained_file(policy)
        if online is not None:
            return PrivacyMiner(instance, OnlineDrlo(instance, *_weights(policy, weights, instance), online))
        if weights is not None:
            return PrivacyMiner(instance, load(weights, instance)[0])
        pretrained = load_shipped(policy, instance) if policy in LEARNERS else None
        chosen = pretrained or policy_of(registry.policy("privacy", policy).propose(instance, _BUDGET_S))
        return PrivacyMiner(instance, chosen)

    def needs_training(self, policy: str, beta: float) -> bool:
        return policy in LEARNERS and load_shipped(policy, draw(0, {"beta": beta})) is None


def _weights(policy: str, file: Path | None, instance: Instance) -> tuple[Arrays | None, Mapping[str, Any]]:
    """Return the arrays and the header with which a policy begins to learn. Only DRLO is trained for that."""
    if file is not None:
        return read(file, "policy")
    if policy != "DRLO":
        return None, {}
    plan: Plan = registry.policy("privacy", policy).propose(instance, _BUDGET_S).plan
    return plan.arrays, plan.header


def _to_state(observation: SlotObservation) -> State:
    return State(
        D1=np.full((1, 1, 1), observation.new_kb),
        D0=np.full((1, 1, 1), observation.waiting_kb),
        g=np.full((1, 1), int(observation.channel_good)),
        level=np.full(1, observation.load_level),
        backlog=np.zeros(1),
    )


MINERS = PrivacyMiners()  # `paper.py` registers it by its import path
