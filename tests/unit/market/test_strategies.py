"""No lie that we know earns more than honest work."""

from edgora.simulation.market.strategies import STRATEGIES, compare_strategies


def test_lying_earns_less_than_honest_work():
    # Fines fall as audits rise, so a lie is worth the same on average. But a short run then depends less on luck.
    honest, *lies = compare_strategies(tasks=60, audit_bps=4_000)
    assert honest.gain > 0
    assert {o.strategy: o.gain - o.honest for o in lies if o.gain >= o.honest} == {}


def test_under_the_first_rules_and_stakes_lies_paid():
    """So the simulation can tell."""
    chosen = [s for s in STRATEGIES if s.name in {"claims all fuel", "makes results up", "copies when it audits"}]
    outcomes = compare_strategies(tasks=100, version=1, stake=10**15, strategies=chosen)
    assert [o.strategy for o in outcomes if o.gain > o.honest] == [s.name for s in chosen]
