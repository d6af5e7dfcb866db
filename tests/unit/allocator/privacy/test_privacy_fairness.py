"""DRLO and RLO meet the same conditions, and the networks that ship are those that a miner needs."""

import shutil
from dataclasses import replace
from pathlib import Path

import msgspec
import numpy as np
import pytest

from edgora.allocator import solve
from edgora.allocator.learn.card import read_card
from edgora.allocator.learn.problem import ignore_progress, never_stop
from edgora.allocator.privacy import draw
from edgora.allocator.privacy.evaluation import Simulation
from edgora.allocator.privacy.learning import LEARNING
from edgora.allocator.privacy.mining import MINERS
from edgora.allocator.privacy.problem import PRIVACY, solve_policy
from edgora.allocator.privacy.solution import score
from edgora.allocator.privacy.trained import SHIPPED
from edgora.allocator.privacy.training import describe_instance
from edgora.ue.plan import Mining

SMALL = {"slots": 150, "hidden": [16, 8], "batch": 16, "lr": 0.02}


@pytest.mark.parametrize(("view", "is_own"), [({}, True), ({"view": "miner"}, False)])
def test_by_default_drlo_decides_from_a_streams_own_state_as_rlo_does(view: dict[str, str], is_own: bool) -> None:
    instance = draw(0, {"N": 2, "M": 2})
    policy = solve_policy("DRLO", instance, SMALL | view)
    state = Simulation(instance, 300, 1).state
    buffers = state.D0.copy()
    buffers[:, :, 1] = instance.constants.B
    elsewhere = replace(state, D0=buffers, level=state.level + 2)  # another stream's buffer, and the server's load
    first, second = (policy.act(seen)[:, :, 0] for seen in (state, elsewhere))
    assert 0.0 < first.mean() < 1.0
    assert np.array_equal(first, second) == is_own


def test_both_explore_alike() -> None:
    deep, table = (msgspec.to_builtins(PRIVACY.solver(name, {}).solver) for name in ("DRLO", "RLO"))
    assert all(deep[key] == table[key] for key in ("epsilon_first", "epsilon_last", "explore", "slots"))


def test_a_released_run_goes_on_with_the_defaults_that_it_began_with(tmp_path: Path) -> None:
    shutil.copy(Path(__file__).parents[3] / "released/checkpoint_600788a8_DRLO.npz", tmp_path / "checkpoint.npz")
    settings = {"slots": 48, "N": 2, "M": 2, "batch": 16, "hidden": [16, 8], "replay": 60}
    trained = LEARNING.train("DRLO", tmp_path, 5, settings, ignore_progress, never_stop)
    assert trained.finished
    assert trained.settings["epsilon_last"] == 0.02


def test_the_default_instance_is_solved_by_the_weights_that_ship() -> None:
    instance = draw(7)
    solution = solve("privacy", "DRLO", instance, time_limit_s=5.0)
    assert (solution.info["status"], solution.info["shipped"]) == ("done", "privacy:DRLO-1x1")
    assert solution.score == pytest.approx(read_card(SHIPPED / "DRLO-1x1.npz").results[0].score.mean, abs=1e-3)
    assert score(instance, solution).holds


@pytest.mark.parametrize(("drawn", "options"), [({"beta": 0.8}, {}), ({"slots": 20}, {}), ({}, {"slots": 20})])
def test_any_setting_makes_it_train(drawn: dict[str, object], options: dict[str, object]) -> None:
    assert "shipped" not in solve("privacy", "DRLO", draw(7, drawn), settings=options, time_limit_s=0.02).info


@pytest.mark.parametrize("algo", ["DRLO", "RLO", "ddqn-vec"])
def test_a_miner_of_the_fleet_meets_the_system_of_its_training(algo: str) -> None:
    live = describe_instance(MINERS.create_miner(algo, Mining().beta).instance)
    assert live.items() <= read_card(SHIPPED / f"{algo}-1x1.npz").settings.items()
