"""Operators see how far apart their servers are, and distance is not taken for a wrong clock."""

import asyncio
import json
from dataclasses import replace
from unittest import mock

import httpx2
import msgspec
import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.deploy.operate import doctor
from edgora.lab.platform_sim.echo_runner import EchoRunner
from edgora.lab.platform_sim.idle_time import run_in_virtual_time
from edgora.node.serving.health import Health
from edgora.wire import rest
from virtual import Virtual
from virtual.distant import Distant


def idle(between_ms=0):
    return Distant(between_ms, runner=lambda _: EchoRunner())


@pytest.mark.slow
def test_an_idle_node_tells_its_round_trips_and_follows_a_longer_route_and_a_dead_server():
    async def main():
        async with idle(lambda *ends: 75 if 3 in ends else 10) as platform:

            async def told_after(seconds):
                await asyncio.sleep(seconds)
                return (await platform.clients[1].get("/v1/status")).json()["round_trips_ms"]

            assert await told_after(2) == {"0": 20, "2": 20, "3": 150}
            platform.between_ms = 40
            assert await told_after(121) == {"0": 80, "2": 80, "3": 80}
            await platform.kill(2)
            assert await told_after(15) == {"0": 80, "3": 80}

    run_in_virtual_time(main())


def test_status_shows_what_each_node_says_and_the_rest_as_unknown():
    said = {0: {"1": 0.42, "2": 158.3, "3": -1e300, "no id": 1}, 1: {"0": 20, "7": 31}}
    real = Health.status

    async def status(self):
        found = await real(self)
        return replace(found, round_trips_ms=said.get(found.server, {}))

    with Virtual() as platform, mock.patch.object(Health, "status", status), mock.patch("asyncio.run", platform.run):
        platform.sleep(5)
        words = ["status", "--node", platform.urls[0]]
        text = CliRunner().invoke(app, words, env={"COLUMNS": "200"}).stdout
        nodes = json.loads(CliRunner().invoke(app, [*words, "--json"]).stdout)["nodes"]
    assert "1: 0.4 ms, 2: 158 ms, 3: unknown" in text
    assert "0: 20 ms, 2: unknown, 3: unknown, 7: 31 ms" in text
    assert "0: unknown, 1: unknown, 3: unknown" in text
    assert nodes[1]["status"]["round_trips_ms"] == {"0": 20, "7": 31}


def test_the_status_of_an_earlier_release_has_no_round_trips():
    with Virtual() as platform:
        body = platform.get("/v1/status").json()
    del body["round_trips_ms"]
    assert msgspec.convert(body, rest.Status).round_trips_ms == {}


@pytest.mark.parametrize(
    ("ahead_ms", "verdict", "skew_ms", "words"),
    [(0, "ok", 0, "agrees with ours"), (5_000, "bad", 4_921, "ahead of ours"), (-5_000, "bad", -4_921, "behind ours")],
)
def test_doctor_reports_only_the_error_that_a_round_trip_cannot_explain(ahead_ms, verdict, skew_ms, words):
    async def main():
        async with idle() as platform:
            handshakes_s = [0.158]

            async def connect(_request):
                await asyncio.sleep(handshakes_s.pop() if handshakes_s else 0)

            far = platform.place(near=0, near_ms=79).wrap(platform.network.transport("10.2.0.1"))
            async with httpx2.AsyncClient(transport=far, event_hooks={"request": [connect]}) as http:
                with mock.patch.object(doctor, "time") as ours:
                    ours.time_ns = lambda: (platform.clock.now_ms() - ahead_ms) * 10**6
                    return await doctor._check_node(http, platform.urls[0], {})

    (clock,) = (found for found in run_in_virtual_time(main()) if found.name.startswith("clock"))
    assert (clock.verdict, words in clock.sentence) == (verdict, True)
    assert clock.numbers == pytest.approx({"skew_ms": skew_ms, "round_trip_ms": 158}, abs=1)
