"""Each kind of fault on real processes under load: nothing that was acknowledged is lost, and the market goes on."""

import json

import pytest
from typer.testing import CliRunner

from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.cli import app


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found")
def test_no_acknowledged_task_wei_or_vote_is_lost() -> None:
    done = CliRunner().invoke(app, ["chaos", "--scenario", "chaos", "--json"])
    assert done.exit_code == 0, done.output
    found = json.loads(done.stdout)
    assert (found["losses"], found["folder"]) == ([], None)
    assert {fault["kind"] for fault in found["faults"]} == {
        "kill",
        "pause",
        "cut",
        "slow",
        "full_disk",
        "clock",
        "lost_chunk",
        "wrong_chunk",
        "full_mid_upload",
        "kill_mid_run",
    }
    assert found["programs"]["right"] >= 1
    assert found["programs"]["killed_mid_run"] == 1
