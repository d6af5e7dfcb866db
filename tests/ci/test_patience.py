"""The time limit of tests, tried on tests of its own in a pytest of its own."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = """
import os, subprocess, sys, threading, time

def test_hangs():
    threading.Event().wait()

def test_starves():
    os.sched_setaffinity(0, [min(os.sched_getaffinity(0))])
    spin = "import time\\nend = time.monotonic() + 3\\nwhile time.monotonic() < end: pass"
    subprocess.run([sys.executable, "-c", f"import os\\nfor _ in range(3): os.fork()\\n{spin}"], check=True)
"""


@pytest.mark.skipif(not Path("/proc/self/schedstat").exists(), reason="only Linux says how long a thread waited")
@pytest.mark.slow
def test_a_test_that_hangs_fails_and_one_that_waits_for_a_processor_does_not(tmp_path):
    (tmp_path / "test_both.py").write_text(TESTS)
    (tmp_path / "conftest.py").write_text("from support.plugins import patience\npatience.LOOK_S = 0.2\n")
    plugins = "-p", "pytest_timeout", "-p", "support.plugins.patience"
    command = [sys.executable, "-m", "pytest", *plugins, "--timeout=2", "-rA"]
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1]), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    said = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False).stdout
    assert "FAILED test_both.py::test_hangs - Failed: Timeout" in said
    assert "PASSED test_both.py::test_starves" in said
