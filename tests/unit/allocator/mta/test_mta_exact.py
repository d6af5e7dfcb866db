"""The mixed-integer program of `exact`: it means the plans of the table."""

import itertools
import tracemalloc

import highspy
import numpy as np
import pytest

from edgora.allocator import solve
from edgora.allocator.mta import draw
from edgora.allocator.mta.anytime import Anytime
from edgora.allocator.mta.solvers import exact
from edgora.allocator.solvers import Search
from edgora.allocator.table import Table


def test_a_failure_of_the_library_is_told_and_costs_the_proof_alone(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def fails(*_: object) -> None:
        raise RuntimeError("no memory")

    instance = draw(1, {"n": 12, "m": 30})
    proven = solve("mta", "exact", instance, seed=1)
    monkeypatch.setattr(exact.Exact, "_prepare", staticmethod(Anytime.build_first_plan))
    monkeypatch.setattr(exact._Program, "model", fails)
    found = solve("mta", "exact", instance, seed=1)
    assert found.info["status"] == "numerical"
    assert 0 < found.objective <= proven.objective * (1 + 1e-9)
    assert found.bound >= proven.objective * (1 - 1e-9)
    assert "no memory" in caplog.text


def tightened(anytime: Anytime) -> None:
    """So that HiGHS gets few pairs."""
    anytime.build_first_plan()
    anytime.tighten_bound(0.1)


@pytest.mark.parametrize("kind", ["integer", "real"])
@pytest.mark.slow
def test_programs_of_all_pairs_and_of_few_prove_the_same(kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    instance = draw(2, {"n": 8, "m": 20, "draw": kind})
    found = [solve("mta", "exact", instance, seed=2)]
    for prepare in (Anytime.build_first_plan, tightened):
        monkeypatch.setattr(exact.Exact, "_prepare", staticmethod(prepare))
        found.append(solve("mta", "exact", instance, seed=2))
    for one in found:
        assert one.objective == pytest.approx(found[0].objective, rel=2e-9)
        assert one.bound == pytest.approx(one.objective, rel=2e-9)


def test_a_plan_is_a_point_of_the_program_and_worth_as_much() -> None:
    anytime = Anytime(draw(3, {"n": 6, "m": 12}).table, Search(3), 5_000)
    tightened(anytime)
    table = anytime.reduced_table()
    useful = table.feasible & (table.value > 0.0)
    program = exact._Program(table)
    lp = program.model(highspy)
    rng = np.random.default_rng(0)
    points = 0
    for _ in range(50):
        wished = rng.integers(table.n, size=table.m)
        plan = table.without_overload(np.where(useful[wished, np.arange(table.m)], wished, -1))
        point = program.start(plan)
        assert np.array_equal(point, np.round(point))
        assert ((point >= 0.0) & (point <= program.col_upper)).all()
        assert np.dot(lp.col_cost_, point) == pytest.approx(table.worth(plan) * program.scale)
        assert np.array_equal(program.plan(point), table.fill(plan))
        rows = program.rows @ point
        points += bool(((rows >= program.lower) & (rows <= program.upper)).all())
    best = program.start(anytime.plan)
    assert ((program.rows @ best >= program.lower) & (program.rows @ best <= program.upper)).all()


def test_the_program_takes_memory_in_proportion_to_its_pairs() -> None:
    def octets(tasks: int) -> int:
        value = np.ones((2, tasks))
        table = Table(value, np.ones(tasks, dtype=np.int64), np.array([99, 99]), value > 0)
        tracemalloc.start()
        try:
            exact._Program(table)
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert octets(12_000) < 5 * octets(3_000)


@pytest.mark.slow
def test_a_seed_fixes_the_work_however_fast_the_clock_runs() -> None:
    instance = draw(1, {"n": 12, "m": 30})
    fast, slow = (
        exact.Exact().on_table(instance.table, Search(1, 1e9, clock=itertools.count(0.0, tick_s).__next__))
        for tick_s in (1e-5, 1.0)
    )
    assert (fast.status, fast.info, fast.plan.tolist()) == ("optimal", slow.info, slow.plan.tolist())
    assert fast.info["rounds"]
    priced = solve("mta", "priced", instance, settings={"rounds": 500})
    assert instance.table.worth(fast.plan) >= priced.objective * (1 - 1e-9)
