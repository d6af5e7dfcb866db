"""Convert a live fleet into a dpe instance, and a solution into the resources of each UE.

DPE, the data processing efficiency, is a weight c times the bits processed per unit of cost. The cost is w_t
times the delay plus w_e times the energy. phi is the offloaded share of a UE's data, and eta the cycles per bit.
`model.Instance` and `model.Decision` explain the other symbols.
"""

from collections.abc import Sequence
from typing import Any

import numpy as np

from edgora.allocator.decisions import Resources, sharer_counts
from edgora.allocator.dpe.instance import make_instance
from edgora.allocator.dpe.model import Instance
from edgora.allocator.fleet.measured_objective import TaskMeans
from edgora.allocator.fleet.plan_arrays import PlanArrays
from edgora.allocator.fleet.plan_messages import PlanRequest


class DpePlans:
    """Implements `radio_plan.PlanConverter`."""

    def instance(self, request: PlanRequest) -> Instance:
        costs = request.costs
        fleet = PlanArrays(request)
        return make_instance(
            fleet.gain,
            fleet.data_bits,
            seed=request.seed,
            c_s=costs.c,
            c_u=costs.c,
            p_max=fleet.user_power,
            fu_max=fleet.user_clock,
            eta_u=fleet.eta,
            eta_s=fleet.eta,
            eta_b=costs.eta_b,
            kappa_u=fleet.user_kappa,
            B=fleet.bandwidth,
            fs_max=fleet.server_clock,
            kappa_s=fleet.server_kappa,
            t_chain=fleet.chain_s,
            N0=request.radio.noise_w_per_hz,
            omega_b=costs.omega_b,
            w_t=costs.w_t,
            w_e=costs.w_e,
            phi_min=request.phi_min,
            phi_max=request.phi_max,
        )

    def resources(self, request: PlanRequest, solution: Any) -> Resources:
        """Return each UE's resources. The model has no downlink, so a server's UEs share its power equally."""
        assoc = np.asarray(solution.assoc, dtype=np.int64)
        power = np.array([server.power_w for server in request.servers])
        arrays = {name: np.asarray(getattr(solution, name)) for name in ("phi", "gamma", "b", "fu", "fs")}
        return Resources(assoc=assoc, pu=np.asarray(solution.p), ps=power[assoc] / sharer_counts(assoc), **arrays)

    def reached(self, request: PlanRequest, ran: Sequence[TaskMeans]) -> float:
        """Return the DPE that a run achieved: the sum of every UE's local and offloaded ratio of bits to cost.

        `ran` holds the mean task of each UE.
        The blockchain delay is the planned one, because a task's wait for its block is not measured separately.
        """
        costs = request.costs
        eta = PlanArrays(request).eta
        total = 0.0
        for means in ran:
            planned = means.share
            bits = means.user.fuel / eta
            delay = means.seconds("upload") + means.seconds("run") + planned.chain_us / 1e6
            total += means.phi * bits / (costs.w_t * delay + costs.w_e * means.joules("upload", "run"))
            if "local" in means.delays_ms and means.phi < 1.0:
                local_cost = costs.w_t * means.seconds("local") + costs.w_e * means.joules("local")
                total += (1.0 - means.phi) * bits / local_cost
            else:  # nothing ran locally: use the ratio's limit, which depends only on the UE's CPU
                watts = means.user.compute_w * (planned.local_speed / means.user.clock) ** 3  # cubic in the speed
                total += planned.local_speed / eta / (costs.w_t + costs.w_e * watts)
        return costs.c * total


DPE_PLANS = DpePlans()
