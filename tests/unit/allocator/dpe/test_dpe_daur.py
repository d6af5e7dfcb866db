"""DAUR in every option: the figures of dpe.md 3, what theory promises, and where the algorithm fails."""

import itertools

import cvxpy as cp
import numpy as np
import pytest

from edgora.allocator import solve
from edgora.allocator.conic.lift import Lift
from edgora.allocator.conic.program import ConvexProgram, ProgramFailed
from edgora.allocator.dpe import association, draw, fractional, make_instance
from edgora.allocator.dpe.association import clip_shares, gains, nominal_shares
from edgora.allocator.dpe.daur import Aauco, Daur, cpu_split
from edgora.allocator.dpe.model import Decision
from edgora.allocator.dpe.solvers import Gucaa
from edgora.allocator.solvers import Search
from edgora.wire.errors import Refused

ROUNDINGS = ("hungarian", "random", "secondary", "rank1", "greedy")


def run(solver, model, seed=0):
    """A run that ended by its own rule with an allowed decision, and its steps."""
    found = solver.solve(model, Search(seed))
    assert found.status == "done", found.info
    assert model.audit(found.plan).violations == ()
    return model.dpe(found.plan), found.info["steps"]


# ---- the table of section 6 --------------------------------------------------------------------------------------------


# ---- promised ----------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{}, {"N": 12, "M": 3, "c_mixed": True}, {"kappa_s": 1e-27}, {"w_e": 0.0}])
def test_what_never_falls(settings):
    """The sum of A/B over a resource step; the penalised objective over an association step."""
    _, steps = run(Daur(), draw(1, settings).model)
    for before, after in itertools.pairwise(steps):
        if after["step"] == "resources":  # it starts from equal shares at a little less power
            parts = np.array(after["server_parts"])
            assert (np.diff(parts) >= -1e-7 * parts[-1]).all()
            assert max(after["surrogates"]) <= 1.0 + 1e-7
            assert after["dpe"] >= before["dpe"]
    for step in steps[0::2]:
        penalised = np.array(step["relaxed"]) - 175.0 * np.array(step["rank_gaps"])
        assert (np.diff(penalised) >= -1e-3).all()  # of some 1e3


def test_the_surrogate_lies_above_the_cost_and_touches_it():
    """A/B rises by at least what the surrogate falls: the tangent of 1/B, then of the transfer energy."""
    model = draw(2).model
    _, steps = run(Daur(), model)
    step = steps[1]
    for before, after, surrogate in zip(
        step["server_parts"], step["server_parts"][1:], step["surrogates"], strict=False
    ):
        assert (surrogate < 1.0 - 1e-9) <= (after > before)


@pytest.mark.slow
def test_both_lifts_are_the_same_relaxation():
    for seed in range(2):
        model = draw(seed, {"N": 8}).model
        values = [run(Aauco(lift=lift, rank="drop"), model)[1][0]["relaxed"][0] for lift in ("blocks", "full")]
        assert values[0] == pytest.approx(values[1], rel=1e-6)


def test_the_relaxation_bounds_every_association_and_share():
    model = draw(5, {"N": 4}).model
    e, start = model.instance, Daur().start(model)
    shares = nominal_shares(model, start.p, cpu_split(model, "half"))
    value = gains(model, start.assoc, start.phi, shares, "user")
    corners = np.array(list(itertools.product((0.0, 1.0), repeat=e.N)))
    reached = []
    for assoc in itertools.product(range(e.M), repeat=e.N):
        if np.bincount(assoc, minlength=e.M).max() <= 2:
            x = np.eye(e.M)[list(assoc)]
            reached += [value.worth(x * phi[:, None], x) for phi in corners]
    _, steps = run(Aauco(rank="drop"), model)
    _, tight = run(Aauco(rank="drop", rlt=1), model)
    assert steps[0]["relaxed"][0] >= tight[0]["relaxed"][0] - 1e-6
    assert tight[0]["relaxed"][0] == pytest.approx(max(reached), rel=1e-6)  # rlt is integral here
    assert tight[0]["rank_gaps"][0] < 1e-4


