"""Policies of BaaS grant hash power in live work rounds (market.md 11)."""

import numpy as np
import pytest

from edgora.allocator.live import propose_grants
from edgora.allocator.policies import live_policy
from edgora.market.mining import grants
from edgora.wire.errors import Refused
from edgora.wire.market.work import GrantsInstance, WorkParams

TRUSTED = ((0, 1_400_000), (2, 900_000), (3, 1_100_000), (7, 400_000))
INSTANCE = GrantsInstance(5, WorkParams(best_ppm=1_500_000), TRUSTED)


def score(name: str, instance: GrantsInstance = INSTANCE) -> int:
    proposal = propose_grants(instance, live_policy(name), 5.0)
    return grants.check_proposal(instance.params, instance.trusted, proposal)


def test_exact_finds_the_best_grants_and_no_policy_better_ones():
    """It fills up by falling reputation. What whole numbers leave over is less than one for each server."""
    best = 94 * 1_400_000 + 78 * 1_100_000 + 48 * 900_000 + 20 * 400_000
    found = score("baas:exact")
    assert best - 4 * 1_400_000 <= found <= best
    built_in = grants.score(grants.built_in_grants(INSTANCE.params, TRUSTED), TRUSTED)
    assert found > built_in
    for name in (
        "baas:priced",
        "baas:pair-q",
        "baas:struct-ddqn",
        "baas:greedy",
        "baas:random",
        "baas:ga",
        "baas:ddqn",
    ):
        assert 0 < score(name) <= best


@pytest.mark.parametrize("params", [WorkParams(least=1, mean=2, greatest=3), WorkParams(least=5, mean=5, greatest=5)])
def test_grants_keep_other_limits_too(params):
    score("baas:exact", GrantsInstance(1, params, TRUSTED))


@pytest.mark.parametrize("name", ["exact", "greedy-global"])
def test_policies_that_grant_nothing_say_so(name):
    with pytest.raises(Refused):
        score(name)


@pytest.mark.parametrize("servers", [2, 4, 7])
def test_the_double_dqn_grants_by_reputation_whatever_the_number_and_order_of_servers(servers):
    reputations = [1_000_000 - 100_000 * rank for rank in range(servers)]
    listed, reversed_ = (
        [
            power
            for _, power in propose_grants(
                GrantsInstance(1, WorkParams(), tuple(enumerate(each))), live_policy("baas:ddqn"), 5.0
            ).grants
        ]
        for each in (reputations, reputations[::-1])
    )
    assert listed == reversed_[::-1]
    assert listed[0] > listed[-1]


class Even:
    def propose(self, instance, budget_s):
        assert len(TRUSTED) == instance.params.M
        return {"assign": np.full(4, -1), "request": np.full(4, 40.0)}


def test_a_users_policy_is_asked_as_in_solve():
    proposal = propose_grants(INSTANCE, live_policy(f"baas:{__name__}:Even"), 5.0)
    assert proposal.grants == ((0, 40), (2, 40), (3, 40), (7, 40))


@pytest.mark.parametrize("name", ["baas:exact", "baas:priced", "baas:random"])
def test_equal_reputations_get_equal_grants(name):
    trusted = ((0, 1_000_000), (1, 600_000), (2, 1_000_000), (3, 1_000_000))
    powers = dict(propose_grants(GrantsInstance(1, WorkParams(), trusted), live_policy(name), 5.0).grants)
    assert powers[0] == powers[2] == powers[3]
    assert name == "baas:random" or powers[1] < powers[0]
