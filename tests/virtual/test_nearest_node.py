"""A user's work goes to the nearest of their nodes. A round trip takes 5 ms to it, and 120 ms to the others."""

import asyncio
import json
import random
from contextlib import asynccontextmanager, closing
from functools import wraps

import httpx2
import pytest
from msgspec import structs
from wasmtime import wat2wasm

from edgora.client import AsyncClient, Journal, Program
from edgora.deploy.scenario import Scenario
from edgora.lab.platform_sim.idle_time import run_in_virtual_time
from support.runtimes.python_runtime import python_offered
from virtual.distant import Distant, now_s

DOES_NOTHING = bytes(wat2wasm('(module (memory (export "memory") 1) (func (export "_start")))'))
WITHOUT_AUDITS = structs.replace(Scenario().market_params(), audit_bps=0)
"""An auditor fetches a task's files, and so becomes one more of their holders."""


def in_virtual_time(test):
    return wraps(test)(lambda *args, **kwargs: run_in_virtual_time(test(*args, **kwargs)))


def multiply(edge, number=2, **options):
    return edge.run("matmul", b'{"a": [[%d]], "b": [[3]]}' % number, **options)


def add(x):
    return x + 1


@asynccontextmanager
async def user_at(near, *, wrap=lambda inner: inner, **how):
    """A returning user's new client, which lists server 0 first."""
    async with Distant(**how) as platform:
        earlier = platform.user(0)
        await earlier.fund(10**17)
        await multiply(earlier)
        place = platform.place(near)
        yield platform, place, platform.user(0, wrap=lambda inner: place.wrap(wrap(inner)), wallet=earlier.wallet)


async def keep_calling(call, seconds, until=lambda: False):
    began_s = now_s()
    while now_s() - began_s < seconds and not until():
        await call()
        await asyncio.sleep(0.5)
    return now_s() - began_s


class Tampering(httpx2.AsyncBaseTransport):
    """Changes the deliveries of one server."""

    def __init__(self, host, change):
        self.host, self.change, self.inner = host, change, None

    def wrap(self, inner):
        self.inner = inner
        return self

    async def handle_async_request(self, request):
        reply = await self.inner.handle_async_request(request)
        if request.url.host != self.host or not request.url.path.endswith("/delivery") or reply.status_code != 200:
            return reply
        reply.request = request
        changed = self.change(json.loads(await reply.aread()))
        return await asyncio.Future() if changed is None else changed


@pytest.mark.parametrize(("near", "is_pinned", "far_waits"), [(0, False, 1), (3, True, 1), (3, False, 2)])
@in_virtual_time
async def test_a_first_task_goes_to_the_near_server_and_seldom_waits_for_far_ones(near, is_pinned, far_waits):
    async with user_at(near) as (platform, place, edge):
        edge.session.pinned = platform.genesis.id if is_pinned else None
        began_s = []
        for _ in range(2):
            began_s.append(now_s())
            await multiply(edge)
        assert place.sources() == [near, near]
        # What follows the post depends on when the ledger's last block was, and involves no far server.
        posted_s = [sent.start_s for sent in place.requests if sent.path == "/v1/tasks"]
        first_s, second_s = (posted - began for posted, began in zip(posted_s, began_s, strict=True))
        assert first_s - second_s < (far_waits + 0.75) * 0.12
        assert {sent.node for sent in place.requests if sent.path.startswith("/v1/tasks")} == {near}
        proofs = [sent for sent in place.requests if sent.path.startswith(("/v1/state", "/v1/servers")) and sent.end_s]
        assert len({(sent.node, sent.path) for sent in proofs}) >= 4, "each proof still comes from f + 1 nodes"


@in_virtual_time
async def test_a_command_that_asks_for_the_description_again_waits_for_no_far_server():
    async with user_at(2) as (platform, _, edge):
        edge.session.pinned = platform.genesis.id
        await edge.connect()
        began_s = now_s()
        await edge.connect()
        assert now_s() - began_s < 0.06


@pytest.mark.slow
@in_virtual_time
async def test_with_a_near_first_node_or_only_one_nothing_is_probed():
    async with user_at(0) as (platform, place, edge):
        far = platform.place(near=1)
        alone = platform.user(0, wrap=far.wrap)
        del alone.session.nodes[1:]
        await keep_calling(lambda: asyncio.gather(multiply(edge), multiply(alone)), 9)
        assert not [sent for sent in place.requests + far.requests if sent.path == "/v1/link"]
        assert set(far.sources()) == {0}


