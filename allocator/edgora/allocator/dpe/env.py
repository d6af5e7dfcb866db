"""The environment `edgora/DPE-v0`: the agent picks each user's server.

The reward is the data processing efficiency (DPE) of that choice with optimal resources.
Symbols: p_max is a user's maximum power, d its data, and N0 the noise density; B and fs_max are the bandwidth and the
CPU frequency of each of the M servers.
"""

import numpy as np

from edgora.allocator.dpe.continuous import optimise_resources
from edgora.allocator.dpe.instance import draw, load
from edgora.allocator.dpe.model import Decision, Instance
from edgora.allocator.envs.association import AssociationEnv, ObservedInputs
from edgora.allocator.formats.arrays import Ints


class DpeEnv(AssociationEnv):
    draw = staticmethod(draw)

    def load(self, data: bytes) -> list[Instance]:
        return [load(data)]

    def observed_inputs(self, instance: Instance) -> ObservedInputs:
        snr = instance.gain * instance.p_max[:, None] / (instance.N0 * instance.B)
        return ObservedInputs(
            snr, instance.d, instance.B, instance.fs_max, np.zeros(instance.M)
        )  # the model has no trust

    def optimise_shares(self, instance: Instance, assoc: Ints) -> tuple[Decision, float]:
        decision = optimise_resources(instance.model, assoc).decision
        return decision, instance.model.dpe(decision)
