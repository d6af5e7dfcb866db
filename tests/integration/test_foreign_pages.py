"""No server of a local platform serves the page of another site. The headers are those that a browser would send."""

import asyncio
from contextlib import nullcontext

import httpx2
import pytest
from starlette.testclient import TestClient
from starlette.websockets import WebSocketDisconnect
from websockets.exceptions import InvalidStatus
from websockets.sync.client import connect

from edgora.adapters.chain.anvil_chain import find_anvil, start_anvil
from edgora.web.own_hosts import OwnHosts, OwnHostsMiddleware
from support.platforms import web
from support.platforms.embedded import Embedded

PAGE = "http://other-site.invalid"
FOREIGN = [
    {"Host": "other-site.invalid", "Origin": PAGE},
    {"Host": "localhost.other-site.invalid"},
    {"Origin": PAGE},
    {"Origin": "null"},
]
CHAIN_ID = {"jsonrpc": "2.0", "id": 1, "method": "eth_chainId", "params": []}


@pytest.mark.parametrize("headers", FOREIGN)
def test_a_node_gives_a_foreign_page_no_play_money(platform: Embedded, headers) -> None:
    answer = web.post(f"{platform.urls[0]}/v1/dev/faucet", json={}, headers=headers)
    assert (answer.status_code, answer.json()["field"]) == (403, next(iter(headers)))


@pytest.mark.parametrize(
    ("host", "status"), [("localhost:1", 200), ("10.1.2.3:8000", 200), ("other-site.invalid", 403)]
)
def test_a_node_is_read_only_under_its_own_names(platform: Embedded, host, status) -> None:
    assert web.get(f"{platform.urls[0]}/v1/status", headers={"Host": host}).status_code == status


@pytest.mark.parametrize(("origin", "is_served"), [("http://127.0.0.1:8080", True), (PAGE, False)])
def test_only_a_named_page_opens_a_websocket(origin, is_served) -> None:
    async def echo(scope, receive, send):
        await send({"type": "websocket.accept"})

    app = OwnHostsMiddleware(echo, hosts=OwnHosts("node", "", origins=["http://127.0.0.1:8080"]))
    with (
        nullcontext() if is_served else pytest.raises(WebSocketDisconnect),
        TestClient(app).websocket_connect("ws://127.0.0.1:8100/", headers={"Origin": origin}),
    ):
        pass


@pytest.mark.skipif(find_anvil() is None, reason="no anvil")
async def test_the_chain_admits_no_page_and_keeps_its_state(tmp_path) -> None:
    state, account = tmp_path / "state.json", "0x" + "12" * 20
    with await asyncio.to_thread(start_anvil, state=state, has_door=True) as anvil:
        for headers in FOREIGN:
            assert web.post(anvil.url, json=CHAIN_ID, headers=headers).status_code == 403
        url = anvil.url.replace("http", "ws")
        with pytest.raises(InvalidStatus, match="403"):
            connect(url, origin=PAGE, proxy=None)
        with connect(url, proxy=None) as tool:
            tool.send(f'{{"jsonrpc":"2.0","id":1,"method":"anvil_setBalance","params":["{account}","0xa1b2c3"]}}')
            assert "error" not in tool.recv()
        with web.client(limits=httpx2.Limits()) as http:  # a picture has no Origin, so a page can get a connection
            http.get(anvil.url)
            assert http.post(anvil.url, json=CHAIN_ID, headers={"Origin": PAGE}).status_code == 403
            for wallet in "chrome-extension://" + "a" * 32, "moz-extension://0b8e3c52-6f0d-4d6e-9c57-2f6c1f7a9d10":
                asked = http.options(anvil.url, headers={"Origin": wallet, "Access-Control-Request-Method": "POST"})
                answer = http.post(anvil.url, json=CHAIN_ID, headers={"Origin": wallet})
                assert answer.json()["result"] == "0x7a69"
                assert [each.headers["access-control-allow-origin"] for each in (asked, answer)] == [wallet] * 2
                assert http.post(anvil.url, json=CHAIN_ID, headers={"Origin": f"{PAGE}/{wallet}"}).status_code == 403
            assert http.post(anvil.url, json=CHAIN_ID).json()["result"] == "0x7a69"
            asked = http.options(anvil.url, headers={"Origin": PAGE, "Access-Control-Request-Method": "POST"})
            assert "access-control-allow-origin" not in asked.headers
            form = http.post(anvil.url, json=CHAIN_ID, headers={"Origin": PAGE, "Content-Type": "text/plain"})
            assert "0x7a69" not in form.text
        while not state.exists() or "0xa1b2c3" not in state.read_text():
            await asyncio.sleep(0.1)
