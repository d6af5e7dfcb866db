"""Recomputes a paper's objective from the delays that tasks had under a plan for a fleet of simulated UEs.

The same formulas accept planned and measured delays, so that the two can be compared. In both cases the energy is
modelled: the power draw of radios and processors at the planned powers and clock rates, times their busy time.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from edgora.allocator import papers
from edgora.allocator.fleet.plan_messages import PlanRequest, PlanServer, PlanUser, UeShare
from edgora.wire.errors import EdgoraError


class TaskMeans(NamedTuple):
    """The mean of one UE's tasks under one plan."""

    user: PlanUser
    server: PlanServer
    share: UeShare  # the resources that the plan gives the UE
    phi: float
    """The fraction of the work that the server did."""
    delays_ms: Mapping[str, float]
    """Milliseconds by part: upload, run, download, local and total. A part that did not occur is omitted."""

    def seconds(self, part: str) -> float:
        return self.delays_ms.get(part, 0.0) / 1000.0

    def joules(self, *parts: str) -> float:
        """Return the modelled energy of these parts. A processor's power draw grows with the cube of its clock rate."""
        share, user, server = self.share, self.user, self.server
        watts = {
            "upload": share.power_up_uw / 1e6,
            "download": share.power_down_uw / 1e6,
            "local": user.compute_w * (share.local_speed / user.clock) ** 3,
            "run": server.compute_w * (share.speed / server.clock) ** 3,
        }
        return sum(watts[part] * self.seconds(part) for part in parts)


def achieved_objective(request: PlanRequest, task_means: Sequence[TaskMeans]) -> float | None:
    """Return the objective that the tasks achieved, or None if there are none or the paper cannot compute it."""
    try:
        plans = papers.load_part(request.policy.partition(":")[0], "plans", "policy")  # a policy is PAPER:SOLVER
    except EdgoraError:  # planning failed in the same way, and its fallback plan already reports the error
        return None
    compute_objective = getattr(plans, "reached", None)  # an optional method of `radio_plan.PlanConverter`
    return None if compute_objective is None or not task_means else float(compute_objective(request, task_means))
