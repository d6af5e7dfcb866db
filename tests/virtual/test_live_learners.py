"""How compose's learners stand against simple policies, as docs/papers.md reports it."""

import numpy as np
import pytest

from edgora.allocator.reproduce.verdict import exceeds
from edgora.lab.experiments.live_learners import LIVE, compare, mining_reward, race_reputation, round_utility
from sizes import sized

SEEDS = range(21, 21 + sized(4, 10))


@pytest.mark.slow
def test_q_learning_nearly_reaches_the_optimum_of_its_rounds() -> None:
    percent = compare(round_utility, SEEDS)
    assert np.mean(percent[LIVE]) > 98
    assert all(exceeds(percent[LIVE], percent[rival]) for rival in ("constant", "random", "greedy", "Table I"))


@pytest.mark.slow
def test_double_dqn_beats_even_grants_and_is_level_with_asking_the_most() -> None:
    reputation = compare(race_reputation, SEEDS)
    assert all(exceeds(reputation[LIVE], reputation[rival]) for rival in ("constant", "random"))
    assert reputation[LIVE] == pytest.approx(reputation["constant, the most"], abs=0.001)
    # The page reports this mean. On single seeds, Q-learning's table is up to 0.003 better or worse.
    assert np.mean(reputation[LIVE]) == pytest.approx(np.mean(reputation["qlearning"]), abs=0.001)


def test_the_miners_network_beats_the_table_both_constants_and_chance() -> None:
    reward = compare(mining_reward, SEEDS)
    assert all(exceeds(reward[LIVE], reward[rival]) for rival in ("RLO", "EO", "NO", "random"))
