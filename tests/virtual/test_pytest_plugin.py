"""The fixtures and platforms that users' tests get. e2e/test_wheel.py runs their example from an installed wheel."""

import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import httpx2
import pytest

from edgora import Refused
from edgora.testing import ProcessPlatform, VirtualPlatform
from support.platforms.embedded import ECHO, own_module

USERS_TESTS = """
import os, sys, pytest

pytestmark = pytest.mark.edgora("consortium.nodes=7")

def test_nothing_is_loaded():
    assert "edgora" not in sys.modules

@pytest.mark.edgora("consortium.nodes=5")
def test_fails(edgora_virtual):
    from edgora import Client
    with Client() as edge:
        pytest.fail(f"{len(edge.servers())} servers")

def test_variables_are_back():
    assert (os.environ["EDGORA_NODE"], os.environ.get("EDGORA_HOME")) == ("mine", None)

@pytest.mark.edgora("fleet.ues=3")
def test_ignored_key(edgora_virtual): ...

def test_two_clocks(edgora_virtual, edgora_processes): ...

def test_interrupted(edgora_virtual):
    raise KeyboardInterrupt
"""


@pytest.mark.slow
def test_a_users_run_that_fails_and_is_interrupted_leaves_nothing(tmp_path: Path) -> None:
    (tmp_path / "test_mine.py").write_text(USERS_TESTS)
    (home := tmp_path / "home").mkdir()
    env = {name: value for name, value in os.environ.items() if name != "EDGORA_HOME"}
    env |= {"HOME": str(home), "TMPDIR": str(home), "EDGORA_NODE": "mine", "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-p", "pytest_edgora", "--strict-markers"]
    printed = subprocess.run(command, cwd=tmp_path, env=env, capture_output=True, text=True, check=False).stdout
    for told in "1 failed, 2 passed", "2 errors", "5 servers", "does not take 'fleet.ues=3'", "ask for one of them":
        assert told in printed, printed
    assert list(home.iterdir()) == []


@pytest.mark.slow
def test_a_node_stops_returns_and_lies_until_it_is_told_not_to() -> None:
    order = replace(own_module(ECHO, b"the truth"), source=2, at_source=True, verify=False)
    with VirtualPlatform("market.audit_bps=0") as platform:
        platform.stop_node(2)
        with pytest.raises(httpx2.TransportError):
            platform.get("/healthz", 2)
        platform.start_node(2)
        platform.until(lambda: platform.get("/readyz", 2).is_success)
        for lie, is_true in ("false_result", False), ("none", True):
            platform.lie(2, lie)
            assert platform.edge.compute(order).output.endswith(b"the truth") == is_true
        for node, lie, told in (-1, "none", "no node -1"), (0, "fib", "'fib'"), (0, "equivocate", "virtual time"):
            with pytest.raises(Refused, match=told):
                platform.lie(node, lie)
        answer = httpx2.post(f"{platform.gateway_url}/v1/run/matmul", json={"a": [[6]], "b": [[7]]}, timeout=None)
        assert answer.json()["c"] == [[42]]


@pytest.mark.parametrize(("key", "field"), [("ports.api=8100", "ports.api"), ("policy=exact", "allocators")])
def test_a_key_that_processes_would_ignore_is_refused(key: str, field: str) -> None:
    with pytest.raises(Refused) as refused:
        ProcessPlatform(key)
    assert refused.value.field == field
