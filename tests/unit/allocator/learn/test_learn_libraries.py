"""Training without torch, whether or not this environment has it. With torch: unit/allocator/test_torch_learners.py."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.allocator.learn.network import read, write
from edgora.cli import app
from edgora.wire.errors import Refused
from support.samples.deep_learners import IMPLIED, PAPERS, SHORT, assert_same_network, problem_of, released_run, train


@pytest.fixture(autouse=True)
def without_torch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "torch", None)


@pytest.mark.slow
@pytest.mark.parametrize("algo", PAPERS)
def test_numpy_trains_and_says_so(algo: str, tmp_path: Path) -> None:
    problem = problem_of(algo)
    settings = [f"--set={key}={value}" for key, value in SHORT[problem].items() if key != "N"]
    done = CliRunner().invoke(app, ["train", problem, "--algo", algo, "--out", str(tmp_path), *settings])
    assert done.exit_code == 0, done.output
    assert "trained with numpy on cpu" in done.stdout
    assert set(json.loads((tmp_path / "policy.card.json").read_text())["versions"]) == {"edgora", "numpy"}


@pytest.mark.slow
@pytest.mark.parametrize("algo", PAPERS)
def test_a_checkpoint_of_the_last_release_goes_on(algo: str, tmp_path: Path) -> None:
    out = released_run(algo, tmp_path / "old")
    assert train(algo, out, steps=0).updates > 0
    assert train(algo, out).finished
    train(algo, tmp_path / "whole", **IMPLIED[algo])
    assert_same_network(tmp_path / "whole", out)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("algo", "settings", "field", "said"),
    [
        ("ddqn", {"library": "torch"}, "library", "edgora[torch]"),
        ("DRLO", {"device": "cuda"}, "device", "edgora[torch]"),
        ("ddqn", {"library": "jax"}, "library", "numpy or torch"),
        ("ddqn", {"device": 0}, "device", "str"),
        ("ddqn", {"library": "numpy", "device": "cuda"}, "device", "numpy has only cpu"),
        ("pair-q", {"device": "cuda"}, "device", "only on the cpu"),
        ("qlearning", {"library": "torch"}, "library", "only in numpy"),
    ],
)
def test_what_cannot_train_is_refused_before_the_folder_is_made(
    algo: str, settings: dict[str, object], field: str, said: str, tmp_path: Path
) -> None:
    with pytest.raises(Refused) as refused:
        train(algo, tmp_path / "run", **settings)
    assert refused.value.field == field
    assert said in f"{refused.value.detail} {refused.value.fix}"
    assert not (tmp_path / "run").exists()


@pytest.mark.slow
def test_a_run_that_torch_began_waits_for_torch(tmp_path: Path) -> None:
    checkpoint = released_run("ddqn", tmp_path / "run") / "checkpoint.npz"
    arrays, header = read(checkpoint, "checkpoint")
    write(checkpoint, arrays, {**header, "run": {**header["run"], "library": "torch"}})
    before = checkpoint.read_bytes()
    with pytest.raises(Refused, match="a run that torch began, and torch is not installed"):
        train("ddqn", checkpoint.parent)
    assert checkpoint.read_bytes() == before


LIGHT = """
from typer.testing import CliRunner
from edgora.allocator import registry
from edgora.allocator.baas import reproduction
from edgora.allocator.privacy import reproduction
from edgora.cli import app

for command in (
    "--help",
    "train --help",
    "policies",
    "train baas --algo qlearning --out table --set slots=32 --set U=2 --set M=1 --set horizon=2",
    "train privacy --algo DRLO --out run --set slots=2 --library numpy",
    "evaluate privacy --policy run/policy.npz --seeds 0",
):
    done = CliRunner().invoke(app, command)
    assert done.exit_code == 0, (command, done.output, done.exception)
print(CliRunner().invoke(app, "train privacy --algo DRLO --out other --json").stdout)
"""


@pytest.mark.slow
def test_only_a_deep_learners_training_imports_torch(tmp_path: Path) -> None:
    """This torch is broken, and counts its imports."""
    (tmp_path / "torch.py").write_text("open('imports', 'a').write('x')\nraise OSError('libtorch.so is missing')\n")
    done = subprocess.run([sys.executable, "-c", LIGHT], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert (tmp_path / "imports").read_text() == "x"
    error = json.loads(done.stdout)["error"]
    assert "libtorch.so is missing" in error["detail"]
    assert "--library numpy" in error["fix"]
