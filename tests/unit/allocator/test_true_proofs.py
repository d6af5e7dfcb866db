"""A solver's "optimal" and its bound stay true under a constant, another unit, or a huge cost that no good plan pays.

Each test changes a small instance in these ways, and compares the claims with the best of all plans.
"""

import json
import math
from dataclasses import replace
from itertools import product

import msgspec
import numpy as np
import pytest
from typer.testing import CliRunner

from edgora.allocator import registry, solve
from edgora.allocator.baas.model import IDLE, P_MAX, P_MIN, Choice, play_slot
from edgora.allocator.dpe.continuous import optimise_resources
from edgora.allocator.learn.problem import Statistic
from edgora.allocator.mta.anytime import Anytime
from edgora.allocator.mta.solvers.exact import Exact
from edgora.allocator.privacy.exact import miner_tables
from edgora.allocator.solvers import Search, StepClock
from edgora.allocator.tcr.local_search import LocalSearch
from edgora.cli import app
from support.plugins.sizes import sized

MTA, TCR, DPE, BAAS, PRIVACY = map(registry.problem, ("mta", "tcr", "dpe", "baas", "privacy"))
UNITS = {"tiny": 1e-9, "large": 1e9}
CHANGES = ("constant", *UNITS, "huge cost")
SEEDS = range(sized(2, 40))


def assert_true(solution, best: float, slack: float, sign: int = 1) -> None:
    if solution.bound is not None:
        assert sign * (best - solution.bound) <= slack
    if solution.info["status"] == "optimal" or getattr(solution, "proven", False):
        assert sign * (best - solution.objective) <= slack


def refuted(problem, instance, solution, **claims) -> bool:
    problems = problem.score(instance, msgspec.structs.replace(solution, **claims)).problems
    return any(sentence.startswith("bound is claimed") for sentence in problems)


def changed(problem, instance, **fields):
    document = json.loads(problem.dump_instance(instance))
    return problem.load_instance(json.dumps(document | {k: np.asarray(v).tolist() for k, v in fields.items()}).encode())


# ---- mta -----------------------------------------------------------------------------------------------------------


def plain(value, weight, room, goal):
    arrays = {"value": value.tolist(), "weight": weight.tolist(), "room": room.tolist()}
    return MTA.load_instance(json.dumps({"goal": goal, **arrays}).encode())


def all_plans(weight, room, *, places_all):
    """Return each plan that fits, as a mask (plans, tasks, servers)."""
    tasks, servers = weight.shape
    plans = np.array(list(product(range(servers + (not places_all)), repeat=tasks)))
    masks = plans[:, :, None] == np.arange(servers)
    return masks[((masks * weight).sum(axis=1) <= room).all(axis=1)]


def changed_table(seed, goal, change):
    """Return the instance, its optimum, and the unit of its values."""
    rng = np.random.default_rng(seed)
    value, weight = rng.integers(10, 40, (7, 3)).astype(float), rng.integers(5, 25, (7, 3))
    room = np.ceil(weight.sum(axis=0) / 3 * (1.0 if goal == "min" else 0.6))
    masks, sign = all_plans(weight, room, places_all=goal == "min"), 1 if goal == "max" else -1
    used = masks[(sign * (masks * value).sum(axis=(1, 2))).argmax()]
    unused = np.flatnonzero(~used)
    match change:
        case "constant":
            value += 1e9 if seed % 2 else 1e12
        case "constant of a task":
            value[0] += 1e12
        case "huge cost":
            value.flat[rng.choice(unused)] = -sign * 1e12
        case "many huge costs":
            value.flat[rng.choice(unused, 10, replace=False)] = -sign * rng.uniform(1e9, 1e15, 10)
        case "huge cost that is needed":
            value[:, 0] -= sign * 1e12
    unit = UNITS.get(change, 1.0)
    value *= unit
    near_best = masks[np.argsort(-sign * (masks * value).sum(axis=(1, 2)))[:20]]
    best = sign * max(sign * math.fsum(value[mask]) for mask in near_best)
    return plain(value, weight * unit, room * unit, goal), best, unit


