"""`doctor` names a primary that is far from the other validators, and its advice brings another."""

import asyncio
from dataclasses import replace
from unittest import mock

import httpx2
import pytest

from edgora.deploy.operate import doctor
from edgora.lab.platform_sim.echo_runner import EchoRunner
from edgora.lab.platform_sim.idle_time import run_in_virtual_time
from edgora.node.serving.health import Health
from virtual.distant import Distant


async def about_primary(platform, asked=range(4)):
    def client(**how):
        return httpx2.AsyncClient(transport=platform.network.transport("10.2.0.1"), **how)

    nodes = [platform.urls[server] for server in asked]
    with mock.patch.object(doctor, "async_http_client", client):
        findings = await doctor.examine(
            ports=(), folder=platform.folder, nodes=nodes, chain_rpc=None, slots=0, genesis_engine=None
        )
    return [found for found in findings if found.name == "primary"]


@pytest.mark.slow
def test_a_far_primary_is_named_and_stopping_it_for_a_moment_brings_a_near_one():
    async def main():
        async with Distant(lambda *ends: 100 if 0 in ends else 2, runner=lambda _: EchoRunner()) as platform:
            await asyncio.sleep(5)
            for asked in (range(4), [2]):
                (found,) = await about_primary(platform, asked)
                assert (found.verdict, found.numbers) == ("warn", {"primary": 0, "primary_ms": 200, "quorum_ms": 4})
                assert "stop the node of server 0" in found.fix
            await platform.reboot(0, seconds=5)
            await asyncio.sleep(30)
            statuses = [(await client.get("/v1/status")).json() for client in platform.clients]
            assert {(status["primary"], len(status["round_trips_ms"])) for status in statuses} == {(1, 3)}
            assert not await about_primary(platform)

    run_in_virtual_time(main())


@pytest.mark.slow
def test_a_primary_is_far_only_if_most_backups_would_reach_a_quorum_much_sooner():
    def all_say(primary_ms, others_ms):
        return {server: {"0": primary_ms, "1": others_ms, "2": others_ms, "3": others_ms} for server in (1, 2, 3)}

    cases = {
        "far": (all_say(46, 5), True),
        "one backup denies it": (all_say(200, 5) | {1: all_say(5, 5)[1]}, True),
        "only one backup says so": (all_say(5, 5) | {1: all_say(200, 5)[1]}, False),
        "a few milliseconds": (all_say(44, 5), False),
        "all are far apart": (all_say(190, 100), False),
        "a quorum needs a far server anyway": (
            {server: {"0": 200, "1": 200, "2": 5, "3": 5} for server in (2, 3)},
            False,
        ),
        "too few have answered": ({server: {"0": 200} for server in (1, 2, 3)}, False),
        "nonsense": (all_say(1e300, 5) | {1: all_say(200, -1)[1]}, False),
        "an earlier release": ({}, False),
    }
    said, real = {}, Health.status

    async def status(self):
        found = await real(self)
        return replace(found, round_trips_ms=said.get(found.server, {}))

    async def main():
        async with Distant(runner=lambda _: EchoRunner()) as platform:
            for name, (trips, is_far) in cases.items():
                said.clear()
                said.update(trips)
                assert bool(await about_primary(platform)) == is_far, name

    with mock.patch.object(Health, "status", status):
        run_in_virtual_time(main())
