"""The papers' torch programs beside their twins in numpy, and copies of them as a researcher changes them."""

import importlib
import json
import os
import runpy
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from importlib.util import find_spec
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from edgora.allocator import registry
from edgora.allocator.allocd.jobs.process import validate_request
from edgora.allocator.allocd.jobs.requests import TrainJob
from edgora.allocator.baas.reproduction import trial
from edgora.allocator.fleet.mining import SlotObservation
from edgora.allocator.learn.network import read_header
from edgora.allocator.learn.training import Run
from edgora.allocator.privacy.mining import MINERS, PrivacyMiner
from edgora.allocator.privacy.trained import load
from edgora.cli import app
from edgora.wire.errors import Refused
from support.samples.deep_learners import (
    FORMER_DRLO,
    IMPLIED,
    PAPERS,
    SHORT,
    assert_same_network,
    problem_of,
    released_run,
    train,
)

# `make test-slow` installs torch and runs this file.
pytestmark = [pytest.mark.tools("torch"), pytest.mark.timeout(600)]

PROGRAMS = {"ddqn": "edgora.allocator.baas.dqn_torch", "DRLO": "edgora.allocator.privacy.drlo_torch"}
SIZES = {"ddqn": {"U": 4, "M": 2, "slots": 10}, "DRLO": {"N": 2, "M": 2, "slots": 10, "settling": 5, "copies": 8}}


@pytest.fixture(autouse=True)
def torch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """The researcher works in `tmp_path`; `mine` is imported from there, and anew."""
    module = pytest.importorskip("torch", reason="make test-slow installs torch")
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    handler = signal.getsignal(signal.SIGINT)
    yield module
    signal.signal(signal.SIGINT, handler)
    sys.modules.pop("mine", None)


def log(out: Path) -> list[dict[str, float]]:
    lines = map(json.loads, (out / "log.jsonl").read_text().splitlines())
    return [{key: value for key, value in line.items() if key != "cpu_s"} for line in lines]


@pytest.mark.parametrize(
    ("algo", "settings"),
    [
        *((algo, {}) for algo in registry.learning("baas").torch_algorithms),
        ("dqn", {"output": "sigmoid", "profile": "paper", "obs": "paper"}),
        ("ddqn", {"U": 1, "M": 3, "copies": 1, "updates_per_slot": None, "horizon": 10}),
        ("ddqn", {"reward": "server", "users": "drawn", "profile": "wired"}),
        ("ddqn", {"weights": "shared"}),
        ("DRLO", {}),
        ("DRLO", {"M": 6, "double": True}),
        ("DRLO", {"view": "stream"}),
        ("DRLO", {"N": 1, "M": 1, "slots": 500, "batch": 450, "replay": 500}),  # logs the exact reward at slot 500
    ],
)
def test_torch_learns_what_numpy_learns(algo: str, settings: dict[str, Any], tmp_path: Path) -> None:
    """With large steps, so that a wrong target or loss would show after a few updates."""
    settings = {**settings, "lr" if algo == "DRLO" else "rate": 0.02}
    reference = train(algo, tmp_path / "numpy", library="numpy", **settings)
    trained = train(algo, tmp_path / "torch", **settings)
    assert (reference.library, trained.library) == ("numpy", "torch")
    assert trained.updates == reference.updates >= 40
    assert_same_network(tmp_path / "numpy", tmp_path / "torch")
    assert log(tmp_path / "torch") == [pytest.approx(line, rel=1e-4) for line in log(tmp_path / "numpy")]


def test_ddqn_vec_learns_in_torch_what_it_learns_in_numpy(tmp_path: Path) -> None:
    settings = {"slots": 200, "N": 2, "M": 2, "hidden": [16, 8], "batch": 16, "copies": 10, "ratio": 0.2, "lr": 0.02}
    for library in ("numpy", "torch"):
        trained = registry.learning("privacy").train(
            "ddqn-vec", tmp_path / library, 5, settings | {"library": library}, lambda _: None, lambda: False
        )
        assert (trained.library, trained.updates) == (library, 40)
    assert_same_network(tmp_path / "numpy", tmp_path / "torch")


@pytest.mark.parametrize("algo", ["pair-q", "struct-ddqn"])
def test_our_baas_networks_learn_alike_in_torch_and_resume_there(algo: str, tmp_path: Path) -> None:
    settings = {"U": 4, "M": 2, "slots": 48, "copies": 4, "batch": 8, "updates_per_slot": 0.5}
    settings |= {"warm_slots": 8} if algo == "struct-ddqn" else {}

    def run(folder: str, stops: Iterator[bool], **library: str) -> Any:
        return registry.learning("baas").train(
            algo, tmp_path / folder, 5, settings | library, lambda _: None, lambda: next(stops, False)
        )

    assert run("numpy", iter(())).library == "numpy"
    assert not run("torch", iter([False] * 6 + [True]), library="torch").finished
    assert run("torch", iter(())).library == "torch"
    assert_same_network(tmp_path / "numpy", tmp_path / "torch")


