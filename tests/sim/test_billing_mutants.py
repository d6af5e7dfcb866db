"""Planted bugs by which a user would pay for, or get, something else than it asked for. Each must fail its test."""

import subprocess
import sys
from pathlib import Path

import pytest

from support.checks.planted import Edit
from support.runtimes.python_runtime import INSTALL_S

pytestmark = pytest.mark.timeout(INSTALL_S)
MUTANTS = {
    "a verified call shares an unverified task": (
        Edit("edgora.client.sharing.calls", 'label="",', 'label="", verify=False, servers=None,'),
        "test_shared_calls.py",
        "test_a_shared_call_equals_the_same_call_alone",
    ),
    "calls with different files share a task": (
        Edit("edgora.client.sharing.calls", ", *(file.fingerprint for file in draft.files)", ""),
        "test_shared_calls.py",
        "test_calls_with_different_files_each_read_their_own",
    ),
    "a cancelled task pays for one core": (
        Edit("edgora.market.audits.slow_runs", "task.offer.cores * FUEL_PER_MS * max(0,", "FUEL_PER_MS * max(0,"),
        "test_measured_time.py",
        "test_a_cancelled_task_pays_for_all_its_cores_until_half_a_second_later",
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", MUTANTS)
def test_the_mutant_is_killed(name):
    (edit, module, test), tests = MUTANTS[name], Path(__file__).parents[1]
    (path,) = tests.rglob(module)
    words = ["-qx", "--tb=line", "-p", "no:cacheprovider", f"{path}::{test}"]
    words += ["-p", "no:edgora"]  # our plug-in's finder would load the module without its bug
    script = f"import pytest; from support.checks.planted import Edit, plant; plant([{edit!r}]); pytest.main({words!r})"
    ended = subprocess.run([sys.executable, "-c", script], cwd=tests, capture_output=True, text=True, check=False)
    assert "1 failed" in ended.stdout, ended.stdout + ended.stderr
