"""Reputation over 10,000 tasks: honest servers recover, liars do not profit (market.md 11)."""

import pytest

from edgora.deploy.reports.predictions import RoundParams, predict_rounds
from edgora.lab.protocol_sim.market.reputation import simulate_conducts
from edgora.market.mining import work_rounds
from edgora.wire.market.work import WorkParams


@pytest.fixture(scope="module")
def standings():
    return {standing.conduct: standing for standing in simulate_conducts(10_000)}


def test_an_honest_server_recovers(standings):
    broken, honest = standings["broken for a tenth of the time"], standings["honest"]
    assert broken.least < 0.3
    assert broken.last == honest.last > 0.95
    assert 0.9 < broken.reward / broken.honest < 0.97, "it loses for about as long as it was broken"


def test_a_liar_does_not_profit(standings):
    for conduct in ("says that it is twice as fast", "makes up every result", "is twice as slow and its own customer"):
        assert standings[conduct].reward < standings[conduct].honest
    own = standings["is its own customer"]
    assert own.reward < 1.01 * own.honest
    assert own.busy > 2


def test_predicted_races_take_their_pace_and_are_won_by_hash_power():
    params = WorkParams()
    race = RoundParams(
        work_rounds.initial_base_target(params, 4), ((0, 20), (1, 60), (2, 60), (3, 100)), params.tries_per_s, 7
    )
    found = predict_rounds([race] * 20, order_ms=0, runs=400)
    assert found["round ms"].mean == pytest.approx(params.pace_ms, rel=0.05)
    assert found["wins 3"].mean == pytest.approx(20 * 100 / 240, rel=0.05)
    assert found["wins 0"].mean == pytest.approx(20 * 20 / 240, rel=0.15)
    assert found["reward 3"].mean == 7 * found["wins 3"].mean
    assert found["wins 3"].low < found["wins 3"].mean < found["wins 3"].high
    assert found["orphans"].mean == 0
    assert predict_rounds([race] * 20, order_ms=1_000, runs=400)["orphans"].mean > 1