def test_alpha_and_beta_by_user_by_pair_and_as_printed():
    """A7: `user` takes the present pair's multipliers; `whatif` makes the present share worth nothing on every pair."""
    model = draw(1, {"N": 5, "M": 3}).model
    e, start = model.instance, Daur().start(model)
    shares = nominal_shares(model, start.p, cpu_split(model, "half"))
    by = {how: gains(model, start.assoc, start.phi, shares, how) for how in ("user", "whatif", "literal")}
    here = np.arange(e.N), start.assoc
    for value in by.values():
        assert value.k[here] * start.phi - value.k0[here] == pytest.approx(0.0, abs=1e-12)
    whatif = by["whatif"].k * start.phi[:, None] - by["whatif"].k0
    assert np.abs(whatif).max() < 1e-12
    others = start.assoc[:, None] != np.arange(e.M)
    assert (by["literal"].k0[others] == 0.0).all()
    assert (by["literal"].k[others] > by["whatif"].k[others]).all()
    for n, m in zip(*np.nonzero(others), strict=True):
        at = model.equal_shares(np.where(np.arange(e.N) == n, m, start.assoc), 0.5, 0.5)
        moved = Decision(at.assoc, at.phi, at.gamma, shares.b[0, at.assoc], at.p, at.fu, shares.fs[0, at.assoc])
        stayed = Decision(
            start.assoc, start.phi, start.gamma, shares.b[0, start.assoc], start.p, start.fu, shares.fs[0, start.assoc]
        )
        before, after = model.terms(stayed), model.terms(moved)
        a = e.c_s[n, m] * 0.5 * e.d[n]
        alpha, beta = 1 / before.cost_s[n], before.server[n]
        assert by["user"].k[n, m] * 0.5 - by["user"].k0[n, m] == pytest.approx(
            alpha * (a - beta * after.cost_s[n]), abs=1e-9
        )


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{"N": 7, "M": 3}, {"N": 8, "c_mixed": True}, {"N": 8, "w_t": 0.9, "w_e": 0.1}])
def test_the_optimum_is_never_below_the_paper(settings):
    instance = draw(2, settings)
    best = solve("dpe", "exact", instance).objective
    for solver in ("rucaa", "gucaa", "aauco", "gucro", "daur"):
        assert solve("dpe", solver, instance).objective <= best * (1 + 1e-9)


# ---- every option --------------------------------------------------------------------------------------------------------


@pytest.mark.slow
@pytest.mark.parametrize("rank", ["keep", "drop"])
@pytest.mark.parametrize("rounding", ROUNDINGS)
def test_every_rounding_and_rank_mode(rounding, rank):
    model = draw(3, {"N": 7, "M": 3}).model
    options = {"rounding": rounding, "rank": rank}
    value, _ = run(Daur(**options), model)
    if rounding == "random":
        again, _ = run(Daur(**options), model)
        assert value == again
    assert value > model.dpe(Gucaa().solve(model, Search()).plan)


@pytest.mark.slow
@pytest.mark.parametrize(
    "options",
    [
        {"weights": "whatif"},
        {"weights": "literal"},
        {"gamma": "gamma0"},
        {"gamma": 0.3},
        {"order": "fp_first"},
        {"rlt": 1},
        {"lift": "full", "rank": "drop"},
        {"outer": 1, "dc_rounds": 1, "fp_iters": 1},
        {"tau_w": 5.0},
        {"solver": "scs", "tolerance": 1e-5, "rank": "drop"},
    ],
)
def test_every_other_option(options):
    solution = solve("dpe", "daur", draw(3, {"N": 7, "M": 3}), settings=options)
    assert solution.objective is not None
    assert solution.info["status"] == "done"


@pytest.mark.slow
def test_after_the_penalty_the_rounding_does_not_matter_without_it_the_cap_on_loads_does():
    """Hungarian rounding caps a server's load, and rank-1 does not. Everything is offloaded, at average resources."""
    worth = dict.fromkeys(itertools.product(("drop", "keep"), ROUNDINGS), 0.0)
    for seed in range(10):
        model = draw(seed).model
        for rank in ("drop", "keep"):
            start = Daur(gamma="half").start(model)
            step = Aauco(rank=rank, gamma="half").associate(
                model, start, start.p, Search(), np.random.default_rng(seed)
            )
            for how in ROUNDINGS:
                assoc = association.rounded(step.lifted, how, np.random.default_rng(seed))
                worth[rank, how] += model.server_part(model.equal_shares(assoc, 1.0, 0.5)) / 10
    for how in ("hungarian", "secondary", "greedy"):
        assert worth["drop", how] == pytest.approx(16.017, abs=6e-4)
    assert worth["drop", "rank1"] == pytest.approx(15.748, abs=6e-4)
    assert worth["drop", "random"] < worth["drop", "rank1"]
    for how in ("hungarian", "secondary", "rank1", "greedy"):
        assert worth["keep", how] == pytest.approx(16.017, abs=6e-4)
    assert worth["keep", "random"] == pytest.approx(16.017, rel=5e-3)  # one network keeps a gap of 0.58


