"""docs/policies.md is executed as it stands: its policies solve files and act on the live platform."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest
from typer.testing import CliRunner

from edgora.cli import app
from integration.test_manual import FIGURE, assert_shown
from support.samples.live_policies import unhurried

PAGE = Path(__file__).parents[2] / "docs" / "policies.md"


def blocks(kind: str) -> list[str]:
    return re.findall(
        rf"^```{kind}\n(.*?)^```$", PAGE.read_text().partition("## A learner")[0], re.DOTALL | re.MULTILINE
    )


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The page's files, in the working directory."""
    made = tmp_path_factory.mktemp("own")
    [mine, policies, wary], [scenario] = blocks("python"), blocks("toml")
    (made / "mine.py").write_text(mine)
    (made / "my_policies.py").write_text(policies)
    (made / "wary.py").write_text(wary)
    (made / "mine.toml").write_text(scenario)
    with pytest.MonkeyPatch.context() as here:
        here.chdir(made)
        yield made


@pytest.fixture(autouse=True)
def fresh(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each verb begins as in a process of its own, and has to put the working directory in the path itself."""
    monkeypatch.setattr(sys, "path", [place for place in sys.path if place])
    for module in ("mine", "my_policies", "wary"):
        monkeypatch.delitem(sys.modules, module, raising=False)


def run(command: str) -> str:
    verb, *arguments = command.split()
    assert verb == "edgora"
    done = CliRunner().invoke(app, arguments, catch_exceptions=False)
    assert done.exit_code == 0, f"{command}: {done.output}"
    return done.stdout


@pytest.mark.usefixtures("folder")
def test_twenty_lines_miss_fewer_deadlines_than_the_best_plan_of_each_round(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.cli.output.console._width", 200)  # restoring `width` would freeze it
    assert len(blocks("python")[0].splitlines()) <= 20
    command = blocks("sh")[0].splitlines()[0].replace("1..30", "1..2")
    assert_shown("docs/policies.md", run(command), varying=FIGURE)  # the page has the means of more seeds
    told = msgspec.json.decode(run(f"{command} --show missed_share --json"))
    assert told["order"]["missed_share"].endswith("mine:Edf")


@pytest.mark.usefixtures("folder")
def test_twenty_lines_learn_that_a_server_is_slow() -> None:
    assert len(blocks("python")[2].splitlines()) <= 22
    told = msgspec.json.decode(run(f"{blocks('sh')[-1].replace('1..30', '1..3')} --show missed_share --json"))
    assert told["order"]["missed_share"].endswith("wary:Wary")


def test_on_instances(folder: Path) -> None:
    for command in blocks("sh")[2].strip().splitlines():
        run(command)
    for problem, policy in (("mta", "my_policies:LeastChoice"), ("tcr", "my_policies:Strongest")):
        solved = msgspec.json.decode((folder / f"{problem}-solved.json").read_bytes())
        assert solved["solver"] == policy
        assert solved["objective"] > 0


@pytest.mark.usefixtures("folder")
def test_on_the_live_platform() -> None:
    command = " ".join([blocks("sh")[3].strip(), *unhurried("my_policies:LeastChoice")])
    report: dict[str, Any] = msgspec.json.decode(run(command))
    assert (report["good"], report["settled"]) == (True, 6)
    assert {wave["policy"] for wave in report["waves"]} == {"tcr:my_policies:Strongest"}
    assert [wave["why"] for wave in report["waves"]] == [""] * len(report["waves"])
    assert all(0 < plan["phi"] <= 1 and plan["speed"] > 0 for plan in report["plans"])
    won = [row for row in report["rounds"] if row["winner"] == "my_policies:LeastChoice"]
    assert won, [row["why"] for row in report["rounds"]]
    assert all("prefers its policy" in row["why"] for row in won)
