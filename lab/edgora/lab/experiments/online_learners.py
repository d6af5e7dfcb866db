"""Compares frozen and learning agents in virtual runs whose servers slow down halfway (docs/benchmarks.md).

    python -m edgora.lab.experiments.online_learners [FIRST_SEED]

It takes ten seeds, by default from 101 on. The runs were designed on seed 1. `NO` never sends a puzzle.
"""

import sys
from pathlib import Path
from statistics import fmean

import msgspec
import numpy as np

from edgora.allocator.reproduce.item import spread
from edgora.deploy.scenario import load
from edgora.lab.policy_sim import VirtualRun

_HALF_S = 600
_HALF_SLOTS = 200

Halves = dict[str, list[float]]
"""Each figure's mean before and after the change."""


def baas(policy: str, seed: int) -> Halves:
    """The fastest server of `rush` falls to a third of its advertised speed, under the short tasks alone."""
    query = load(Path("rush"), {}).workloads[0]
    changes = {"seed": seed, "policy": policy, "city.seconds": 2 * _HALF_S}
    run = VirtualRun(msgspec.structs.replace(load(Path("rush"), changes), workloads=(query,)))
    run.slow_down(0, 3, at_s=_HALF_S)
    tasks = run.finish().tasks
    halves = [[task for task in tasks if (task.arrival_ms >= 1000 * _HALF_S) == is_after] for is_after in (False, True)]
    return {
        "latency, ms": [fmean(task.latency_ms for task in half if task.latency_ms is not None) for half in halves],
        "missed, %": [100 * fmean(task.missed for task in half) for half in halves],
    }


def privacy(policy: str, seed: int) -> Halves:
    """All servers of `paper-privacy` fall to the speed of a phone."""
    changes = {"seed": seed, "fleet.mining.policy": policy, "fleet.mining.slots": 2 * _HALF_SLOTS}
    scenario = load(Path("paper-privacy"), changes)
    run, factor = VirtualRun(scenario), scenario.virtual.processor_speed / scenario.fleet.mining.clock
    for server in range(scenario.sellers):
        run.slow_down(server, factor, at_s=_HALF_SLOTS * scenario.fleet.mining.slot_ms / 1000)
    run.finish()
    assert run.miners is not None
    figures = {"reward": run.miners.met_rewards(), "sent, %": [100.0 * slot.offloaded for slot in run.miners.played]}
    return {name: [*map(fmean, np.array_split(values, 2))] for name, values in figures.items()}


def main(first_seed: int = 101) -> None:
    trials = {baas: ("baas:ddqn", "baas:ddqn learn=true"), privacy: ("DRLO", "DRLO learn=true", "NO")}
    for trial, policies in trials.items():
        runs = [[trial(policy, seed) for seed in range(first_seed, first_seed + 10)] for policy in policies]
        for name in runs[0][0]:
            for half, when in enumerate(("before", "after")):
                frozen, *others = np.array([[run[name][half] for run in of_policy] for of_policy in runs])
                print(f"{name}, {when}: {policies[0]} {frozen.mean():.2f}")
                for policy, values in zip(policies[1:], others, strict=True):
                    print(f"  {policy}: {spread((values - frozen).tolist(), ('+.2f', '.2f')).text}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
