"""How compose's learners stand against simple policies, as docs/papers.md reports it."""

import numpy as np
import pytest

from edgora.allocator.reproduce.verdict import exceeds
from edgora.lab.experiments.live_learners import LIVE, compare, mining_reward, race_reputation, round_utility
from support.plugins.sizes import sized

ALL_SEEDS = range(21, 31)
SEEDS = sized(ALL_SEEDS[:4], ALL_SEEDS)


@pytest.mark.slow
@pytest.mark.needs("half a minute to train a learner")
def test_q_learning_nearly_reaches_the_optimum_of_its_rounds() -> None:
    percent = compare(round_utility, ALL_SEEDS)  # `random` varies too much for fewer
    assert np.mean(percent[LIVE]) > 98
    assert all(exceeds(percent[LIVE], percent[rival]) for rival in ("constant", "random", "greedy", "Table I"))


@pytest.mark.slow
def test_double_dqn_closes_half_of_the_gap_between_asking_the_most_and_the_optimum() -> None:
    reputation = compare(race_reputation, SEEDS)
    assert all(exceeds(reputation[LIVE], reputation[rival]) for rival in ("constant", "random"))
    for own, constant, best in zip(*(reputation[name] for name in (LIVE, "constant, the most", "exact")), strict=True):
        assert (constant + best) / 2 <= own <= best


def test_the_miners_network_beats_the_table_both_constants_and_chance() -> None:
    reward = compare(mining_reward, SEEDS)
    assert all(exceeds(reward[LIVE], reward[rival]) for rival in ("RLO", "EO", "NO", "random"))
