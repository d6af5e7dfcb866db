"""DASHF against tcr.md 3, benchmarks.md, through the registry and through its two parts."""

import importlib.util
import itertools
from dataclasses import replace

import numpy as np
import pytest

from edgora.allocator.conic import program
from edgora.allocator.registry import problem, solve
from edgora.allocator.tcr.association import Association, Coefficients, PairResources, optimal_phi
from edgora.allocator.tcr.instance import draw, make_instance
from edgora.allocator.tcr.powers import Powers
from edgora.wire.errors import Refused
from support.plugins.sizes import sized

TCR = problem("tcr")

DASHF_MIXED = {
    (10, 2): (1.784121, 1.576182, 1.793589, 1.716346, 1.437458),
    (20, 3): (2.262012, 2.191903, 2.821369, 2.410123, 2.443794),
    (30, 4): (3.087190, 3.072259, 2.802394, 3.277074, 3.564700),
}
"""Seeds 0-4 (tcr.md 3)."""
SOME = [(10, 2, 1), (20, 3, 0)]
REST = [(n, m, s) for (n, m) in DASHF_MIXED for s in range(5) if (n, m, s) not in SOME]


def instance(n, m, seed, **settings):
    return draw(seed, {"N": n, "M": m, **settings})


@pytest.mark.slow
@pytest.mark.parametrize(
    ("n", "m", "seed"), [*SOME, *(pytest.param(*c, marks=pytest.mark.slow) for c in sized(REST[::5], REST))]
)
def test_values_of_the_specification(n, m, seed):
    e = instance(n, m, seed)
    found = solve("tcr", "dashf", e)
    assert found.objective == pytest.approx(DASHF_MIXED[n, m][seed], rel=1e-4)
    score = TCR.score(e, found)
    assert score.holds
    assert score.feasible


@pytest.mark.slow
def test_an_outer_value_can_fall_and_the_best_round_is_kept():
    """The counterexample of tcr.md 3: rounding can lose."""
    found = solve("tcr", "dashf", instance(30, 4, 0), settings={"whatif": "nominal", "outer": 3})
    values = [r["tcr"] for r in found.info["rounds"]]
    assert values[1:] == pytest.approx([3.0335, 3.0122], abs=1e-4)
    assert found.objective == pytest.approx(max(values), rel=1e-9)


@pytest.mark.slow
@pytest.mark.parametrize("profile", ["delegate", "chain", "paper"])
def test_nothing_falls_within_a_part_2(profile):
    """Surrogate and V - yC rise solve by solve, and V - yC is never below the surrogate."""
    rounds = solve("tcr", "dashf", instance(8, 2, 3, profile=profile)).info["rounds"]
    assert len(rounds) > 1
    for one in rounds:
        surrogate, worth = (np.array(one["part2"][key]) for key in ("surrogate", "worth"))
        assert (np.diff(surrogate) >= -1e-6).all()
        assert (np.diff(worth) >= -1e-6).all()
        assert (worth >= surrogate - 1e-6).all()
        assert (surrogate[1:] >= worth[:-1] - 1e-6).all()  # the surrogate touches V - yC where it was made


@pytest.mark.slow
def test_dinkelbach_keeps_its_accounts():
    found = solve("tcr", "dashf", instance(10, 2, 0))
    rounds = found.info["rounds"]
    gucaa = solve("tcr", "gucaa", instance(10, 2, 0)).objective
    assert rounds[0]["y"] == pytest.approx(gucaa, rel=1e-12)
    for last, this in itertools.pairwise(rounds):
        assert this["y"] == max(last["y"], last["tcr"])
    assert found.info["converged"]
    assert abs(rounds[-1]["tcr"] - rounds[-1]["y"]) <= 1e-4 * rounds[-1]["tcr"]
    for one in rounds:  # status, iterations, residuals and time of every solve
        for solved in [one["part1"], *one["part2"]["solves"]]:
            assert solved["status"] in {"solved", "almost solved"}
            assert solved["iterations"] > 0
            assert solved["primal_residual"] < 1e-4
            assert solved["dual_residual"] < 1e-4
            assert solved["cpu_s"] >= 0.0
        assert len(one["part2"]["solves"]) <= 9


def test_part_2_of_gucaas_association_as_measured():
    """tcr.md 3: its cap of nine solves binds; 6.720 after nine, 6.822 after 25."""
    e = instance(10, 2, 0)
    shared = e.model.even(e.model.spread())
    y = e.model.terms(shared).tcr
    climb = Powers(e).optimise(PairResources.nominal(e).to_decision(shared.assoc, shared.phi), y, 25, 1e-9)
    assert climb.surrogate[8] == pytest.approx(6.720, abs=5e-4)
    assert climb.surrogate[24] == pytest.approx(6.822, abs=5e-4)


