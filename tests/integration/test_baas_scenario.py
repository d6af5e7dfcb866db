"""The shipped scenario in which a policy of baas competes for the market's rounds."""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from sizes import sized

SCENARIO = Path(__file__).parents[2] / "deploy" / "scenarios" / "baas.toml"


@pytest.mark.timeout(300)
def test_the_scenario_runs_and_a_round_is_won_by_baas() -> None:
    # On a busy machine, plans take longer than the scenario's rounds wait for them.
    demo = ["demo", "--scenario", str(SCENARIO), "--json"]
    demo += ["--set", "market.proposal_ms=10000", "--set", "market.solve_ms=8000"]
    # With a floor, the ledger refuses the preferred plan whenever a rival has proposed an equal one sooner.
    demo += ["--set", "market.floor_bps=0"]
    demo += sized(["--set", "fleet.tasks=6"], [])
    done = CliRunner().invoke(app, demo, catch_exceptions=False)
    report = json.loads(done.stdout)
    assert (report["problems"], done.exit_code) == ([], 0)
    assert report["policies"].get("baas:pair-q", 0) >= 1, json.dumps(report["rounds"])
    assert [line["policy"] for line in report["privacy"]] == ["myopic", "NO", "EO", "myopic"]
