"""The agent of docs/city.md is trained and tried from an empty folder."""

from pathlib import Path

import pytest

from integration.test_offloading_page import follow

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]


def test_the_manuals_agent_beats_the_baselines(tmp_path: Path) -> None:
    rows = follow(tmp_path, 1, "")
    for time in ("ideal", "virtual"):
        best = min(float(rows[policy, time]["cost"]) for policy in ("here", "edge", "random", "greedy"))
        assert float(rows["agent:Learnt", time]["cost"]) < best
