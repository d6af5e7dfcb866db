"""`compute_prices` and the search that it shares with `exact`: bounds hold and plans are allowed at every moment (mta.md 4)."""

import itertools
import sys
from typing import Any

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from edgora.allocator import solve
from edgora.allocator.compiled import COMPILED
from edgora.allocator.mta import Table, draw
from edgora.allocator.mta.anytime import Anytime
from edgora.allocator.mta.prices import compute_prices
from edgora.allocator.mta.ruin_recreate import construct_plan
from edgora.allocator.mta.solvers import qlearning
from edgora.allocator.mta.solvers.priced import Priced
from edgora.allocator.solvers import Search
from edgora.wire.errors import Refused
from unit.allocator.mta_tables import optimum


@st.composite
def tables(choose: st.DrawFn) -> Table:
    """Weights by server or shared, small and huge integers or reals, values of either sign."""
    n, m = choose(st.sampled_from([(1, 6), (2, 5), (3, 4), (4, 3)]))
    seed, kind = choose(st.integers(0, 10**6)), choose(st.sampled_from(["shared", "integer", "fuel", "real"]))
    rng = np.random.default_rng(seed)
    value = rng.uniform(-0.3, 1.0, (n, m)) * rng.choice([1.0, 1e6])
    feasible = rng.random((n, m)) < 0.8
    shape = (m,) if kind == "shared" else (n, m)
    if kind == "real":
        return Table(value, rng.uniform(1, 3, shape), rng.uniform(0, 7, n), feasible)
    top = 10**12 if kind == "fuel" else 9
    return Table(value, rng.integers(1, top, shape), rng.integers(0, 3 * top, n), feasible)


@given(tables())
def test_bounds_hold_and_plans_are_allowed_at_every_step(table: Table) -> None:
    best, anytime = optimum(table), Anytime(table, Search(3), 400)
    steps = [
        anytime.build_first_plan,
        lambda: anytime.improve(0.3),
        lambda: anytime.tighten_bound(0.6),
        lambda: anytime.can_branch and anytime.branch_and_bound(0.8),
        lambda: anytime.improve(1.0),
    ]
    for step in steps:
        step()
        assert table.allows(anytime.plan)
        assert anytime.worth == pytest.approx(table.worth(anytime.plan), rel=1e-12, abs=1e-12)
        assert anytime.worth <= best * (1 + 1e-12) + 1e-12
        assert anytime.bound >= best * (1 - 1e-9)
        if anytime.proven:
            assert anytime.worth == pytest.approx(best, rel=1e-9, abs=1e-12)


@given(tables())
@pytest.mark.slow
def test_small_tables_are_solved_to_the_optimum(table: Table) -> None:
    found = Priced(rounds=3_000).on_table(table, Search(1))
    assert table.worth(found.plan) == pytest.approx(optimum(table), rel=1e-9, abs=1e-12)


@pytest.mark.slow
def test_the_lagrangian_bound_is_tighter_than_the_lps() -> None:
    """mta.md 4: column generation's bound is 0.02-0.25 % above the optimum, the LP's 0.1-2 %."""
    for seed, best in ((2, 27_027.565961), (19, 27_755.789636)):  # proven by HiGHS on the printed model
        anytime = Anytime(draw(seed).table, Search(seed), 60_000)
        anytime.build_first_plan()
        linear = anytime.bound
        anytime.improve(0.2)
        anytime.tighten_bound(0.9)
        assert best * (1 - 1e-9) <= anytime.bound < best * 1.0016
        assert anytime.bound - best < 0.3 * (linear - best)


@pytest.mark.slow
def test_rounds_repeat_digit_for_digit_and_a_seed_matters() -> None:
    instance = draw(6)
    first, second = (solve("mta", "priced", instance, seed=4, settings={"rounds": 1_500}) for _ in range(2))
    assert (first.plan, first.objective, first.bound) == (second.plan, second.objective, second.bound)
    assert first.info["rounds"] <= 1_500
    assert first.info["status"] in {"done", "optimal"}
    others = {solve("mta", "priced", draw(0), seed=s, settings={"rounds": 300}).objective for s in range(6)}
    assert len(others) > 1


@pytest.mark.parametrize("rounds", [0, -1, 1.5, "many"])
def test_rounds_are_a_positive_whole_number(rounds: object) -> None:
    with pytest.raises(Refused):
        solve("mta", "priced", draw(0), settings={"rounds": rounds})


@pytest.mark.parametrize("options", [{}, {"draw": "real"}, {"n": 10, "m": 120, "cap_scale": 3}], ids=str)
@pytest.mark.slow
def test_own_solver_is_never_below_the_papers_and_the_greedy_ones(options: dict[str, object]) -> None:
    for seed in range(3):
        instance = draw(seed, options)
        ours = solve("mta", "priced", instance, settings={"rounds": 2_000})
        assert ours.bound >= ours.objective
        for name in ("greedy", "greedy-global", "random", "qlearning"):
            assert solve("mta", name, instance, seed=seed).objective <= ours.objective


