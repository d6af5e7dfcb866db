"""Sets of tasks as bits: none that a better plan holds is missing, and the best plan is found among them."""

import math

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from edgora.allocator.mta.branch_and_bound import BranchAndBound
from edgora.allocator.mta.core_problem import core_of
from edgora.allocator.mta.lagrange import Lagrangian
from unit.allocator.mta_tables import optimum, sets_of, small


@given(st.integers(1, 3), st.integers(1, 7), st.booleans(), st.floats(0.0, 20.0), st.integers(0, 2**32 - 1))
def test_the_sets_are_those_that_fit_and_lose_little_enough(n: int, m: int, real: bool, gap: float, seed: int) -> None:
    table = small(n, m, seed, real=real)
    lagrangian = Lagrangian(core_of(table, np.arange(m)), np.zeros(n), 0.0, math.inf)
    lagrangian.run(20)
    u = lagrangian.best_u
    for server, (tasks, loss) in enumerate(lagrangian.sets(gap, 1_000)):
        profits = {sum(1 << j for j in held): worth - u[list(held)].sum() for held, worth in sets_of(table, server)}
        least, listed = max(profits.values()) - gap, tasks.tolist()
        assert len(listed) == len(set(listed))
        assert {held for held, profit in profits.items() if profit > least + 1e-9} <= set(listed)
        assert all(profits[held] >= least - 1e-9 for held in listed)
        assert loss == pytest.approx([max(profits.values()) - profits[held] for held in listed], abs=1e-9)


@given(st.integers(1, 4), st.integers(1, 7), st.booleans(), st.integers(1, 3), st.integers(0, 2**32 - 1))
def test_the_plan_that_loses_least_is_the_best_one(n: int, m: int, real: bool, rounds: int, seed: int) -> None:
    table = small(n, m, seed, real=real)
    lagrangian = Lagrangian(core_of(table, np.arange(m)), np.zeros(n), 0.0, math.inf)
    lagrangian.run(20)
    best, top = optimum(table), lagrangian.at(lagrangian.best_u)[0]
    for most, found in ((1.01 * (top - best) + 1e-6, True), (0.99 * (top - best) - 1e-6, False)):
        sets = list(lagrangian.sets(max(most, 0.0), 1_000))
        search = BranchAndBound(sets, lagrangian.best_u, most)
        while not search.run(rounds):  # in pieces of any size
            pass
        plan = search.best_plan()
        assert (plan is not None) == found
        if plan is not None:
            assert table.allows(plan)
            assert table.worth(plan) == pytest.approx(best)
            assert top - search.best_loss == pytest.approx(best)
