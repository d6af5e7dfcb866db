"""A study with a user's own code shows that code's figures, or says why not."""

import sys
from pathlib import Path

import pytest

from edgora.allocator.experiment.pieces import input_digest
from edgora.city.choices import DEVICE_POLICIES
from edgora.city.models import make_model
from edgora.deploy.scenario import load
from edgora.lab.experiments.sweep import ScenarioWork
from edgora.wire.errors import Refused

SCENARIO = """platform = "ideal"
servers = [{ speed = "5 GHz", slots = 4, x_m = 200, y_m = 200 }]
city = { seconds = 10 }
[[workloads]]
fuel = "100 Mcycles"
"""


@pytest.fixture
def write(tmp_path, monkeypatch):
    """Writes files into a working directory from which modules are imported."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)

    def write(name, text):
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
        return name

    yield write
    for name in [name for name in sys.modules if name.startswith("study_")]:
        del sys.modules[name]


@pytest.mark.parametrize(
    ("changed", "counts"),
    [("study_weights.py", True), ("parts/__init__.py", True), ("parts/late.py", True), ("notes.py", False)],
)
def test_a_result_depends_on_the_modules_that_a_policy_imports(write, changed, counts):
    write("study_policy.py", "import json, study_weights\ndef decide(task):\n    from parts import early\n")
    write("study_weights.py", "import study_policy\n")
    write("parts/early.py", "from .late import LIMIT\n")
    for name in ("parts/__init__.py", "parts/late.py", "notes.py"):
        write(name, "LIMIT = 1\n")
    before = input_digest({"policy": "study_policy:decide"})
    write(changed, "LIMIT = 2\n")
    assert (input_digest({"policy": "study_policy:decide"}) != before) == counts


def test_a_setting_reaches_a_parameter_with_a_capital(write):
    write("study_drift.py", "class Drift:\n def __init__(self, V, q): self.got = V, q\n def decide(self, task): ...\n")
    scenario = write("s.toml", 'device.policy = { model = "study_drift:Drift", V = 5, Q = 6 }\n' + SCENARIO)
    assert make_model(DEVICE_POLICIES, load(Path(scenario)).device.policy, "device.policy").got == (5, 6)


def test_keys_that_differ_only_in_case_are_refused(write):
    with pytest.raises(Refused, match="the keys V and v are one"):
        load(Path(write("s.toml", 'device.policy = { model = "a:B", V = 5, v = 6 }\n' + SCENARIO)))


def test_a_planner_that_always_fails_gives_no_figures(write):
    write("study_plan.py", "class Plan:\n def propose(self, instance, budget_s): return instance.gian\n")
    work = ScenarioWork(write("s.toml", SCENARIO))
    assert work.run({"fleet.allocation": "tcr:gucaa"}, 1).figures["plans_failed"] == 0
    with pytest.raises(Refused, match=r"every plan of tcr:study_plan:Plan failed.*gian"):
        work.run({"fleet.allocation": "tcr:study_plan:Plan"}, 1)