@pytest.mark.slow
@in_virtual_time
async def test_a_user_who_moves_is_followed_and_returns_to_the_first_node_in_a_tie():
    async with user_at(0) as (_, place, edge):
        await multiply(edge)
        for near in (2, 1):
            place.move(near)
            assert await keep_calling(lambda: multiply(edge), 20, lambda near=near: place.sources()[-1] == near) < 15
        place.move(0, far_ms=2.5)
        assert await keep_calling(lambda: multiply(edge), 60, lambda: place.sources()[-1] == 0) < 45


@pytest.mark.slow
@in_virtual_time
async def test_a_user_far_from_all_nodes_probes_seldom_and_is_still_followed():
    async with user_at(0) as (_, place, edge):
        place.to_ms = lambda _: 40
        await keep_calling(lambda: multiply(edge), 10)
        place.requests.clear()
        await keep_calling(lambda: multiply(edge), 70)
        assert 0 < sum(sent.path == "/v1/link" for sent in place.requests) <= 30
        place.to_ms = lambda node: 40 if node == 2 else 100
        assert await keep_calling(lambda: multiply(edge), 40, lambda: place.sources()[-1] == 2) < 20


@pytest.mark.slow
@in_virtual_time
async def test_neither_jitter_nor_a_slow_spell_of_the_own_link_makes_the_client_hop():
    async with user_at(0) as (_, place, edge):
        await multiply(edge)
        draws = random.Random(1)
        place.to_ms = lambda _: 10 + draws.uniform(0, 50) + 200 * (now_s() % 20 < 5)
        await keep_calling(edge.account, 300)
        await keep_calling(lambda: multiply(edge), 30)
        assert {sent.node for sent in place.requests if sent.path.startswith("/v1/inputs/")} == {0}


@in_virtual_time
async def test_a_slow_task_leaves_the_client_at_its_near_server():
    async with user_at(2) as (platform, place, edge):
        platform.run_s = 5
        await multiply(edge)
        await edge.account()
        polled = [sent.node for sent in place.requests if sent.path.endswith("/delivery")]
        assert set(polled) > {2}, "no single node can withhold the result"
        assert [polled[-1], place.requests[-1].node] == [2, 2]


def withheld(delivery):
    return httpx2.Response(200, json=delivery | {"result": None, "task": delivery["task"] | {"state": "ASSIGNED"}})


def forged(delivery):
    return httpx2.Response(200, json=delivery | {"proofs": delivery["proofs"] | {"items": []}})


def unknown(_):
    problem = {"type": "urn:edgora:problem:not_found", "title": "", "status": 404, "code": "not_found", "detail": "?"}
    return httpx2.Response(404, json=problem)


def hung(_):
    return None


@pytest.mark.slow
@pytest.mark.parametrize("lie", [withheld, forged, unknown, hung])
@in_virtual_time
async def test_a_near_node_that_does_not_deliver_loses_its_user(lie):
    async with user_at(2, wrap=Tampering("node2.test", lie).wrap) as (_, place, edge):
        await keep_calling(lambda: multiply(edge), 6)
        assert place.sources()[0] == 2
        place.requests.clear()
        await keep_calling(lambda: multiply(edge), 3)
        assert 2 not in place.sources()


@pytest.mark.slow
@in_virtual_time
async def test_so_does_one_that_withholds_large_results():
    column = json.dumps({"a": [[1]] * 70, "b": [[1] * 70]}).encode()
    async with user_at(2, wrap=Tampering("node2.test", withheld).wrap) as (_, place, edge):
        for _ in range(5):
            await edge.run("matmul", column)
        assert [source == 2 for source in place.sources()[::4]] == [True, False]


@pytest.mark.slow
@in_virtual_time
async def test_a_first_node_that_stalled_at_first_contact_gets_its_user_back_soon():
    async with user_at(0) as (_, place, edge):
        began_s = now_s()
        place.to_ms = lambda server: 20 if server == 0 and now_s() - began_s < 0.15 else 0.5
        await keep_calling(lambda: multiply(edge), 11)
        assert place.sources()[-1] == 0


