"""A lift that is split into small cones, with a border for a penalty, gives the result of the whole matrices."""

import cvxpy as cp
import numpy as np
import pytest

from edgora.allocator.conic.lift import Lift
from edgora.allocator.conic.program import ConvexProgram
from edgora.allocator.conic.rank import rank_penalty

USERS, SERVERS = 5, 2


def solve(lift, seed, shape=(1, USERS * (SERVERS + 1) + 1), tau=5.0):
    """Return the matrices and the penalised value for random gains and a random penalty."""
    rng = np.random.default_rng(seed)
    gain = rng.uniform(0.5, 2.0, lift.x.shape)
    cost = rng.uniform(0.0, 1.0, lift.x.shape) * gain
    factor = rng.normal(size=(*shape, 3))
    weights = tau * rank_penalty(factor @ factor.transpose(0, 2, 1))
    objective = cp.Maximize(lift.coefficients(-cost, gain, -weights) @ lift.entries)
    point = lift.read(
        ConvexProgram(cp.Problem(objective, [*lift.constraints, cp.sum(lift.x, axis=0) <= 3])).solve().values
    )
    return point.matrices, np.sum(gain * point.product - cost * point.x) - np.sum(weights * point.matrices)


@pytest.mark.parametrize("tight", [0, 1, 2])
@pytest.mark.parametrize(("seed", "low", "high"), [(0, 0.0, 1.0), (1, 0.2, 0.8)])
def test_value_and_matrix_are_those_of_the_full_lift(tight, seed, low, high):
    expected_matrix, expected_value = solve(Lift(USERS, SERVERS, low, high, "full", tight), seed)
    matrix, value = solve(Lift(USERS, SERVERS, low, high, "full", tight, bordered=True), seed)
    assert value == pytest.approx(expected_value, abs=1e-5)
    assert matrix == pytest.approx(expected_matrix, abs=2e-3)
    assert np.linalg.eigvalsh(matrix).min() > -1e-5


@pytest.mark.parametrize("tau", [0.0, 5.0])
def test_a_cone_for_each_pair_gives_the_value_and_the_blocks_of_a_cone_for_each_user(monkeypatch, tau):
    split = Lift(3, 6, 0.2, 0.8, bordered=tau > 0)
    monkeypatch.setattr("edgora.allocator.conic.lift._MOST_UNSPLIT_SERVERS", 6)
    whole = Lift(3, 6, 0.2, 0.8)
    assert (split.cones.shape[0], whole.cones.shape[0]) == (18, 3)
    (blocks, value), (expected_blocks, expected_value) = (solve(lift, 0, (3, 8), tau) for lift in (split, whole))
    assert value == pytest.approx(expected_value, abs=1e-5)
    assert blocks == pytest.approx(expected_blocks, abs=2e-3)
    assert np.linalg.eigvalsh(blocks).min() > -1e-5