@pytest.mark.slow
@pytest.mark.parametrize(
    "profile", ["delegate", *(pytest.param(p, marks=pytest.mark.slow) for p in ["chain", "paper"])]
)
def test_part_2_is_stationary_where_it_ends(profile):
    """No small feasible change of any one resource raises V - yC once part 2 has converged."""
    e = instance(5, 2, 2, profile=profile)
    model, y = e.model, 1.0
    assoc = model.spread()
    phi = np.full(5, 0.6)
    end = Powers(e).optimise(PairResources.nominal(e).to_decision(assoc, phi), y, 400, 1e-12).decision

    def worth(d):
        terms = model.terms(d)
        return terms.trust - y * terms.C

    best = worth(end)
    step = 1e-3
    for name in ("pu", "fu", "ps", "fs", "b"):
        for n in range(5):
            for sign in (-1, 1):
                changed = getattr(end, name).copy()
                changed[n] *= 1 + sign * step
                moved = replace(end, **{name: changed})
                if model.audit(moved).feasible:
                    assert worth(moved) <= best + 2e-5, (name, n, sign)


@pytest.mark.slow
@pytest.mark.parametrize(("n", "m"), [(6, 2), pytest.param(10, 2, marks=pytest.mark.slow)])
@pytest.mark.parametrize("tight", [0, 1, 2])
def test_full_and_blocks_are_the_same_relaxation(n, m, tight):
    e = instance(n, m, 0)
    pairs = PairResources.nominal(e)
    k = Coefficients.of(e, pairs)
    values = [Association(e, lift, tight).relax(1.0, k, pairs).value for lift in ("full", "blocks")]
    assert values[0] == pytest.approx(values[1], abs=1e-5, rel=1e-5)


def part1_worth(e, y, k, assoc, phi):
    """V - y C of part 1's QCQP at a point, from its printed formulas."""
    p, users = e.params, np.arange(e.N)
    at = users, assoc
    delay = max((k.c0 - k.c1 * phi + k.t_user[at] * phi).max(), (k.t_server[at] * phi + e.model.t_chain[assoc]).max())
    energy = (k.e0 - k.e1 * phi + k.e[at] * phi).sum()
    return k.v[at].sum() - y * (p.w_t * delay + p.w_e * energy)


@pytest.mark.parametrize("profile", ["delegate", "chain", "paper"])
def test_the_coefficients_are_the_models(profile):
    """Part 1's QCQP at any point is V - yC of the model there."""
    e = instance(7, 3, 5, profile=profile)
    rng = np.random.default_rng(1)
    pairs = PairResources.nominal(e)
    k = Coefficients.of(e, pairs)
    for _ in range(20):
        assoc, phi, y = rng.integers(0, 3, 7), rng.uniform(0.1, 1.0, 7), rng.uniform(0.1, 5.0)
        terms = e.model.terms(pairs.to_decision(assoc, phi))
        assert part1_worth(e, y, k, assoc, phi) == pytest.approx(terms.trust - y * terms.C, rel=1e-12)


def test_the_relaxation_bounds_every_association_of_part_1():
    """By enumeration at 6x2, with phi from the linear program; and lower with each level of `tight` (tcr.md 3)."""
    e, y = instance(6, 2, 1), 1.1
    pairs = PairResources.nominal(e)
    k = Coefficients.of(e, pairs)
    constant = y * e.params.w_e * k.e0.sum()
    best = -np.inf
    for assoc in map(np.array, itertools.product(range(2), repeat=6)):
        if np.bincount(assoc, minlength=2).max() <= 3:
            best = max(best, part1_worth(e, y, k, assoc, optimal_phi(e, y, k, assoc, 0.5)))
    bounds = [Association(e, "blocks", tight).relax(y, k, pairs).value - constant for tight in (0, 1, 2)]
    assert bounds[0] >= bounds[1] - 1e-6
    assert bounds[1] >= bounds[2] - 1e-6
    assert bounds[2] >= best - 1e-6


@pytest.mark.slow
@pytest.mark.parametrize("profile", ["delegate", "chain", "paper"])
def test_the_linear_program_finds_the_best_offloading(profile):
    e, y = instance(3, 2, 4, profile=profile), 0.8
    k = Coefficients.of(e, PairResources.nominal(e))
    assoc, low = np.array([0, 1, 1]), max(e.params.phi_min, 1e-3)
    phi = optimal_phi(e, y, k, assoc, low)
    reached = part1_worth(e, y, k, assoc, phi)
    grid = np.linspace(low, 1.0, 23)
    for a in grid:
        for b in grid:
            for c in grid:
                assert part1_worth(e, y, k, assoc, np.array([a, b, c])) <= reached + 1e-9
    assert ((phi >= low) & (phi <= 1.0)).all()


