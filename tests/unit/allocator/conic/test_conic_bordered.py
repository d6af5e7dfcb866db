"""A penalised solve in bordered blocks gives the result of the solve in one large matrix."""

import cvxpy as cp
import numpy as np
import pytest

from edgora.allocator.conic.bordered import BorderedLift
from edgora.allocator.conic.lift import Lift
from edgora.allocator.conic.program import ConvexProgram
from edgora.allocator.conic.rank import rank_penalty

USERS, SERVERS = 5, 2


def solve(lift, seed):
    """Return the matrix and the penalised value for random gains and a random penalty."""
    rng = np.random.default_rng(seed)
    gain = rng.uniform(0.5, 2.0, (USERS, SERVERS))
    cost = rng.uniform(0.0, 1.0, (USERS, SERVERS)) * gain
    factor = rng.normal(size=(1, USERS * (SERVERS + 1) + 1, 3))
    weights = 5.0 * rank_penalty(factor @ factor.transpose(0, 2, 1))
    objective = cp.Maximize(lift.coefficients(-cost, gain, -weights) @ lift.entries)
    point = lift.read(
        ConvexProgram(cp.Problem(objective, [*lift.constraints, cp.sum(lift.x, axis=0) <= 3])).solve().values
    )
    return point.matrices, np.sum(gain * point.product - cost * point.x) - np.sum(weights * point.matrices)


@pytest.mark.parametrize("tight", [0, 1, 2])
@pytest.mark.parametrize(("seed", "low", "high"), [(0, 0.0, 1.0), (1, 0.2, 0.8)])
def test_value_and_matrix_are_those_of_the_full_lift(tight, seed, low, high):
    expected_matrix, expected_value = solve(Lift(USERS, SERVERS, low, high, "full", tight), seed)
    matrix, value = solve(BorderedLift(USERS, SERVERS, low, high, tight), seed)
    assert value == pytest.approx(expected_value, abs=1e-5)
    assert matrix == pytest.approx(expected_matrix, abs=2e-3)
    assert np.linalg.eigvalsh(matrix).min() > -1e-5
