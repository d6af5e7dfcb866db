"""docs/contributing.md, "Simulated and real faults": its commands are executed as they stand, but for fewer seeds of those that take long."""

import json
import re
import shlex
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.lab.protocol_sim.market.strategies import UNSEARCHED, compare_strategies
from edgora.lab.protocol_sim.market.time_strategies import TIME_STRATEGIES, compare_time_strategies
from integration.test_manual import assert_shown, blocks
from support.plugins.sizes import sized

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs" / "contributing.md").read_text()


def commands() -> list[list[str]]:
    marked = re.search(r"<!-- executed by tests/sim/test_page_of_faults.py -->\n```sh\n(.*?)```", PAGE, re.DOTALL)
    assert marked is not None
    return [shlex.split(line, comments=True) for line in marked[1].splitlines()]


def fewer(word: str) -> str:
    """The first of a range: what the page runs for minutes is run for seconds."""
    return "0..0" if re.fullmatch(r"0\.\.\d+", word) else word


@pytest.mark.slow
def test_the_simulations_of_the_page(monkeypatch: pytest.MonkeyPatch) -> None:
    """What lying earns is computed by tests/unit/market/test_strategies.py, campaigns of several processes by their own tests."""
    monkeypatch.setattr("edgora.cli.output.console.width", 200)
    monkeypatch.setattr("os.cpu_count", lambda: 1)
    monkeypatch.setattr(
        "edgora.lab.protocol_sim.market.strategies.compare_strategies", partial(compare_strategies, tasks=70)
    )
    with_a_friend = [strategy for strategy in UNSEARCHED if strategy.has_accomplice]
    monkeypatch.setattr("edgora.lab.protocol_sim.market.strategies.UNSEARCHED", sized(with_a_friend, UNSEARCHED))
    monkeypatch.setattr(
        "edgora.lab.protocol_sim.market.time_strategies.compare_time_strategies",
        partial(compare_time_strategies, tasks=5, strategies=TIME_STRATEGIES[:1]),
    )
    ran = [words for program, *words in commands() if program == "edgora"]
    assert [words[1] for words in ran] == ["--seeds", "--scenarios", "--members", "--seeds", "--strategies"]
    for words in ran:
        done = CliRunner().invoke(app, [fewer(word) for word in words], catch_exceptions=False)
        assert done.exit_code == 0, done.output
        if "--json" in words:
            assert json.loads(done.stdout)["failures"] == []
        elif "--strategies" in words:
            assert "an auditor confirms" in done.stdout
        else:
            assert blocks("docs/contributing.md", "sh")[0].split() == ["edgora", *words]
            assert_shown("docs/contributing.md", done.stdout)


@pytest.mark.slow
def test_the_mutants_of_the_page() -> None:
    (words,) = [words for program, *words in commands() if program == "python"]
    done = subprocess.run(
        [sys.executable, *words, "--jobs", "1"], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stdout + done.stderr
    assert "0 with a finding" in done.stdout
