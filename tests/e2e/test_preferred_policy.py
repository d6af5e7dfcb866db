"""The allocators of `edgora up` stand in for that of server 0, and follow a quorum's vote."""

import httpx2
import pytest
from typer.testing import CliRunner

from e2e.local_platform import platform
from edgora import Client
from edgora.cli import app
from edgora.client import Wallet
from embedded import spin
from waiting import until

pytestmark = [pytest.mark.timeout(600), pytest.mark.linux("/proc")]

POLICY = """
import os, pathlib

class Mine:
    def propose(self, instance, budget_s):
        if b"--node=0" in pathlib.Path(f"/proc/{os.getppid()}/cmdline").read_bytes():
            return [-1] * instance.table.m
        return instance.table.feasible.argmax(axis=0)
"""


def test_others_stand_in_for_server_0_and_follow_a_vote(tmp_path, monkeypatch):
    (tmp_path / "mine.py").write_text(POLICY)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=":")
    monkeypatch.setenv("EDGORA_RUNTIMES", "none")
    options = "--set", "policy=mine:Mine", "--set", "market.proposal_ms=2000"
    with platform(tmp_path / "run", tmp_path / "log", *options) as (_, urls), Client(urls, Wallet.generate()) as edge:
        edge.fund(10**17)

        def has_won(policy):
            edge.compute(spin())
            rounds = httpx2.get(f"{urls[1]}/v1/allocations", timeout=60).json()["items"]
            return any(each["winner"] == policy and each["winner_validator"] and each["pairs"] for each in rounds)

        until(lambda: has_won("mine:Mine"))
        for validator in 1, 2, 3:
            home = str(tmp_path / f"run/node{validator}")
            voted = CliRunner().invoke(app, ["consortium", "prefer", "deadline", "--home", home])
            assert voted.exit_code == 0, voted.output
        assert httpx2.get(f"{urls[3]}/v1/info", timeout=60).json()["params"]["prefer"] == "deadline"
        until(lambda: has_won("deadline"))
