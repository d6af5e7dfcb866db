"""No schedule is worth more than the bound, whatever the solver answers."""

from itertools import permutations, product

import numpy as np
import pytest

from edgora.allocator.hindsight import schedule_bound
from edgora.wire.errors import Refused


def drawn(seed: int) -> tuple[np.ndarray, ...]:
    """Five tasks that compete for two servers of one slot."""
    rng = np.random.default_rng(seed)
    arrival = rng.uniform(0, 3, 5)
    return (
        rng.uniform(-1, 9, (2, 5)),
        rng.uniform(1, 4, (2, 5)),
        np.ones((2, 5)),
        arrival,
        arrival + rng.uniform(2, 5, 5),
    )


def optimum(value, duration, _share, arrival, deadline) -> float:
    def fits(server: int, order: tuple[int, ...]) -> bool:
        end = 0.0
        return all((end := max(end, arrival[j]) + duration[server, j]) <= deadline[j] for j in order)

    def is_possible(plan: tuple[int, ...], server: int) -> bool:
        return any(fits(server, order) for order in permutations(j for j, i in enumerate(plan) if i == server))

    plans = (plan for plan in product((-1, 0, 1), repeat=5) if is_possible(plan, 0) and is_possible(plan, 1))
    return max(sum(value[i, j] for j, i in enumerate(plan) if i >= 0) for plan in plans)


def test_the_bound_is_above_the_best_schedule_and_near_it() -> None:
    ratios = [schedule_bound(*drawn(seed)) / optimum(*drawn(seed)) for seed in range(20)]
    assert min(ratios) >= 1
    assert np.mean(ratios) < 1.15


@pytest.mark.parametrize("factor", [0, 0.5, 2])
def test_wrong_prices_of_the_solver_leave_it_true(factor: float, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = np.random.default_rng(0)
    wrong = property(lambda constraint: factor * rng.normal(0.1, 0.2, constraint.shape))
    monkeypatch.setattr("cvxpy.constraints.nonpos.Inequality.dual_value", wrong)
    assert all(schedule_bound(*drawn(seed)) >= optimum(*drawn(seed)) for seed in range(4))


def test_a_program_that_would_not_fit_into_memory_is_refused() -> None:
    with pytest.raises(Refused, match="entries"):
        schedule_bound(np.ones((1, 3)), np.full((1, 3), 0.5), np.ones((1, 3)), np.zeros(3), np.array([1, 1, 1e9]))
