"""What the board is told of other policies."""

from pathlib import Path

import pytest

from edgora.deploy.scenario import load
from edgora.lab.policy_sim.rivals import compare_rivals


@pytest.mark.slow
def test_in_rush_random_misses_fewer_deadlines_than_the_optimum_of_each_round(monkeypatch):
    monkeypatch.setattr("edgora.lab.policy_sim.rivals._PATIENCE_S", 1e6)  # all seeds, however busy the machine is
    exact, greedy, random = compare_rivals(load(Path("rush"), []))
    assert [rival.policy for rival in (exact, greedy, random)] == ["exact", "greedy-global", "random"]
    assert (exact.seeds, exact.difference, exact.margin) == (10, 0, 0)
    assert random.difference == pytest.approx(random.missed - exact.missed)
    assert random.difference + random.margin < 0
