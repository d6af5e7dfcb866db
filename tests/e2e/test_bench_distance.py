"""`edgora bench distance`, made small. No figure is compared with a speed."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from support.runtimes.python_runtime import INSTALL_S, python_offered


@pytest.mark.slow
@pytest.mark.timeout(INSTALL_S)
@pytest.mark.needs("minutes for a benchmark, which `make benchmarks` also runs")
def test_both_clients_are_measured_behind_the_delayed_links():
    words = Path(sys.executable).with_name("edgora"), "bench", "distance", "--quick", "--json"
    with python_offered():
        done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    rows = {row["name"]: row for row in json.loads(done.stdout)["distance"]}
    for language in ["python", "javascript"] if shutil.which("node") else ["python"]:
        assert rows["near only"][language]["near_share"] == 1
        assert rows["near last"][language]["ratio"] > 0
        assert all(rows[name][language]["value"] >= 5 for name in ("channel", "file"))  # the near round trip
