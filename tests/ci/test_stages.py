"""CI's runner and its reports, on a small project of their own."""

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
import yaml

ROOT = Path(__file__).parents[2]
MAKEFILE = f"""
first second third:
\techo $@ >>order
broken:
\t@echo no such compiler; false
endless:
\tcat never
tests:
\t'{sys.executable}' -m pytest -p support.plugins.events -p support.plugins.skips --events=$(TEST_REPORTS).jsonl --junitxml=$(TEST_REPORTS).xml \\
\t  --strict-skips --may-skip=numba --continue-on-collection-errors
"""


@pytest.fixture
def ci(tmp_path):
    (tmp_path / "Makefile").write_text(MAKEFILE)
    os.mkfifo(tmp_path / "never")
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(ROOT / "tests"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}

    @contextmanager
    def running(table, *names, minutes=10):
        command = [sys.executable, ROOT / ".ci/stages.py", f"--minutes={minutes}", *names]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        with subprocess.Popen(command, cwd=tmp_path, env=environment, text=True, **pipes) as process:
            try:
                with process.stdin:
                    process.stdin.write(table)
                yield process
            finally:
                process.terminate()

    return running


def ended(run):
    with run as process:
        return process.stdout.read(), process.wait()


@pytest.mark.parametrize(
    ("table", "names", "order", "status"),
    [
        ("third\nsecond nice after third\nfirst after second", [], "third second first", 0),
        ("first\nsecond\nbroken\nthird after broken", ["third"], "first third", 0),
        ("broken\nfirst after broken", [], "first", 1),
        ("first\nbroken vital\nsecond after broken\nthird after second", [], "first", 1),
    ],
)
def test_stages_run_in_order_and_go_on_after_a_failure_that_is_not_vital(ci, tmp_path, table, names, order, status):
    said, found = ended(ci(table, *names))
    assert ((tmp_path / "order").read_text().split(), found) == (order.split(), status)
    assert said.count("no such compiler") == 2 * status


@pytest.mark.parametrize("arguments", [("first", "frist"), ("first\nsecond after frist",), ("first frist",)])
def test_an_unknown_word_is_refused_by_name(ci, tmp_path, arguments):
    said, status = ended(ci(*arguments))
    assert ("frist" in said, status, (tmp_path / "order").exists()) == (True, 1, False)


def test_only_a_shown_stage_prints_its_log_when_it_passes(ci):
    assert re.findall(r"echo (\w+)", ended(ci("first\nsecond shown"))[0]) == ["second"]


def test_a_run_fails_at_its_limit(ci):
    said, status = ended(ci("endless\nfirst after endless", minutes=0.02))
    assert "by the limit of 0.02 minutes. Still running:\n    endless\n" in said
    assert ("first not run" in said, status) == (True, 1)


@pytest.mark.slow
def test_a_failure_is_printed_at_once_and_a_stopped_run_names_its_test_and_leaves_its_reports(ci, tmp_path):
    tests = "def test_wrong(): assert 6 * 7 == 41\ndef test_hangs(): open('never').read()"
    (tmp_path / "test_it.py").write_text(tests)
    with ci("tests") as process, (tmp_path / "never").open("w"):  # opens once the second test runs
        assert any("FAILED tests: test_it.py::test_wrong" in line for line in process.stdout)
        process.send_signal(signal.SIGTERM)
        said, _, at_the_end = process.stdout.read().partition(" done;")
        assert process.wait() == 1
    assert "Still running:\n    tests test_it.py::test_hangs\n" in said
    assert "(6 * 7) == 41" in at_the_end
    assert ET.parse(tmp_path / "run/ci/tests.xml").find(".//testcase[failure]").get("name") == "test_wrong"


@pytest.mark.slow
def test_an_unexpected_skip_fails_and_a_file_pays_for_its_processes(ci, tmp_path):
    spin = "import time\nwhile time.process_time() < 0.3: pass"
    for name, text in {
        "dear": f"def test(): subprocess.run([sys.executable, '-c', {spin!r}])",
        "call": "def test(): pytest.skip('no anvil')",
        "mark": "@pytest.mark.skip('no Redis')\ndef test(): pass",
        "module": "pytest.importorskip('no_torch')",
        "allowed": "def test(): pytest.skip('numba is off')\n@pytest.mark.xfail\ndef test_known(): 1 / 0",
    }.items():
        (tmp_path / f"test_{name}.py").write_text(f"import pytest, subprocess, sys\n{text}")
    said, status = ended(ci("tests"))
    assert set(re.findall(r"FAILED tests: test_(\w+)", said)) == {"call", "mark", "module"}
    assert ("tests: 1 passed, 3 failed, 2 skipped" in said, status) == (True, 1)
    times = (tmp_path / "run/ci/times.txt").read_text()
    assert float(re.search(r"([\d.]+) +tests +test_dear.py", times)[1]) >= 0.3


def test_github_runs_every_stage_that_checks_something():
    rows = (ROOT / ".ci/run").read_text().split("STAGES\n")[1].splitlines()
    jobs = yaml.safe_load((ROOT / ".github/workflows/ci.yml").read_text())["jobs"]
    called = " ".join(jobs["stages"]["strategy"]["matrix"]["stages"]).split()
    assert set(called) == {row.split()[0] for row in rows if "vital" not in row} - {"keep-compiled"}
