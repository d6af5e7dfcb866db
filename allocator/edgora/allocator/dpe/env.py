"""The environment `edgora/DPE-v0`: the agent picks each user's server. The reward is DPE with optimal resources."""

import numpy as np

from edgora.allocator.arrays import Ints
from edgora.allocator.dpe.continuous import continuous
from edgora.allocator.dpe.instance import Instance, draw
from edgora.allocator.dpe.model import Decision
from edgora.allocator.envs.association import AssociationEnv, Radio

__all__ = ["DpeEnv"]


class DpeEnv(AssociationEnv):
    def draw(self, seed: int, settings: dict[str, object]) -> Instance:
        return draw(seed, settings)

    def radio(self, instance: Instance) -> Radio:
        inst = instance
        return Radio(
            inst.gain * inst.p_max[:, None] / (inst.N0 * inst.B), inst.d, inst.B, inst.fs_max, np.zeros(inst.M)
        )

    def shared(self, instance: Instance, assoc: Ints) -> tuple[Decision, float]:
        decision = continuous(instance.model, assoc).decision
        return decision, instance.model.dpe(decision)
