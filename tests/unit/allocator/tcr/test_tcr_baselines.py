"""The baselines of tcr.md 3."""

import subprocess
import sys

import numpy as np
import pytest

from edgora.allocator.registry import problem, solve
from edgora.allocator.tcr.instance import draw
from support.plugins.sizes import sized

TCR = problem("tcr")

MEANS = {
    (10, 2): {"rucaa": 0.775, "gucaa": 0.887, "aauco": 0.908, "gucro": 1.601},
    (20, 3): {"rucaa": 0.896, "gucaa": 1.082, "aauco": 1.224, "gucro": 2.088},
    (30, 4): {"rucaa": 0.920, "gucaa": 1.301, "aauco": 1.382, "gucro": 2.921},
}
"""Over seeds 0-4 of `delegate`."""


@pytest.mark.parametrize(
    ("profile", "rucaa", "gucaa"),
    [
        ("delegate", 0.5258831827611, 0.5449099471532),
        ("chain", 0.4747767461800, 0.5178667321641),
        ("paper", 0.5258831827611, 0.5449099471532),
    ],
)
def test_the_6x2_values(profile, rucaa, gucaa):
    e = draw(0, {"N": 6, "M": 2, "profile": profile})
    assert solve("tcr", "rucaa", e).objective == pytest.approx(rucaa, rel=1e-12)
    found = solve("tcr", "gucaa", e)
    assert found.objective == pytest.approx(gucaa, rel=1e-12)
    assert list(found.assoc) == [0, 1, 0, 1, 0, 1]


def mean(size, solver):
    n, m = size
    values = []
    for seed in range(5):
        e = draw(seed, {"N": n, "M": m})
        found = solve("tcr", solver, e)
        assert TCR.score(e, found).holds
        values.append(found.objective)
    return np.mean(values)


@pytest.mark.slow
@pytest.mark.parametrize("size", MEANS)
@pytest.mark.parametrize("solver", ["rucaa", "gucaa", "aauco"])
def test_means_of_the_specification(size, solver):
    assert mean(size, solver) == pytest.approx(MEANS[size][solver], abs=5.1e-4)


@pytest.mark.slow
@pytest.mark.parametrize("size", sized([(10, 2)], MEANS))
def test_means_of_gucro_are_those_of_the_specification_or_better(size):
    """Better at 30 x 4: 2.9222, where the specification has 2.921."""
    assert mean(size, "gucro") > MEANS[size]["gucro"] - 5.1e-4


@pytest.mark.slow
def test_one_gucro_value_of_the_default_run():
    """DASHF is beaten by GUCRO once in fifteen: 10x2 seed 4 (tcr.md 3)."""
    e = draw(4, {"N": 10, "M": 2})
    gucro, dashf = (solve("tcr", name, e).objective for name in ("gucro", "dashf"))
    assert gucro > dashf


def test_rucaa_is_seeded_by_instance_and_solver():
    e = draw(3, {"N": 8, "M": 3})
    first, again, other = (list(solve("tcr", "rucaa", e, seed=s).assoc) for s in (0, 0, 1))
    assert first == again == np.random.default_rng([3, 0]).integers(0, 3, 8).tolist()
    assert other == np.random.default_rng([3, 1]).integers(0, 3, 8).tolist()


@pytest.mark.slow
@pytest.mark.parametrize("profile", ["delegate", "chain", "paper"])
def test_aauco_and_gucro_never_end_below_gucaa(profile):
    """Both start at GUCAA's decision or its association and keep the best."""
    e = draw(1, {"N": 6, "M": 2, "profile": profile})
    start = solve("tcr", "gucaa", e).objective
    for name in ("aauco", "gucro"):
        found = solve("tcr", name, e)
        assert found.objective >= start * (1 - 1e-12)
        assert TCR.score(e, found).holds


def test_aauco_shares_equally_and_gucro_keeps_gucaas_choices():
    e = draw(1, {"N": 7, "M": 3})
    aauco, gucro = solve("tcr", "aauco", e), solve("tcr", "gucro", e)
    crowd = np.bincount(aauco.assoc, minlength=3)[aauco.assoc]
    assert np.array(aauco.b) == pytest.approx(e.B[aauco.assoc] / crowd)
    assert np.array(aauco.fs) == pytest.approx(e.fs_max[aauco.assoc] / crowd)
    assert list(aauco.pu) == e.pu_max.tolist()
    assert list(gucro.assoc) == e.model.spread().tolist()
    assert set(gucro.phi) == {0.5}
    assert set(gucro.gamma) == {0.5}
    assert len(gucro.info["rounds"]) > 1
    assert all(r["part1"]["status"] == "solved" for r in aauco.info["rounds"])


def test_the_simple_baselines_load_no_convex_solver():
    code = (
        "import sys\n"
        "from edgora.allocator.registry import problem, solve\n"
        "e = problem('tcr').draw(0, {'N': 6, 'M': 2})\n"
        "solve('tcr', 'gucaa', e); solve('tcr', 'rucaa', e)\n"
        "print('cvxpy' in sys.modules)\n"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "False"
