"""`examples/paper` is built and installed, and then used as docs/papers.md says: by commands, by REST and on the board."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from playwright.sync_api import expect
from typer.testing import CliRunner

from edgora.allocator import papers
from edgora.cli import app
from support.platforms import web
from support.platforms.board_platform import BoardPlatform
from support.platforms.embedded import spin
from support.samples.live_policies import AWAITED_ROUNDS

pytestmark = pytest.mark.browser

ROOT = Path(__file__).parents[2]
SECTION = (ROOT / "docs/papers.md").read_text().partition("## A paper of your own")[2]
BLOCKS = dict(re.findall(r"```(\w+)\n(.*?)```", SECTION, re.DOTALL))
COMMANDS = {words[1]: words[1:] for words in map(shlex.split, BLOCKS["sh"].splitlines())}
PATIENT = (*AWAITED_ROUNDS, "market.file_ms=600000", "market.batch_ms=300")


@pytest.fixture(scope="module", autouse=True)
def installed(tmp_path_factory):
    """Only this module and its child processes see the paper."""
    folder = tmp_path_factory.mktemp("paper")
    source = shutil.copytree(ROOT / COMMANDS["install"][1], folder / "source")  # a build leaves files behind
    install = [sys.executable, "-m", "uv", "pip", "install", "--python", sys.executable, "--no-deps"]
    subprocess.run([*install, "--target", folder / "site", source], check=True)
    shutil.rmtree(source)
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder / "site")
        patch.setenv("PYTHONPATH", str(folder / "site"), prepend=os.pathsep)
        papers._registered.cache_clear()
        yield
    papers._registered.cache_clear()


@pytest.fixture
def watched():
    """In place of the usual one, which would start a platform and a page for the commands too."""


@pytest.fixture
def platform():
    with BoardPlatform(*PATIENT, "policy=regret:regret") as running:
        yield running


@pytest.fixture
def edgora(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def run(command, *more, exit_code=0):
        done = CliRunner().invoke(app, [*COMMANDS[command], *more, "--json"], catch_exceptions=False)
        assert done.exit_code == exit_code, done.output
        return json.loads(done.stdout)

    return run


def test_the_page_shows_the_examples_own_code():
    assert BLOCKS["python"] in (ROOT / "examples/paper/regret_paper/paper.py").read_text()
    assert BLOCKS["toml"] in (ROOT / "examples/paper/pyproject.toml").read_text()


def test_it_is_solved_and_scored(edgora):
    edgora("draw")
    edgora("solve")
    values, solution = (
        json.loads(Path("instance.json").read_text())["value"],
        json.loads(Path("solution.json").read_text()),
    )
    total = sum(row[server] for row, server in zip(values, solution["plan"], strict=True) if server >= 0)
    assert edgora("score")["objective"] == solution["objective"] == pytest.approx(total)
    for forged, exit_code, words in (
        ({"objective": total + 1}, 1, "objective is claimed"),
        ({"bound": total - 1}, 1, "bound is claimed"),
        ({"plan": [0] * 12}, 1, "room is broken"),
        ({"plan": [0]}, 2, "it needs 12 numbers"),
        ({"plan": "all"}, 2, "no plan of regret"),
        ({"problem": "mta"}, 2, "not of regret"),
    ):
        Path("solution.json").write_text(json.dumps(solution | forged))
        assert words in str(edgora("score", exit_code=exit_code))
    assert edgora("solve", "--set", "gred=1", exit_code=2)["error"]["field"] == "gred"
    edgora("draw", "--out", "instance.csv")
    assert edgora("solve", "--instance", "instance.csv")["objective"] == solution["objective"]


def test_an_experiment_compares_its_solvers(edgora):
    lines = edgora("experiment")["lines"]
    means = {line["settings"]["solver"]: line["value"]["mean"] for line in lines if line["figure"] == "objective"}
    assert means["regret"] > means["first-fit"] > 0


def test_its_demo_settles_tasks_and_compares_it_with_its_baseline(edgora):
    small = ("fleet.ues=2", "city.seconds=2", "workloads.0.arrivals.size=3", "workloads.0.fuel=100000")
    settings = (*PATIENT, *small, "workloads.0.deadline_ms=600000")
    with ThreadPoolExecutor(1) as apart:  # this thread has Playwright's event loop
        run = apart.submit(edgora, "demo", "--repeats", "1", *(f"--set={setting}" for setting in settings)).result()
    assert (run["report"]["settled"], set(run["report"]["policies"])) == (3, {"regret:regret"})
    rows = run["comparisons"][0]["rows"]
    assert [row["algorithm"] for row in rows] == ["regret:regret", "regret:regret", "regret:first-fit", "exact"]
    assert rows[1]["value"] > rows[2]["value"]
    assert Path("run/papers/paper-regret.png").is_file()


def test_it_is_served_by_rest_and_shown_on_the_board(platform, page):
    errors = []

    def note(error):
        errors.append(error)

    page.on("pageerror", note)
    url = platform.run(platform.cluster.serve_allocator(0, print))
    with web.client(base_url=url) as http:
        listed = {item["name"]: item for item in http.get("/problems").json()["items"]}["regret"]
        assert set(listed["settings"]) == {"tasks", "servers"}
        assert "RegretInstance" in http.get("/openapi.json").json()["components"]["schemas"]
        instance = http.post("/problems/regret/draw", json={"settings": {"tasks": 5}}).json()
        solution = http.post("/problems/regret/solve", json={"solver": "regret", "instance": instance}).json()
        assert len(solution["plan"]) == 5
        assert http.post("/problems/regret/score", json={"instance": instance, "solution": solution}).json()["holds"]
    with platform.client() as edge:
        edge.compute(spin())
    page.goto(f"{platform.url}/#/papers")
    page.get_by_role("link", name="regret", exact=True).click()
    expect(page.locator(".question")).to_have_text(papers.paper("regret").about)
    expect(page.locator(".each-decision .plot-legend li")).to_have_text(["regret", "baseline: first-fit"])
    page.get_by_label("Another solver", exact=True).select_option("first-fit")
    page.get_by_role("button", name="Solve this instance").click()
    tried, baseline = (
        page.locator(".trial tr", has_text=role).locator("td").nth(1) for role in ("your try", "baseline")
    )
    expect(tried).to_have_text(re.compile(r"\d"))
    assert (tried.inner_text(), errors) == (baseline.inner_text(), [])
