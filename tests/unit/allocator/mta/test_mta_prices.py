"""Server prices: near the LP bound, a bound in any case, and a core that leaves nothing out."""

import itertools

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from edgora.allocator.mta import Table, draw
from edgora.allocator.mta.anytime import Anytime
from edgora.allocator.mta.core_problem import core_of, tightened_capacities
from edgora.allocator.mta.prices import compute_prices
from edgora.allocator.mta.smoothed_dual import dual
from edgora.allocator.mta.solvers.priced import Priced
from edgora.allocator.solvers import Search
from support.plugins.sizes import sampled


def linear_bound(table: Table) -> float:
    """The LP bound by SciPy."""
    from scipy.optimize import linprog
    from scipy.sparse import csr_matrix, vstack

    i, j = np.nonzero(table.feasible & (table.value > 0))
    k = np.arange(len(i))
    rows = vstack(
        [
            csr_matrix((table.weights()[i, j], (i, k)), shape=(table.n, len(k))),
            csr_matrix((np.ones(len(k)), (j, k)), shape=(table.m, len(k))),
        ]
    )
    return -float(linprog(-table.value[i, j], A_ub=rows, b_ub=np.r_[table.room, np.ones(table.m)], method="highs").fun)


@pytest.mark.parametrize(
    "options", [{}, {"n": 20, "m": 200}, {"draw": "real"}, {"n": 7, "m": 3}, {"cap_scale": 0.2}], ids=str
)
def test_prices_find_the_lp_bound(options: dict[str, object]) -> None:
    drawn = draw(5, options).table
    found = compute_prices(drawn)
    table = Table(drawn.value, drawn.weight, tightened_capacities(drawn), drawn.feasible)
    least = linear_bound(table)
    assert least * (1 - 1e-9) <= found.bound <= least * 1.0008
    assert found.bound == pytest.approx(table.priced_bound(found.nu), rel=1e-9)


@given(st.lists(st.integers(1, 12), min_size=1, max_size=9), st.integers(0, 60), st.integers(0, 2**9 - 1))
def test_reachable_rooms_are_what_some_set_of_tasks_fills(weights: list[int], room: int, mask: int) -> None:
    """Exactly where all tasks of a weight are feasible or none; never less than any feasible set weighs."""
    weight = np.array(weights)
    feasible = np.array([bool(mask >> w % 9 & 1) for w in weights]) & (weight <= room)
    table = Table(np.ones((1, len(weights))), weight, np.array([room]), feasible[None, :])
    fillable = {sum(c) for k in range(len(weights) + 1) for c in itertools.combinations(weight[feasible].tolist(), k)}
    expected = max(total for total in fillable if total <= room)
    assert tightened_capacities(table)[0] == (expected if room <= 8 * weight.mean() else room)
    assert (
        tightened_capacities(
            Table(np.ones((1, len(weights))), weight * 1.0, np.array([room * 1.0]), feasible[None, :])
        )[0]
        == room
    )


def test_a_price_bound_sees_room_that_no_tasks_can_fill() -> None:
    """Three tasks of 10 at 9 a unit on a server of 27: two fit, and the bound from prices says so."""
    table = Table(np.full((1, 3), 90.0), np.array([10, 10, 10]), np.array([27]), np.ones((1, 3), dtype=bool))
    assert compute_prices(table).bound == pytest.approx(180.0, rel=1e-3)


@pytest.mark.slow
def test_a_server_that_few_tasks_suit_is_priced_well_in_a_large_table() -> None:
    """Seeds whose slow servers hardly any of 20,000 tasks meets in time: a sample of the tasks says nothing of them."""
    for seed in sampled((2, 4)):
        table = draw(seed, {"n": 200, "m": 20_000}).table
        anytime = Anytime(table, Search(seed), 10)
        anytime.build_first_plan()
        assert table.allows(anytime.plan)
        assert anytime.worth >= 0.998 * anytime.bound


@pytest.mark.slow
def test_the_first_plan_of_a_large_table_is_good_where_a_poor_guess_of_the_prices_misleads() -> None:
    """Started from half the mean value per weight, these two end 3.9 % and 25 % below their bounds."""
    for seed, kind in ((8, "integer"), (23, "real")):
        anytime = Anytime(draw(seed, {"n": 200, "m": 20_000, "draw": kind}).table, Search(seed), 10)
        anytime.build_first_plan()
        assert anytime.worth >= 0.998 * anytime.bound


@pytest.mark.slow
def test_a_large_table_keeps_a_core_and_its_bound_is_of_the_whole_table() -> None:
    table = draw(2, {"n": 60, "m": 12_000}).table
    found = compute_prices(table)
    assert len(found.core.tasks) < 2_500
    filled = Table(table.value, table.weight, tightened_capacities(table), table.feasible)
    assert found.bound == pytest.approx(filled.priced_bound(found.nu), rel=1e-9)
    outside = np.setdiff1d(np.arange(table.m), found.core.tasks)
    best = np.where(table.feasible, table.value - found.nu[:, None] * table.weights(), -np.inf).max(axis=0)
    assert np.allclose(found.outside[outside], best[outside])
    assert np.isneginf(found.outside[found.core.tasks]).all()
    plan = Priced(rounds=100).on_table(table, Search()).plan
    assert table.allows(plan)
    assert table.worth(plan) >= 0.997 * found.bound


def test_any_prices_bound_the_core() -> None:
    table = draw(1).table
    core = core_of(table, np.arange(table.m))
    rng = np.random.default_rng(0)
    for _ in range(5):
        nu = rng.uniform(0, 40, table.n)
        assert dual(core, nu) == pytest.approx(table.priced_bound(nu), rel=1e-12)
