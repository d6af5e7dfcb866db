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
        e = instance
        return Radio(e.gain * e.p_max[:, None] / (e.N0 * e.B), e.d, e.B, e.fs_max, np.zeros(e.M))

    def shared(self, instance: Instance, assoc: Ints) -> tuple[Decision, float]:
        found = continuous(instance.model, assoc).decision
        return found, instance.model.dpe(found)
