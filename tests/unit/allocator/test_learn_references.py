"""Our learners beside references that the product does not need: stable-baselines3 and TensorBoard's own reader.

What the reference learned is kept in `reference_dqn.npz`; `make test-slow` learns it again.
"""

import json
import sys
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
from tensorboard.compat.proto.event_pb2 import Event
from tensorboard.compat.proto.summary_pb2 import Summary
from tensorboard.summary.writer.event_file_writer import EventFileWriter

from edgora.allocator import registry
from edgora.allocator.learn.network import initial_weights, read
from edgora.allocator.learn.replay import Replay
from edgora.allocator.privacy.evaluation import exact_averages, offload_probabilities
from edgora.allocator.privacy.model import draw
from edgora.wire.errors import Refused

REFERENCE = Path(__file__).with_name("reference_dqn.npz")
"""Weights of the reference's DQN after 40 updates with DRLO's first weights and batches."""
HIDDEN = [24, 16]
AS_THE_REFERENCE = {"view": "miner", "epsilon_last": 0.02}
"""The reference observes what the Gymnasium environment shows."""


@pytest.fixture
def reference() -> Any:
    return pytest.importorskip("unit.allocator.reference_dqn", reason="make test-slow installs stable-baselines3")


def first_weights() -> dict[str, np.ndarray]:
    """As DRLO with seed 5 makes them."""
    return initial_weights(np.random.default_rng([5, 3]), 6, *HIDDEN, 2)


def trained(out: Path) -> dict[str, np.ndarray]:
    """DRLO's networks after 40 updates."""
    settings = {"hidden": HIDDEN, "slots": 167, "library": "numpy", **AS_THE_REFERENCE}
    run = registry.learning("privacy").train("DRLO", out, 5, settings, lambda _: None, lambda: False)
    assert run.updates == 40
    return read(out / "checkpoint.npz", "checkpoint")[0]


def test_drlo_learns_from_a_batch_what_the_references_dqn_learned(tmp_path: Path) -> None:
    """Same first weights, same batches: the same weights afterwards, target network and Adam included."""
    ours = trained(tmp_path)
    with np.load(REFERENCE) as theirs:
        assert len(theirs.files) == 12
        for name, weight in theirs.items():
            np.testing.assert_allclose(ours[name], weight, atol=2e-6, err_msg=name)
            assert not np.allclose(weight, first_weights()[name.split(".", 2)[2]], atol=1e-5)


@pytest.mark.slow
def test_the_kept_weights_are_the_references(reference: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    batches: list[dict[str, Any]] = []
    sample = Replay.sample

    def kept(self: Replay, rng: np.random.Generator, size: int) -> dict[str, Any]:
        batches.append(sample(self, rng, size))
        return batches[-1]

    monkeypatch.setattr(Replay, "sample", kept)
    trained(tmp_path)
    found = reference.learned(reference.dqn(draw(0, {}), HIDDEN, 5), first_weights(), batches)
    with np.load(REFERENCE) as weights:
        assert set(weights.files) == set(found)
        for name, weight in weights.items():
            np.testing.assert_allclose(found[name], weight, atol=1e-6, err_msg=name)


@pytest.mark.slow
@pytest.mark.needs("minutes to train six networks")
def test_drlo_reaches_what_the_reference_reaches(reference: Any, tmp_path: Path) -> None:
    """On the same budget of slots and updates, by exact evaluation: at least the reference's score less its spread."""
    instance, hidden, slots = draw(0, {}), [64, 48], 6_000
    scores: dict[str, list[float]] = {"ours": [], "reference": []}
    low = registry.evaluate("privacy", "random", range(1)).metrics["reward"].mean
    for seed in range(3):
        out = tmp_path / str(seed)
        registry.learning("privacy").train(
            "DRLO", out, seed, {"hidden": hidden, "slots": slots, **AS_THE_REFERENCE}, lambda _: None, lambda: False
        )
        found = registry.evaluate("privacy", str(out / "policy.npz"), range(1))
        scores["ours"].append(found.score.mean)
        best = found.scale["best"]
        model = reference.dqn(instance, hidden, seed, exploration_fraction=0.5, exploration_final_eps=0.02)
        model.learn(slots)
        reward = exact_averages(offload_probabilities(reference.Greedy(model, instance), instance), instance).reward
        scores["reference"].append((reward - low) / (best - low))
    assert np.mean(scores["ours"]) >= np.mean(scores["reference"]) - 0.05, scores
    assert min(scores["ours"]) > 0.5, scores


# ---- TensorBoard -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("problem", "algo", "settings"),
    [
        ("baas", "pair-q", {"U": 4, "M": 2, "copies": 4, "slots": 200, "log_slots": 20}),
        ("privacy", "RLO", {"slots": 400}),
    ],
)
def test_scalars_read_back_are_those_of_the_log_after_a_kill_too(
    tmp_path: Path, problem: str, algo: str, settings: dict[str, Any]
) -> None:
    learning, told = registry.learning(problem), []
    asked = {**settings, "tensorboard": True}
    half = learning.train(algo, tmp_path, 1, asked, told.append, lambda: len(told) >= 2)
    assert not half.finished
    log = tmp_path / "log.jsonl"
    with log.open("ab") as late:  # as if it had been killed later than its last checkpoint
        late.write(b'{"slot": %d, "reward": 7}\n' % (half.slots + 1))
    writer = EventFileWriter(str(tmp_path / "tensorboard"))
    scalar = Summary(value=[Summary.Value(tag="reward", simple_value=7.0)])
    writer.add_event(Event(step=half.slots + 1, summary=scalar))
    writer.close()
    assert learning.train(algo, tmp_path, 1, asked, told.append, lambda: False).finished
    lines = [json.loads(line) for line in log.read_text().splitlines()]
    board = EventAccumulator(str(tmp_path / "tensorboard"))
    board.Reload()
    names = set(lines[-1]) - {"slot", "updates", "cpu_s"}
    assert set(board.Tags()["scalars"]) == {name for line in lines for name in line} - {"slot", "updates", "cpu_s"}
    assert "reward" in names
    for name in board.Tags()["scalars"]:
        written = [(line["slot"], np.float32(line[name])) for line in lines if name in line]
        assert [(event.step, np.float32(event.value)) for event in board.Scalars(name)] == written


@pytest.mark.parametrize(("problem", "algo"), [("baas", "pair-q"), ("privacy", "RLO")])
def test_without_tensorboard_it_is_refused_by_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, problem: str, algo: str
) -> None:
    for name in [name for name in sys.modules if name.startswith("tensorboard")]:
        monkeypatch.delitem(sys.modules, name)
    monkeypatch.setitem(sys.modules, "tensorboard", None)
    with pytest.raises(Refused, match="needs the library tensorboard") as refused:
        registry.learning(problem).train(algo, tmp_path, 1, {"tensorboard": True}, lambda _: None, lambda: False)
    assert (refused.value.field, refused.value.fix) == ("tensorboard", "pip install tensorboard")
