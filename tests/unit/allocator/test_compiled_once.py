"""Allocators that start together compile a solver once."""

import subprocess
import sys

import pytest

SOLVER = """
from edgora.allocator.compiled import compiled

@compiled
def double(x):
    return 2 * x

print(flush=True)
input()
print(double(21), sum(double.stats.cache_misses.values()))
"""


@pytest.mark.slow
def test_one_process_compiles_and_the_other_takes_its_code(tmp_path, monkeypatch):
    monkeypatch.delenv("NUMBA_DISABLE_JIT", raising=False)
    (script := tmp_path / "solver.py").write_text(SOLVER)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "bufsize": 0}
    processes = [subprocess.Popen([sys.executable, script], **pipes) for _ in range(2)]
    for process in processes:
        process.stdout.readline()
    for process in processes:
        process.stdin.write(b"\n")
    assert sorted(process.communicate()[0] for process in processes) == [b"42 0\n", b"42 1\n"]
