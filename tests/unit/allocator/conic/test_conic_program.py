import tracemalloc

import cvxpy as cp
import numpy as np
import pytest

from edgora.allocator.conic import program
from edgora.allocator.conic.program import ConvexProgram, ProgramFailed, ProgramInfeasible, ProgramUnbounded
from edgora.wire.errors import EdgoraError, Refused


def entropy() -> ConvexProgram:
    """Exponential cones, a linear row and a PSD block; two parameters; a maximum with a constant offset."""
    x = cp.Variable(3, name="x")
    s = cp.Variable((2, 2), name="s")
    c = cp.Parameter(3, name="c")
    room = cp.Parameter(name="room", nonneg=True)
    rows = [cp.sum(x) <= room, s >> 0, s[0, 1] == s[1, 0], s[0, 0] == 1, s[1, 1] == 2, s[0, 1] >= x[0]]
    return ConvexProgram(cp.Problem(cp.Maximize(c @ x + cp.sum(cp.log(x)) + 7), rows))


def quadratic() -> ConvexProgram:
    x = cp.Variable(2, name="x")
    at = cp.Parameter(2, name="at")
    return ConvexProgram(cp.Problem(cp.Minimize(cp.sum_squares(x - at)), [x >= 0, cp.sum(x) == 1]))


@pytest.mark.parametrize("solver", ["clarabel", "scs"])
@pytest.mark.parametrize("make", [entropy, quadratic])
def test_a_solve_equals_cvxpys_own(solver, make):
    ours, theirs = make(), make().problem
    rng = np.random.default_rng(3)
    for _ in range(4):
        values = {p.name(): rng.uniform(0.5, 2.0, p.shape) for p in theirs.parameters()}
        for p in theirs.parameters():
            p.value = values[p.name()]
        expected = theirs.solve(solver="CLARABEL")
        solved = ours.solve(solver, tolerance=1e-8, **values)
        assert solved.status == "solved"
        assert solved.value == pytest.approx(expected, rel=1e-6, abs=1e-6)
        for variable in theirs.variables():
            # the PSD block is not unique, and is not needed here
            if variable.name() == "x":
                assert solved.values["x"] == pytest.approx(variable.value, abs=1e-4)


@pytest.mark.parametrize("solver", ["clarabel", "scs"])
@pytest.mark.parametrize(("sense", "sign"), [(cp.Minimize, 1.0), (cp.Maximize, -1.0)])
def test_squares_are_a_cost_in_either_sense(solver, sense, sign):
    other, x, weight = cp.Variable(name="other"), cp.Variable(2, name="x"), cp.Parameter(2, name="weight", nonneg=True)
    ours = ConvexProgram(cp.Problem(sense(sign * (other - cp.sum(x))), [other >= 1]), squares=[(weight, x)])
    solved = ours.solve(solver, tolerance=1e-8, weight=[0.5, 0.25])
    assert solved.values["x"] == pytest.approx([1.0, 2.0], abs=1e-4)
    assert solved.value == pytest.approx(-0.5 * sign, abs=1e-6)
    assert ours.problem.solve(solver="CLARABEL") == pytest.approx(solved.value, abs=1e-6)


def test_a_large_program_is_compiled_without_a_table_of_parameters_by_variables():
    size = 4_000
    x, slope = cp.Variable(size, name="x"), cp.Parameter(size, name="slope", nonneg=True)
    ours = ConvexProgram(cp.Problem(cp.Minimize(0), [cp.multiply(slope, x) >= 1]), squares=[(slope, x)])
    tracemalloc.start()
    try:
        values = [ours.solve(slope=np.full(size, each)).value for each in (1.0, 2.0)]
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert values == pytest.approx([size, size / 2], rel=1e-5)
    assert peak < size**2  # such a table takes eight times as much


def test_parameters_not_named_keep_their_value():
    ours = quadratic()
    first = ours.solve(at=[0.2, 0.4])
    assert ours.solve().value == first.value


