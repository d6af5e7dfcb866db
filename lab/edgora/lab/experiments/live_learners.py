"""Compares compose's three learners with simple policies, on the decisions that they meet there (papers.md).

    python -m edgora.lab.experiments.live_learners [FIRST_SEED]

It takes ten seeds, by default from 21 on. The readings were chosen on others: mta's is the one of its three with the
most utility on seeds 101 to 110. In each function, all policies meet the same inputs.
"""

import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from statistics import fmean

import numpy as np

from edgora.allocator.fleet.mining import SlotObservation
from edgora.allocator.live import LiveRound, propose_grants
from edgora.allocator.papers import load_part
from edgora.allocator.policies import policy_runner
from edgora.allocator.reproduce.item import spread
from edgora.deploy.scenario import Scenario, load
from edgora.lab.policy_sim import VirtualRun
from edgora.wire.market.work import PPM, GrantsInstance

LIVE = "live"
"""The name of the policy that the scenario has."""
_BUDGET_S = 60.0
"""So long that no result depends on the machine."""
_RACES, _SLOTS = 50, 200

Trial = Callable[[Scenario], dict[str, float]]


def round_utility(scenario: Scenario) -> dict[str, float]:
    """Return each policy's utility, in percent of the optimum, over the rounds of a run in virtual time."""
    named: Mapping[str, tuple[str, dict[str, float]]] = {
        LIVE: (scenario.policy, {}),
        "Table I": ("qlearning", {}),
        "authors' program": ("qlearning", {"rate": 0.9, "discount": 0.01}),
        "Algorithm 3": ("qlearning-explore", {}),
        "untrained, with the same help": ("greedy-noisy", {"epsilon": 0.1}),  # it explores as Algorithm 3 does
        "constant": ("associated", {}),
        **{name: (name, {}) for name in ("greedy", "random", "exact")},
    }
    policies = {name: policy_runner(solver, scenario.seed, options) for name, (solver, options) in named.items()}
    run, totals = VirtualRun(scenario), dict.fromkeys(policies, 0)
    while (instance := run.next_round()) is not None:
        live = LiveRound(instance)
        plans = {name: policy.propose(live, _BUDGET_S).plan for name, policy in policies.items()}
        for name, plan in plans.items():
            totals[name] += live.value(live.complete(plan))
        run.propose(live.allocation(plans[LIVE], None, scenario.policy, scenario.virtual.think_ms))
    return {name: 100 * total / totals["exact"] for name, total in totals.items()}


def race_reputation(scenario: Scenario) -> dict[str, float]:
    """Return the reputation that a race's winner is expected to have.

    Reputations are drawn from 0.5 to 1. Live they differ because the machine is busy, which virtual time leaves out.
    """
    params = scenario.work_params()
    assert params is not None
    races = np.random.default_rng(scenario.seed).integers(PPM // 2, PPM, (_RACES, scenario.sellers)).tolist()

    def reputation(name: str, **options: float) -> float:
        expected = []
        for number, trusts in enumerate(races):
            policy = policy_runner(name, _RACES * scenario.seed + number, options)
            grants = propose_grants(GrantsInstance(1, params, tuple(enumerate(trusts))), policy, _BUDGET_S).grants
            expected.append(fmean(trusts, [power for _, power in grants]) / PPM)
        return fmean(expected)

    rivals = {name: reputation(f"baas:{name}") for name in ("qlearning", "constant", "random", "exact")}
    # Reputation caps a grant, so asking the most for all already favours the better servers.
    rivals["constant, the most"] = reputation("baas:constant", request=100.0)
    return {LIVE: reputation(params.prefer), **rivals}


def mining_reward(scenario: Scenario) -> dict[str, float]:
    """Return a mining phone's mean reward in a slot. Its server is lightly loaded, as those of compose are."""
    mining = scenario.fleet.mining

    def reward(name: str) -> float:
        miner = load_part("privacy", "mining").create_miner(name, mining.beta)
        rng = np.random.default_rng(scenario.seed)
        is_good, waiting_kb, total = bool(rng.integers(2)), 0.0, 0.0
        for _ in range(_SLOTS):
            seen = SlotObservation(miner.draw_new_kb(rng), waiting_kb, channel_good=is_good, load_level=0)
            payoff = miner.payoff(seen, offloaded=miner.should_offload(seen))
            is_good, waiting_kb, total = is_good ^ miner.draw_channel_flip(rng), payoff.left_kb, total + payoff.reward
        return total / _SLOTS

    return {LIVE: reward(mining.policy), **{name: reward(name) for name in ("RLO", "EO", "NO", "random")}}


def compare(trial: Trial, seeds: range) -> dict[str, list[float]]:
    """Return each policy's value for each seed of the scenario `compose`."""
    rows = [trial(load(Path("compose"), {"seed": seed})) for seed in seeds]
    return {name: [row[name] for row in rows] for name in rows[0]}


def main(first_seed: int = 21) -> None:
    for trial in (round_utility, race_reputation, mining_reward):
        values = compare(trial, range(first_seed, first_seed + 10))
        print(f"{trial.__name__}: {spread(values[LIVE], ('.3f', '.3f')).text}")
        for name in list(values)[1:]:
            print(f"  {name}: {spread(np.subtract(values[name], values[LIVE]).tolist(), ('+.3f', '.3f')).text}")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
