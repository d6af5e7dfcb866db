"""`edgora bench virtual`: the tasks a second and the memory of runs in virtual time."""

import math
import resource
import sys
import time
from typing import Any, NamedTuple

import msgspec

from edgora.deploy.scenario import Scenario, parse
from edgora.deploy.virtual import run_virtual

__all__ = ["CASES", "Case", "VirtualSpeed", "bench_virtual", "scenario_of"]


class Case(NamedTuple):
    servers: int
    phones: int
    seconds: int
    rate_per_s: float
    slots: int
    run_s: float
    """How long a task of mean size computes."""
    mobility: str
    platform: str = "market"


CASES = {
    "ideal": Case(4, phones=100, seconds=500, rate_per_s=200, slots=16, run_s=0.25, mobility="stand", platform="ideal"),
    "busy": Case(servers=4, phones=100, seconds=30, rate_per_s=200, slots=100, run_s=0.25, mobility="walk"),
    # The size of RayCloudSim's example with Topo4MEC 25N50E: 800 tasks of some 20 s each on 25 nodes, in 15 minutes.
    "sparse": Case(servers=25, phones=25, seconds=850, rate_per_s=0.94, slots=1, run_s=20, mobility="stand"),
    "large": Case(servers=64, phones=1_000, seconds=600, rate_per_s=1_000 / 60, slots=4, run_s=1, mobility="drive"),
}
_SPEED = 2_000_000
_CELL_M = 250


class VirtualSpeed(msgspec.Struct, frozen=True):
    case: str
    servers: int
    phones: int
    virtual_s: int
    tasks: int
    missed: int
    cpu_s: float
    tasks_per_s: float
    peak_mib: int
    """The most memory that the process has held, in this case or an earlier one."""


def scenario_of(case: Case) -> Scenario:
    """Return a city with servers on a grid, in whose market the policy `greedy-global` decides every round."""
    side = math.ceil(math.sqrt(case.servers))
    servers = [
        {
            "speed": _SPEED,
            "slots": case.slots,
            "ask": 12 + index % 9,
            "delay_ms": 2,
            "x_m": _CELL_M * (index % side + 0.5),
            "y_m": _CELL_M * (index // side + 0.5),
        }
        for index in range(case.servers)
    ]
    fuel = round(case.run_s * _SPEED)
    workload = {
        "arrivals": {"model": "poisson", "rate_per_s": case.rate_per_s},
        "fuel": [fuel // 2, fuel * 3 // 2],
        "deadline_ms": round(5_000 + 4_000 * case.run_s),
        "price": [30, 60],
    }
    channel = {} if case.mobility == "stand" else {"shadowing": "log-normal", "fading": "rayleigh"}
    tables: dict[str, Any] = {
        "platform": case.platform,
        "policy": "greedy-global" if case.platform == "market" else "",
        "enforce": True,
        "servers": servers,
        "fleet": {"ues": case.phones, "area_m": side * _CELL_M},
        "city": {"seconds": case.seconds, "mobility": case.mobility, **channel},
        "workloads": [workload],
    }
    return parse(tables)


def bench_virtual(name: str) -> VirtualSpeed:
    """Run one of `CASES`."""
    case = CASES[name]
    began_s = time.process_time()
    tasks = run_virtual(scenario_of(case)).tasks
    cpu_s = time.process_time() - began_s
    peak_bytes = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return VirtualSpeed(
        case=name,
        servers=case.servers,
        phones=case.phones,
        virtual_s=case.seconds,
        tasks=len(tasks),
        missed=sum(task.missed for task in tasks),
        cpu_s=round(cpu_s, 2),
        tasks_per_s=round(len(tasks) / cpu_s),
        peak_mib=peak_bytes >> 20,
    )