@pytest.mark.slow
def test_sdr_leaves_users_fractional_and_tight_2_does_not():
    """tcr.md 3 at 30x4 seed 0: -22.5 with everybody fractional, -12.8 with nobody."""
    e = instance(30, 4, 0)
    pairs = PairResources.nominal(e)
    y = e.model.terms(e.model.even(e.model.spread())).tcr
    loose, tight = (Association(e, tight=level).place(y, pairs) for level in (1, 2))
    assert loose.fractional == 30
    assert tight.fractional == 0
    assert loose.solved.value > tight.solved.value + 1.0


def test_all_instances_of_a_size_share_their_programs():
    for part in (Association, Powers):
        assert part(instance(6, 2, 0)).program is part(instance(6, 2, 1)).program


@pytest.mark.slow
@pytest.mark.parametrize("settings", [{"lift": "full"}, {"tight": 0}, {"tight": 2}, {"fp_iters": 2}, {"outer": 1}])
def test_options(settings):
    e = instance(6, 2, 0)
    found = solve("tcr", "dashf", e, settings=settings)
    assert TCR.score(e, found).holds
    assert len(found.info["rounds"]) <= settings.get("outer", 10)
    assert all(len(r["part2"]["worth"]) <= settings.get("fp_iters", 9) for r in found.info["rounds"])
    if settings == {"lift": "full"}:
        assert found.objective == pytest.approx(solve("tcr", "dashf", e).objective, rel=1e-3)


def test_more_surrogates_go_further():
    """One round from the same start: the tolerance, not the association, ends it."""
    few, many = (
        solve("tcr", "dashf", instance(6, 2, 0), settings={"outer": 1, "fp_iters": k, "tol": 1e-6}).objective
        for k in (1, 30)
    )
    assert many > few


@pytest.mark.parametrize(
    ("settings", "field"),
    [
        ({"whatif": "maybe"}, "whatif"),
        ({"lift": "half"}, "lift"),
        ({"tight": 3}, "tight"),
        ({"tight": "1"}, "tight"),
        ({"outer": 0}, "outer"),
        ({"fp_iters": -1}, "fp_iters"),
        ({"tol": 0.0}, "tol"),
        ({"solver": "gurobi"}, "solver"),
        ({"speed": 1}, "speed"),
    ],
)
def test_settings_are_refused_by_name(settings, field):
    with pytest.raises(Refused) as refused:
        solve("tcr", "dashf", instance(6, 2, 0), settings=settings)
    assert refused.value.field == field


def test_mosek_is_refused_where_it_is_not_installed():
    if importlib.util.find_spec("mosek") is not None:
        pytest.skip("mosek is installed")
    with pytest.raises(Refused, match="mosek is not installed"):
        solve("tcr", "dashf", instance(6, 2, 0), settings={"solver": "mosek"})


def test_a_full_lift_that_needs_gigabytes_is_refused():
    for solver in ("dashf", "aauco"):
        with pytest.raises(Refused, match="order 151") as refused:
            solve("tcr", solver, instance(30, 4, 0), settings={"lift": "full"})
        assert refused.value.field == "lift"


@pytest.mark.parametrize("solver", ["dashf", "aauco"])
def test_an_instance_whose_programs_would_not_fit_is_refused(solver):
    with pytest.raises(Refused, match="GB") as refused:
        solve("tcr", solver, instance(2000, 30, 0))
    assert refused.value.field == "N"
    assert "priced" in refused.value.fix


@pytest.mark.parametrize("solver", ["dashf", "aauco", "gucro"])
def test_a_solver_that_stalls_returns_its_best_plan_and_says_why(monkeypatch, solver):
    def stalled(*_, **__):
        raise program.ProgramFailed("clarabel gave up", solver="clarabel", solver_status="iteration or time limit")

    e = instance(4, 2, 0)
    monkeypatch.setattr(program.ConvexProgram, "solve", stalled)
    found = solve("tcr", solver, e)
    assert (found.info["status"], found.info["failure"]) == ("numerical", "clarabel gave up")
    assert found.objective == pytest.approx(solve("tcr", "gucaa", e).objective)


@pytest.mark.parametrize(("by", "wrong"), [(1.0, "above V - yC"), (-1.0, "the surrogate fell")])
def test_a_solve_that_breaks_what_theory_promises_has_failed(monkeypatch, by, wrong):
    """A solver may call a point solved that is not, as a first-order method does. The point before it is kept."""
    e = instance(4, 2, 0)
    expected = solve("tcr", "gucro", e, settings={"outer": 1, "fp_iters": 1}).objective
    surrogate = Powers(e).program
    real, solves = surrogate.solve, []

    def off(*args, **kwargs):
        solves.append(real(*args, **kwargs))
        return replace(solves[-1], value=solves[-1].value + 100.0 * by * (len(solves) - 1))

    monkeypatch.setattr(surrogate, "solve", off)
    found = solve("tcr", "gucro", e)
    assert (found.info["status"], found.objective) == ("numerical", expected)
    assert wrong in found.info["failure"]