@pytest.mark.parametrize("change", [*CHANGES, "constant of a task", "many huge costs", "huge cost that is needed"])
@pytest.mark.parametrize("goal", ["min", "max"])
@pytest.mark.parametrize("solver", ["priced", "exact", "HiGHS alone"])
def test_mta_on_plain_tables(solver, goal, change, monkeypatch):
    if solver == "HiGHS alone":  # the steps before it settle nearly every small table
        monkeypatch.setattr(Exact, "_prepare", staticmethod(Anytime.build_first_plan))
    for seed in SEEDS:
        instance, best, unit = changed_table(seed, goal, change)
        name, settings = ("priced", {"rounds": 300}) if solver == "priced" else ("exact", {})
        solution = solve("mta", name, instance, settings=settings)
        assert_true(solution, best, 1e-4 * unit, instance.sign)
        assert solution.proven == (solution.info["status"] == "optimal")
        beyond_doubles = "needed" in change or (goal == "max" and "constant" in change)
        if name == "exact":
            assert solution.proven or beyond_doubles
            assert MTA.score(instance, solution).holds
            assert beyond_doubles or refuted(MTA, instance, solution, bound=best - instance.sign * unit)


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.parametrize("solver", ["priced", "exact"])
def test_mta_on_the_papers_model(solver, change, monkeypatch):
    """The model has no constant. One task that pays a billion times more adds one to every good plan."""
    monkeypatch.setattr(Exact, "_prepare", staticmethod(Anytime.build_first_plan))
    for seed in SEEDS:
        drawn, unit = MTA.draw(seed, {"n": 3, "m": 6}), UNITS.get(change, 1.0)
        price, arch = drawn.price * unit, drawn.arch * unit
        if change == "constant":
            price[drawn.table.feasible.any(axis=0).argmax()] *= 1e9
        elif change == "huge cost":
            arch[0] = 1e9
        # Sending costs money too, and only its power scales that cost. The gain keeps the rate as it is.
        instance = changed(MTA, drawn, price=price, arch=arch, power=drawn.power * unit, gain=drawn.gain / unit)
        table = instance.table
        masks = all_plans(table.weights().T, table.room, places_all=False)
        best = (masks * np.where(table.feasible, table.value, 0.0).T).sum(axis=(1, 2)).max()
        solution = solve("mta", solver, instance, settings={"rounds": 300} if solver == "priced" else {})
        assert_true(solution, best, 1e-2 * unit)
        assert solver == "priced" or solution.proven == (change != "constant")
        assert MTA.score(instance, solution).holds


def test_mta_says_that_it_has_no_proof_where_doubles_do_not_suffice():
    solution = solve("mta", "exact", changed_table(0, "max", "constant")[0])
    assert (solution.info["status"], solution.proven) == ("numerical", False)


def test_huge_costs_that_are_needed_get_their_share_of_the_time():
    rng = np.random.default_rng(0)
    value, weight = rng.uniform(10, 40, (70, 4)), rng.uniform(5, 25, (70, 4))
    value[:, 0] += 1e9
    instance = plain(value, weight, weight.sum(axis=0) / 5, "min")
    assert solve("mta", "priced", instance, time_limit_s=1.0, clock=StepClock(1.0, 300)).objective is not None


def test_a_plan_that_leaves_out_a_needed_task_is_not_called_optimal():
    solution = solve("mta", "exact", MTA.load_instance(b"1 2  5 6  3 3  4"))
    assert (solution.objective, solution.info["status"]) == (None, "done")


@pytest.mark.parametrize("change", CHANGES)
def test_a_score_refutes_a_bound_that_only_another_plan_beats(change):
    instance, best, _ = changed_table(0, "min", change)
    worse = solve("mta", "random", instance, seed=1)
    assert worse.objective > best
    assert refuted(MTA, instance, worse, bound=worse.objective, proven=True)


def test_a_summary_keeps_the_digits_of_a_small_objective(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "table.json").write_text('{"value": [1.006e-6], "weight": [1], "room": [1]}')
    for command in ("solve mta --solver exact --out plan.json", "score mta --solution plan.json"):
        assert "objective 1.006e-06" in CliRunner().invoke(app, [*command.split(), "--instance", "table.json"]).output
    assert str(Statistic(1.006e-6, 0.0, 0.5)) == "1.006e-06 [0.0000, 0.5000]"


# ---- dpe and tcr: each association with optimised resources ---------------------------------------------------------


@pytest.mark.parametrize("change", CHANGES)
def test_dpe(change):
    """The constant is the users' own part. A pair has no cost, so an unused one gets a channel that carries nothing."""
    for seed in SEEDS:
        drawn, unit = DPE.draw(seed, {"N": 3, "M": 2}), UNITS.get(change, 1.0)
        decisions = [optimise_resources(drawn.model, np.array(a)).decision for a in product(range(2), repeat=3)]
        top, gain = max(decisions, key=drawn.model.dpe), drawn.gain.copy()
        if change == "huge cost":
            gain[0, 1 - top.assoc[0]] = 1e-30
        c_u = drawn.c_u * (1e9 if change == "constant" else unit)
        instance = changed(DPE, drawn, c_u=c_u, c_s=drawn.c_s * unit, gain=gain)
        best, part = instance.model.dpe(top), instance.model.server_part(top)
        for name, settings in (("exact", {}), ("priced", {}), ("priced", {"associations": 1})):
            solution = solve("dpe", name, instance, settings=settings)
            assert_true(solution, best, 1e-8 * part + 4 * math.ulp(best))
            if solution.info["status"] == "optimal":
                assert solution.bound - solution.objective <= 1e-8 * part + 4 * math.ulp(best)
            else:
                assert settings or change == "huge cost"
        assert DPE.score(instance, solution).holds
        assert refuted(DPE, instance, solution, bound=best - 0.01 * part)


