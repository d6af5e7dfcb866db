"""While a stored ledger is below the rules that this release works with, the operators' commands say so."""

import asyncio
import json
from unittest import mock

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.crypto.sign import SigningKey
from edgora.deploy.launch.passage import await_passage
from edgora.deploy.operate import approvals
from edgora.node import api_node
from edgora.wire.errors import OldRules
from edgora.wire.ledger.blocks import Kind
from edgora.wire.market.transactions import Admit
from virtual import Virtual

CAUSE, FIX = "version 6 of the rules", "run this release on a quorum of validators"


@pytest.fixture
def gate(monkeypatch):
    """The nodes approve nothing until this is set."""
    opened, real = asyncio.Event(), api_node.pass_to_working_rules

    async def held(member):
        await opened.wait()
        await real(member)

    monkeypatch.setattr(api_node, "pass_to_working_rules", held)
    return opened


@pytest.fixture
def platform(gate):
    with Virtual(version=6, live=False) as running:
        running.sleep(5)
        yield running


def edgora(platform, *words):
    with mock.patch("asyncio.run", platform.run):  # the nodes are reached only from their own loop
        done = CliRunner().invoke(app, [*words, "--node", platform.urls[0]], env={"COLUMNS": "400"})
    return done.exit_code, done.output


def test_the_doctor_blames_the_rules_and_nothing_else_of_the_node(platform):
    code, said = edgora(platform, "doctor", "--slots=0", "--json")
    findings = [found for found in json.loads(said)["findings"] if not found["name"].startswith("clock")]  # simulated
    [bad] = [found for found in findings if found["verdict"] == "bad"]
    assert (code, CAUSE in bad["sentence"], FIX in bad["fix"]) == (1, True, True)


@pytest.mark.parametrize("command", ["status --json", "consortium upgrade", "consortium raise"])
def test_a_command_names_the_version_and_the_way_on(platform, command):
    _, said = edgora(platform, *command.split())
    assert CAUSE in " ".join(said.split())
    assert FIX in " ".join(said.split())


def test_a_vote_is_refused_before_it_is_signed(platform):
    with pytest.raises(OldRules, match=CAUSE):
        approvals._submit(platform.urls[0], SigningKey.derived("simulated server 0"), Kind.ADMIT, Admit(0, True))


@pytest.mark.slow
def test_a_platform_is_ready_only_once_its_servers_sell(platform, gate):
    said = []

    async def start():
        ready = asyncio.create_task(await_passage(platform.urls, said.append))
        await asyncio.sleep(120)
        assert not ready.done()
        gate.set()
        await ready

    platform.run(start())
    assert said == ["the nodes bring the ledger from version 6 of the rules to 10"]
    assert sum(platform.get("/v1/status", node).json()["selling"] for node in range(4)) >= 3
