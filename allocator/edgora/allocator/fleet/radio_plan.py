"""Plans a fleet of simulated UEs: each UE's server, offloaded share, bandwidth, transmit powers and clock rates.

The request and the plan are plain data (`plan_messages`). The request names a policy as `PAPER:SOLVER`. The paper's
`PlanConverter` makes an instance of it, the registry solves that, and the problem's `score` checks the solution.

If the policy fails or its solution breaks a constraint, each UE is assigned to its nearest server, and each server's
resources are shared equally. `RadioPlan.fallback` then gives the reason.

Symbols (`Resources`): `assoc` is the UE's server, `phi` the offloaded share, `b` the bandwidth. `pu` and `ps` are the
transmit powers of UE and server, `fu` and `fs` their clock rates, and `gamma` is the share of `fs` that processes data;
the rest makes blocks. A bit of data takes `eta` fuel to process, and `omega_b * eta_b` fuel to put into a block.
"""

import time
from collections.abc import Callable
from typing import Any, Protocol

import msgspec
import numpy as np

from edgora.allocator import papers, registry
from edgora.allocator.decisions import Resources, sharer_counts
from edgora.allocator.fleet.plan_arrays import PlanArrays
from edgora.allocator.fleet.plan_messages import PPM, Delays, PlanRequest, RadioPlan, UeShare
from edgora.allocator.radio import shannon
from edgora.wire.errors import EdgoraError

_MICRO = 1_000_000
_FAILED = "failed"
_INVALID = "broke the rules"
_GAVE_UP = "program_failed"
"""The code of a convex solver's error at its time limit, among others. To import the class would load cvxpy."""


class PlanConverter(Protocol):
    """The conversions that a paper provides so that its solvers can plan a fleet."""

    def instance(self, request: PlanRequest) -> Any:
        """Convert the request to an instance of the paper's problem. Raises Refused for values outside the model."""
        ...

    def resources(self, request: PlanRequest, solution: Any) -> Resources:
        """Convert a solution of that instance to the resources of each UE."""
        ...

    # `measured_objective` calls an optional method `reached`, which returns the objective that finished tasks achieved.


def instance_of(request: PlanRequest) -> Any:
    """Return the instance that the request's policy would solve. Raises NotFound or Refused."""
    return _converter(request).instance(request)


def _converter(request: PlanRequest) -> PlanConverter:
    converter: PlanConverter = papers.load_part(request.policy.partition(":")[0], "plans", "policy")
    return converter


def solve_plan(request: PlanRequest, clock: Callable[[], float] | None = None) -> RadioPlan:
    """Return the policy's plan, or the fallback plan with its reason. `clock` measures the solver's budget.

    Raises Refused or NotFound if the request itself is invalid: it names an unknown policy or setting, or has values
    outside the paper's model.
    """
    problem, _, solver = request.policy.partition(":")
    started = time.monotonic()
    try:
        converter = _converter(request)
    except papers.UnusablePaper as error:
        return fallback_plan(request, error.detail)
    instance = converter.instance(request)
    # Called only for its errors: an unknown solver or setting is refused, and gets no fallback plan.
    registry.policy(problem, solver, seed=request.seed, settings=request.settings)
    try:
        solution = registry.solve(
            problem,
            solver,
            instance,
            seed=request.seed,
            time_limit_s=request.budget_s,
            settings=request.settings,
            clock=clock,
        )
        score = registry.problem(problem).score(instance, solution)
    except Exception as error:  # a solver's libraries may raise anything, and the fleet needs a plan
        wall_s = time.monotonic() - started
        detail = error.detail if isinstance(error, EdgoraError) else f"{type(error).__name__}: {error}"
        is_late = isinstance(error, EdgoraError) and error.code == _GAVE_UP and wall_s >= request.budget_s
        what = f"had no plan within {request.budget_s:g} s" if is_late else _FAILED
        return fallback_plan(request, f"{request.policy} {what}: {detail}"[:300], wall_s)
    if not score.holds:
        reason = f"{request.policy} {_INVALID} of {problem}: {'; '.join(score.problems)}"
        return fallback_plan(request, reason[:300], time.monotonic() - started)
    info = solution.info or {}
    return RadioPlan(
        policy=request.policy,
        ues=_shares(request, PlanArrays(request), converter.resources(request, solution)),
        objective=solution.objective,
        bound=solution.bound,
        status=str(info.get("status", "done")),
        wall_s=solution.wall_s,
    )


