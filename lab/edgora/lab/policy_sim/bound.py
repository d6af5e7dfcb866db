"""The most utility that any policy could earn in a simulated run, even if it knew all tasks and speeds beforehand.

Only computing takes time here: radios, links, rounds and audits are free, and so is forwarding.
"""

import numpy as np

from edgora.allocator.hindsight import schedule_bound
from edgora.city.settings import MIN_FUEL
from edgora.deploy.scenario import Scenario
from edgora.lab.policy_sim.errands import errands_of
from edgora.market.model.rules import GWEI
from edgora.wire.errors import Refused


def check_bounded(scenario: Scenario) -> None:
    """Raise Refused unless the scenario alone fixes each task's work and value, and each server's speed."""
    obstacles = {
        "enforce": not (scenario.enforce and scenario.is_paced),
        "device.policy": scenario.phones_decide,
        "fleet.allocation": scenario.fleet.allocation,
        "servers.*.pricing": any(server.pricing for server in scenario.servers),
        "workloads.*.channel": any(workload.channel for workload in scenario.workloads),
    }
    for key, is_obstacle in obstacles.items():
        if is_obstacle:
            fix = "state each server's speed, and enforce = true" if key == "enforce" else "leave that key out"
            raise Refused(f"the bound does not hold with this scenario's {key}", field=key, fix=fix)


def utility_bound(scenario: Scenario) -> float:
    """Return the bound in gwei. Raises Refused."""
    check_bounded(scenario)
    servers = [scenario.server(index) for index in range(scenario.sellers)]
    asks = [server.fine_ask for server in servers]
    rows = [
        (errand.job.at_ms, errand.job.deadline_ms, errand.job.fuel, errand.fuel_used, errand.fine_price(asks))
        for errand in errands_of(scenario, scenario.build_city())
        if errand.fate == "settle" and errand.job.at_ms >= 1000 * scenario.city.warmup_s
    ]
    arrival_ms, allowed_ms, fuel, fuel_used, bid = np.array(rows, np.float64).reshape(-1, 5).T
    terms = [(server.fine_ask, server.speed, server.run_factor, server.slots, server.capacity) for server in servers]
    ask, speed, slowdown, slots, capacity = np.array(terms, np.float64).T[..., None]
    if scenario.platform == "ideal":  # there, any task fits into a slot
        capacity[:] = np.inf
    else:
        fuel = np.maximum(fuel, MIN_FUEL)
    value, share = fuel * (bid - ask) / GWEI, np.maximum(1 / slots, fuel / capacity)
    return schedule_bound(value, 1000 * fuel_used * slowdown / speed, share, arrival_ms, arrival_ms + allowed_ms)