def test_a_solve_repeats_digit_for_digit_whatever_was_solved_between():
    ours = entropy()
    first = ours.solve(c=[1.0, 2.0, 3.0], room=1.0)
    ours.solve(c=[9.0, 2.0, 3.0], room=0.1)
    again = ours.solve(c=[1.0, 2.0, 3.0], room=1.0)
    assert again.value == first.value
    assert np.array_equal(again.values["x"], first.values["x"])


def test_what_a_solve_tells():
    program_ = entropy()
    solved = program_.solve(c=[1.0, 2.0, 3.0], room=1.0)
    assert solved.iterations > 0
    assert solved.primal_residual < 1e-6
    assert solved.dual_residual < 1e-6
    steps = program_.trace_iterations()
    assert len(steps) == solved.iterations + 1
    assert steps[-1].primal == pytest.approx(solved.value)
    assert set(solved.record()) == {
        "solver",
        "status",
        "value",
        "iterations",
        "primal_residual",
        "dual_residual",
        "cpu_s",
        "attempts",
    }
    by_scs = entropy().solve("scs", c=[1.0, 2.0, 3.0], room=1.0)
    assert by_scs.iterations > 0
    assert by_scs.primal_residual < 1e-3


@pytest.mark.parametrize("solver", ["clarabel", "scs"])
def test_no_answer_is_a_typed_error(solver):
    x = cp.Variable(name="x")
    low = cp.Parameter(name="low")
    high = cp.Parameter(name="high")
    slope = cp.Parameter(name="slope")
    bounded = ConvexProgram(cp.Problem(cp.Minimize(slope * x), [x >= low, x <= high]))
    with pytest.raises(ProgramInfeasible) as infeasible:
        bounded.solve(solver, low=1.0, high=0.0, slope=1.0)
    assert infeasible.value.solver_status == "infeasible"
    assert infeasible.value.solver == solver
    half = ConvexProgram(cp.Problem(cp.Minimize(slope * x), [x >= low]))
    with pytest.raises(ProgramUnbounded) as unbounded:
        half.solve(solver, low=0.0, slope=-1.0)
    assert unbounded.value.solver_status == "unbounded"
    with pytest.raises(ProgramFailed) as cut:
        entropy().solve(solver, time_limit_s=1e-9, c=[1.0, 2.0, 3.0], room=1.0)
    assert "limit" in cut.value.solver_status
    for error in (infeasible, unbounded, cut):
        assert isinstance(error.value, EdgoraError)


def test_reduced_accuracy_is_visible():
    # Farther than doubles reach: Clarabel then keeps to its reduced tolerances and says so.
    solved = entropy().solve(tolerance=1e-17, c=[1.0, 2.0, 3.0], room=1.0)
    assert solved.status == "almost solved"
    assert solved.value == pytest.approx(entropy().solve(c=[1.0, 2.0, 3.0], room=1.0).value, abs=1e-3)


def test_a_solver_that_is_not_there_is_refused_by_name(monkeypatch):
    with pytest.raises(Refused, match="no convex solver 'gurobi'"):
        entropy().solve("gurobi", c=[1.0, 2.0, 3.0], room=1.0)
    monkeypatch.setattr(program.importlib.util, "find_spec", lambda _: None)
    with pytest.raises(Refused, match="mosek is not installed") as refused:
        entropy().solve("mosek", c=[1.0, 2.0, 3.0], room=1.0)
    assert refused.value.field == "solver"


def test_programs_that_would_be_compiled_each_time_are_refused():
    x = cp.Variable(2, name="x")
    p = cp.Parameter(2, name="p", nonneg=True)
    with pytest.raises(AssertionError, match="disciplined"):
        ConvexProgram(cp.Problem(cp.Minimize(cp.sum(cp.multiply(cp.square(p), cp.square(x))))))