def has_failed(plan: RadioPlan) -> bool:
    """Return whether the plan is a fallback because its policy raised an exception or broke a constraint."""
    return plan.fallback.startswith((f"{plan.policy} {_FAILED}:", f"{plan.policy} {_INVALID}"))


def fallback_plan(request: PlanRequest, reason: str, wall_s: float = 0.0) -> RadioPlan:
    """Return the fallback plan: each UE uses its nearest server (ties by id), whose resources are shared equally."""
    arrays = PlanArrays(request)
    costs = request.costs
    by_id = np.argsort([s.id for s in request.servers], kind="stable")
    assoc = by_id[np.argmin(arrays.distance[:, by_id], axis=1)]
    users = len(assoc)
    load = sharer_counts(assoc)
    # This split of a server's clock between data and blocks minimises the sum of the two times.
    gamma = 1.0 / (1.0 + np.sqrt(costs.omega_b * costs.eta_b / arrays.eta))
    resources = Resources(
        assoc=assoc,
        phi=np.full(users, min(max(0.5, request.phi_min), request.phi_max)),  # half, as far as the range allows
        gamma=np.full(users, gamma),
        b=arrays.bandwidth[assoc] / load,
        pu=arrays.user_power,
        ps=arrays.server_power[assoc] / load,
        fu=arrays.user_clock,
        fs=arrays.server_clock[assoc] / load,
    )
    return RadioPlan(
        policy=request.policy,
        ues=_shares(request, arrays, resources),
        objective=None,
        bound=None,
        status="fallback",
        wall_s=wall_s,
        fallback=reason,
    )


# ---- from arrays to integers -----------------------------------------------------------------------------------------


def _shares(request: PlanRequest, arrays: PlanArrays, resources: Resources) -> tuple[UeShare, ...]:
    return tuple(_share(request, arrays, resources, n) for n in range(len(request.users)))


def _share(request: PlanRequest, arrays: PlanArrays, plan: Resources, n: int) -> UeShare:
    # Round the resources of user n, who is on server m, to integer units. `reasons` says where they depart from `plan`.
    user = request.users[n]
    m = int(plan.assoc[n])
    server = request.servers[m]
    gain = float(arrays.gain[n, m])
    reasons: list[str] = []
    phi_ppm = min(max(round(float(plan.phi[n]) * PPM), 0), PPM)
    if not user.splittable and phi_ppm < PPM:
        reasons.append(f"phi {plan.phi[n]:.3f} becomes 1: its tasks cannot be split")
        phi_ppm = PPM
    data_speed = plan.gamma[n] * plan.fs[n]
    block_speed = (1.0 - plan.gamma[n]) * plan.fs[n]
    speed = max(1, int(data_speed))
    if speed > server.speed:
        reasons.append(f"its share of {speed:,} fuel/s is more than a slot of server {server.id} gives")
        speed = server.speed
    band, up_uw, down_uw = (max(1, int(x)) for x in (plan.b[n], _MICRO * plan.pu[n], _MICRO * plan.ps[n]))
    noise = request.radio.noise_w_per_hz * band
    costs = request.costs
    bits = phi_ppm / PPM * user.bits
    block_s_per_bit = costs.omega_b * costs.eta_b / max(1.0, float(block_speed))
    if request.enforce:  # both times grow with the task, so one pace stands for the two
        speed, block_s_per_bit = max(1, int(1 / (1 / speed + block_s_per_bit / arrays.eta))), 0.0
    share = UeShare(
        ue=user.ue,
        server=server.id,
        phi_ppm=phi_ppm,
        bandwidth_hz=band,
        power_up_uw=up_uw,
        power_down_uw=down_uw,
        rate_up=_rate(band, gain * up_uw / _MICRO / noise),
        rate_down=_rate(band, gain * down_uw / _MICRO / noise),
        speed=speed,
        local_speed=max(1, int(plan.fu[n])),
        clock=int(plan.fs[n]),
        # The time to propagate and verify the block, plus the time to make it.
        chain_us=round(_MICRO * (float(arrays.chain_s[m]) + bits * block_s_per_bit)),
        reasons=tuple(reasons),
        expected_ms=Delays(0.0, 0.0, 0.0, 0.0, 0.0),  # replaced below, once `share.delays` can be called
    )
    return msgspec.structs.replace(share, expected_ms=share.delays(user.bits, user.fuel, user.output_bits))


def _rate(band: float, snr: float) -> int:
    return max(1, int(shannon(band, snr)))
