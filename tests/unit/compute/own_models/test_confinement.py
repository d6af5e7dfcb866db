"""What a confined process can still do."""

import json
import subprocess
import sys
from unittest import mock

import pytest

from edgora.compute.runtimes.own_models.pool import require_native
from edgora.wire.errors import Unavailable

TRIES = """
import json, os, resource, socket, sys
from edgora.compute.runtimes.own_models import confinement

def allowed(*names):
    acts = {
        "socket": lambda: socket.socket().close(),
        "read a file": lambda: os.open(sys.argv[1], os.O_RDONLY),
        "delete a file": lambda: os.unlink(sys.argv[1]),
        "fork": lambda: os.fork() or os._exit(0),
        "exec": lambda: os.execv(sys.executable, [sys.executable, "-c", ""]),
        "signal": lambda: os.kill(os.getpid(), 0),
        "change a limit": lambda: resource.setrlimit(resource.RLIMIT_CORE, (0, 0)),
        "allocate": lambda: bytearray(2**24),
    }
    done = []
    for name in names or acts:
        try:
            acts[name]()
            done.append(name)
        except (PermissionError, ValueError):  # the second is how `resource` reports it
            pass
    return done

found = [allowed("socket", "read a file")]
confinement.forbid_network()
found.append(allowed("socket", "read a file"))
confinement.forbid_all_but_computing()
os.write(1, json.dumps([*found, allowed()]).encode())
os._exit(0)
"""


def test_it_loses_the_network_first_and_then_all_but_computing(tmp_path):
    (file := tmp_path / "file").touch()
    printed = subprocess.run([sys.executable, "-c", TRIES, file], capture_output=True, check=True).stdout
    assert json.loads(printed) == [["socket", "read a file"], ["read a file"], ["allocate"]]


def test_a_system_without_a_filter_runs_nothing_natively():
    with mock.patch("platform.machine", return_value="riscv64"), pytest.raises(Unavailable, match="riscv64") as caught:
        require_native()
    assert "sandbox" in caught.value.fix
