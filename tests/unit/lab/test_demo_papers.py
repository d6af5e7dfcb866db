"""Which papers `edgora demo` puts to work, and what `--paper` refuses."""

from pathlib import Path

import msgspec
import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.deploy.scenario import Scenario, load
from edgora.lab.demo.run import load_city_with_papers, load_demo_scenario

OWN = {"qlearning-explore", "tcr:dashf", "dpe:daur", "baas:ddqn", "DRLO"}


def algorithms(city: Scenario) -> set[str]:
    grants = {str((city.work or {}).get("prefer"))} & {city.server(index).policy for index in range(city.sellers)}
    return {city.policy, *city.fleet.allocation.split(", "), city.fleet.mining.policy, *grants} - {""}


@pytest.mark.parametrize(
    ("settings", "gone", "added"),
    [
        ([], set(), set()),
        (["seed=3", "paced=true"], set(), set()),
        (["fleet.allocation=tcr:gucaa"], {"tcr:dashf", "dpe:daur"}, {"tcr:gucaa"}),
        (["fleet.ues=40"], {"tcr:dashf", "dpe:daur"}, set()),
        (["market.prefer=exact"], {"qlearning-explore", "baas:ddqn"}, set()),
        (["consortium.nodes=7"], set(), set()),
    ],
)
def test_the_city_runs_each_papers_own_algorithm_unless_a_setting_takes_its_place(settings, gone, added) -> None:
    assert algorithms(load_city_with_papers(settings)) == OWN - gone | added


def test_the_served_city_and_compose_run_the_same_papers_with_the_same_contention() -> None:
    served, composed = load_city_with_papers([], is_served=True), load(Path("compose"))
    assert algorithms(served) == algorithms(composed) == OWN
    for city in (served, composed):
        slots = [server.slots for server in sorted(city.servers, key=lambda server: server.fine_ask)]
        assert slots[-1] is None, "a user's task finds room beside a burst"
        assert sum(slots[:-1]) < city.fleet.burst <= city.fleet.ues, "a burst reaches every server"


@pytest.mark.parametrize("settings", [["policy=random"], ['servers=[{}, {}, {}, {"ask": 1}]'], ["paced=true"]])
def test_the_served_city_leaves_a_users_servers_as_they_are(settings) -> None:
    served, plain = load_city_with_papers(settings, is_served=True), load(None, settings)
    assert [served.server(i).slots for i in range(4)] == [plain.server(i).slots for i in range(4)]
    assert served.faults.allowed


def test_a_platform_with_a_policy_is_not_started_without_allocators(tmp_path) -> None:
    words = ["up", "--folder", str(tmp_path), "--set", "ports.api=0", "--scenario", "paper-mta", "--no-allocators"]
    refused = CliRunner().invoke(app, words)
    assert (refused.exit_code, "policy qlearning-explore needs an allocator" in refused.stderr) == (2, True)


def test_a_study_in_the_city_is_left_alone() -> None:
    assert load_city_with_papers(["policy=random"]) == load_demo_scenario(None, ["policy=random"])


@pytest.mark.parametrize(
    ("words", "field"),
    [
        ("--paper xyz", "paper"),
        ("--paper xyz --serve", "paper"),
        ("--paper tcr --scenario dpe", "scenario"),
        ("--paper tcr --set fleet.allocation=", "fleet.allocation"),
        ("--paper tcr --set fleet.allocation=dpe:daur", "fleet.allocation"),
        ("--paper tcr --set platform=ideal", "platform"),
        ("--paper tcr --serve --repeats 3", "repeats"),
        ("--out plots", "out"),
    ],
)
def test_what_would_have_no_effect_is_refused_by_name(words: str, field: str) -> None:
    refused = CliRunner().invoke(app, ["demo", "--json", *words.split()])
    assert (refused.exit_code, msgspec.json.decode(refused.stdout)["error"]["field"]) == (2, field)
