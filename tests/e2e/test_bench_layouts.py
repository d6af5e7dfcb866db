"""`edgora bench calls --part layouts` and `--part loops`, made small."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from support.runtimes.python_runtime import INSTALL_S, python_offered


def measured(part):
    words = Path(sys.executable).with_name("edgora"), "bench", "calls", "--part", part, "--quick", "--json"
    with python_offered():
        done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return json.loads(done.stdout)


@pytest.mark.slow
@pytest.mark.timeout(INSTALL_S)
@pytest.mark.needs("minutes for a benchmark, which `make benchmarks` also runs")
def test_each_layout_is_measured_beside_its_messages_and_the_delays_are_real():
    rows = measured("layouts")["layouts"]
    assert [(row["users"], row["least_ms"]) for row in rows] == [(2, 350), (1, 14), (2, 0)]
    assert all(row["median_ms"] >= row["least_ms"] and row["blocks"] > 0 for row in rows)


@pytest.mark.slow
@pytest.mark.timeout(INSTALL_S)
def test_four_loops_and_their_mean_are_measured_against_a_named_build():
    found = measured("loops")
    *loops, mean = found["multiples"].values()
    assert (len(loops), min(loops) <= mean <= max(loops)) == (4, True)
    assert sys.version.split()[0] in found["baseline"]
