"""What other policies would do with a scenario. A live platform follows one, so its page shows the others from here."""

import time

import numpy as np
from msgspec.structs import replace

from edgora.allocator.learn.intervals import mean
from edgora.board.settings import Rival
from edgora.deploy.scenario import Scenario
from edgora.lab.policy_sim.run import VirtualRun

_BASELINES = ("exact", "greedy-global", "random")
_SEEDS = range(1, 11)
_PATIENCE_S = 15.0
"""Processor time. No further seed is begun after it, once two have given an interval."""


def compare_rivals(scenario: Scenario) -> tuple[Rival, ...]:
    """Run the scenario's own policy, which comes first, and the baselines on the same seeds. Raises PolicyError."""
    missed: dict[str, list[float]] = {policy: [] for policy in (scenario.policy, *_BASELINES)}
    end_s = time.process_time() + _PATIENCE_S
    for done, seed in enumerate(_SEEDS):
        if done >= 2 and time.process_time() > end_s:
            break
        for policy, shares in missed.items():
            shares.append(
                VirtualRun(replace(scenario, policy=policy, seed=seed)).finish().figures()["missed_share"] or 0.0
            )
    rivals = []
    for policy, shares in missed.items():
        difference = mean(np.subtract(shares, missed[scenario.policy]))
        margin = (difference.mean if difference.high is None else difference.high) - difference.mean
        rivals.append(Rival(policy, len(shares), mean(shares).mean, difference.mean, margin))
    return tuple(rivals)
