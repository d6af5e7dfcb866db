"""Clients and the gateway beside a consortium that has not reached the working rules."""

import asyncio

import pytest

from edgora.client import Program
from edgora.gateway.jobs import job
from edgora.node import api_node
from edgora.wire.errors import OldRules
from support.platforms.embedded import binary, spin
from virtual import Virtual
from virtual.test_gateway import events
from virtual.test_gateway_jobs import ASYNC, MATMUL, product

SENTENCE = "this consortium follows version 9 of the rules, and new tasks need version 10"
PROGRAM = Program(binary('(module (memory (export "memory") 1) (func (export "_start")))'))


@pytest.fixture
def held(monkeypatch):
    """A platform, and the function after whose call its validators approve the working rules."""
    may_pass, passage = asyncio.Event(), api_node.pass_to_working_rules

    async def late(member):
        await may_pass.wait()
        await passage(member)

    monkeypatch.setattr(api_node, "pass_to_working_rules", late)
    with Virtual(version=9, live=False) as platform:
        platform.sleep(5)
        yield platform, lambda: platform.loop.call_soon_threadsafe(may_pass.set)


def test_a_client_refuses_new_work_at_once_and_works_after_the_upgrade(held):
    platform, upgrade = held

    async def in_channel():
        async with platform.async_client() as user, user.channel(PROGRAM) as near:
            await near(b"")

    with platform.client() as edge:
        for begin in (
            lambda: edge.quote(spin()),
            lambda: edge.compute(spin()),
            lambda: edge.run(PROGRAM),
            lambda: list(edge.map(PROGRAM, [b"a"])),
            lambda: list(edge.map("spin", [b""])),
            lambda: edge.chat("Hello"),
            lambda: platform.run(in_channel()),
        ):
            began_s = platform.loop.time()
            with pytest.raises(OldRules, match=SENTENCE):
                begin()
            assert platform.loop.time() - began_s < 1
        assert (edge.account().balance, edge.resume(), len(edge.servers())) == ("0", [], 4)
        upgrade()
        platform.until(lambda: platform.get("/v1/info").json()["rules"]["version"] == 10)
        assert edge.run(PROGRAM).ok


@pytest.mark.slow
def test_the_gateway_answers_503_but_lets_a_job_wait_that_may_have_paid(held, monkeypatch):
    platform, upgrade = held
    with platform.gateway(is_play=True) as http:
        refused = http.post(MATMUL, content=product(2))
        assert (refused.status_code, refused.json()["detail"]) == (503, SENTENCE)
        begin = job.GatewayJob.__init__
        monkeypatch.setattr(
            job.GatewayJob, "__init__", lambda one, *given: begin(one, *given) or vars(one).update(is_resumed=True)
        )
        resumed = http.post(MATMUL, content=product(2), headers=ASYNC).json()
        next(event for event in events(http, resumed) if SENTENCE in event.values())
        upgrade()
        assert list(events(http, resumed))[-1]["stage"] == "succeeded"
