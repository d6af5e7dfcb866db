"""What an observer of a miner's decisions learns about its channel."""

from pathlib import Path

import numpy as np
import pytest

from edgora.allocator import registry
from edgora.allocator.fleet.mining import SlotObservation, guessed_share
from edgora.allocator.privacy.mining import MINERS
from edgora.deploy.scenario import load
from edgora.lab.policy_sim import run_virtual


def metrics(policy: str, **settings: object) -> dict[str, float]:
    found = registry.evaluate("privacy", policy, range(1), settings=settings)
    return {name: value.mean for name, value in found.metrics.items()}


@pytest.mark.parametrize(
    ("policy", "once", "in_all"), [("inverse", 1, 1), ("NO", 0.5, 0.5), ("RLO", 0.66, 0.73), ("DRLO", 0.95, 0.97)]
)
def test_an_evaluation_says_how_often_the_channel_is_guessed(policy: str, once: float, in_all: float) -> None:
    found = metrics(policy)
    assert (found["guessed"], found["guessed_from_history"]) == pytest.approx((once, in_all), abs=0.01)


def test_the_blind_policy_tells_nothing_and_keeps_most_of_the_reward() -> None:
    found = metrics("blind")
    assert (found["guessed"], found["guessed_from_history"]) == pytest.approx((0.5, 0.5))
    assert found["reward"] >= 2.6


@pytest.mark.parametrize(("policy", "share"), [("inverse", 1), ("blind", 0.5)])
def test_several_miners_are_observed_too(policy: str, share: float) -> None:
    assert metrics(policy, N=2, slots=40, settling=0)["guessed"] == pytest.approx(share, abs=0.02)


def test_a_blind_device_decides_the_same_on_both_channels() -> None:
    miner = MINERS.create_miner("blind", 0.5)
    bad, good = (
        [miner.should_offload(SlotObservation(new, kept, channel, 0)) for new in (50, 100, 150) for kept in (0, 100)]
        for channel in (False, True)
    )
    assert bad == good
    assert set(good) == {True, False}


def test_few_slots_do_not_flatter_the_observer() -> None:
    runs = np.random.default_rng(0).integers(2, size=(1_000, 2, 10))
    assert np.mean([guessed_share(*run) for run in runs]) == pytest.approx(0.5, abs=0.02)
    assert guessed_share([True], [False]) == 0.5


@pytest.mark.slow
def test_a_run_observes_its_own_miners() -> None:
    assert run_virtual(load(Path("paper-privacy"), ["fleet.mining.policy=inverse"])).figures()["mining_guessed"] == 1
