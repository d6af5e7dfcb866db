"""No process that holds a node's keys may dump core, though its parent allows it."""

import resource
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from e2e.local_platform import platform
from edgora.adapters.chain.anvil_chain import find_anvil

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc"),
    pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found"),
    pytest.mark.timeout(240),
]
FILTER = Path("/proc/self/coredump_filter")


@pytest.fixture(autouse=True)
def dumps_allowed():
    limits, kinds = resource.getrlimit(resource.RLIMIT_CORE), FILTER.read_text()
    resource.setrlimit(resource.RLIMIT_CORE, (limits[1], limits[1]))
    FILTER.write_text("0x33")
    yield
    resource.setrlimit(resource.RLIMIT_CORE, limits)
    FILTER.write_text(f"0x{kinds}")


def may_dump(pid):
    limit, _ = resource.prlimit(pid, resource.RLIMIT_CORE)
    return limit not in {0, 1} or int(Path(f"/proc/{pid}/coredump_filter").read_text(), 16) != 0


@pytest.mark.parametrize("half", ["api", "consensus"])
def test_a_half_forbids_dumps_before_it_reads_anything(half, tmp_path):
    program = f"""
import os, sys
from edgora.node.app import main
print(main([{half!r}, "--config", {str(tmp_path / "missing.toml")!r}]), flush=True)
sys.stdin.read()
"""
    with subprocess.Popen([sys.executable, "-c", program], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout.readline() == b"2\n"
        assert not may_dump(process.pid)


def test_edgora_up_and_all_that_it_starts(tmp_path):
    with platform(tmp_path / "run", tmp_path / "up.log") as (up, _):
        nodes = [child.pid for child in psutil.Process(up.pid).children()]
        assert len(nodes) >= 4
        assert [pid for pid in (up.pid, *nodes) if may_dump(pid)] == []


def test_the_embedded_platform():
    from embedded import Embedded

    assert may_dump(psutil.Process().pid)
    with Embedded():
        assert not may_dump(psutil.Process().pid)