@pytest.mark.slow
def test_scs_is_taken_when_asked_for():
    e = instance(4, 2, 0)
    settings = {"solver": "scs", "outer": 2, "fp_iters": 3}
    found = solve("tcr", "dashf", e, settings=settings)
    assert TCR.score(e, found).holds
    assert {r["part1"]["solver"] for r in found.info["rounds"]} == {"scs"}
    assert {"scs", "cvxpy"} <= found.info["versions"].keys()
    by_clarabel = solve("tcr", "dashf", e, settings={**settings, "solver": "clarabel"})
    assert found.objective == pytest.approx(by_clarabel.objective, rel=0.02)


@pytest.mark.slow
def test_permuting_users_and_servers_permutes_the_answer():
    e = instance(6, 2, 2)
    users, servers = np.random.default_rng(0).permutation(6), np.array([1, 0])
    arrays = {}
    for name in ("d", "pu_max", "fu_max", "eta_u", "eta_r", "kappa_u", "pos_u"):
        arrays[name] = getattr(e, name)[users]
    for name in ("score", "B", "ps_max", "fs_max", "eta_s", "eta_b", "kappa_s", "verify", "pos_s"):
        arrays[name] = getattr(e, name)[servers]
    arrays["gain"], arrays["wire"] = e.gain[users][:, servers], e.wire[servers][:, servers]
    moved = make_instance(e.seed, e.params, arrays)
    # GUCAA's start takes users in index order, so only its y may differ; two rounds forget it at this size.
    first, second = (solve("tcr", "dashf", x, settings={"tight": 2}) for x in (e, moved))
    assert second.objective == pytest.approx(first.objective, rel=1e-3)
    assert np.array_equal(servers[np.array(second.assoc)], np.array(first.assoc)[users])


@pytest.mark.slow
def test_scaling_units_scales_the_value():
    """Trust in another unit; bits, hertz and cycles a thousandth each with time kept."""
    plain = solve("tcr", "dashf", instance(6, 2, 1)).objective
    for v1 in (1e-3, 1e3):
        assert solve("tcr", "dashf", instance(6, 2, 1, v1=v1)).objective == pytest.approx(plain * v1, rel=1e-5)
    milli = {
        "kb_bits": 8.0,
        "B": 1e4,
        "block_bits": 6.4e4,
        "wire": 1.5e4,
        "N0": 10**-20.4 * 1e3,
        "fs_max": 2e7,
        "fu_max": 1e6,
        "verify": 1e6,
        "kappa_u": 1e-19,
        "kappa_s": 1e-19,
    }
    assert solve("tcr", "dashf", instance(6, 2, 1, **milli)).objective == pytest.approx(plain, rel=1e-5)


@pytest.mark.slow
def test_a_stalled_solve_is_asked_again_and_says_so():
    """One surrogate of GUCRO at 20x3 seed 2 stalls at the first length of step."""
    rounds = solve("tcr", "gucro", instance(20, 3, 2)).info["rounds"]
    attempts = [solved["attempts"] for one in rounds for solved in one["part2"]["solves"]]
    assert max(attempts) <= 3
    assert sum(a == 1 for a in attempts) >= 0.9 * len(attempts)


def test_a_time_limit_and_a_stop_end_it_with_the_best_so_far():
    e = instance(20, 3, 0)
    cut = solve("tcr", "dashf", e, time_limit_s=1e-3)
    assert cut.info["status"] == "time_limit"
    assert cut.objective >= solve("tcr", "gucaa", e).objective * (1 - 1e-12)
    calls = iter(range(10**6))
    stopped = solve("tcr", "dashf", e, stopped=lambda: next(calls) > 6)
    assert stopped.info["status"] == "interrupted"
    assert TCR.score(e, stopped).holds


@pytest.mark.slow
@pytest.mark.parametrize(
    "settings",
    [
        {"N": 1, "M": 1},
        {"N": 1, "M": 3},
        {"N": 5, "M": 1},
        {"omega_r": 0.0},
        {"kappa_u": 0.0, "kappa_s": 0.0},
        {"w_e": 0.0},
        {"w_t": 0.1, "w_e": 0.9},
        {"phi_min": 0.0, "phi_max": 5e-4},
        {"B": 1e8},
        {"fs_max": 2e11},
        {"side": 5000.0},
    ],
)
def test_unusual_instances(settings):
    e = draw(1, {"N": 6, "M": 2, **settings})
    found = solve("tcr", "dashf", e, settings={"outer": 2})
    assert TCR.score(e, found).holds
    assert found.objective >= solve("tcr", "gucaa", e).objective * (1 - 1e-9)
