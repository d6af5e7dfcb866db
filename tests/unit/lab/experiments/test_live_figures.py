"""`edgora reproduce ITEM --live`: what runs of a platform come to, and the page that is made of it."""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import msgspec
import pytest

from edgora.allocator.experiment import Work
from edgora.allocator.learn.problem import Statistic
from edgora.allocator.reproduce import Setting, all_items
from edgora.allocator.reproduce.live import LiveFigure, LiveRow, Trend
from edgora.allocator.reproduce.page import page
from edgora.deploy.scenario import load
from edgora.lab.experiments.live_figures import measure_figure
from edgora.lab.experiments.live_points import LIVE, FigureRuns
from edgora.wire.errors import Refused, Unavailable

ROOT = Path(__file__).parents[4]
RESULTS = ROOT / "allocator/experiments/results"


class Sold:
    """A platform on which every task earns 3 gwei of the 4 that are possible."""

    name, default_figures = "sold", ()

    def __init__(self, broken: int = 0) -> None:
        self.ran: list[int] = []
        self._broken = broken

    def of(self, scenario: str) -> Work:
        assert scenario == "demo"
        return self

    def checked_inputs(self, settings: Mapping[str, Any]) -> object:
        return dict(settings)

    def run(self, settings: Mapping[str, Any], seed: int) -> Mapping[str, Any]:
        tasks = settings["fleet.tasks"]
        if tasks == self._broken:
            raise Unavailable("no server went live")
        self.ran.append(tasks)
        return {"utility_wei": tasks * 3 * 10**9, "optimum_wei": tasks * 4 * 10**9, "problems": 0, "why": ""}


def test_a_figure_is_what_its_runs_gave_and_an_interrupted_one_goes_on(tmp_path: Path) -> None:
    with pytest.raises(Unavailable, match=r"mta\.fig2: tasks 12 .* no server went live"):
        measure_figure("mta.fig2", tmp_path, Setting(), lambda _: None, Sold(broken=12).of)
    assert not (tmp_path / "mta.fig2.live.json").exists()
    platform = Sold()
    found = measure_figure("mta.fig2", tmp_path, Setting(), lambda _: None, platform.of)
    assert platform.ran == [12, 24], "the first one was kept"
    assert [(row.at, [value and value.mean for value in row.values]) for row in found.rows] == [
        ("6", [24, 18]),
        ("12", [48, 36]),
        ("24", [96, 72]),
    ]
    assert found.summary() == "utility, gwei: 18 to 72; rises, as simulated"
    assert msgspec.json.decode((tmp_path / "mta.fig2.live.json").read_bytes(), type=LiveFigure) == found


def test_a_quick_figure_has_its_ends_alone(tmp_path: Path) -> None:
    found = measure_figure("mta.fig2", tmp_path, Setting(quick=True), lambda _: None, Sold().of)
    assert [row.at for row in found.rows] == ["6", "24"]


@pytest.mark.parametrize(
    ("simulated", "means", "told"),
    [
        (
            "rises",
            (1, 3, 2),
            "s: 1 to 3, by the model 9; in the simulation it rises, and 2 of 3 pairs of live rows agree",
        ),
        ("falls", (3, 2, 1), "s: 1 to 3, by the model 9; falls, as simulated"),
        ("", (2, 2), "s: 2, by the model 9"),
    ],
)
def test_a_disagreement_is_said(simulated: Trend, means: tuple[float, ...], told: str) -> None:
    rows = [LiveRow(str(at), [Statistic(9, None, None), Statistic(mean, None, None)]) for at, mean in enumerate(means)]
    assert LiveFigure(item="a.b", columns=["m", "s"], model="m", rows=rows, simulated=simulated).summary() == told


@pytest.mark.parametrize("item", all_items())
def test_every_committed_figure_was_measured_or_says_why_not(item: str) -> None:
    """And its runs are those that the command would do today."""
    found = msgspec.json.decode((RESULTS / f"{item}.live.json").read_bytes(), type=LiveFigure)
    asked = LIVE[item]
    if isinstance(asked, FigureRuns):
        assert [row.at for row in found.rows] == list(asked.points)
        assert found.columns == [column.heading for column in asked.columns]
        assert (found.simulated, found.differs) == (asked.simulated_trend, asked.caveat)
        assert all(value is not None for row in found.rows for value in row.values)
    else:
        assert found.none == asked
        assert asked.startswith("none: ")


def test_the_page_has_each_figure_with_its_live_side() -> None:
    sections = re.findall(r"^## ([\w.]+):(.*?)(?=^## |\Z)", page(RESULTS), re.MULTILINE | re.DOTALL)
    assert [item for item, _ in sections] == all_items()
    for item, text in sections:
        live = msgspec.json.decode((RESULTS / f"{item}.live.json").read_bytes(), type=LiveFigure)
        assert ("**Live.**" in text) == bool(live.rows)
        assert all(f"\n| {row.at} |" in text for row in live.rows)


def test_a_setting_can_be_of_one_server() -> None:
    found = load(Path("tcr"), ["servers.2.speed=1000"])
    assert [server.speed for server in found.servers] == [4_000_000, 2_500_000, 1_000, 2_000_000]
    for wrong in ("servers.9.speed=1", "servers.x.speed=1", "servers.speed=1", "name.0.speed=1"):
        with pytest.raises(Refused, match="is not a table"):
            load(Path("tcr"), [wrong])