@pytest.mark.parametrize(
    "change", [*(pytest.param(each, marks=pytest.mark.slow) for each in CHANGES[:-1]), CHANGES[-1]]
)
def test_tcr(change):
    """A ratio has no constant, so a large score adds one to each user's trust. The huge cost is a dead channel's."""
    for seed in range(sized(1, 10)):
        instance = TCR.draw(seed, {"N": 2, "M": 2, "v1": UNITS.get(change, 1.0)})
        if change == "constant":
            instance = changed(TCR, instance, score=instance.score + 1e9)
        elif change == "huge cost":
            gain = instance.gain.copy()
            gain[0, gain[0].argmin()] = 1e-30
            instance = changed(TCR, instance, gain=gain)
        search = LocalSearch(instance, Search())
        for assoc in product(range(2), repeat=2):
            search.finish(search.try_power_modes(search.optimise(np.array([assoc]))))
        best = instance.model.terms(search.best).tcr
        solution = solve("tcr", "priced", instance, settings={"bound": 1})
        assert "bound_dropped" not in solution.info
        assert solution.bound >= best
        assert refuted(TCR, instance, solve("tcr", "gucaa", instance), bound=0.99 * best)


# ---- baas and privacy ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("idle", [True, False])
@pytest.mark.parametrize("change", CHANGES)
def test_baas(change, idle):
    """The constant is a block reward that no choice changes. The huge cost is the upload over a dead link."""
    for seed in SEEDS:
        unit = UNITS.get(change, 1.0)
        money = {"mu": 0.15 * unit, "k_T": 0.5 * unit, "R": 30.0 * unit, "rho": unit}
        money |= {"R": 1e9, "eta": 0.0} if change == "constant" else {}
        instance = BAAS.draw(seed, {"U": 3, "M": 2, "idle": idle, "p_mean": 40.0, **money})
        if change == "huge cost":
            rate = instance.rate[0].copy()
            rate.flat[rate.argmin()] = 1e-12
            instance = changed(BAAS, instance, rate=rate)
        slot = instance.slot(0, instance.A, instance.B)
        # The income is linear in the hash powers, so a corner is best: one server gets all that it may.
        powers = [(P_MIN, P_MAX), (P_MAX, P_MIN)]
        choices = product(product(range(IDLE, 3), repeat=2), powers)
        best = max(play_slot(slot, Choice(np.array([a]), np.array([p]))).reward[0] for a, p in choices)
        best = float(best)
        solution = solve("baas", "exact", instance)
        assert solution.info["status"] == "optimal"
        assert_true(solution, best, 1e-5 * unit)
        assert BAAS.score(instance, solution).holds
        assert refuted(BAAS, instance, solve("baas", "random", instance), bound=best - 0.01 * unit)


def best_average(tables) -> float:
    """Enumerate the policies. The sizes of new data do not depend on them, and nothing stays in a buffer of size 0."""
    states = len(tables.reward)
    policies = np.array(list(product(range(2), repeat=states)))
    return (tables.reward[np.arange(states), policies] @ tables.occupancy(tables.table(policies[0]))).max()


def best_by_policy_iteration(tables) -> float:
    """With a buffer there are too many policies. This solves linear systems exactly, and needs no tolerance."""
    states = np.arange(len(tables.reward))
    following = np.stack([tables.expect(one) for one in np.eye(len(states))], axis=1)[tables.after]
    policy, seen = tables.reward.argmax(axis=1), set()
    while policy.tobytes() not in seen:
        seen.add(policy.tobytes())
        system = np.eye(len(states)) - following[states, policy]
        system[:, 0] = 1.0
        average, *values = np.linalg.solve(system, tables.reward[states, policy])
        policy = (tables.reward + following @ [0.0, *values]).argmax(axis=1)
    return average


@pytest.mark.parametrize("change", ["weight", *UNITS, "huge cost"])
@pytest.mark.parametrize(("buffer", "optimum"), [(0, best_average), (4, best_by_policy_iteration)])
def test_privacy(change, buffer, optimum):
    """The reward has no constant, so privacy gets a huge weight instead. The huge cost is that of a bad channel."""
    for seed in SEEDS:
        unit = UNITS.get(change, 1.0)
        settings = {"D1_lo": 40, "D1_hi": 60, "grid": 20, "C": 20, "B": 20 * buffer, "S": 20.0 * unit}
        settings |= {"w_P": 5e7 if change == "weight" else 50.0 * unit, "beta": np.random.default_rng(seed).random()}
        instance = PRIVACY.draw(seed, settings | ({"r_0": 1e-9} if change == "huge cost" else {}))
        tables = miner_tables(instance)
        best, size = optimum(tables), np.abs(tables.reward.max(axis=1)).max()  # the average itself may be near 0
        for name in ("RVI", "VI", "CMDP"):
            solution = solve("privacy", name, instance, settings={"floor": 0.0} if name == "CMDP" else {})
            assert_true(solution, best, 1e-8 * size)
            assert solution.bound == pytest.approx(best, rel=0.0, abs=1e-8 * size)
        assert PRIVACY.score(instance, solution).holds
        assert refuted(PRIVACY, instance, solution, bound=best - 0.01 * abs(best))
        cheapest = replace(instance, w_P=0.0)
        assert solution.info["least_cost"] == pytest.approx(-optimum(miner_tables(cheapest)), rel=1e-6, abs=0.0)
