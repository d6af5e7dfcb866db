"""Busy clients send a task's requests over a WebSocket, and over HTTP wherever that does not work."""

import asyncio
import json
import os
from contextlib import ExitStack

import httpx2
import pytest
from websockets.exceptions import ConnectionClosed, InvalidStatus
from websockets.sync.client import connect

from edgora.client.kernels import order_for_kernel
from edgora.client.network import request_sockets
from edgora.kernels.images import Raster
from edgora.node.api.routes.request_sockets import MOST_SOCKETS
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.rest import lean
from edgora.wire.rest.lean import SocketAnswer, SocketRequest
from support.platforms.waiting import until

UNKNOWN = f"GET /v1/tasks/0x{'00' * 32}/delivery?attested=true&timeout_ms=1"


def product(number):
    return order_for_kernel("matmul", json.dumps({"a": [[number]], "b": [[2]]}).encode(), {})


@pytest.fixture
def served(monkeypatch):
    """The methods of the requests that a socket has answered."""
    served, read = [], request_sockets.reply_of

    def reply_of(message, transfer):
        if (reply := read(message, transfer)) is not None:
            served.append(transfer.request.method)
        return reply

    monkeypatch.setattr(request_sockets, "reply_of", reply_of)
    monkeypatch.setattr("edgora.client.network.socket_pool._IDLE_MS", 15_000)  # however busy the host is
    return served


def opened(platform, **how):
    return connect(platform.urls[0].replace("http", "ws", 1) + lean.SOCKET_PATH, proxy=None, **how)


def ask(socket, line, body=b""):
    socket.send(encode(SocketRequest(line, body, "")))
    return decode(socket.recv(60), SocketAnswer)


def test_both_clients_move_to_a_socket_and_get_the_same_results(platform, rich, served):
    async def compute():
        async with platform.async_client(rich) as edge:
            return [(await edge.compute(product(number))).output for number in range(6)]

    with platform.client(rich) as edge:
        outputs = [edge.compute(product(number)).output for number in range(6)]
    assert (set(served), len(set(outputs))) == ({"PUT", "POST", "GET"}, 6)
    served.clear()
    assert asyncio.run(compute()) == outputs
    assert set(served) == {"PUT", "POST", "GET"}


def test_a_result_that_no_message_holds_still_arrives(platform, rich, served):
    picture = Raster(400, 400, 1, os.urandom(160_000)).to_png()
    with platform.client(rich) as edge:
        first = edge.run("sobel", picture).content
        until(lambda: edge.compute(product(1)) and served)
        assert edge.run("sobel", picture).content == first
    assert Raster.from_file(first).width == 400


async def stay_silent(socket, *_):
    while (await socket.receive()).get("bytes"):
        pass


@pytest.mark.parametrize(
    "fault",
    [
        ("edgora.client.network.request_sockets.SOCKET_PATH", "/v1/nothing"),
        ("edgora.client.network.request_sockets.SOCKET_PATH", "/\0"),
        ("edgora.node.api.routes.request_sockets._serve", stay_silent),
    ],
    ids=["declined", "no URL", "silent"],
)
def test_a_client_whose_sockets_do_not_work_stays_on_http(platform, rich, monkeypatch, fault):
    async def compute():
        async with platform.async_client(rich) as edge:
            return {(await edge.compute(product(number))).output for number in range(4)}

    tried = []
    monkeypatch.setattr(request_sockets, "progress_of", lambda *how: tried.append(how))
    monkeypatch.setattr(*fault)
    with platform.client(rich) as edge:
        outputs = {edge.compute(product(number)).output for number in range(4)}
    assert (len(outputs), asyncio.run(compute()), tried) == (4, outputs, [])


def test_a_users_own_http_client_sees_every_request(platform, rich, served):
    with httpx2.Client() as http, platform.client(rich, http=http) as edge:
        for number in range(4):
            edge.compute(product(number))
    assert served == []


def test_a_client_outlives_its_sockets_node(platform, rich, served):
    with platform.client(rich, nodes=platform.urls[3:]) as edge:
        until(lambda: edge.compute(product(1)) and served)
        before = edge.compute(product(2)).output
        try:
            platform.stop_node(3)
        finally:
            platform.restore()
        assert edge.compute(product(2)).output == before


def test_a_socket_refuses_as_http_does_and_leaves_the_unusual_to_it(platform):
    with opened(platform) as socket:
        answer, usual = ask(socket, UNKNOWN), platform.get(UNKNOWN.removeprefix("GET "))
        assert (answer.status, json.loads(answer.body)["detail"]) == (404, usual.json()["detail"])
        upload = f"PUT /v1/inputs/0x{'00' * 32}?offer=0x{'00' * 32}&signature=0x{'00' * 65}"
        assert 400 <= ask(socket, upload, b"no body").status < 500
        for line in ("GET /v1/info", UNKNOWN + "0001", "POST /v1/tasks?timeout_ms=1"):
            assert ask(socket, line).status == lean.USE_HTTP


@pytest.mark.parametrize("message", ["text", b"no request", bytes(lean.MAX_MESSAGE_BYTES + 1)], ids=len)
def test_a_socket_ends_at_a_message_that_is_no_request(platform, message):
    with opened(platform) as socket:
        socket.send(message)
        with pytest.raises(ConnectionClosed):
            socket.recv(60)


def test_no_page_opens_a_socket(platform):
    with pytest.raises(InvalidStatus, match="403"):
        opened(platform, origin="https://page.example")


def test_an_address_gets_half_of_the_sockets(platform):
    with ExitStack() as stack:
        sockets = []
        with pytest.raises(InvalidStatus, match="403"):
            sockets.extend(stack.enter_context(opened(platform)) for _ in range(MOST_SOCKETS // 2 + 1))
        assert len(sockets) > MOST_SOCKETS // 4, "other tests' clients may hold some"
        assert ask(sockets[0], UNKNOWN).status == 404
