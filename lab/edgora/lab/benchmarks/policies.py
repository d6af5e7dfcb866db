"""The policies that `edgora bench virtual` measures. They are written as a user would write them."""

import numpy as np

from edgora.allocator.live import LiveRound
from edgora.allocator.table import Plan
from edgora.city.choices import Answer, DeviceView


class Sooner:
    """A device policy: the phone or its own server, whichever should have the result sooner."""

    def decide(self, task: DeviceView) -> Answer:
        return "here" if task.estimate_ms("here") < task.estimate_ms("edge") else "edge"


class Edf:
    """The first policy of policies.md: the most urgent task takes the server that ends it soonest."""

    def propose(self, instance: LiveRound, budget_s: float) -> Plan:  # noqa: ARG002 - the signature of every policy
        table = instance.table
        plan = table.rejected()
        left, weights = table.room.copy(), table.weights()
        for task in np.argsort(instance.deadline, kind="stable"):
            fits = table.feasible[:, task] & (weights[:, task] <= left)
            if fits.any():
                server = np.where(fits, instance.time[:, task], np.inf).argmin()
                plan[task] = server
                left[server] -= weights[server, task]
        return plan