@pytest.mark.slow
def test_the_record_of_every_solve_is_in_the_solution():
    solution = solve("dpe", "daur", draw(0, {"N": 6}))
    for step in solution.info["steps"]:
        assert step["solves"]
        for record in step["solves"]:
            assert record["solver"] == "clarabel"
            assert record["status"] in {"solved", "almost solved"}
            assert record["iterations"] > 0
            assert 0.0 <= record["primal_residual"] < 1e-4
            assert 0.0 <= record["dual_residual"] < 1e-4
            assert record["cpu_s"] > 0.0
    assert solution.objective == max(step["dpe"] for step in solution.info["steps"])
    assert {"edgora", "cvxpy", "clarabel"} <= solution.info["versions"].keys()


# ---- symmetries ----------------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_the_order_of_servers_permutes_the_answer():
    e = draw(6, {"N": 8, "M": 3})
    order = np.array([2, 0, 1])
    other = make_instance(e.gain[:, order], e.d, B=e.B[order], fs_max=e.fs_max[order], t_chain=e.t_chain[order])
    found, permuted = Daur().solve(e.model, Search()).plan, Daur().solve(other.model, Search()).plan
    assert order[permuted.assoc].tolist() == found.assoc.tolist()
    assert other.model.dpe(permuted) == pytest.approx(e.model.dpe(found), rel=1e-5)


@pytest.mark.slow
def test_units_of_data_and_frequency_scale_out():
    e = draw(6, {"N": 8, "M": 3})
    kilo = make_instance(
        e.gain,
        e.d / 1e3,
        N0=e.N0 * 1e3,
        B=e.B / 1e3,
        eta_u=e.eta_u * 1e3,
        eta_s=e.eta_s * 1e3,
        eta_b=e.eta_b * 1e3,
        t_chain=e.t_chain,
        c_u=e.c_u * 1e3,
        c_s=e.c_s * 1e3,
    )
    expected, found = Daur().solve(e.model, Search()).plan, Daur().solve(kilo.model, Search()).plan
    assert found.assoc.tolist() == expected.assoc.tolist()
    assert kilo.model.dpe(found) == pytest.approx(e.model.dpe(expected), rel=1e-6)
    assert found.b == pytest.approx(expected.b / 1e3, rel=1e-3)


# ---- where it can fail -----------------------------------------------------------------------------------------------------


def test_without_the_row_on_the_squares_of_phi_the_relaxation_is_unbounded():
    lift = Lift(3, 2, 0.0, 1.0)
    constraints = [row for i, row in enumerate(lift.constraints) if i != 4]
    worth = cp.sum(cp.multiply(np.array([[1.0, 2.0]] * 3), lift.product))
    runaway = ConvexProgram(
        cp.Problem(cp.Maximize(worth), constraints)
    ).solve()  # it ends where 1e-8 of the value is enough
    assert runaway.value > 1e6
    bounded = ConvexProgram(cp.Problem(cp.Maximize(worth), lift.constraints)).solve()
    assert 6.0 - 1e-6 <= bounded.value <= 6.1


@pytest.mark.slow
def test_the_association_step_can_lose_what_resources_had_gained():
    """So DAUR returns the best point seen, not the last."""
    value, steps = run(Daur(), draw(0, {"kappa_s": 1e-27, "kappa_u": 1e-27}).model)
    assert steps[2]["dpe"] < steps[1]["dpe"]
    assert value == max(step["dpe"] for step in steps)


@pytest.mark.slow
def test_the_penalty_stops_at_a_critical_point_of_higher_rank_in_the_full_lift():
    model = draw(0).model
    _, steps = run(Aauco(lift="full"), model)
    assert steps[0]["ended"] == "rounds"
    assert steps[0]["rank_gaps"][-1] == pytest.approx(0.71, abs=0.01)
    found = Aauco(lift="full").solve(model, Search()).plan
    assert np.bincount(found.assoc).max() == 9


def test_shares_keep_away_from_zero_and_reach_their_maximum():
    assert clip_shares(np.array([-1e-9, 5e-4, 0.3, 0.9989, 0.9991, 1.0]), 0.0, 1.0).tolist() == [
        1e-3,
        1e-3,
        0.3,
        0.9989,
        1.0,
        1.0,
    ]
    assert clip_shares(np.array([0.1, 0.7999]), 0.2, 0.8).tolist() == [0.2, 0.8]
    assert clip_shares(np.array([0.0]), 0.0, 1e-4).tolist() == [1e-4]


