"""Lies over many tasks among seven validators. tests/sim/test_cheats.py has those among four."""

import pytest

from edgora.lab.protocol_sim.market.strategies import STRATEGIES, UNSEARCHED, compare_strategies
from edgora.lab.protocol_sim.market.time_strategies import TIME_STRATEGIES, compare_time_strategies
from edgora.wire.versions import NEWEST_VERSION

[JUST_SLOW] = (each for each in TIME_STRATEGIES if each.name == "says that every run was just slow")


@pytest.mark.slow
@pytest.mark.parametrize(("version", "strategies"), [(3, STRATEGIES), (4, UNSEARCHED)])
def test_lying_earns_less_than_honest_work(version, strategies):
    # Fines fall as audits rise, so a lie is worth the same on average. But a short run then depends less on luck.
    honest, *lies = compare_strategies(tasks=70, audit_bps=2_000, version=version, strategies=strategies)
    assert honest.gain > 0
    assert {o.strategy for o in lies if o.gain >= o.honest} == set()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("version", "strategies"),
    [(5, TIME_STRATEGIES), (NEWEST_VERSION, [s for s in TIME_STRATEGIES if not s.has_user and s != JUST_SLOW])],
)
def test_lies_about_time_and_verification_earn_less_than_honest_work(version, strategies):
    # To overcharge one's own user is not fined, and gains nothing on average. In one run its sign follows the draws of
    # audits, which change with the version in the genesis document.
    honest, *lies = compare_time_strategies(version=version, strategies=strategies)
    assert (honest.gain > 0, honest.fined, honest.caught) == (True, 0, 0)
    assert {o.strategy: o.gain - o.honest for o in lies if o.gain >= o.honest} == {}


@pytest.mark.slow
@pytest.mark.needs("half a minute for many seeds")
def test_to_call_every_run_just_slow_gains_nothing_over_many_seeds():
    """It is not fined either, so in one run its sign follows the draws of audits."""
    outcomes = [compare_time_strategies(seed, strategies=[JUST_SLOW])[0] for seed in range(1, 25)]
    assert sum(outcome.gain - outcome.honest for outcome in outcomes) < 0


def test_under_the_first_rules_and_stakes_lies_paid():
    """So the simulation can tell."""
    chosen = [s for s in STRATEGIES if s.name in {"claims all fuel", "makes results up", "copies when it audits"}]
    outcomes = compare_strategies(tasks=100, version=1, stake=10**15, strategies=chosen)
    assert [o.strategy for o in outcomes if o.gain > o.honest] == [s.name for s in chosen]
