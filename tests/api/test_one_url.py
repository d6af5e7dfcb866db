"""A client with one URL outlives that node, unless its user forbids it. All times are virtual."""

import asyncio
import dataclasses
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
from msgspec.structs import replace
from typer.testing import CliRunner

from edgora.cli import app
from edgora.client import Client
from edgora.client.tasks.losses import confirm_loss
from edgora.wire.errors import Refused, Unavailable
from support.platforms.embedded import spin
from virtual import Virtual


@pytest.fixture
def platform() -> Iterator[Virtual]:
    with Virtual() as running:
        yield running


def hang(platform: Virtual) -> None:
    """Node 0 takes requests, and answers none."""

    async def never(*_: object) -> None:
        await asyncio.Event().wait()

    platform.simulated.network.hosts[host_of_node_0(platform)] = (0, never)


def kill(platform: Virtual) -> None:
    platform.run(platform.simulated.kill(0))


def host_of_node_0(platform: Virtual) -> str:
    return next(name for name, (node, _) in platform.simulated.network.hosts.items() if node == 0)


@pytest.mark.slow
@pytest.mark.parametrize("fail", [hang, kill])
def test_it_goes_on_within_seconds(platform: Virtual, fail) -> None:
    with platform.client(platform.funded(), nodes=platform.urls[:1]) as edge:
        first = edge.compute(spin())
        assert edge.session.nodes == platform.urls[:1]
        fail(platform)
        began_s = platform.loop.time()
        ticket = edge.submit(spin())
        assert ticket.offer.source != 0
        assert platform.loop.time() - began_s < 8
        assert edge.deliver(ticket).output == first.output


def test_a_result_is_fetched_elsewhere(platform: Virtual) -> None:
    with platform.client(nodes=platform.urls[:1]) as edge:
        ticket = edge.submit(spin())
        hang(platform)
        began_s = platform.loop.time()
        edge.deliver(ticket)
        assert platform.loop.time() - began_s < 10


def test_a_node_without_a_quorum_is_left_during_a_wait(platform: Virtual, monkeypatch: pytest.MonkeyPatch) -> None:
    real, told = platform.simulated.consensus[0].status, []

    async def cut_off():
        return replace(await real(), waiting="NO_QUORUM")

    with platform.client(nodes=platform.urls[:1], on_progress=told.append) as edge:
        task = edge.compute(spin()).task
        monkeypatch.setattr(platform.simulated.consensus[0], "status", cut_off)
        edge.finish(task)
    assert sum("asking the other validators" in step.sentence for step in told) == 1


def test_a_user_can_forbid_it(platform: Virtual, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_ONLY_GIVEN_NODES", "ture")
    with pytest.raises(Refused, match="EDGORA_ONLY_GIVEN_NODES is 'ture'"):
        platform.client()
    hosts = platform.simulated.network.hosts
    hosts["alias.test"] = hosts[host_of_node_0(platform)]
    with platform.client(nodes=["http://alias.test"], only_given_nodes=True) as edge:
        assert edge.quote(spin()).source_url == "http://alias.test"
        with pytest.raises(Refused, match="the input could only go to"):
            edge.submit(dataclasses.replace(spin(), source=1))
    monkeypatch.setenv("EDGORA_ONLY_GIVEN_NODES", "true")
    with platform.client(platform.funded(), nodes=platform.urls[:1]) as edge:
        edge.compute(spin())
        kill(platform)
        with pytest.raises(Unavailable):
            edge.submit(spin(), patience_ms=10_000)


@pytest.mark.parametrize("published", ["answers", "is silent", "is another server"])
def test_a_given_url_stands_for_its_server_unless_the_published_one_answers(
    platform: Virtual, published: str, request: pytest.FixtureRequest
) -> None:
    hosts, wallet = platform.simulated.network.hosts, platform.funded()
    request.addfinalizer(partial(hosts.update, dict(hosts)))
    by_node = {entry[0]: entry for entry in hosts.values()}
    if published == "is silent":
        hosts.clear()
    elif published == "is another server":
        hosts.update(dict.fromkeys(hosts, by_node[1]))
    hosts["tunnel.test"] = by_node[0]
    with platform.client(wallet, nodes=["http://tunnel.test"]) as edge:
        assert edge.quote(spin()).source_url == (platform.urls[0] if published == "answers" else "http://tunnel.test")
        assert edge.finish(edge.compute(spin()).task).state == "SETTLED"
        assert list(edge.session.members) == list(platform.urls), "a node's own word makes it no validator"


def test_a_later_process_starts_without_it(platform: Virtual, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.setenv("EDGORA_NODE", platform.urls[0])
    with Client() as edge:
        task = edge.compute(spin()).task
    kill(platform)
    with Client() as edge:
        assert edge.quote(spin()).source != 0
    done = CliRunner().invoke(app, ["tasks", "show", f"0x{task.hex()}"])
    assert done.exit_code == 0, done.output


@pytest.mark.parametrize("forwarded", [1, 2])
def test_two_forwarded_validators_confirm_what_has_no_proof(platform: Virtual, forwarded: int, request) -> None:
    hosts, wallet = platform.simulated.network.hosts, platform.funded()
    request.addfinalizer(partial(hosts.update, dict(hosts)))
    tunnels = {f"tunnel{entry[0]}.test": entry for entry in hosts.values() if entry[0] < forwarded}
    hosts.clear()
    hosts.update(tunnels)
    with platform.client(wallet, nodes=[f"http://{name}" for name in tunnels]) as edge:
        edge.quote(spin())
        assert edge._run(confirm_loss(edge.session, bytes(32), or_unknown=True)) == (forwarded == 2)
