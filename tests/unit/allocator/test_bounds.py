"""A bound is a proof: no solver's plan beats any solver's bound."""

from types import SimpleNamespace

import numpy as np
import pytest

from edgora.allocator import registry, solve
from edgora.allocator.mta import draw
from edgora.allocator.mta.solvers import exact
from edgora.allocator.solvers import Search
from edgora.allocator.table import Table
from support.plugins.sizes import sized

pytestmark = pytest.mark.timeout(sized(100, 3_600))

MTA = {"exact": {}, "priced": {"rounds": 2_000}, "greedy-global": {}, "qlearning-explore": {"episodes": 20}}
CASES = {
    "mta": (sized({"n": 5, "m": 14}, {}), MTA, sized(20, 120)),
    "mta real": (sized({"n": 5, "m": 14}, {"n": 12, "m": 30}) | {"draw": "real"}, MTA, sized(10, 100)),
    "dpe": ({"N": 5, "kappa_s": 1e-27}, {name: {} for name in ("exact", "priced", "gucro", "daur")}, sized(5, 100)),
    "tcr": ({"N": 3, "M": 2}, {"priced": {"bound": 1}, "exact": {}, "dashf": {}}, sized(1, 40)),
    "baas": ({}, {name: {} for name in ("exact", "priced", "greedy", "pair-q", "constant")}, sized(20, 200)),
    "baas slots": ({"slots": 5}, {name: {} for name in ("exact", "priced", "pair-q")}, sized(10, 200)),
    "privacy": ({}, {name: {} for name in ("RVI", "VI", "myopic")}, sized(3, 30)),
}
"""The settings of the draw, the solvers with their options, and the number of seeds."""


@pytest.mark.slow
@pytest.mark.parametrize("case", CASES)
def test_no_plan_beats_a_bound(case: str) -> None:
    problem, (drawn, solvers, seeds) = case.partition(" ")[0], CASES[case]
    for seed in range(seeds):
        varied = {"beta": (seed + 0.5) / seeds} if problem == "privacy" else {}  # its seed changes no constant
        instance = registry.problem(problem).draw(seed, drawn | varied)
        found = [solve(problem, name, instance, seed=seed, settings=options) for name, options in solvers.items()]
        bound = min(solution.bound for solution in found if solution.bound is not None)
        assert max(solution.objective for solution in found) <= bound + 1e-8 * abs(bound), seed


# What `exact` hands to HiGHS depends on the clock. On mta's seed 109 it was once this plan, and these tasks for each server.
PLAN = (
    "1 6 9 5 11 4 0 1 14 -1 14 14 19 0 1 4 16 6 3 7 9 -1 0 11 9 "
    "16 13 18 11 -1 7 3 3 7 6 0 19 1 14 2 14 6 0 0 1 2 9 5 2 7"
)
MASKS = (
    "5c4801406cc4 382811d368c7 1a293c68b802b 32011c48d102a 1a29182838022 1a2958683802b 1229402938013 3a093c48f902a 0 "
    "72ac19d3e8d7 0 72ac19d3e8d7 0 4001000 5d4809406dc4 0 28013c68d8022 44000000400 5d4809406dc4 30012448d100a"
)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(sized(1, 12)))
def test_highs_keeps_the_optimum_that_it_cuts_off_under_tight_tolerances(seed: int) -> None:
    whole, plan = draw(109).table, np.array(PLAN.split(), np.int64)
    pairs = np.array([[int(mask, 16) >> task & 1 for task in range(whole.m)] for mask in MASKS.split()], np.bool_)
    table = Table(whole.value, whole.weight, whole.room, pairs)
    start = SimpleNamespace(plan=plan, worth=whole.worth(plan), bound=np.inf, reduced_table=lambda: table)
    run = exact._HighsRun(start, Search(seed))
    run.run()
    assert (run.worth, run.bound) == pytest.approx((25_815.393879, 25_815.393879), abs=1e-5)
