"""`edgora bench virtual`: the tasks a second and the memory of runs in virtual time."""

import gc
import logging
import math
import resource
import time
from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import Annotated, Any, NamedTuple

import msgspec
import numpy as np
from msgspec.structs import replace

from edgora.deploy.scenario import Scenario, parse
from edgora.lab.policy_sim import run_virtual
from edgora.lab.policy_sim.run import VirtualRun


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


CITY = Case(1_000, phones=10_000, seconds=2, rate_per_s=10_000, slots=4, run_s=0.25, mobility="stand", platform="ideal")
"""The case in which policies are compared."""
_OWN = "edgora.lab.benchmarks.policies"
DECIDERS = {
    "no policy": ("", "any"),
    "own device policy": ("", f"{_OWN}:Sooner"),
    "device policy greedy": ("", "greedy"),
    "Edf": (f"{_OWN}:Edf", "any"),
    "Device-v0": ("", "any"),
}
"""The keys `policy` and `device.policy` of each. In `Device-v0` an agent decides."""
CASES = {
    "walking": CITY._replace(seconds=4, rate_per_s=1_000, mobility="walk"),
    "ideal": Case(4, phones=100, seconds=500, rate_per_s=200, slots=16, run_s=0.25, mobility="stand", platform="ideal"),
    "busy": Case(servers=4, phones=100, seconds=30, rate_per_s=200, slots=100, run_s=0.25, mobility="walk"),
    # The size of RayCloudSim's example with Topo4MEC 25N50E: 800 tasks of some 20 s each on 25 nodes, in 15 minutes.
    "sparse": Case(servers=25, phones=25, seconds=850, rate_per_s=0.94, slots=1, run_s=20, mobility="stand"),
    "large": Case(servers=64, phones=1_000, seconds=600, rate_per_s=1_000 / 60, slots=4, run_s=1, mobility="drive"),
}
_SPEED = 2_000_000
_CELL_M = 250


class VirtualSpeed(msgspec.Struct, frozen=True):
    case: Annotated[str, "case"]
    servers: Annotated[int, "servers"]
    phones: Annotated[int, "phones"]
    virtual_s: Annotated[int, "virtual s"]
    tasks: Annotated[int, "tasks"]
    missed: Annotated[int, "missed"]
    cpu_s: Annotated[float, "processor s"]
    tasks_per_s: Annotated[float, "tasks a second"]
    peak_mib: Annotated[int, "MiB"]
    """The most memory that the process has held, in this case or an earlier one."""
    share: float | None = None
    """For one of `DECIDERS`: its rate as a share of that without a policy."""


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
    return _speed(name, case, len(tasks), sum(task.missed for task in tasks), cpu_s)


def bench_deciders(case: Case = CITY) -> Iterator[VirtualSpeed]:
    """Run the same tasks with each of `DECIDERS`."""
    first = None
    for name in DECIDERS:
        if name == "Device-v0" and find_spec("gymnasium") is None:
            logging.getLogger(__name__).warning("Device-v0 is left out: it needs the extra `learn`")
            continue
        speed = bench_decider(name, case)
        first = first or speed
        yield replace(speed, share=round(speed.tasks_per_s / first.tasks_per_s, 4))


def bench_decider(name: str, case: Case = CITY) -> VirtualSpeed:
    """Run one of `DECIDERS`. Building the city and its tasks is not timed: it would bring all shares nearer to 1."""
    scenario, (policy, device_policy) = scenario_of(case), DECIDERS[name]
    # Phones are slow, because a task that stays on its phone is less work to simulate.
    device = replace(scenario.device, policy=device_policy, speed=_SPEED // 10)
    play = _step_through if name == "Device-v0" else _run_through
    return _speed(name, case, *play(replace(scenario, policy=policy, device=device)))


def _run_through(scenario: Scenario) -> tuple[int, int, float]:
    """Return the tasks, the missed ones, and the processor's seconds."""
    run = VirtualRun(scenario)
    gc.collect()  # an earlier run's garbage
    began_s = time.process_time()
    tasks = run.finish().tasks
    cpu_s = time.process_time() - began_s
    return len(tasks), sum(task.missed for task in tasks), cpu_s


def _step_through(scenario: Scenario) -> tuple[int, int, float]:
    """The same for an agent that takes the action with the least estimated time."""
    from edgora.lab.policy_sim.device_env import DeviceEnv  # only this case needs Gymnasium

    env = DeviceEnv(scenario)
    observation, info = env.reset(seed=scenario.seed)
    gc.collect()
    steps, is_over, began_s = 0, False, time.process_time()
    while not is_over:
        observation, _, is_over, _, info = env.step(np.int64(observation[:, 0].argmin()))
        steps += 1
    return steps, round(steps * info["figures"]["missed_share"]), time.process_time() - began_s


def _peak_bytes() -> int:
    """On Linux `ru_maxrss` begins at the peak of the parent process, so it serves only on macOS."""
    if (status := Path("/proc/self/status")).exists():
        return 1024 * int(status.read_text().partition("VmHWM:")[2].split()[0])
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss


def _speed(name: str, case: Case, tasks: int, missed: int, cpu_s: float) -> VirtualSpeed:
    return VirtualSpeed(
        case=name,
        servers=case.servers,
        phones=case.phones,
        virtual_s=case.seconds,
        tasks=tasks,
        missed=missed,
        cpu_s=round(cpu_s, 2),
        tasks_per_s=round(tasks / cpu_s),
        peak_mib=_peak_bytes() >> 20,
    )