@pytest.mark.slow
def test_more_time_is_never_worse_and_the_first_plan_is_near() -> None:
    instance = draw(3)
    heard: list[tuple[float, float | None]] = []
    settings_ = {"rounds": 2_000}
    found = solve(
        "mta", "priced", instance, settings=settings_, report=lambda worth, bound: heard.append((worth, bound))
    )
    assert [worth for worth, _ in heard] == sorted(worth for worth, _ in heard)
    assert heard[0][0] >= 0.97 * found.objective
    assert all(bound is not None and bound >= found.objective * (1 - 1e-9) for _, bound in heard)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.slow
def test_where_rooms_are_wide_plans_from_colder_prices_leave_less_of_the_gap(seed: int) -> None:
    table = draw(seed, {"n": 20, "m": 2_000, "cap_scale": 40.0}).table
    search = Anytime(table, Search(), 10)
    search.build_first_plan()
    worth, bound = search.worth, search.bound
    search.refine_and_rebuild(1.0)
    assert bound >= search.bound >= search.worth >= worth
    assert search.bound - search.worth < 0.5 * (bound - worth)
    assert table.allows(search.plan)
    assert table.worth(search.plan) == search.worth


def test_a_plan_that_is_cut_short_leaves_the_other_servers_empty() -> None:
    table = draw(2, {"n": 8, "m": 60}).table
    found = compute_prices(table)
    order = np.argsort(-found.nu, kind="stable")
    whole = construct_plan(found.core, found.nu, order)
    for servers in range(9):
        plan = construct_plan(found.core, found.nu, order, iter([False] * servers + [True]).__next__)
        assert np.array_equal(plan, np.where(np.isin(whole, order[:servers]), whole, -1))


@pytest.mark.slow
def test_it_stops_when_told_and_at_its_limit() -> None:
    instance, asked = draw(1, {"n": 30, "m": 300}), itertools.count()
    found = solve("mta", "priced", instance, time_limit_s=60, stopped=lambda: next(asked) > 20)
    assert found.info["status"] == "interrupted"
    assert found.objective > 0
    for limit_s in (1e-6, 1e-3, 3e-2):
        cut = solve("mta", "priced", instance, time_limit_s=limit_s)
        assert cut.objective is not None
        assert cut.info["status"] in {"time_limit", "optimal"}
        assert cut.bound >= found.objective * (1 - 1e-9)


@pytest.mark.slow
def test_scaling_values_scales_the_result() -> None:
    table = draw(8, {"n": 6, "m": 25}).table
    scaled = Table(table.value * 2.0**-30, table.weight, table.room, table.feasible)
    one, other = (Priced(rounds=1_000).on_table(t, Search(2)) for t in (table, scaled))
    assert other.bound == pytest.approx(one.bound * 2.0**-30, rel=1e-9)
    assert scaled.worth(other.plan) == pytest.approx(table.worth(one.plan) * 2.0**-30, rel=2e-3)


def test_the_order_of_servers_and_tasks_does_not_matter_to_the_best_plan() -> None:
    table = draw(8, {"n": 4, "m": 12, "cap_scale": 0.4}).table
    rng = np.random.default_rng(5)
    servers, tasks = rng.permutation(4), rng.permutation(12)
    moved = Table(
        table.value[np.ix_(servers, tasks)],
        table.weight[tasks],
        table.room[servers],
        table.feasible[np.ix_(servers, tasks)],
    )
    one, other = (Priced(rounds=5_000).on_table(t, Search(2)) for t in (table, moved))
    assert moved.worth(other.plan) == pytest.approx(table.worth(one.plan), rel=1e-9)


@pytest.mark.slow
@pytest.mark.skipif(not COMPILED, reason="numba is not installed: there is one path only")
def test_kernels_compute_the_same_uncompiled(monkeypatch: pytest.MonkeyPatch) -> None:
    """Every step of the search and both learners, digit for digit."""

    def answers() -> list[Any]:
        found: list[Any] = []
        for options in ({"cap_scale": 0.5}, {"draw": "real"}):
            instance = draw(4, {"n": 5, "m": 14, **options})
            for name, chosen in (("qlearning", {"episodes": 8}), ("qlearning-paper", {"episodes": 8})):
                learned = solve("mta", name, instance, seed=7, settings=chosen)
                found.append((learned.plan, learned.reward_sum))
            search = Anytime(instance.table, Search(7), 10_000)
            search.build_first_plan()
            search.improve(0.01)
            search.tighten_bound(0.1)
            search.dive()
            search.branch_and_bound(0.2)
            found.append((search.plan.tolist(), search.worth, pytest.approx(search.bound, rel=1e-12)))
        return found

    compiled = answers()
    for module in [module for name, module in sys.modules.items() if name.startswith("edgora.allocator.mta")]:
        for name, kernel in vars(module).copy().items():
            if hasattr(kernel, "py_func"):
                monkeypatch.setattr(module, name, kernel.py_func)
    monkeypatch.setattr(qlearning, "COMPILED", False)  # its other container, too
    assert answers() == compiled


def test_the_deadline_is_an_instant_of_the_clock_that_a_search_is_given() -> None:
    ticks, table = itertools.count(), draw(0).table
    found = Priced().on_table(table, Search(0, deadline=10.0, clock=lambda: float(next(ticks))))
    assert found.status == "time_limit"
    assert table.allows(found.plan)
