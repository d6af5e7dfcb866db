"""The agent of docs/city.md is trained and tried from an empty folder."""

from pathlib import Path

import pytest

from integration.test_offloading_page import PAGE, follow
from support.plugins.sizes import sized

pytestmark = pytest.mark.timeout(400)


@pytest.mark.slow
@pytest.mark.needs("a minute to train an agent")
def test_the_manuals_agent_beats_the_baselines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shorter = PAGE.replace("episode in range(40)", "episode in range(12)")  # it explores for ten
    assert shorter != PAGE
    monkeypatch.setattr("integration.test_offloading_page.PAGE", sized(shorter, PAGE))
    rows = follow(tmp_path, 1, sized("--set city.seconds=6", ""))
    for time in ("ideal", "virtual"):
        best = min(float(rows[policy, time]["cost"]) for policy in ("here", "edge", "random", "greedy"))
        assert float(rows["agent:Learnt", time]["cost"]) < best
