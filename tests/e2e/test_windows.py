"""Runs the suite of tests/windows: in a Python that is stripped of what Windows lacks, and in Windows' own under Wine."""

import os
import subprocess
import sys

import pytest

from edgora.testing import ProcessPlatform
from support.runtimes.python_runtime import INSTALL_S, python_offered
from windows import wine

pytestmark = [pytest.mark.linux("these stand-ins for Windows"), pytest.mark.timeout(INSTALL_S)]
SUITE = wine.ROOT / "tests/windows"
STRIPPED = [sys.executable], {"PYTHONPATH": str(SUITE / "stripped"), "NUMBA_DISABLE_JIT": "1"}
WINE = pytest.param((wine.COMMAND, wine.ENVIRONMENT), marks=pytest.mark.needs("Wine"))


@pytest.fixture(params=[STRIPPED, WINE], ids=["stripped", "wine"])
def check(request, tmp_path):
    python, environment = request.param

    def run(file, **more):
        env = os.environ | environment | more | {"PYTEST_ADDOPTS": "", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
        command = [*python, "-m", "pytest", "-q", "--tb=short", "--durations=8", f"--basetemp={tmp_path}", file]
        done = subprocess.run(command, cwd=SUITE, env=env, input=b"", capture_output=True, check=False)
        print((done.stdout + done.stderr).decode(errors="replace"))
        assert done.returncode == 0

    return run


def test_alone(check):
    check("check_alone.py")


def test_with_servers(check):
    with python_offered(), ProcessPlatform("market.audit_bps=0") as platform:
        check("check_with_servers.py", EDGORA_NODE=" ".join(platform.urls), ETH_RPC_URL=platform.chain_url)
