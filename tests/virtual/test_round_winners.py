"""Who wins the rounds of the shipped scenarios. In real time, that also depends on how busy the machine is."""

from collections import Counter
from pathlib import Path

import pytest

from edgora.deploy.scenario import load
from edgora.lab.policy_sim.run import VirtualRun
from edgora.wire.market.events import RoundClosed


def winners(scenario: str, *settings: str) -> Counter[str]:
    run, closed = VirtualRun(load(Path(scenario), settings)), []
    run._platform.ledger.on(RoundClosed, closed.append)
    run.finish()
    return Counter("greedy" if each.winner is None else each.policy for each in closed)


@pytest.mark.slow
@pytest.mark.parametrize(("scenario", "policy"), [("paper-mta", "qlearning-explore"), ("paper-baas", "baas:ddqn")])
def test_a_papers_sole_policy_decides_every_round(scenario: str, policy: str) -> None:
    assert (load(Path(scenario)).policy, set(winners(scenario, "city.seconds=9", "fleet.tasks=12"))) == (
        policy,
        {"sole"},
    )


@pytest.mark.slow
@pytest.mark.parametrize(("scenario", "policy"), [("baas", "baas:pair-q"), ("papers", "exact")])
def test_the_preferred_policy_wins_rounds_against_its_rivals(scenario: str, policy: str) -> None:
    assert winners(scenario, "fleet.tasks=8")[policy] >= 1
