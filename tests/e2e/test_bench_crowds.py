"""`edgora bench calls --part crowds`, made small. It checks every result by itself."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from support.runtimes.python_runtime import INSTALL_S, python_offered


@pytest.mark.slow
@pytest.mark.timeout(INSTALL_S)
@pytest.mark.needs("minutes for a benchmark, which `make benchmarks` also runs")
def test_every_row_is_measured_with_the_processor_time_of_the_nodes():
    words = Path(sys.executable).with_name("edgora"), "bench", "calls", "--part", "crowds", "--quick", "--json"
    with python_offered():
        done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    rows = {row["name"]: row for row in json.loads(done.stdout)["crowds"]}
    assert all(row["edgora"] > 0 and row["release"] is None for row in rows.values())
    assert rows["concurrent"]["dask"] > 0
    assert all(rows["lone"]["cpu_ms"][kind] > 0 for kind in ("client", "api", "consensus"))


@pytest.mark.slow
@pytest.mark.timeout(INSTALL_S)
@pytest.mark.needs("minutes for a benchmark, which `make benchmarks` also runs")
def test_a_platform_takes_turns_with_another_release(tmp_path):
    other = tmp_path / "python"  # it would run the same script as ours, which answers each load with a figure
    other.write_text('#!/bin/sh\nwhile read -r load; do [ "$load" = lone ] && echo 50 || echo 7; done\n')
    other.chmod(0o755)
    words = Path(sys.executable).with_name("edgora"), "bench", "calls", "--part", "paired", "--quick", "--json"
    with python_offered():
        done = subprocess.run([*words, "--release", other], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    rows = json.loads(done.stdout)["paired"]
    assert [row["what"] for row in rows] == ["calls in an unbroken row, ms each", "tasks a second from 2 clients"]
    assert [row["release"] for row in rows] == [50, 7]
    assert all(row[key] > 0 for row in rows for key in ("edgora", "ratio", "error"))


@pytest.mark.slow
@pytest.mark.needs("a minute for a benchmark, which `make benchmarks` also runs")
def test_rest_is_measured_beside_plain_fastapi(monkeypatch):
    monkeypatch.setenv("EDGORA_RUNTIMES", "none")
    words = Path(sys.executable).with_name("edgora"), "bench", "calls", "--part", "rest", "--quick", "--json"
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    alone, *rows, behind, checked, unchecked, plain = json.loads(done.stdout)["rest"]
    assert all(row["what"].startswith("matmul") and row["median_ms"] > 0 for row in (checked, unchecked, plain))
    assert "backlog" in behind["what"]
    assert behind["median_ms"] > 0
    assert alone["blocks"] >= 4, "task, result, settlement and payment"
    assert [row["what"].partition(",")[0] for row in rows[::2]] == ["tasks", "a channel", "plain FastAPI"]
    assert all(row["median_ms"] > 0 and row["per_s"] > 0 for row in rows)


@pytest.mark.slow
@pytest.mark.needs("minutes for a benchmark, which `make benchmarks` also runs")
def test_goodput_is_measured_against_the_offered_load(monkeypatch):
    monkeypatch.setenv("EDGORA_RUNTIMES", "none")
    words = Path(sys.executable).with_name("edgora"), "bench", "calls", "--part", "overload", "--quick", "--json"
    done = subprocess.run(words, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    rows = json.loads(done.stdout)["overload"]
    assert [row["load"] for row in rows] == [2, 2]
    for row in rows:
        assert row["sent"] == pytest.approx(row["capacity_per_s"] * row["patience_s"], abs=1)
        assert row["answered"] + row["refused"] <= row["sent"]
        assert row["gateway_mib"] > 0