def test_a_point_beyond_the_budgets_is_scaled_into_them():
    model = draw(0, {"N": 4}).model
    e = model.instance
    at = model.equal_shares(np.array([0, 0, 0, 1]), 1.0, 0.5)
    beyond = Decision(at.assoc, at.phi, at.gamma, at.b * 1.5, at.p * 1.1, at.fu, at.fs * [2, 1, 1, 0])
    assert not model.audit(beyond).feasible
    inside = fractional.fit_budgets(model, beyond)
    assert model.audit(inside).feasible
    assert np.bincount(inside.assoc, weights=inside.b) == pytest.approx(e.B)
    assert inside.fs[:3] / inside.fs[1] == pytest.approx([2, 1, 1])


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings",
    [
        {"N": 1, "M": 1},
        {"N": 4, "M": 1},
        {"N": 2, "M": 5},
        {"phi_min": 0.5, "phi_max": 0.5},
        {"phi_min": 1.0},
        {"phi_min": 0.2, "phi_max": 0.8},
        {"radius": 1e5},
        {"c": 0.0},
        {"B": 1e6, "fs_max": 2e9},
        {"kb_bits": 1e-3},
    ],
)
def test_instances_at_the_edge(settings):
    model = draw(1, {"N": 6, "M": 2, **settings}).model
    value, steps = run(Daur(), model)
    assert value >= steps[0]["dpe"]


def test_users_that_are_worth_nothing_still_get_an_allowed_share():
    c_s = np.array([[0.0, 0.0], [1e-6, 0.0], [1e-6, 1e-6], [0.0, 1e-6]])
    e = make_instance(np.full((4, 2), 1e-12), np.full(4, 8e6), c_s=c_s)
    value, _ = run(Daur(), e.model)
    assert value > e.model.user_part


def test_a_full_lift_that_needs_gigabytes_is_refused_by_name():
    with pytest.raises(Refused) as refused:
        solve("dpe", "daur", draw(0, {"N": 30, "M": 4}), settings={"lift": "full"})
    assert refused.value.field == "lift"


def test_an_instance_whose_programs_would_not_fit_is_refused():
    with pytest.raises(Refused, match="GB") as refused:
        solve("dpe", "daur", draw(0, {"N": 2000, "M": 30}))
    assert "priced" in refused.value.fix


def test_split_blocks_take_the_steps_of_whole_blocks():
    """The gaps are those of one cone of order 8 for each user."""
    _, steps = run(Aauco(dc_rounds=3), draw(0, {"N": 6, "M": 6}).model)
    assert steps[0]["rank_gaps"] == pytest.approx([3.100, 2.966, 2.720, 2.318], abs=2e-3)


@pytest.mark.parametrize(
    ("settings", "field"),
    [
        ({"rounding": "dice"}, "rounding"),
        ({"gamma": 1.0}, "gamma"),
        ({"gamma": "0.4"}, "gamma"),
        ({"rlt": 2}, "rlt"),
        ({"lift": "pairs"}, "lift"),
        ({"outer": 0}, "outer"),
        ({"tau_w": -1.0}, "tau_w"),
        ({"penalty": 3}, "penalty"),
    ],
)
def test_options_are_strict(settings, field):
    with pytest.raises(Refused) as refused:
        solve("dpe", "daur", draw(0), settings=settings)
    assert refused.value.field == field


@pytest.mark.parametrize("solver", ["daur", "aauco", "gucro"])
@pytest.mark.parametrize("good_solves", [0, 1])
def test_a_solver_that_stalls_returns_its_best_plan_and_says_why(monkeypatch, solver, good_solves):
    real, calls = ConvexProgram.solve, itertools.count()

    def stalling(*args, **kwargs):
        if next(calls) < good_solves:
            return real(*args, **kwargs)
        raise ProgramFailed("clarabel gave up", solver="clarabel", solver_status="numerical error")

    e = draw(0, {"N": 6})
    monkeypatch.setattr(ConvexProgram, "solve", stalling)
    found = solve("dpe", solver, e)
    assert (found.info["status"], found.info["failure"]) == ("numerical", "clarabel gave up")
    assert found.objective is not None
    assert len(found.info["solves" if solver == "gucro" else "steps"]) == good_solves


def test_the_clock_ends_it_within_a_solve_and_the_caller_after_a_step():
    model = draw(0, {"N": 6}).model
    late = Daur().solve(model, Search(deadline=0.0))
    assert (late.status, late.info["steps"]) == ("time_limit", [])
    assert model.audit(late.plan).feasible
    search = Search()
    search.stopped = lambda: search.best is not None
    stopped = Daur().solve(model, search)
    assert stopped.status == "interrupted"
    assert model.audit(stopped.plan).feasible
    assert search.best is not None
    assert search.best.plan is stopped.plan
