"""Between nodes, a transfer is given up when it stands still, not when it takes long. All times are virtual."""

import asyncio
import random

import httpx2
import pytest

from api.sickness import CHEAPEST, FIRST, MODULE, Platform, slow_peer
from edgora.adapters.net.peer_http import PeerHttp
from edgora.client import Program
from edgora.node.data.peers import SILENCE_S, decode_request
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import Unavailable
from edgora.wire.market import events
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks import peer

pytestmark = pytest.mark.asyncio


def send_replies_at(platform, node, part_of_path, bytes_per_s, after_s=0):
    _, application = platform.network.hosts[f"node{node}.test"]

    async def slow(scope, receive, send):
        async def send_slowly(message):
            if message["type"] == "http.response.start":
                await asyncio.sleep(after_s)
            body = message.get("body", b"")
            for start in range(0, len(body), bytes_per_s):
                await send({**message, "body": body[start : start + bytes_per_s], "more_body": True})
                await asyncio.sleep(1)
            await send({**message, "body": b""})

        is_slow = scope["method"] == "GET" and part_of_path in scope["path"]
        await application(scope, receive, send_slowly if is_slow else send)

    platform.network.hosts[f"node{node}.test"] = node, slow


async def filings_of_a_call(platform, stdin):
    user = await platform.funded_user(verify=False)
    await user.run(Program(MODULE, stdin, fuel_limit=2 * 10**9, deadline=300, source=FIRST))
    return [(event.executor, event.code) for event in platform.events(events.ResultFiled)]


async def test_an_executor_gets_input_and_module_from_a_source_that_answers_late():
    async with Platform() as platform:
        await asyncio.sleep(15)  # the nodes learn each other's keys
        await slow_peer(platform, FIRST, 9)
        assert await filings_of_a_call(platform, b"input") == [(CHEAPEST, ResultCode.OK)]


@pytest.mark.parametrize(("path", "after_s"), [("/chunks/", 0), ("/manifest", 9)])
async def test_an_executor_gets_a_file_from_a_source_that_sends_slowly(path, after_s):
    async with Platform() as platform:
        await asyncio.sleep(15)
        send_replies_at(platform, FIRST, path, 20_000, after_s)
        assert await filings_of_a_call(platform, random.Random(0).randbytes(1_200_000)) == [(CHEAPEST, ResultCode.OK)]


async def test_a_holder_that_trickles_does_not_keep_a_result_from_the_other_holders():
    async with Platform() as platform:
        await filings_of_a_call(platform, b"input")
        [filed] = platform.events(events.ResultFiled)
        holders = platform.nodes[FIRST].follower.archive.tasks.get(filed.offer_id).result.holders
        [other] = {0, 1, 2, 3} - {CHEAPEST, *holders}
        honest = platform.ledger.handlers[holders[0]]

        async def trickle(caller, request):
            if not isinstance(decode_request(request), peer.GetResult):
                return await honest(caller, request)
            return await asyncio.sleep(4, encode(peer.ResultAnswer(2**20, b"x", 0, bytes(32))))

        platform.ledger.handlers[holders[0]] = trickle
        async with asyncio.timeout(600):
            assert (await platform.clients[other].get(f"/v1/tasks/0x{filed.offer_id.hex()}/result")).status_code == 200


@pytest.mark.slow
async def test_a_silent_holder_does_not_hide_that_another_is_back():
    async def at_first(node, fault):
        async def answer(caller, request):
            if isinstance(decode_request(request), peer.HoldResult) and node not in asked:
                asked.add(node)
                return await fault()
            return await honest(caller, request)

        honest, platform.ledger.handlers[node] = platform.ledger.handlers[node], answer

    asked = set()
    async with Platform() as platform:
        await at_first(1, asyncio.Event().wait)
        await at_first(2, lambda: asyncio.sleep(0, encode(peer.Refusal(Unavailable.code, "it is behind"))))
        call = await platform.call(await platform.funded_user(verify=False))
        assert (call.error, call.servers, asked, call.seconds < SILENCE_S) == ("", (CHEAPEST,), {1, 2}, True)


async def test_a_quick_start_saves_a_download_no_time_for_trickling_later():
    async def body():
        yield bytes(2**20)
        for _ in range(60):
            yield await asyncio.sleep(1, b"x")

    async with Platform():  # for its clock
        http = PeerHttp(httpx2.MockTransport(lambda _: httpx2.Response(200, content=body())))
        with pytest.raises(Unavailable, match="stands still"):
            await http.get("http://node0.test", "/v1/files", 2**21, 20)


async def test_a_validator_that_trickles_its_status_does_not_hold_the_count_up():
    async with Platform() as platform:
        await asyncio.sleep(15)
        send_replies_at(platform, 1, "/v1/status", 8_192, after_s=1)
        assert (await platform.clients[FIRST].get("/v1/tolerance")).json()["unconfirmed"] == [1]
