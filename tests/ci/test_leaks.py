"""The check for leaks, tried on tests of its own in a pytest of its own."""

import os
import re
import subprocess
import sys
from pathlib import Path

TESTS = """
import os, subprocess, threading, pytest

until_exit, _ = os.pipe()

def waits(name, event=None):
    thread = threading.Thread(target=(event or threading.Event()).wait, name=name, daemon=True)
    thread.start()
    return thread

def test_thread():
    waits("forgotten")

def test_child():
    global child
    child = subprocess.Popen(["cat"], stdin=until_exit, env={"PATH": os.environ["PATH"]})

def test_orphan():
    subprocess.run("exec 3<&0; (read line <&3) &", shell=True, stdin=until_exit, start_new_session=True)

def test_clean():
    subprocess.run(["true"])

@pytest.fixture(scope="class")
def shared():
    end, threads = threading.Event(), []
    yield lambda: threads.append(waits("owned", end))
    end.set()
    for thread in threads:
        thread.join()

class TestShared:
    def test_first(self, shared):
        pass

    def test_owned(self, request):
        request.getfixturevalue("shared")()

    def test_outlasts(self, shared):
        waits("stray")

    def test_last(self, shared):
        pass
"""


def test_what_outlasts_its_test_and_the_fixtures_is_named_once(tmp_path):
    (tmp_path / "test_it.py").write_text(TESTS)
    (tmp_path / "conftest.py").write_text("from support.plugins import leaks\nleaks.ENDING_S = 0.1\n")
    environment = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1]), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "support.plugins.leaks", "-rN"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert re.findall(r"::(\w+) has left behind the (\w+ \S+)", done.stdout) == [
        ("test_thread", "thread forgotten"),
        ("test_child", "process cat"),
        ("test_orphan", "process /bin/sh"),
        ("test_outlasts", "thread stray"),
    ]
    assert "8 passed, 4 errors" in done.stdout
    assert done.returncode == 1
