"""The shipped scenario in which a policy of baas competes for the market's rounds."""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from support.plugins.sizes import sized

SCENARIO = Path(__file__).parents[2] / "deploy" / "scenarios" / "baas.toml"


@pytest.mark.timeout(300)
def test_the_scenario_runs_as_it_is_shipped() -> None:
    """Who wins its rounds is a race here: virtual/test_round_winners.py asserts that."""
    demo = ["demo", "--scenario", str(SCENARIO), "--json"]
    demo += sized(["--set", "fleet.tasks=6"], [])
    done = CliRunner().invoke(app, demo, catch_exceptions=False)
    report = json.loads(done.stdout)
    assert (report["problems"], done.exit_code) == ([], 0)
    assert [line["policy"] for line in report["privacy"]] == ["myopic", "NO", "EO", "myopic"]
