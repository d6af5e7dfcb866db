"""A scenario's servers sell their processor unless it states their speed; stored scenarios stay as they were."""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.deploy.scenario import load, parse
from edgora.deploy.setup.run_folder import read_scenario
from edgora.lab.demo import load_demo_scenario
from edgora.node.host.machine import Machine
from edgora.node.host.settings import AdvertSettings, NodeSettings
from edgora.node.host.supply import Supply
from edgora.ue.plan import draw_arrivals
from edgora.wire.errors import Refused
from edgora.wire.market import times

GIB = 2**30


@pytest.mark.parametrize("name", [None, "compose", "faults"])
def test_a_laptop_takes_ten_minutes_with_two_gigabytes_of_memory_and_of_files(name):
    scenario = load(name and Path(name))
    params = scenario.market_params()
    for number in range(4):
        settings = NodeSettings(advert=AdvertSettings(**scenario.server(number).advert_settings()), nodes_per_machine=4)
        advert = Supply(settings, Machine(2_000, 16 * GIB)).advert(3 * 10**9, {}, params.credit0)
        limits = advert.terms.limits
        slots = 2 if name and number else 16  # in compose, tasks compete for the three cheaper servers
        assert (advert.slots, advert.terms.cores, advert.forward) == (slots, 500, 1)
        assert 12 <= advert.terms.fine_ask <= 24
        assert (limits.run_ms, 65_536 * limits.memory_pages, limits.file_bytes) == (600_000, 2 * GIB, 2 * GIB)
        assert limits.fuel >= 600 * advert.speed
        # On half a core it lasts twenty minutes, after the files came from another server. Its voucher must outlast that.
        assert times.latest_deadline_ms(params, 0, 600_000) > 1_200_000 + times.transfer_ms(2 * GIB, advert.uplink)


def test_a_stated_speed_keeps_the_other_terms_of_earlier_releases():
    scenario = parse({"servers": [{"speed": 3_000_000}] * 4})
    server = scenario.server(0)
    assert (server.capacity, server.slots, server.ask, server.forward) == (2 * 10**9, 2, 20, 1_000)
    assert scenario.market_params().credit0 == 2 * 10**9
    assert scenario.server(5).speed == 2_500_000, "a server that joins later is paced, too"


@pytest.mark.parametrize("ask", [0, -1, 0.0005, 1e12])
def test_an_ask_that_is_no_price_is_refused_by_its_path(ask):
    with pytest.raises(Refused) as refusal:
        parse({"servers": [{}, {}, {"ask": ask}, {}]})
    assert (refusal.value.field, "three decimals" in refusal.value.fix) == ("servers.2.ask", True)


def test_a_stored_city_of_an_earlier_release_stays_paced_until_it_is_unpaced(tmp_path):
    def edgora(*arguments):
        done = CliRunner().invoke(app, [*arguments, "--folder", str(tmp_path), "--json"])
        return done.exit_code, json.loads(done.stdout or done.stderr)

    assert edgora("node", "unpace")[0] == 2
    edgora("genesis")
    assert not read_scenario(tmp_path).is_paced
    stored = json.loads((tmp_path / "scenario.json").read_bytes())
    del stored["paced"]
    (tmp_path / "scenario.json").write_text(json.dumps(stored))
    assert read_scenario(tmp_path).server(0).environment()["EDGORA_ADVERT__SPEED"] == "4000000"

    assert [edgora("node", "unpace")[1]["changed"] for _ in range(2)] == [True, False]
    environment = read_scenario(tmp_path).server(0).environment()
    assert ("EDGORA_ADVERT__SPEED" in environment, environment["EDGORA_ADVERT__ASK"]) == (False, "0.024")


@pytest.mark.parametrize(("settings", "long_tasks"), [([], 1), (["paced=true"], 0)])
def test_the_demo_has_a_long_task_where_a_server_takes_one(settings, long_tasks):
    scenario = load_demo_scenario(None, settings)
    arrivals = draw_arrivals(scenario.fleet, scenario.plan, scenario.seed)
    assert [arrival.fate for arrival in arrivals if arrival.is_long] == ["settle"] * long_tasks
