"""The Lagrangian bound ends at Dantzig and Wolfe's, and plans are made of the shares that it ends with."""

import subprocess
import sys

import numpy as np
import pytest
import scipy.optimize
from hypothesis import given
from hypothesis import strategies as st

from edgora.allocator.compiled import COMPILED
from edgora.allocator.mta.anytime import Anytime
from edgora.allocator.mta.core_problem import core_of
from edgora.allocator.mta.lagrange import Lagrangian, dive
from edgora.allocator.solvers import Search
from edgora.allocator.table import Table
from unit.allocator.mta_tables import sets_of, small


def dantzig_wolfe(table: Table) -> float:
    """Shares of each server's sets that add up to at most 1, each task served at most once: by the simplex method."""
    sets = [(i, list(held), worth) for i in range(table.n) for held, worth in sets_of(table, i)]
    rows = np.zeros((table.n + table.m, len(sets)))
    for k, (i, held, _) in enumerate(sets):
        rows[i, k] = 1.0
        rows[[table.n + j for j in held], k] = 1.0
    found = scipy.optimize.linprog([-worth for *_, worth in sets], rows, np.ones(len(rows)), method="highs")
    return -float(found.fun)


@given(st.integers(1, 4), st.integers(1, 8), st.booleans(), st.integers(0, 2**32 - 1))
@pytest.mark.slow
def test_the_descent_ends_at_the_bound_of_column_generation(n: int, m: int, real: bool, seed: int) -> None:
    table = small(n, m, seed, real=real)
    lagrangian = Lagrangian(core_of(table, np.arange(m)), np.zeros(n), 0.0, np.inf)
    least, bounds = dantzig_wolfe(table), []
    while len(bounds) < 400 and not lagrangian.run(1):
        bounds.append(lagrangian.bound)
        assert lagrangian.bundle.models.share.min() >= 0.0
        assert lagrangian.bundle.models.share.sum(axis=1) == pytest.approx(np.ones(n), rel=1e-12)
    assert len(bounds) < 400
    assert bounds == sorted(bounds, reverse=True)
    assert lagrangian.bound == pytest.approx(least, rel=1e-7)
    assert lagrangian.bound >= least * (1 - 1e-12)
    assert lagrangian.at(lagrangian.best_u.copy())[0] == pytest.approx(lagrangian.bound, rel=1e-12)


@given(st.integers(2, 4), st.integers(3, 8), st.booleans(), st.integers(0, 2**32 - 1), st.data())
def test_without_some_pairs_the_bound_is_that_of_the_others(n: int, m: int, real: bool, seed: int, data) -> None:
    table = small(n, m, seed, real=real)
    out = np.array(data.draw(st.lists(st.booleans(), min_size=n * m, max_size=n * m))).reshape(n, m)
    lagrangian = Lagrangian(core_of(table, np.arange(m)), np.zeros(n), 0.0, np.inf)
    lagrangian.run(30)
    lagrangian.leave_out(out)
    lagrangian.run(400)
    others = Table(table.value, table.weight, table.room, table.feasible & ~out)
    assert lagrangian.bound == pytest.approx(dantzig_wolfe(others), rel=1e-7, abs=1e-7)


@pytest.mark.slow
def test_where_servers_hold_few_tasks_a_dive_leaves_less_than_half_of_the_gap() -> None:
    n, m, first, dived = 30, 120, 0.0, 0.0
    for seed in range(8):
        rng = np.random.default_rng(seed)
        value, weight, feasible = rng.uniform(1, 30, (n, m)), rng.uniform(10, 30, (n, m)), rng.random((n, m)) < 0.7
        anytime = Anytime(Table(value, weight, rng.uniform(30, 70, n), feasible), Search(), 100_000)
        assert anytime.scarce
        anytime.build_first_plan()
        worth = anytime.worth
        anytime.tighten_bound(1.0)
        anytime.dive()
        assert anytime.table.allows(anytime.plan)
        first, dived = first + anytime.bound - worth, dived + anytime.bound - anytime.worth
    assert dived < 0.5 * first


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.slow
def test_a_dive_that_has_no_time_left_still_gives_servers_their_sets(seed: int) -> None:
    rng = np.random.default_rng(seed)
    n, m = 30, 120
    table = Table(
        rng.uniform(1, 30, (n, m)), rng.integers(10, 30, m), rng.integers(30, 70, n), rng.random((n, m)) < 0.7
    )
    lagrangian = Lagrangian(core_of(table, np.arange(m)), np.zeros(n), 0.0, np.inf)
    lagrangian.run(60)
    plan = dive(lagrangian, lambda: True)
    assert table.allows(plan)
    assert table.worth(plan) > 0.5 * lagrangian.bound


@pytest.mark.slow
@pytest.mark.skipif(not COMPILED, reason="numba is not installed: nothing is compiled")
def test_no_kernel_is_compiled_while_a_clock_runs() -> None:
    """In a process of its own: other tests have compiled some for other arguments."""
    program = """
import importlib, pkgutil, time
import edgora.allocator.mta as package
from edgora.allocator.mta import draw
from edgora.allocator.mta.solvers.exact import Exact
from edgora.allocator.mta.solvers.priced import Priced
from edgora.allocator.solvers import Search

def compiled():
    modules = [importlib.import_module(found.name) for found in pkgutil.walk_packages(package.__path__, package.__name__ + ".")]
    return {(kernel.__module__, name): len(kernel.signatures) for module in modules for name, kernel in vars(module).items()
            if hasattr(kernel, "signatures")}

solvers = Priced(), Exact()
before = compiled()
assert sum(before.values()) > 10, before
for options in ({}, {"draw": "real"}, {"n": 20, "m": 200}, {"cap_scale": 0.3}):
    for solver, limit_s in ((solvers[0], 0.03), (solvers[0], 0.1), (solvers[0], 0.3), (solvers[1], 0.3)):
        solver.on_table(draw(0, options).table, Search(0, time.monotonic() + limit_s))
late = {name for name, count in compiled().items() if count != before[name]}
assert not late, late
"""
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
