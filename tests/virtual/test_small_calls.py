"""The client's own code travels to a server once, and not with each task or pack."""

import asyncio
import random

import httpx2
import pytest

from edgora.client.network import request_sockets
from edgora.node.data.snippets import SnippetCache
from edgora.node.runs.channels.executor import OpenPack
from support.runtimes.python_runtime import INSTALL_S
from virtual.test_channels import on_platform, square

pytestmark = pytest.mark.timeout(INSTALL_S)


def size(data):
    return len(data)


@pytest.mark.slow
@on_platform()
async def test_a_warm_call_is_small_and_a_server_without_the_code_gets_it_again(platform, edge, monkeypatch):
    requests, send, read = [], httpx2.AsyncClient.send, request_sockets.reply_of

    async def counting(http, request, **options):
        if http is edge._http and "upgrade" not in request.headers:
            head = len(request.url.raw_path) + sum(len(name + value) + 4 for name, value in request.headers.raw)
            requests.append((request.method, head + int(request.headers.get("content-length", 0))))
        return await send(http, request, **options)

    def counting_message(answer, sent):
        requests.append((sent.request.method, len(request_sockets.message_of(sent))))
        return read(answer, sent)

    async def traffic(argument=b""):
        """Return the bytes and the uploads of one call."""
        requests.clear()
        assert await edge.call(size, argument) == len(argument)
        return sum(sent for _, sent in requests), sum(method == "PUT" for method, _ in requests)

    monkeypatch.setattr(httpx2.AsyncClient, "send", counting)
    monkeypatch.setattr(request_sockets, "reply_of", counting_message)
    assert (await traffic())[0] > 20_000
    for _ in range(6):
        assert (await traffic())[0] < 10_000
        assert [method for method, _ in requests] == ["PUT", "POST", "GET"]
    assert (await traffic(random.randbytes(200_000)))[0] < 300_000
    await asyncio.sleep(130)
    assert (await traffic())[0] < 10_000

    with monkeypatch.context() as restarted:
        restarted.setattr(SnippetCache, "find", lambda *_: {})
        assert (await traffic())[1] == 2
    assert (await traffic())[0] < 10_000
    assert not edge.session.demoted


@pytest.mark.slow
@on_platform()
async def test_a_second_pack_starts_without_the_code_unless_its_server_lacks_it(platform, edge, monkeypatch):
    messages, receive, connect = [], OpenPack.receive, OpenPack.connect
    monkeypatch.setattr(OpenPack, "receive", lambda pack, sealed: messages.append(sealed) or receive(pack, sealed))

    async def start_bytes():
        messages.clear()
        async with edge.channel(square) as near:
            assert await near(7) == 49
        return len(messages[0])

    assert await start_bytes() > 20_000
    assert await start_bytes() < 3_000
    monkeypatch.setattr(OpenPack, "connect", lambda pack, token, _: connect(pack, token))
    assert await start_bytes() > 20_000


@on_platform(audit_bps=0)
async def test_every_node_sends_the_log_with_the_result_and_compresses_its_listing(platform, edge):
    await edge.call(size, b"")
    (task,) = edge.journal.tasks()
    for url in platform.urls:
        assert (await edge._http.get(f"{url}/v1/tasks/0x{task.hex()}/delivery")).json()["result"]["log"]
        listing = await edge._http.get(f"{url}/v1/servers")
        assert listing.num_bytes_downloaded < len(listing.content) / 2