@pytest.mark.parametrize("algo", PAPERS)
def test_a_stopped_run_ends_with_the_same_bytes(algo: str, tmp_path: Path) -> None:
    whole, parts = tmp_path / "whole", tmp_path / "parts"
    train(algo, whole)
    for steps in (2, 9, 5):  # the first stop comes before the optimiser has any state
        assert not train(algo, parts, steps).finished
    with pytest.raises(Refused, match="a run that torch began, and numpy cannot go on"):
        train(algo, parts, library="numpy")
    assert train(algo, parts).finished
    assert (parts / "policy.npz").read_bytes() == (whole / "policy.npz").read_bytes()
    assert log(parts) == log(whole)


@pytest.mark.parametrize("algo", PAPERS)
def test_a_checkpoint_of_the_last_release_goes_on_in_numpy(algo: str, tmp_path: Path) -> None:
    assert train(algo, released_run(algo, tmp_path / "old"), device="cpu").library == "numpy"
    train(algo, tmp_path / "whole", library="numpy", **IMPLIED[algo])
    assert_same_network(tmp_path / "whole", tmp_path / "old")


def test_a_training_leaves_the_callers_torch_as_it_was(torch: Any, tmp_path: Path) -> None:
    before = torch.get_num_threads(), torch.get_rng_state().tolist()
    train("ddqn", tmp_path)
    assert (torch.get_num_threads(), torch.get_rng_state().tolist()) == before


def test_train_names_torch_and_the_policy_runs_without_it(monkeypatch: pytest.MonkeyPatch) -> None:
    command = "train privacy --algo DRLO --out run --set slots=20 --set batch=8 --device cpu"
    assert "trained with torch on cpu" in CliRunner().invoke(app, command).stdout
    card = json.loads(Path("run/policy.card.json").read_text())
    assert "torch" in card["versions"]
    monkeypatch.setitem(sys.modules, "torch", None)
    assert registry.evaluate("privacy", "run/policy.npz", range(1)).score.mean == card["results"][0]["score"]["mean"]


@pytest.mark.parametrize("library", ["torch", "numpy"])
def test_reproduce_trains_with_the_library_that_it_names(library: str, monkeypatch: pytest.MonkeyPatch) -> None:
    used, summarise = set(), Run.trained

    def spy(run: Run) -> Any:
        trained = summarise(run)
        used.add((trained.algo, trained.library))
        return trained

    monkeypatch.setattr(Run, "trained", spy)
    trial.run.cache_clear()  # another test may have made these trainings
    flag = "--library numpy" if library == "numpy" else ""
    done = CliRunner().invoke(app, f"reproduce baas.training --quick --out figures --json {flag}")
    assert f"trained with {library} " in json.loads(done.stdout)["items"][0]["how"]
    assert {("dqn", library), ("ddqn", library)} <= used
    assert {name for algo, name in used if algo != "qlearning"} == {library}


@pytest.mark.parametrize("device", ["cuda:99", "gpu", "meta", ""])
def test_a_device_that_cannot_train_is_refused(device: str, tmp_path: Path) -> None:
    with pytest.raises(Refused, match="cannot use it") as refused:
        train("ddqn", tmp_path / "run", device=device)
    assert refused.value.field == "device"
    assert not (tmp_path / "run").exists()


def test_a_job_uses_torch_only_if_it_asks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "edgora.allocator.learn.torch_training", None)  # choosing torch now fails
    validate_request(TrainJob(problem="baas", algo="ddqn", settings=SHORT["baas"]), tmp_path)
    with pytest.raises(Refused, match="cannot be imported"):
        validate_request(TrainJob(problem="baas", algo="ddqn", settings={"library": "torch"}), tmp_path)


# ---- copies ----------------------------------------------------------------------------------------------------------


def copy(algo: str, activation: str = "nn.ReLU()") -> None:
    text = Path(find_spec(PROGRAMS[algo]).origin).read_text()
    assert text.count("nn.ReLU()") == 1
    Path("mine.py").write_text(text.replace("nn.ReLU()", activation))
    importlib.invalidate_caches()


