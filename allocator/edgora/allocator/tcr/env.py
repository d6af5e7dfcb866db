"""The environment `edgora/TCR-v0`: the agent picks each user's server.

The reward is the trust-cost ratio (TCR) of that association with optimised resources.
"""

from edgora.allocator.envs.association import AssociationEnv, ObservedInputs
from edgora.allocator.formats.arrays import Ints
from edgora.allocator.tcr.instance import draw, load
from edgora.allocator.tcr.model import Decision, Instance
from edgora.allocator.tcr.resources import optimise_resources, to_decision

_FINAL_MU = 1e-6
"""The final barrier weight. It gives the objective to about 1e-6, in half the time of the default."""


class TcrEnv(AssociationEnv):
    draw = staticmethod(draw)

    def load(self, data: bytes) -> list[Instance]:
        return [load(data)]

    def observed_inputs(self, instance: Instance) -> ObservedInputs:
        snr = instance.gain * instance.pu_max[:, None] / (instance.params.N0 * instance.B)
        return ObservedInputs(snr, instance.d, instance.B, instance.fs_max, instance.score / (1.0 + instance.score))

    def optimise_shares(self, instance: Instance, assoc: Ints) -> tuple[Decision, float]:
        """Return the association's decision with optimised resources, and its TCR."""
        optimised = to_decision(instance, optimise_resources(instance, assoc[None], final_mu=_FINAL_MU), 0)
        return optimised, instance.model.terms(optimised).tcr
