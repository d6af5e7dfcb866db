"""Cards of trained policies: those that ship, and those that `edgora train` writes."""

import json
import shlex
from pathlib import Path

import click.testing
import numpy as np
import pytest
from typer.testing import CliRunner

from edgora.allocator.baas import draw
from edgora.allocator.baas.policies import load_policy
from edgora.allocator.learn.card import read_card
from edgora.allocator.learn.network import read, write
from edgora.allocator.registry import shipped_policies
from edgora.cli import app

UNSORTED = {f"baas:{algo}-20x10-drawn" for algo in ("qlearning", "dqn", "ddqn")}
BELOW_THEIR_BASELINE = {"baas:ddqn", "baas:qlearning", *UNSORTED, "privacy:RLO-1x1", "privacy:RL-privacy-1x1"}
"""The papers' tabular learners and flat networks, as printed. The manual says so."""
TABLES = {"qlearning", "RLO", "RL-privacy"}
"""The algorithms whose policy is no network."""


def edgora(*words: object) -> click.testing.Result:
    ended = CliRunner().invoke(app, [str(word) for word in words])
    assert ended.exception is None or isinstance(ended.exception, SystemExit), ended.exception
    return ended


@pytest.mark.parametrize("name", shipped_policies())
def test_a_shipped_policy_is_the_one_that_its_card_speaks_of(name: str) -> None:
    card = read_card(shipped_policies()[name])  # compares the digest
    run = read(shipped_policies()[name], "policy")[1]["run"]
    assert run == {"problem": card.problem, "algo": card.algo, "seed": card.seed, "settings": card.settings}
    own, baseline = card.results
    assert own.score is not None
    assert baseline.score is not None
    assert (own.score.mean > baseline.score.mean) == (name not in BELOW_THEIR_BASELINE)
    assert card.license == "Apache-2.0"
    assert card.algo in TABLES or "torch" in card.versions, "every shipped network is trained with torch"


@pytest.mark.slow
@pytest.mark.parametrize("name", ["baas:pair-q", "privacy:ddqn-vec-1x1", "privacy:RLO-1x1"])
def test_a_cards_command_measures_its_score(name: str) -> None:
    own = json.loads(edgora("policies", name, "--json").stdout)["results"][0]
    played = edgora(*shlex.split(own["command"])[1:], "--json")
    assert json.loads(played.stdout)["score"]["mean"] == pytest.approx(own["score"]["mean"], abs=1e-3)


def test_a_trained_policy_gets_a_card_that_makes_it_again(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    small = ("--set", "slots=100", "--set", "U=4", "--set", "M=2", "--set", "horizon=5")
    trained = edgora("train", "baas", "--algo", "pair-q", "--seed", 4, *small, "--out", "mine")
    assert "score of greedy" in trained.stdout
    card = json.loads(edgora("policies", "mine/policy.npz", "--json").stdout)
    assert card["license"] is None
    assert edgora(*shlex.split(card["command"].replace("--out mine", "--out again"))[1:]).exit_code == 0
    assert Path("mine/policy.npz").read_bytes() == Path("again/policy.npz").read_bytes()

    Path("mine/policy.npz").write_bytes(Path("mine/checkpoint.npz").read_bytes())
    refused = edgora("policies", "mine/policy.npz")
    assert refused.exit_code == 2
    assert card["sha256"][:16] in refused.output


def test_a_policy_of_the_first_release_decides_as_it_did(tmp_path: Path) -> None:
    """There the linear path of a network stood below its first matrix."""
    now = shipped_policies()["baas:pair-q"]
    arrays, header = read(now, "policy")
    old = {}
    for name, parts in (("pair", {"ue": 3, "server": 2, "pair": 2}), ("block", {"in": 2})):
        first = np.concatenate([arrays[f"{name}.0.weight"], arrays[f"{name}.skip"]])
        cuts = np.cumsum(list(parts.values()))[:-1]
        old |= {f"{name}.{part}": piece for part, piece in zip(parts, np.split(first, cuts, axis=1), strict=True)}
        old[f"{name}.bias"] = np.concatenate([arrays[f"{name}.0.bias"], arrays[f"{name}.1.bias"]])
        old[f"{name}.out"] = arrays[f"{name}.1.weight"]
    write(tmp_path / "old.npz", old, {**header, "outputs": 2})
    instance = draw(3)
    slots = instance.first
    before, after = (load_policy(path).decide(slots) for path in (tmp_path / "old.npz", now))
    assert (before.assign == after.assign).all()
    assert np.allclose(before.request, after.request)