@pytest.mark.slow
@in_virtual_time
async def test_a_near_node_of_another_consortium_is_never_first():
    class Foreign(Tampering):
        async def handle_async_request(self, request):
            reply = await self.inner.handle_async_request(request)
            if (request.url.host, request.url.path) != (self.host, "/v1/info"):
                return reply
            reply.request = request
            return httpx2.Response(200, json=json.loads(await reply.aread()) | {"genesis_id": "0x" + 64 * "1"})

    async with user_at(2, wrap=Foreign("node2.test", None).wrap) as (_, place, edge):
        await keep_calling(lambda: multiply(edge), 12)
        assert set(place.sources()) == {0}


@in_virtual_time
async def test_a_fixed_source_and_the_order_of_a_simulated_phone_stand():
    async with user_at(2) as (platform, place, edge):
        await multiply(edge, source=1)
        phone = platform.user(0, wrap=place.wrap)
        phone.session.follows_nearest = False
        await multiply(phone)
        assert place.sources() == [1, 0]


@in_virtual_time
async def test_other_names_of_the_servers_lead_to_the_nearest_too():
    class Renaming(Tampering):
        async def handle_async_request(self, request):
            request.url = request.url.copy_with(host=request.url.host.removeprefix("www."))
            return await self.inner.handle_async_request(request)

    async with user_at(2) as (platform, place, _):
        edge: AsyncClient = platform.user(0, wrap=lambda inner: Renaming("", None).wrap(place.wrap(inner)))
        edge.session.nodes[:] = [url.replace("//", "//www.") for url in platform.urls]
        await multiply(edge)
        assert place.sources() == [2]


@pytest.fixture
def python():
    with python_offered():
        yield


@pytest.mark.slow
@pytest.mark.usefixtures("python")
@in_virtual_time
async def test_a_channel_opens_at_the_near_server_and_follows_its_user():
    async with user_at(3) as (_, place, edge), edge.channel(add) as near:
        await keep_calling(lambda: near(1), 20)
        assert set(place.sources()) == {3}
        place.move(1)
        assert await keep_calling(lambda: near(1), 20, lambda: near.server == 1) < 15


@pytest.mark.slow
@pytest.mark.parametrize(
    ("public", "far_ms", "up_rate", "first", "last"),
    [
        (False, 60, 10**7, 2, 2),
        (True, 60, 10**7, 2, 2),
        (True, 10, 10**7, 0, 0),
        (False, 60, 10**4, 0, 0),
        (False, 60, 7 * 10**5, 0, 2),
    ],
)
@in_virtual_time
async def test_a_files_holder_wins_while_it_is_near_or_the_upload_costs_more(
    tmp_path, public, far_ms, up_rate, first, last
):
    (path := tmp_path / "w.bin").write_bytes(random.Random(0).randbytes(3 * 10**6))
    limits = {"public_files" if public else "files": {"w.bin": path}, "fuel_limit": 10**7, "verify": False}
    async with Distant(params=WITHOUT_AUDITS) as platform:
        place = platform.place(near=2, far_ms=far_ms)
        edge = platform.user(2, wrap=place.wrap)
        await edge.fund(10**17)
        await edge.run(Program(DOES_NOTHING, source=0, **limits))
        for number in range(6):
            edge.session.link.up_rate = up_rate  # these links have no rate to measure
            await edge.run(Program(DOES_NOTHING, stdin=b"%d" % number, **limits))
        assert [place.sources()[1], place.sources()[-1]] == [first, last]


@pytest.mark.slow
@in_virtual_time
async def test_commands_that_keep_using_a_far_file_bring_it_near_in_the_end(tmp_path):
    (path := tmp_path / "w.bin").write_bytes(random.Random(0).randbytes(10**7))
    limits = {"public_files": {"w.bin": path}, "fuel_limit": 10**7, "verify": False}
    async with user_at(2, params=WITHOUT_AUDITS) as (platform, place, first):
        await first.run(Program(DOES_NOTHING, source=0, **limits))
        for number in range(4):
            with closing(Journal(tmp_path / "journal")) as journal:
                edge = platform.user(2, wrap=place.wrap, wallet=first.wallet, journal=journal)
                await edge.run(Program(DOES_NOTHING, stdin=b"%d" % number, **limits))
        assert [place.sources()[1], place.sources()[-1]] == [0, 2]
