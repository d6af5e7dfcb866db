"""Every learner of both problems, killed by the kernel where it hurts, ends with the policy of a run that was left alone."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from edgora.allocator import registry

SMALL = {"U": 5, "M": 3, "horizon": 20, "slots": 96, "copies": 8, "log_slots": 24}
FLAT = {**SMALL, "warm_slots": 24, "batch": 16, "hidden": [8], "updates_per_slot": 0.5, "library": "numpy"}
RUNS: dict[str, dict[str, dict[str, object]]] = {
    "baas": {
        "pair-q": {**SMALL, "updates_per_slot": 0.5},
        "struct-ddqn": {**SMALL, "warm_slots": 24, "batch": 16},
        "qlearning": SMALL,
        **dict.fromkeys(("dqn", "ddqn", "dqn-no-alloc", "dqn-no-select", "ddqn-no-alloc", "ddqn-no-select"), FLAT),
    },
    "privacy": {
        "RLO": {"slots": 36, "log_every": 9},
        "RL-privacy": {"slots": 24, "past_slots": 12, "log_every": 6},
        "CMDP": {"slots": 36, "log_every": 9},
        "afterstate": {"slots": 160, "copies": 8, "log_every": 40, "N": 2, "M": 2},
        "DRLO": {
            "slots": 45,
            "hidden": [16, 8],
            "batch": 16,
            "N": 2,
            "M": 2,
            "replay": 50,
            "log_every": 9,
            "library": "numpy",
        },
        "ddqn-vec": {"slots": 600, "hidden": [16, 8], "batch": 32, "copies": 20, "ratio": 0.2, "log_every": 100},
    },
}

TRAINED = """
import json, os, signal, sys
from pathlib import Path
from edgora.allocator import registry
from edgora.allocator.learn import training

root, runs = Path(sys.argv[1]), json.loads(sys.argv[2])
training.Run.__init__.__kwdefaults__["checkpoint_s"] = 0.0  # one at every step


def train(problem, algo, settings, out, death):
    # In a process of its own, which dies as its `death`-th file is about to replace the one before. How many it wrote.
    read_end, write_end = os.pipe()
    child = os.fork()
    if child == 0:
        written = 0

        def fsync(_):
            nonlocal written
            written += 1
            if written == death:
                os.kill(os.getpid(), signal.SIGKILL)

        os.fsync = fsync
        registry.learning(problem).train(algo, out, 5, settings, lambda _: None, lambda: False)
        os.write(write_end, b"%d" % written)
        os._exit(0)
    os.close(write_end)
    with os.fdopen(read_end, "rb") as told:
        count = told.read()
    _, status = os.waitpid(child, 0)
    assert os.waitstatus_to_exitcode(status) == (-signal.SIGKILL if death else 0), (algo, death, status)
    return int(count or 0)


for problem, algos in runs.items():
    for algo, settings in algos.items():
        # Imports, once for all of its processes.
        registry.learning(problem).train(algo, root / "none" / algo, 5, settings, lambda _: None, lambda: True)
        files = train(problem, algo, settings, root / "whole" / algo, 0)
        train(problem, algo, settings, root / "killed" / algo, files // 2)
        train(problem, algo, settings, root / "killed" / algo, 0)

# So short a run that it has two files, and dies between them.
training.Run.__init__.__kwdefaults__["checkpoint_s"] = 1e9
settings = runs.get("privacy", {}).get("RLO")
if settings:
    assert train("privacy", "RLO", settings, root / "whole" / "short", 0) == 2
    train("privacy", "RLO", settings, root / "killed" / "short", 2)
    train("privacy", "RLO", settings, root / "killed" / "short", 0)
"""


SAME_FILE = {"dqn", "dqn-no-alloc", "dqn-no-select", "ddqn-no-alloc", "ddqn-no-select"}
"""Run by ddqn's code."""


@pytest.mark.slow
@pytest.mark.parametrize("same_file", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_every_learner_goes_on_after_sigkill(same_file: bool, tmp_path: Path) -> None:
    assert all(set(algos) == set(registry.learning(problem).algorithms) for problem, algos in RUNS.items())
    runs = {
        problem: {algo: settings for algo, settings in algos.items() if (algo in SAME_FILE) is same_file}
        for problem, algos in RUNS.items()
    }
    subprocess.run([sys.executable, "-c", TRAINED, str(tmp_path), json.dumps(runs)], check=True)
    names = {whole.name for whole in (tmp_path / "whole").iterdir()}
    assert names >= {algo for algos in runs.values() for algo in algos}
    for name in names:
        whole, killed = tmp_path / "whole" / name, tmp_path / "killed" / name
        assert (killed / "policy.npz").read_bytes() == (whole / "policy.npz").read_bytes(), name
        assert _log(killed) == _log(whole), name
        assert len(_log(whole)) >= 1


def _log(folder: Path) -> list[dict[str, float]]:
    lines = [json.loads(line) for line in (folder / "log.jsonl").read_text().splitlines()]
    return [{key: value for key, value in line.items() if key != "cpu_s"} for line in lines]
