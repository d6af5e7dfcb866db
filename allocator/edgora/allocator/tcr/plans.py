"""Convert a live fleet into a tcr instance, and a solution into the resources of each UE.

TCR is the trust-cost ratio, the objective of the tcr paper. `model.Params` and `model.Instance` explain the symbols.
Fuel takes the place of the model's CPU cycles.
"""

import math
from collections.abc import Sequence
from typing import Any

import numpy as np

from edgora.allocator.decisions import Resources
from edgora.allocator.fleet.measured_objective import TaskMeans
from edgora.allocator.fleet.plan_arrays import PlanArrays
from edgora.allocator.fleet.plan_messages import PlanRequest
from edgora.allocator.formats.arrays import read_decision
from edgora.allocator.tcr.instance import make_instance
from edgora.allocator.tcr.model import PROFILES, Instance, Params

_FUEL_PER_RESULT_BIT = 1e-6
"""Fuel per returned bit on the UE. Opening a result is not metered, but the model needs a positive number."""


class TcrPlans:
    """The conversions that let the tcr solvers plan a fleet (`radio_plan.PlanConverter`)."""

    def instance(self, request: PlanRequest) -> Instance:
        costs = request.costs
        profile = PROFILES["chain"]  # a variant of the model; it sets the two switches in `params`
        fleet = PlanArrays(request)
        users = len(request.users)
        servers = len(request.servers)
        fuel_per_bit = fleet.eta
        omega_r = sum(user.output_bits for user in request.users) / sum(user.bits for user in request.users)
        params = Params(
            profile="chain" if profile.phi_min == request.phi_min else "custom",
            N=users,
            M=servers,
            N0=request.radio.noise_w_per_hz,
            block_bits=8.0 * costs.block_octets,
            omega_b=costs.omega_b,
            omega_r=omega_r,
            w_t=costs.w_t,
            w_e=costs.w_e,
            v1=costs.v1,
            v2=costs.v2,
            phi_min=request.phi_min,
            phi_max=request.phi_max,
            ut_on_user=profile.ut_on_user,
            fin_on_server=profile.fin_on_server,
        )
        arrays = {
            "gain": fleet.gain,
            "d": fleet.data_bits,
            "score": np.array([server.score for server in request.servers]),
            "B": fleet.bandwidth,
            "ps_max": fleet.server_power,
            "fs_max": fleet.server_clock,
            "pu_max": fleet.user_power,
            "fu_max": fleet.user_clock,
            "eta_u": np.full(users, fuel_per_bit),
            # `make_instance` requires omega_r * eta_r <= eta_u.
            "eta_r": np.full(users, min(_FUEL_PER_RESULT_BIT, fuel_per_bit / max(omega_r, 1.0))),
            "eta_s": np.full(servers, fuel_per_bit),
            "eta_b": np.full(servers, costs.eta_b),
            "kappa_u": fleet.user_kappa,
            "kappa_s": fleet.server_kappa,
            "wire": fleet.link_rates,
            "verify": np.full(servers, costs.verify_fuel),
            "pos_u": [user.position_m for user in request.users],
            "pos_s": [server.position_m for server in request.servers],
        }
        return make_instance(request.seed, params, arrays)

    def resources(self, request: PlanRequest, solution: Any) -> Resources:
        return read_decision(Resources, solution, len(request.users), len(request.servers))

    def reached(self, request: PlanRequest, ran: Sequence[TaskMeans]) -> float:
        """Return the TCR that a run achieved, from the UEs' shares, the longest delay and the total energy."""
        costs = request.costs
        trust = 0.0
        for _, server, share, *_ in ran:
            radio_share = share.bandwidth_hz / server.bandwidth_hz + share.power_down_uw / 1e6 / server.power_w
            trust += costs.v1 * math.log1p(costs.v2 * (radio_share + share.clock / server.clock + server.score))
        delay = max(means.seconds("total") for means in ran)
        energy = sum(means.joules("upload", "run", "download", "local") for means in ran)
        return trust / (costs.w_t * delay + costs.w_e * energy)


TCR_PLANS = TcrPlans()
