"""No process that holds a node's keys may dump core, though its parent allows it. test_processes.py has `edgora up`."""

import subprocess
import sys

import psutil
import pytest

from e2e.core_dumps import may_dump
from edgora.adapters.chain.anvil_chain import find_anvil

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc"),
    pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found"),
    pytest.mark.timeout(240),
    pytest.mark.usefixtures("dumps_allowed"),
]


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


def test_the_embedded_platform():
    from support.platforms.embedded import Embedded

    assert may_dump(psutil.Process().pid)
    with Embedded():
        assert not may_dump(psutil.Process().pid)
