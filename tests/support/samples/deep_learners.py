"""Short trainings of the papers' deep learners, and runs that release 600788a8 left unfinished."""

import shutil
from itertools import count
from pathlib import Path

import numpy as np

from edgora.allocator import registry
from edgora.allocator.learn.network import read
from edgora.allocator.learn.problem import Trained, ignore_progress

FORMER_DRLO: dict[str, object] = {"view": "miner", "epsilon_last": 0.02}
"""DRLO's defaults in 600788a8."""
SHORT: dict[str, dict[str, object]] = {
    "baas": {
        "U": 4,
        "M": 2,
        "slots": 96,
        "copies": 4,
        "warm_slots": 16,
        "batch": 8,
        "hidden": [8],
        "updates_per_slot": 0.5,
    },
    "privacy": {"slots": 48, "N": 2, "M": 2, "batch": 16, "hidden": [16, 8], "replay": 60} | FORMER_DRLO,
}
PAPERS = ["ddqn", "DRLO"]
IMPLIED: dict[str, dict[str, str]] = {"ddqn": {"users": "drawn", "servers": "drawn"}, "DRLO": {}}
"""What a checkpoint of 600788a8 means beside `SHORT`."""


def problem_of(algo: str) -> str:
    return "privacy" if algo == "DRLO" else "baas"


def train(algo: str, out: Path, steps: int | None = None, **settings: object) -> Trained:
    """Train with seed 5, and stop after `steps` steps."""
    problem, asked = problem_of(algo), count()
    learning = registry.learning(problem)
    return learning.train(algo, out, 5, SHORT[problem] | settings, ignore_progress, lambda: next(asked) == steps)


def released_run(algo: str, out: Path) -> Path:
    """Fill `out` with what `train(algo, out, steps=15)` left in 600788a8."""
    out.mkdir()
    shutil.copy(Path(__file__).parents[2] / "released" / f"checkpoint_600788a8_{algo}.npz", out / "checkpoint.npz")
    return out


def assert_same_network(reference: Path, other: Path) -> None:
    """The policy in `other` has the header and, up to rounding, the weights of the one in `reference`."""
    (expected, expected_header), (found, header) = (read(out / "policy.npz", "policy") for out in (reference, other))
    assert header == expected_header
    for name, weight in expected.items():
        np.testing.assert_allclose(found[name], weight, atol=1e-5, err_msg=name)