@pytest.fixture
def script(monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    def run(algo: str, *arguments: str) -> None:
        settings = [f"--set={key}={value}" for key, value in SHORT[problem_of(algo)].items()]
        monkeypatch.setattr(sys, "argv", ["mine.py", "--seed=5", *settings, *arguments])
        runpy.run_path("mine.py", run_name="__main__")

    return run


def metrics(algo: str, policy: str) -> Any:
    return registry.evaluate(problem_of(algo), policy, range(2), settings=SIZES[algo]).metrics


@pytest.mark.parametrize("algo", PAPERS)
def test_a_copy_decides_alike_in_torch_and_in_numpy(algo: str, script: Any, tmp_path: Path) -> None:
    copy(algo)
    script(algo, "--device", "cpu")
    train(algo, tmp_path / "reference", library="numpy")
    assert metrics(algo, "mine:Policy") == metrics(algo, "runs/mine/policy.npz")
    assert metrics(algo, "mine:Policy") == metrics(algo, "reference/policy.npz")
    with pytest.raises(Refused, match="was trained for"):
        registry.evaluate(problem_of(algo), "mine:Policy", range(1), settings={"M": 3})


@pytest.mark.parametrize("algo", PAPERS)
@pytest.mark.parametrize("activation", ["nn.LeakyReLU()", "nn.LayerNorm(outputs), nn.ReLU()"])
def test_numpy_refuses_a_module_that_it_would_get_wrong(algo: str, activation: str, script: Any) -> None:
    copy(algo, activation)
    script(algo)
    assert metrics(algo, "mine:Policy")
    with pytest.raises(Refused, match="numpy cannot run it") as refused:
        metrics(algo, "runs/mine/policy.npz")
    assert "MODULE:Policy" in refused.value.fix


def test_a_copy_with_dropout_resumes_after_ctrl_c(script: Any, monkeypatch: pytest.MonkeyPatch, capsys: Any) -> None:
    copy("ddqn", "nn.ReLU(), nn.Dropout(0.2)")
    script("ddqn", "--set=log_slots=48", "--out=whole")
    with monkeypatch.context() as patch:
        write_log = Run.log
        patch.setattr(Run, "log", lambda *entry: (write_log(*entry), signal.raise_signal(signal.SIGINT)))
        script("ddqn", "--set=log_slots=48", "--out=parts")
    assert "stopped after 48 slots" in capsys.readouterr().out
    script("ddqn", "--set=log_slots=48", "--out=parts")
    assert Path("parts/policy.npz").read_bytes() == Path("whole/policy.npz").read_bytes()


@pytest.mark.parametrize("algo", PAPERS)
def test_a_copy_of_a_released_script_still_opens_its_run(algo: str, monkeypatch, capsys) -> None:
    folders = ["contracts", "services", "allocator", "clients"]
    archive = ["git", "-C", Path(__file__).parents[3], "archive", "adb6d4e1", *(f"{name}/edgora" for name in folders)]
    if subprocess.run([*archive[:3], "cat-file", "-e", "adb6d4e1"], capture_output=True, check=False).returncode:
        pytest.skip("this checkout lacks the history with release 0.4.0")
    subprocess.run(["tar", "-x"], input=subprocess.check_output(archive), check=True)
    Path("mine.py").write_text(Path("allocator", *PROGRAMS[algo].split(".")).with_suffix(".py").read_text())
    command = ["mine.py", *(f"--set={k}={v}" for k, v in SHORT[problem_of(algo)].items() if k not in FORMER_DRLO)]
    subprocess.run([sys.executable, *command], env=os.environ | {"PYTHONPATH": ":".join(folders)}, check=True)
    assert not {"view", "users"} & read_header(Path("runs/mine/checkpoint.npz"))["run"]["identity"]["settings"].keys()
    monkeypatch.setattr(sys, "argv", command)
    runpy.run_path("mine.py", run_name="__main__")
    assert "policy written" in capsys.readouterr().out


def test_an_edited_copy_is_not_handed_its_former_run(script: Any, capsys: Any) -> None:
    copy("ddqn")
    script("ddqn")
    copy("ddqn", "nn.Tanh()")
    with pytest.raises(SystemExit) as ended:
        script("ddqn")
    assert ended.value.code == 2
    assert "other settings (program): choose another folder" in capsys.readouterr().err


def test_a_copy_of_drlo_decides_for_a_miner_of_the_fleet(script: Any) -> None:
    copy("DRLO")
    script("DRLO", "--set=N=1", "--set=M=1", "--set=slots=300", "--set=lr=0.01")
    miner = MINERS.create_miner("mine:Policy", beta=0.5)
    twin, _ = load(Path("runs/mine/policy.npz"), miner.instance)
    reference = PrivacyMiner(miner.instance, twin)
    slots = [
        SlotObservation(new_kb=kb, waiting_kb=waiting, channel_good=good, load_level=0)
        for kb in (50.0, 150.0)
        for waiting in (0.0, 200.0)
        for good in (False, True)
    ]
    decisions = [miner.should_offload(slot) for slot in slots]
    assert decisions == [reference.should_offload(slot) for slot in slots]
    assert set(decisions) == {False, True}
